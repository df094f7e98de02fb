//! a lease rests on fresh grants of a majority, and clients are informed correctly.
//!
//! The proof in `docs/spec/quorum.md` (section 3) bounds the end of a lease by the instant Q at
//! which a quorum of grants answered heartbeats sent at or after Q. The grants are therefore sent
//! after Q, and the lease ends before any promise behind it, even one kept by the fastest clock: at
//! most L
//! (1 + rho) of real time later. So a node that may act until E had grants of a quorum that were
//! sent at or after E - L
//! (1 + rho). That is compared with the grants that were really sent. Grants of members that have
//! left since also count: their promises still hold.

use cman_types::NodeId;

use crate::{
    clock::{ERROR_MAX, PERFECT, Real, nanos},
    history::History,
    host::Host,
    violation::{Check, Violation},
};

/// Rounding in the arithmetic of leases.
const SLACK: Real = 1_000;

/// CF-06: a view counts votes by one configuration, so a node that has taken over another one does
/// not act in it.
pub fn has_its_configuration(now: Real, host: &Host) -> Check {
    let running = host.running.as_ref().filter(|_| host.claims_quorum(now));
    if running.is_none_or(|running| running.config_of_view == Some(running.node.config_id())) {
        return Ok(());
    }
    let what = "may act in a view of its earlier configuration".to_owned();
    Err(Violation::new("quorum by the own configuration", &[host.node], what))
}

/// The lease of `host` was extended: its grants must have the votes needed.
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
    let length = nanos(host.cluster.lease()) * PERFECT / (PERFECT + ERROR_MAX) + SLACK;
    let since = host.lease_page.until.saturating_sub(length);
    let fresh = history.granted.iter().filter(|&(_, &at)| at >= since);
    let mut granters: Vec<NodeId> = fresh.map(|(member, _)| member.node).collect();
    let lately = since.saturating_sub(2 * nanos(host.cluster.heartbeat_interval()));
    let is_hub = history.spoke_as_hub.get(&me).is_some_and(|&at| at >= lately);
    if view.id.coordinator == me || is_hub {
        // A hub grants itself without a frame, whenever it counts.
        granters.push(me.node);
    }
    // Several incarnations of a node count once.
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

/// After each wake-up: the last quorum event agrees with the published page.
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
    use super::*;
    use crate::{
        clock::Clock,
        cluster::{Cluster, address},
        testing::{member, view},
    };
    use std::rc::Rc;

    fn host(until: Real) -> Host {
        let cluster = Rc::new(Cluster::plain(5));
        let mut host = Host::new(member(2).node, cluster, address(1), Clock::new(0, PERFECT));
        host.lease_page.until = until;
        host.lease_page.me = Some(member(2));
        host.lease_page.view = Some(Rc::new(view(7, &[1, 2, 3, 4, 5])));
        host
    }

    #[test]
    fn old_grants_do_not_carry_a_lease() {
        let mut history = History::default();
        let second = 1_000_000_000;
        for id in [1, 2, 3] {
            history.granted.insert(member(id), 10 * second);
        }
        assert_eq!(rests_on_grants(&history, &host(11 * second), 3, |_| 1), Ok(()));
        assert!(rests_on_grants(&history, &host(12 * second), 3, |_| 1).is_err(), "L is 1.5 s");
        history.granted.insert(member(3), 9 * second);
        assert!(rests_on_grants(&history, &host(11 * second), 3, |_| 1).is_err());
        assert_eq!(
            rests_on_grants(&history, &host(11 * second), 2, |_| 1),
            Ok(()),
            "two are enough"
        );
    }

    #[test]
    fn only_the_coordinator_grants_itself() {
        let history = History::default();
        let mut host = host(1_000);
        assert!(rests_on_grants(&history, &host, 1, |_| 1).is_err());
        host.lease_page.view = Some(Rc::new(view(7, &[2])));
        assert_eq!(rests_on_grants(&history, &host, 1, |_| 1), Ok(()));
    }
}
