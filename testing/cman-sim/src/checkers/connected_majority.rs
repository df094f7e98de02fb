//! INV-MAJORITY: one bad member does not cost the others quorum. If all members of a view but one
//! run and reach each other, and are a majority, they keep quorum, whatever happens to that one.

use cman_types::MemberId;

use crate::{
    clock::{Real, nanos},
    host::{Host, RunningNode},
    violation::{Check, Violation},
};

/// For how long, in tokens, members must have been undisturbed. A lease may be nearly over after a
/// disturbance, and a node that starts may grant nothing for a lease.
const UNDISTURBED_TOKENS: u64 = 3;

/// When the network last lost or delayed a datagram on each path.
#[derive(Debug, Default)]
pub struct PathLosses {
    hosts: usize,
    lost_at: Vec<Option<Real>>,
}

impl PathLosses {
    /// No datagram was lost so far.
    #[must_use]
    pub fn new(hosts: usize) -> Self {
        Self { hosts, lost_at: vec![None; hosts * hosts] }
    }

    /// A datagram is lost or late.
    pub fn record(&mut self, now: Real, from: usize, to: usize) {
        if let Some(lost_at) = self.lost_at.get_mut(from * self.hosts + to) {
            *lost_at = Some(now);
        }
    }

    fn is_undisturbed(&self, since: Real, a: usize, b: usize) -> bool {
        let lost_at = |from, to| self.lost_at.get(from * self.hosts + to).copied().flatten();
        [lost_at(a, b), lost_at(b, a)].into_iter().flatten().all(|at| at < since)
    }
}

/// A host has lost quorum. `suffice`: whether the votes of these members are a majority for
/// certain.
/// `just_lost`: hosts that lost quorum within the last heartbeats.
pub fn check(
    now: Real,
    hosts: &[Host],
    losses: &PathLosses,
    index: usize,
    just_lost: &[usize],
    suffice: impl Fn(&[MemberId]) -> bool,
) -> Check {
    let Some(host) = hosts.get(index) else { return Ok(()) };
    let span = nanos(host.cluster.silence_limit()) * UNDISTURBED_TOKENS;
    // A ballot can wait for a quorum device for longer than this span. The fault that made it
    // leave members out happened before the wait.
    let decided_at = host.running.as_ref().and_then(|it| it.device_asked_at).unwrap_or(now);
    let Some(since) = decided_at.checked_sub(span) else { return Ok(()) };
    // Coordinators that fail one after another leave no time to renew the leases.
    let failed = |(at, host): &(usize, &Host)| {
        let crashed = host.crashed_at.is_some_and(|at| at >= since);
        let is_cut = |other: &usize| !losses.is_undisturbed(since, *at, *other);
        let cut_off = (0..hosts.len()).filter(is_cut).count() * 2 > hosts.len();
        host.observed && (crashed || host.stalled_until >= since || cut_off)
    };
    if hosts.iter().enumerate().filter(failed).count() > 1 {
        return Ok(());
    }
    let steady = |at: usize| {
        let running = hosts.get(at)?.running.as_ref()?;
        let host = hosts.get(at)?;
        let quorate = running.reported_quorate || just_lost.contains(&at);
        let undisturbed = running.started_at < since && host.stalled_until < since;
        let stays = !running.stop_expected && !running.leaving;
        (host.observed && quorate && undisturbed && stays).then_some((at, running))
    };
    let Some((_, lost)) = steady(index) else { return Ok(()) };
    let together = |(at, other): &(usize, &RunningNode)| {
        let contains =
            |a: &RunningNode, b: &MemberId| a.view.as_ref().is_some_and(|view| view.contains(b));
        *at == index
            || (contains(lost, &other.me)
                && contains(other, &lost.me)
                && losses.is_undisturbed(since, index, *at))
    };
    let mut members: Vec<_> = (0..hosts.len()).filter_map(steady).filter(together).collect();
    // Without those that are not connected to all: the one with most disturbed paths first.
    loop {
        let disturbed = |at: usize| {
            members.iter().filter(|(other, _)| !losses.is_undisturbed(since, at, *other)).count()
        };
        let worst = members.iter().map(|&(at, _)| (disturbed(at), at)).max();
        match worst {
            Some((count, at)) if count > 0 => members.retain(|(other, _)| *other != at),
            _ => break,
        }
    }
    let ids: Vec<MemberId> = members.iter().map(|(_, running)| running.me).collect();
    let view_size = size_of_view(now, hosts, index, |at| !losses.is_undisturbed(since, index, at));
    // In a cluster of two, one node alone is no majority.
    if ids.len() < 2 || ids.len() + 1 < view_size {
        return Ok(());
    }
    let keeps = members.iter().filter(|(at, _)| *at != index && !just_lost.contains(at));
    // One of them may be evicted, if the rest is still a majority with quorum.
    let keeping: Vec<MemberId> = keeps.map(|(_, running)| running.me).collect();
    if !ids.contains(&lost.me) || !suffice(&ids) || suffice(&keeping) {
        return Ok(());
    }
    let nodes: Vec<_> = ids.iter().map(|id| id.node).collect();
    let what = format!("lost quorum, though {nodes:?} run, reach each other and are a majority");
    Err(Violation::new("a connected majority keeps quorum", &[host.node], what))
}

/// The number of members of which all but one must be healthy. An install renews no lease, so for
/// one heartbeat the bad members count too that it left out: a coordinator that has ended or
/// leaves, and those on bad paths.
fn size_of_view(now: Real, hosts: &[Host], index: usize, is_cut: impl Fn(usize) -> bool) -> usize {
    let Some(running) = &hosts[index].running else { return 0 };
    let Some(view) = &running.view else { return 0 };
    let renewal = nanos(hosts[index].cluster.heartbeat_interval());
    let earlier = running.earlier_view.as_ref().filter(|(ended_at, _)| now < ended_at + renewal);
    let has_failed = |(at, host): &(usize, &Host)| {
        earlier.is_some_and(|(_, earlier)| {
            let is_left_out = earlier.member_of_node(host.node).is_some()
                && view.member_of_node(host.node).is_none();
            let stays = host.running.as_ref().is_some_and(|running| !running.leaving);
            let is_hub_gone = earlier.id.coordinator.node == host.node && !stays;
            is_left_out && (is_hub_gone || is_cut(*at))
        })
    };
    view.members.len() + hosts.iter().enumerate().filter(has_failed).count()
}
