//! Finds out which part of the configured redundancy works at present: which votes count, which
//! nodes could be fenced, and which nodes could take each service over.
//!
//! A node is fenced by a fence device, or by its *guard*, a program that promises to stop the
//! node's work within a certain time after a loss of quorum. A node that is fenced only at its
//! storage keeps running, and has to be *unfenced* to get access again.

use crate::LongWaits;
use cman_config::{Config, FenceDevice, Fencing, GUARD_AGENT, GuardConfig};
use cman_ipc::{
    diagnosis::Redundancy,
    fencing::{CheckResult, NodeFencing, Standing},
    locks::ListedLock,
};
use cman_node::{NodeStatus, Status};
use cman_replicated::fencing::{FenceRecord, Mark};
use cman_service::{copies, status::narrow_places};
use cman_types::{NodeId, NodeSet};
use cman_verdict::planned;

/// Starts from what the configuration promises, and takes out whatever does not work at present.
///
/// Both the status and a node that is about to leave judge from these facts whether the cluster
/// would keep its quorum without a node, so they cannot disagree about whose vote counts.
///
/// `locks` are the requests of the members for the locks of services. `arbiter_votes` are the votes
/// of the tie-breaker (a witness or a quorum device) on which the remaining nodes could rely.
#[must_use]
pub fn redundancy(
    config: &Config,
    fencing: &Fencing,
    status: &Status,
    locks: &[ListedLock],
    waits: &LongWaits,
    arbiter_votes: u32,
) -> Redundancy {
    let staying = || status.nodes.iter().filter(|node| node.member.is_some() && !node.leaving);
    let members: NodeSet = staying().map(|node| node.id).collect();
    let votes = &status.view_votes;
    let mut facts =
        planned::redundancy(config, fencing, &members, &votes.majorities, arbiter_votes);

    // A member gives no vote if it has lost its stored state, if it has only just started
    // or if it may be dead and merely stays in the view because of a long timeout.
    let silent = waits.silent_members();
    let lacks_vote = |node| {
        votes.abstaining.contains(node) || waits.delays_own_vote(node) || silent.contains(node)
    };
    for count in &mut facts.counts {
        for (node, node_votes) in members.iter().zip(&mut count.votes) {
            if lacks_vote(node) {
                *node_votes = 0;
            }
        }
    }

    facts.fenceable =
        staying().filter(|node| can_be_fenced(node, config, fencing)).map(|node| node.id).collect();
    facts.fencers =
        staying().filter(|node| can_fence(node, config, fencing)).map(|node| node.id).collect();

    // A node that was cut off from its storage is not a standby until it is unfenced (FR-15).
    let lacks_storage = |node: NodeId| {
        fencing.is_unfenced_at_start(node)
            && status.fencing.of(node).is_some_and(|state| state.is_fenced_member)
    };
    let is_held_back = holds_fenced_work_back(config, status);
    for service in &config.services {
        let Some(places) = facts.services.iter_mut().find(|places| places.name == service.name)
        else {
            continue;
        };
        let needs_fencing = places.needs_fencing;
        let may_start = |node| !needs_fencing || (!is_held_back && !lacks_storage(node));
        // These calls remove the nodes that could not start the service now from its candidates.
        narrow_places(places, service, locks, may_start);
        copies::narrow_places(places, service, locks);
    }
    facts
}

/// Whether a member has a fence method that can work now.
fn can_be_fenced(member: &NodeStatus, config: &Config, fencing: &Fencing) -> bool {
    let has_guard = guard_ms(member, config).is_some();
    planned::is_fenceable(config, fencing, member.id, has_guard)
        && !has_useless_device(member, fencing)
}

/// Whether a member's fence service, the program that runs the fence agents, has reported that it
/// could fence the others (FR-12).
fn can_fence(member: &NodeStatus, config: &Config, fencing: &Fencing) -> bool {
    let Some(report) = &member.presence.service else { return false };
    // A node that only votes may report no problem merely because it checks no device.
    config.node(member.id).is_some_and(|node| fencing.is_done_by(node))
        && CheckResult::from_report(report).can_fence()
}

/// Whether a member is still running although one of its devices has reported that it is off.
#[must_use]
pub fn has_useless_device(node: &NodeStatus, fencing: &Fencing) -> bool {
    let Some(record) = &node.fenced else { return false };
    // `Survived` marks a member that has kept running after it was fenced. That is expected of
    // fencing at the storage, which is recognised by the unfencing, and of fencing by a guard.
    node.presence.mark == Some(Mark::Survived)
        && !fencing.is_unfenced_at_start(node.id)
        && is_by_device(record, node.id, fencing)
}

/// Whether one of a node's devices has fenced it, and not its guard or the word of an operator.
fn is_by_device(record: &FenceRecord, node: NodeId, fencing: &Fencing) -> bool {
    let mut devices = fencing.devices(node);
    devices.any(|device| device.agent_name() != GUARD_AGENT && has_taken_part(device, record))
}

/// Whether the record of a fencing names the agent of this device.
pub(crate) fn has_taken_part(device: &FenceDevice, record: &FenceRecord) -> bool {
    // The record lists the agents of a method without their directories.
    let used_agents = String::from_utf8_lossy(&record.agent);
    used_agents.split(", ").any(|used| used == device.agent_name())
}

/// Whether no service with fencing could start at present, even after its own node was fenced. That
/// is so while a lost node has not been fenced (LK-05), a replaced machine may still be running
/// (FR-16), or a member cannot write its state directory (FR-18).
fn holds_fenced_work_back(config: &Config, status: &Status) -> bool {
    let may_be_writing = |state: &NodeFencing| {
        // A node whose state is unknown counts only until the members have settled which nodes need
        // fencing. A node that only votes runs no services, and so does not count.
        let is_unaccounted_for = state.standing == Standing::Lost
            || (state.standing == Standing::Unknown && !status.fencing.is_settled);
        is_unaccounted_for && config.node(state.node).is_some_and(|node| !node.votes_only)
    };
    status.fencing.nodes.iter().any(may_be_writing)
        || !status.former_machines.is_empty()
        || !status.awaited_disks.is_empty()
}

/// The time in milliseconds within which the guard of a node promises to stop its work. `None` if
/// the node has no guard, or its guard is not using the configuration in force (FR-09).
#[must_use]
pub fn guard_ms(node: &NodeStatus, config: &Config) -> Option<u32> {
    let guard = node.presence.guard?;
    let in_force = config.guard.as_ref().map(GuardConfig::digest);
    (guard.settings.is_none() || guard.settings == in_force).then_some(guard.within_ms)
}
