//! The part of the configured redundancy that works now, as one node sees it.

use cman_config::{Config, Fencing, GUARD_AGENT, GuardConfig};
use cman_ipc::{
    diagnosis::Redundancy,
    fencing::{CheckResult, NodeFencing, Standing},
    locks::ListedLock,
};
use cman_node::{NodeStatus, Status};
use cman_replicated::fencing::Mark;
use cman_service::{drbd, status::narrow_places};
use cman_types::{NodeId, NodeSet};
use cman_verdict::planned;

/// `locks` are the requests for services. `arbiter_works`: whether no member has a problem with the
/// witness or the quorum device.
#[must_use]
pub fn redundancy(
    config: &Config,
    fencing: &Fencing,
    status: &Status,
    locks: &[ListedLock],
    arbiter_works: bool,
) -> Redundancy {
    let staying = || status.nodes.iter().filter(|node| node.member.is_some() && !node.leaving);
    let members: NodeSet = staying().map(|node| node.id).collect();
    let votes = &status.view_votes;
    let device = if arbiter_works { votes.device } else { 0 };
    let mut facts = planned::redundancy(config, fencing, &members, &votes.majorities, device);
    //
    let voters = facts.counts.iter_mut().flat_map(|it| members.iter().zip(&mut it.votes));
    voters.filter(|(node, _)| votes.abstaining.contains(*node)).for_each(|(_, votes)| *votes = 0);
    let is_fenceable = |it: &&NodeStatus| {
        planned::is_fenceable(config, fencing, it.id, guard_ms(it, config).is_some())
            && !has_useless_device(it, fencing)
    };
    facts.fenceable = staying().filter(is_fenceable).map(|node| node.id).collect();
    // FR-12
    let fences = |member: &&NodeStatus| {
        // A node that only votes may report no problem merely because it checks no device.
        config.node(member.id).is_some_and(|node| fencing.is_done_by(node))
            && member
                .presence
                .service
                .as_ref()
                .is_some_and(|report| CheckResult::from_report(report).can_fence())
    };
    facts.fencers = staying().filter(fences).map(|node| node.id).collect();
    let is_held_back = holds_fenced_work_back(config, status);
    // FR-15
    let lacks_storage = |node: NodeId| {
        fencing.is_unfenced_at_start(node)
            && status.fencing.of(node).is_some_and(|it| it.is_fenced_member)
    };
    for service in &config.services {
        let Some(places) = facts.services.iter_mut().find(|places| places.name == service.name)
        else {
            continue;
        };
        let needs_fencing = places.needs_fencing;
        let may_start = |node| !needs_fencing || (!is_held_back && !lacks_storage(node));
        narrow_places(places, service, locks, may_start);
        drbd::narrow_places(places, service, locks);
    }
    facts
}

/// Whether a member runs on although one of its devices has reported that it is off. A guard and
/// the fencing of storage leave the machine running.
#[must_use]
pub fn has_useless_device(node: &NodeStatus, fencing: &Fencing) -> bool {
    let survived = node.fenced.as_ref().filter(|_| node.presence.mark == Some(Mark::Survived));
    let Some(record) = survived else { return false };
    // The record lists the agents of a method without their directories.
    let used = String::from_utf8_lossy(&record.agent);
    let mut agents = fencing.devices(node.id).filter_map(|it| it.agent().rsplit('/').next());
    !fencing.is_unfenced_at_start(node.id)
        && agents.any(|agent| agent != GUARD_AGENT && used.split(", ").any(|it| it == agent))
}

/// Whether fenced work could not start elsewhere, even if its holder were fenced (LK-05, FR-16,
/// FR-18).
fn holds_fenced_work_back(config: &Config, status: &Status) -> bool {
    let is_open = |it: &&NodeFencing| {
        it.standing == Standing::Lost
            || it.standing == Standing::Unknown && !status.fencing.is_settled
    };
    let mut open = status.fencing.nodes.iter().filter(is_open);
    open.any(|it| config.node(it.node).is_some_and(|node| !node.votes_only))
        || !status.former_machines.is_empty()
        || !status.awaited_disks.is_empty()
}

/// The promise of the guard of a node. It counts only if the guard follows the configuration in
/// force (FR-09).
#[must_use]
pub fn guard_ms(node: &NodeStatus, config: &Config) -> Option<u32> {
    let guard = node.presence.guard?;
    let in_force = config.guard.as_ref().map(GuardConfig::digest);
    (guard.settings.is_none() || guard.settings == in_force).then_some(guard.within_ms)
}
