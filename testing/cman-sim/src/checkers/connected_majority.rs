//! Checks that one faulty member does not cost the others their quorum (INV-MAJORITY).
//!
//! Suppose that all members of a view but one are running, reach each other, and are a majority.
//! They must then keep quorum, whatever happens to the remaining member. The check runs whenever a
//! host loses quorum. It looks back over the last few token timeouts (the time after which a silent
//! node counts as dead), finds the members that were healthy and connected in all that time, and
//! fails if the invariant applied to them. A node has quorum only while its *lease* lasts, which a
//! majority must keep renewing. Hosts are given as indices into `hosts`. A host is *observed* if it
//! belongs to the cluster under test.

use cman_types::MemberId;

use crate::{
    clock::{Real, nanos},
    host::{Host, RunningNode},
    violation::{Check, Violation},
};

/// A member counts as healthy if it has had no fault for this many token timeouts. An older fault
/// can still cost quorum: it may have left a lease nearly expired, and a node that has just started
/// does not help to renew leases for a while.
const UNDISTURBED_TOKENS: u64 = 3;

/// When the network last lost or delayed a datagram on each path.
#[derive(Debug, Default)]
pub struct PathLosses {
    hosts: usize,
    /// The entry for a path is at `from * hosts + to`.
    lost_at: Vec<Option<Real>>,
}

impl PathLosses {
    /// Creates the table for this number of hosts, without any loss.
    #[must_use]
    pub fn new(hosts: usize) -> Self {
        Self { hosts, lost_at: vec![None; hosts * hosts] }
    }

    /// Records that a datagram is lost or late.
    pub fn record(&mut self, now: Real, from: usize, to: usize) {
        if let Some(lost_at) = self.lost_at.get_mut(from * self.hosts + to) {
            *lost_at = Some(now);
        }
    }

    /// Whether all datagrams between two hosts have arrived in time, from `since` on.
    fn is_undisturbed(&self, since: Real, a: usize, b: usize) -> bool {
        let lost_at = |from, to| self.lost_at.get(from * self.hosts + to).copied().flatten();
        [lost_at(a, b), lost_at(b, a)].into_iter().flatten().all(|at| at < since)
    }
}

/// The host `index` has just lost quorum. Checks that it was not part of a connected majority.
///
/// `just_lost` lists the hosts that have lost quorum within the last heartbeats, probably for the
/// same reason. `is_majority` says whether the votes of some members are certainly a majority.
pub fn check(
    now: Real,
    hosts: &[Host],
    losses: &PathLosses,
    index: usize,
    just_lost: &[usize],
    is_majority: impl Fn(&[MemberId]) -> bool,
) -> Check {
    let Some(host) = hosts.get(index) else { return Ok(()) };
    let Some(running) = &host.running else { return Ok(()) };

    // A view change can wait a long time for the vote of a quorum device. The fault that caused the
    // view change happened before that wait, so the period is counted back from its start.
    let look_back = nanos(host.in_force().silence_limit()) * UNDISTURBED_TOKENS;
    let Some(since) = running.device_asked_at.unwrap_or(now).checked_sub(look_back) else {
        return Ok(());
    };
    let period = Period { hosts, losses, just_lost, since };

    // The invariant covers only one faulty host. If several coordinators fail one after another,
    // there is no time to renew the leases, so even a real majority can briefly lose quorum
    // (`docs/manual/concepts.md`, "Two nodes fail in quick succession").
    let faulty_hosts = (0..hosts.len()).filter(|&other| period.was_faulty(other)).count();
    if faulty_hosts > 1 || period.healthy_node(index).is_none() {
        return Ok(());
    }

    // The invariant applies if at most one member is not healthy and connected. A node that remains
    // alone, as in a cluster of two, does not count as a majority.
    let members = period.connected_members(index, running);
    let ids: Vec<MemberId> = members.iter().map(|&(_, id)| id).collect();
    let view_size = size_of_view(now, hosts, index, |other| period.was_disturbed(index, other));
    if ids.len() < 2 || ids.len() + 1 < view_size {
        return Ok(());
    }
    // The host itself may have been dropped from `members` for its disturbed paths.
    if !ids.contains(&running.me) || !is_majority(&ids) {
        return Ok(());
    }

    // A healthy member may be evicted, provided that the rest is still a majority with quorum.
    let with_quorum: Vec<MemberId> = members
        .iter()
        .filter(|(other, _)| *other != index && !just_lost.contains(other))
        .map(|&(_, id)| id)
        .collect();
    if is_majority(&with_quorum) {
        return Ok(());
    }

    let nodes: Vec<_> = ids.iter().map(|id| id.node).collect();
    let what = format!("lost quorum, though {nodes:?} run, reach each other and are a majority");
    Err(Violation::new("a connected majority keeps quorum", &[host.node], what))
}

