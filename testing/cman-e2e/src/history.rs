//! Checks the events that real daemons have reported against the safety invariants.
//!
//! A *view* is a list of members that the nodes have agreed on. It is identified by its number (the
//! *epoch*) and by the node that proposed it (the *coordinator*). All nodes must report the same
//! members for a view, and two separate groups of nodes must never have quorum at the same time.
//!
//! The simulator checks the same invariants, and more, at every step of thousands of runs. Here the
//! clocks and sockets are real. All times are nanoseconds on the machine's monotonic clock.

use crate::report::Event;
use anyhow::{Result, ensure};
use std::collections::BTreeMap;

/// How late a daemon may report a change: it must be scheduled, and its queue for the client must
/// drain. Two quorums that seem to overlap for no longer than this are accepted.
const EVENT_DELAY_MAX_NS: u64 = 100_000_000;

/// One run of one daemon.
#[derive(Clone, Debug, Default)]
pub struct DaemonRun {
    /// Its node id.
    pub node: u32,
    /// Its events, oldest first.
    pub events: Vec<Event>,
    /// When it was killed, if it was.
    pub ended: Option<u64>,
    /// The periods in which it was paused, each from SIGSTOP to SIGCONT.
    pub stops: Vec<(u64, u64)>,
}

/// A period in which a node claimed quorum, in one view.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Claim {
    node: u32,
    from: u64,
    to: u64,
    members: Vec<u32>,
}

/// Fails if these runs violate an invariant. The runs of each node must be in chronological order.
///
/// `lease_ns` is the length of a lease, for which a paused daemon still counts as having quorum.
pub fn check(runs: &[DaemonRun], lease_ns: u64) -> Result<()> {
    views_are_the_same_everywhere(runs)?;
    epochs_only_grow(runs)?;
    views_contain_their_installers(runs)?;
    let claims: Vec<_> = runs.iter().flat_map(|run| claims(run, lease_ns)).collect();
    no_separate_quorums(&claims)
}

/// Returns the epoch and the coordinator, if the event reports a view.
fn view_id(event: &Event) -> Option<(u64, u64)> {
    event.members()?;
    Some((event.fields.get("epoch")?.as_u64()?, event.fields.get("coordinator")?.as_u64()?))
}

/// INV-VIEWS: nodes that install the same view have the same member list.
fn views_are_the_same_everywhere(runs: &[DaemonRun]) -> Result<()> {
    let mut known = BTreeMap::new();
    for run in runs {
        for event in &run.events {
            let Some((id, members)) = view_id(event).zip(event.members()) else { continue };
            let (first, reporter) = known.entry(id).or_insert_with(|| (members.clone(), run.node));
            ensure!(
                *first == members,
                "view {id:?} has the members {first:?} at node {reporter}, {members:?} at node {}",
                run.node
            );
        }
    }
    Ok(())
}

/// INV-VIEWS: the epochs of a node only grow, also over restarts.
fn epochs_only_grow(runs: &[DaemonRun]) -> Result<()> {
    let mut last = BTreeMap::new();
    for run in runs {
        for event in &run.events {
            let Some(id) = view_id(event) else { continue };
            let before = last.insert(run.node, id);
            // A new stream begins with the view that is installed already.
            ensure!(
                before.is_none_or(|before| id == before || id.0 > before.0),
                "node {} went from view {before:?} to {id:?}",
                run.node
            );
        }
    }
    Ok(())
}

/// INV-VIEWS: a node is a member of its own views.
fn views_contain_their_installers(runs: &[DaemonRun]) -> Result<()> {
    for run in runs {
        for members in run.events.iter().filter_map(Event::members) {
            ensure!(members.contains(&run.node), "node {} is not in {members:?}", run.node);
        }
    }
    Ok(())
}

/// INV-QUORUM: of two nodes that hold quorum at the same instant, at least one is in the view of
/// the other.
fn no_separate_quorums(claims: &[Claim]) -> Result<()> {
    for (index, one) in claims.iter().enumerate() {
        for other in claims.iter().skip(index + 1).filter(|other| other.node != one.node) {
            let are_connected =
                one.members.contains(&other.node) || other.members.contains(&one.node);
            let overlap_ns = one.to.min(other.to).saturating_sub(one.from.max(other.from));
            ensure!(
                are_connected || overlap_ns <= EVENT_DELAY_MAX_NS,
                "two quorums for {} ms: {one:?} and {other:?}",
                overlap_ns / 1_000_000
            );
        }
    }
    Ok(())
}

