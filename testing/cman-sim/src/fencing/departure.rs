//! Simulates the part of the daemon that leaves the cluster when its node blocks the others
//! (LK-16).
//!
//! A node blocks the others if it cannot stop a service that should move, or if it cannot write to
//! its state directory, where each start of a service with fencing has to be stored. Several nodes
//! may have such a reason at once, and the cluster could lose quorum if all of them left. So a node
//! first announces that it wants to leave, and waits until it is its turn. It then hands its
//! services over, and ends its daemon.
//!
//! The product's [`DepartureFacts`] makes the decisions. This file collects the facts, and carries
//! the decisions out.

use cman_diagnosis::{
    LongWaits,
    departure::{DepartureFacts, DepartureStep, Reason, stuck_service},
};
use cman_node::{Command, DepartureNotice};
use cman_service::reports::Reports;
use cman_types::{
    MemberId, NodeId,
    lock::{LockTerms, SERVICE_PREFIX},
};
use core::time::Duration;

use crate::{
    clock::{Real, nanos},
    deployment::observed::{announcements, member_statuses, status_with_fencers},
    locks::leave,
    scenarios::helpers::status,
    world::World,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// For how long a forced departure waits for the services that can still stop (LK-09).
const HAND_OVER_TIME: Duration = Duration::from_secs(100);

/// The progress of a departure on one machine. A reboot resets it.
#[derive(Default)]
pub(super) struct Departure {
    next_check_at: Real,
    /// Whether the node has announced that it wants to leave.
    has_asked_for_turn: bool,
    /// The daemon that is handing its work over, and the time at which it leaves even if the
    /// handover is incomplete.
    handover: Option<(MemberId, Real)>,
    /// Whether the daemon has left because of a service that it cannot stop. It then ends without
    /// an error, so systemd does not start it again.
    pub(super) has_dropped_out: bool,
}

impl Departure {
    /// Advances the departure of a host by one step of the simulation.
    pub(super) fn run(&mut self, world: &mut World, host: usize) {
        let Some(daemon) = world.hosts[host].me() else {
            // `left_for_broken_disk` means that the daemon has left because of its state directory.
            // It then exits with an error, so systemd starts it again.
            if world.hosts[host].left_for_broken_disk {
                world.start(host);
            }
            return;
        };
        if world.is_stalled(host) || world.hosts[host].running.iter().any(|running| running.leaving)
        {
            return;
        }

        // A daemon runs here, so an earlier departure is over. A `handover` counts only if this
        // daemon has begun it.
        self.has_dropped_out = false;
        if let Some((_, end)) = self.handover.filter(|(leaving, _)| *leaving == daemon) {
            if world.now >= end || has_handed_over(world, host) {
                self.end_daemon(world, host);
            }
        } else if world.now >= self.next_check_at {
            self.next_check_at = world.now + nanos(CHECK_INTERVAL);
            // A node that has asked for its turn must go on deciding, to withdraw if the reason is
            // gone.
            if self.has_asked_for_turn || may_block_others(world, host) {
                self.take_next_step(world, host, daemon);
            }
        }
    }

    fn take_next_step(&mut self, world: &mut World, host: usize, daemon: MemberId) {
        let Some(step) = with_facts(world, host, |facts| facts.next_step()) else { return };
        self.has_asked_for_turn = step == DepartureStep::AskForTurn;
        let command = match step {
            DepartureStep::AskForTurn | DepartureStep::GiveUpTurn => Command::SetDepartureNotice {
                notice: DepartureNotice::WantsToLeave,
                is_given: self.has_asked_for_turn,
            },
            DepartureStep::Leave(reason) => {
                world.hosts[host].left_for_broken_disk = reason == Reason::StateDirectory;
                self.handover = Some((daemon, world.now + nanos(HAND_OVER_TIME)));
                Command::HandOverLocks
            }
        };
        _ = world.command(host, command);
    }

    fn end_daemon(&mut self, world: &mut World, index: usize) {
        let host = &world.hosts[index];
        let decides_by_fencing =
            host.in_force().parsed().is_some_and(|parsed| parsed.config.survivor_acts);
        self.has_dropped_out = !host.left_for_broken_disk;
        // In a pair that decides by fencing, the partner may continue alone only after it has
        // fenced this node. So the daemon ends as in a crash, without announcing that it leaves
        // (FR-20).
        if decides_by_fencing && host.left_for_broken_disk {
            world.kill_daemon(index);
        } else {
            leave(world, index);
        }
    }
}

/// A quick test of whether the node may have a reason to leave. It saves collecting all facts,
/// which is slow.
fn may_block_others(world: &World, host: usize) -> bool {
    let host = &world.hosts[host];
    let Some((running, parsed)) = host.running.as_ref().zip(host.in_force().parsed()) else {
        return false;
    };
    let now = host.clock.local(world.now);
    let locks = running.node.locks(now, SERVICE_PREFIX);
    running.node.blockade(now).is_some()
        || stuck_service(&parsed.config, &locks, host.node).is_some()
}

/// Whether the only services left on a host are those that cannot be stopped.
fn has_handed_over(world: &World, host: usize) -> bool {
    let host = &world.hosts[host];
    let Some(running) = &host.running else { return true };
    let locks = running.node.locks(host.clock.local(world.now), SERVICE_PREFIX);
    let cannot_be_stopped = |held: &LockTerms| {
        held.name
            .service()
            .is_some_and(|name| Reports::of(name, &locks).awaits_fencing_of(host.node))
    };
    running.node.held_locks().all(cannot_be_stopped)
}

/// Calls `decide` with what the daemon of a host knows. Returns `None` if the daemon does not
/// answer, or has no `cluster.conf`.
pub(crate) fn with_facts<T>(
    world: &World,
    index: usize,
    decide: impl FnOnce(&DepartureFacts<'_>) -> Option<T>,
) -> Option<T> {
    let host = &world.hosts[index];
    let parsed = host.in_force().parsed()?;
    let own_status = status_with_fencers(world, index)?;
    let locks = host.running.as_ref()?.node.locks(host.clock.local(world.now), SERVICE_PREFIX);

    let members = own_status.view.iter().flat_map(|view| view.nodes());
    let has_device_vote = |node: &NodeId| {
        let other = world.host_of(*node).and_then(|host| status(world, host));
        other.is_some_and(|other| other.device.is_some_and(|device| device.alive))
    };
    let announced = announcements(&member_statuses(world, &own_status), &parsed.config);

    decide(&DepartureFacts {
        config: &parsed.config,
        fencing: &parsed.fencing,
        status: &own_status,
        locks: &locks,
        waits: LongWaits::of(&own_status, &announced),
        with_device_vote: members.filter(has_device_vote).collect(),
    })
}