/// The period from `since` until now, in which the check looks for faults.
struct Period<'a> {
    hosts: &'a [Host],
    losses: &'a PathLosses,
    just_lost: &'a [usize],
    since: Real,
}

impl Period<'_> {
    /// Whether a datagram between two hosts was lost or late.
    fn was_disturbed(&self, a: usize, b: usize) -> bool {
        !self.losses.is_undisturbed(self.since, a, b)
    }

    /// Whether a host crashed, stalled, or had disturbed paths to most hosts.
    fn was_faulty(&self, index: usize) -> bool {
        let host = &self.hosts[index];
        let crashed = host.crashed_at.is_some_and(|at| at >= self.since);
        let stalled = host.stalled_until >= self.since;
        let disturbed_paths =
            (0..self.hosts.len()).filter(|&other| self.was_disturbed(index, other)).count();
        let cut_off = disturbed_paths * 2 > self.hosts.len();
        host.observed && (crashed || stalled || cut_off)
    }

    /// The node of a host, if it has run all the time without a stall, has had quorum until just
    /// now, and has not been told to stop.
    fn healthy_node(&self, index: usize) -> Option<&RunningNode> {
        let host = &self.hosts[index];
        let running = host.running.as_ref()?;
        let had_quorum = running.reported_quorate || self.just_lost.contains(&index);
        let ran_all_the_time = running.started_at < self.since && host.stalled_until < self.since;
        let stays = !running.stop_expected && !running.leaving;
        if host.observed && had_quorum && ran_all_the_time && stays { Some(running) } else { None }
    }

    /// The healthy nodes that share a view with `own`, the node on the host `index`, and that all
    /// reach each other. Each is returned with its host.
    fn connected_members(&self, index: usize, own: &RunningNode) -> Vec<(usize, MemberId)> {
        let has_in_view = |node: &RunningNode, other: &RunningNode| {
            node.view.as_ref().is_some_and(|view| view.contains(&other.me))
        };
        let mut members = Vec::new();
        for host in 0..self.hosts.len() {
            let Some(node) = self.healthy_node(host) else { continue };
            let shares_view = has_in_view(own, node) && has_in_view(node, own);
            if host == index || (shares_view && !self.was_disturbed(index, host)) {
                members.push((host, node.me));
            }
        }

        // Drop the member with the most disturbed paths, until no such path is left.
        loop {
            let disturbed_paths = |host: usize| {
                members.iter().filter(|(other, _)| self.was_disturbed(host, *other)).count()
            };
            let worst = members.iter().map(|&(host, _)| (disturbed_paths(host), host)).max();
            match worst {
                Some((count, host)) if count > 0 => members.retain(|(other, _)| *other != host),
                _ => return members,
            }
        }
    }
}

/// The number of members in the view of a host. The invariant applies only if all but one of this
/// number are healthy.
///
/// A new view does not renew the leases until its first heartbeat, so the faults that ended the
/// previous view can still cost quorum. For that time, the number also includes the members that
/// were removed because they were cut off, and the previous coordinator if it has stopped or is
/// leaving. A larger number makes the check more lenient.
fn size_of_view(
    now: Real,
    hosts: &[Host],
    index: usize,
    is_cut_off: impl Fn(usize) -> bool,
) -> usize {
    let Some(running) = &hosts[index].running else { return 0 };
    let Some(view) = &running.view else { return 0 };
    let heartbeat = nanos(hosts[index].cluster.heartbeat_interval());
    let just_ended =
        running.earlier_view.as_ref().filter(|(ended_at, _)| now < ended_at + heartbeat);
    let Some((_, previous)) = just_ended else { return view.members.len() };

    let was_removed_for_fault = |&(other, host): &(usize, &Host)| {
        let was_removed = previous.member_of_node(host.node).is_some()
            && view.member_of_node(host.node).is_none();
        let stays = host.running.as_ref().is_some_and(|running| !running.leaving);
        let is_lost_coordinator = previous.id.coordinator.node == host.node && !stays;
        was_removed && (is_lost_coordinator || is_cut_off(other))
    };
    view.members.len() + hosts.iter().enumerate().filter(was_removed_for_fault).count()
}