/// Returns the periods in which a daemon claimed quorum. Each change of the view begins a new one.
fn claims(run: &DaemonRun, lease_ns: u64) -> Vec<Claim> {
    let mut found = Vec::new();
    let mut members = Vec::new();
    let mut quorate = false;
    let mut since = 0;
    let end = run.ended.unwrap_or(u64::MAX);

    for event in &run.events {
        let view = event.members();
        let quorum = event.quorate();
        if view.is_none() && quorum.is_none() {
            continue;
        }

        if quorate {
            let to = event.monotonic_ns.min(end);
            push_claim(&mut found, run, lease_ns, (since, to), &members);
        }
        members = view.unwrap_or(members);
        quorate = quorum.unwrap_or(quorate);
        since = event.monotonic_ns;
    }

    if quorate {
        push_claim(&mut found, run, lease_ns, (since, end), &members);
    }
    found
}

/// Adds a claim to `found`. A daemon that is paused for longer than its lease reports the loss of
/// quorum only when it resumes. Its clients see the lease expire on time, so the claim ends then.
fn push_claim(
    found: &mut Vec<Claim>,
    run: &DaemonRun,
    lease_ns: u64,
    (from, to): (u64, u64),
    members: &[u32],
) {
    let expired_during_pause = run.stops.iter().find_map(|&(paused, resumed)| {
        let expiry = paused.saturating_add(lease_ns);
        (expiry < resumed && from < resumed && expiry < to).then_some(expiry)
    });
    let to = expired_during_pause.unwrap_or(to);
    if from < to {
        found.push(Claim { node: run.node, from, to, members: members.to_vec() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const MS: u64 = 1_000_000;

    fn view(at_ms: u64, epoch: u64, members: &[u32]) -> Event {
        let coordinator = members[0];
        let fields = json!({ "epoch": epoch, "coordinator": coordinator, "members": members });
        Event { monotonic_ns: at_ms * MS, event: "view".to_owned(), fields }
    }

    fn quorum(at_ms: u64, quorate: bool) -> Event {
        let fields = json!({ "quorate": quorate });
        Event { monotonic_ns: at_ms * MS, event: "quorum".to_owned(), fields }
    }

    fn run(node: u32, events: Vec<Event>) -> DaemonRun {
        DaemonRun { node, events, ..DaemonRun::default() }
    }

    fn outcome(runs: &[DaemonRun]) -> String {
        check(runs, 750 * MS).map_or_else(|error| error.to_string(), |()| "fine".to_owned())
    }

    #[test]
    fn a_handover_from_one_side_to_the_other_is_fine() {
        let old = vec![view(0, 1, &[1, 2, 3]), quorum(0, true), quorum(900, false)];
        let new = vec![view(0, 1, &[1, 2, 3]), quorum(0, true), view(1000, 2, &[2, 3])];
        assert_eq!(outcome(&[run(1, old), run(2, new)]), "fine");
    }

    #[test]
    fn two_quorums_at_once_are_found() {
        let old = vec![view(0, 1, &[1, 4, 5]), quorum(0, true)];
        let new = vec![view(500, 2, &[2, 3]), quorum(500, true)];
        assert!(outcome(&[run(1, old), run(2, new)]).contains("two quorums"));
    }

    #[test]
    fn a_claim_ends_with_a_kill_or_with_a_pause_longer_than_the_lease() {
        let claim = || vec![view(0, 1, &[1, 4, 5]), quorum(0, true)];
        let new = run(2, vec![view(2000, 2, &[2, 3]), quorum(2000, true)]);

        let dead = DaemonRun { ended: Some(1000 * MS), ..run(1, claim()) };
        assert_eq!(outcome(&[dead, new.clone()]), "fine");

        let mut reported = claim();
        reported.push(quorum(5000, false));
        let paused = DaemonRun { stops: vec![(1000 * MS, 5000 * MS)], ..run(1, reported.clone()) };
        assert_eq!(outcome(&[paused, new.clone()]), "fine");

        let briefly_paused = DaemonRun { stops: vec![(1000 * MS, 1500 * MS)], ..run(1, reported) };
        assert!(outcome(&[briefly_paused, new]).contains("two quorums"));
    }

    #[test]
    fn one_view_with_two_lists_is_found() {
        let one = run(1, vec![view(0, 1, &[1, 2])]);
        let two = run(2, vec![view(0, 1, &[1, 2, 3])]);
        assert!(outcome(&[one, two]).contains("view (1, 1)"));
    }

    #[test]
    fn decreasing_epoch_is_found_across_restarts() {
        let first = run(1, vec![view(0, 7, &[1])]);
        let second = run(1, vec![view(9, 6, &[1])]);
        assert!(outcome(&[first, second]).contains("went from"));
    }

    #[test]
    fn a_node_outside_its_own_view_is_found() {
        assert!(outcome(&[run(3, vec![view(0, 1, &[1, 2])])]).contains("not in"));
    }
}
