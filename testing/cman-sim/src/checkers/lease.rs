//! Checks that each lease is backed by a majority, and is reported correctly.
//!
//! A *lease* is a node's permission to act until a certain time. The node publishes it to its
//! clients on the *lease page*. A lease is backed by *grants*: a member that sends a grant promises
//! not to support a view without this node for a limited time. A *hub*, normally the coordinator of
//! the view, collects the grants and hands out the leases.
//!
//! The lease must end before these promises do, even if they are measured by the fastest clock
//! allowed. So the checker goes back from the end of the lease by the length of a promise, and
//! requires that a majority has really sent grants since then. Grants of members that have left in
//! the meantime count too, because their promises still hold. `docs/spec/quorum.md` has the proof
//! in section 3.

use cman_types::NodeId;

use crate::{
    clock::{ERROR_MAX, PERFECT, Real, nanos},
    history::History,
    host::Host,
    violation::{Check, Violation},
};

/// Allows for rounding errors in the calculation of leases, in nanoseconds.
const SLACK: Real = 1_000;

/// Checks that a node with quorum still has the configuration with which it installed its view. All
/// members of a view must count votes alike, so a node that has switched to another configuration
/// may act only in the next view (CF-06).
pub fn has_its_configuration(now: Real, host: &Host) -> Check {
    let Some(running) = &host.running else { return Ok(()) };
    if !host.claims_quorum(now) || running.config_of_view == Some(running.node.config_id()) {
        return Ok(());
    }
    let what = "may act in a view of its earlier configuration".to_owned();
    Err(Violation::new("quorum by the own configuration", &[host.node], what))
}

/// The lease of `host` has been extended. Checks that the nodes with recent grants have at least
/// `needed` votes.
pub fn rests_on_grants(
    history: &History,
    host: &Host,
    needed: u32,
    votes_of: impl Fn(NodeId) -> u32,
) -> Check {
    let (Some(me), Some(view)) = (host.lease_page.me, &host.lease_page.view) else {
        return Err(Violation::new(
            "lease rests on grants",
            &[host.node],
            "may act without a view".to_owned(),
        ));
    };

    // This is how long a promise lasts in real time if the fastest clock measures it. `PERFECT` is
    // the rate of an exact clock, and `ERROR_MAX` the largest deviation from that rate.
    let shortest_promise = nanos(host.cluster.lease()) * PERFECT / (PERFECT + ERROR_MAX) + SLACK;
    let since = host.lease_page.until.saturating_sub(shortest_promise);
    let fresh = history.granted.iter().filter(|&(_, &at)| at >= since);
    let mut granters: Vec<NodeId> = fresh.map(|(member, _)| member.node).collect();

    // A hub counts its own vote without sending a grant, so the history may have no record of it.
    // The node is taken for a hub if it coordinates the view, or has recently sent a hub's
    // heartbeat.
    let hub_since = since.saturating_sub(2 * nanos(host.cluster.heartbeat_interval()));
    let was_hub = history.spoke_as_hub.get(&me).is_some_and(|&at| at >= hub_since);
    if view.id.coordinator == me || was_hub {
        granters.push(me.node);
    }

    // A node that has granted both before and after a restart counts only once.
    granters.sort_unstable();
    granters.dedup();
    let votes: u32 = granters.iter().map(|node| votes_of(*node)).sum();
    if votes >= needed {
        return Ok(());
    }
    Err(Violation::new(
        "lease rests on grants",
        &[host.node],
        format!(
            "in {:?} until {} ms, but only {votes} of {needed} votes granted since {} ms: {:?}",
            view.id,
            host.lease_page.until / 1_000_000,
            since / 1_000_000,
            granters,
        ),
    ))
}

/// Checks that the last quorum event of a node agrees with its lease page.
pub fn reported_correctly(now: Real, host: &Host) -> Check {
    let Some(running) = &host.running else {
        return Ok(());
    };
    if running.reported_quorate == host.claims_quorum(now) {
        return Ok(());
    }
    Err(Violation::new(
        "quorum reported correctly",
        &[host.node],
        format!(
            "the last quorum event has quorate = {}, the lease ends at {:?}, now is {:?}",
            running.reported_quorate,
            host.lease_page.deadline,
            host.clock.local(now)
        ),
    ))
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::{
        clock::Clock,
        cluster::{Cluster, address},
        testing::{member, view},
    };
    use std::rc::Rc;

    /// Node 2, in a view of five that node 1 coordinates, with a lease that ends at `until`.
    fn host(until: Real) -> Host {
        let cluster = Rc::new(Cluster::plain(5));
        let mut host = Host::new(member(2).node, cluster, address(1), Clock::new(0, PERFECT));
        host.lease_page.until = until;
        host.lease_page.me = Some(member(2));
        host.lease_page.view = Some(Rc::new(view(7, &[1, 2, 3, 4, 5])));
        host
    }

    fn one_vote(_: NodeId) -> u32 {
        1
    }

    #[test]
    fn old_grants_do_not_back_a_lease() {
        let mut history = History::default();
        let second = 1_000_000_000;
        for id in [1, 2, 3] {
            history.granted.insert(member(id), 10 * second);
        }

        // Three votes are needed. A promise lasts between 1 and 2 s here, so grants sent at 10 s
        // back a lease until 11 s, but not until 12 s.
        assert_eq!(rests_on_grants(&history, &host(11 * second), 3, one_vote), Ok(()));
        assert!(rests_on_grants(&history, &host(12 * second), 3, one_vote).is_err(), "too old");

        // Only two of the grants are recent enough.
        history.granted.insert(member(3), 9 * second);
        assert!(rests_on_grants(&history, &host(11 * second), 3, one_vote).is_err());
        assert_eq!(
            rests_on_grants(&history, &host(11 * second), 2, one_vote),
            Ok(()),
            "two are enough"
        );
    }

    #[test]
    fn only_the_coordinator_grants_itself() {
        let history = History::default();
        let mut host = host(1_000);
        assert!(rests_on_grants(&history, &host, 1, one_vote).is_err());

        // Node 2 now coordinates its view, so its own vote counts without a grant.
        host.lease_page.view = Some(Rc::new(view(7, &[2])));
        assert_eq!(rests_on_grants(&history, &host, 1, one_vote), Ok(()));
    }
}
