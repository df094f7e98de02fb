//! The part of the daemon that leaves when its node stands in the way of a service (LK-16).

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

/// The state on one machine, which ends with a boot.
#[derive(Default)]
pub(super) struct Departure {
    check_at: Real,
    has_asked_for_turn: bool,
    /// The daemon that is handing its work over, and when it stops waiting for that.
    handover: Option<(MemberId, Real)>,
    /// The daemon has ended without an error, so systemd does not start it again.
    pub(super) has_dropped_out: bool,
}

impl Departure {
    pub(super) fn run(&mut self, world: &mut World, host: usize) {
        let Some(daemon) = world.hosts[host].me() else {
            // A daemon that has left because of its state directory has ended with an error.
            if world.hosts[host].has_given_way {
                world.start(host);
            }
            return;
        };
        if world.is_stalled(host) || world.hosts[host].running.iter().any(|running| running.leaving)
        {
            return;
        }
        self.has_dropped_out = false;
        if let Some((_, end)) = self.handover.filter(|(leaving, _)| *leaving == daemon) {
            if world.now >= end || has_handed_over(world, host) {
                self.end_daemon(world, host);
            }
        } else if world.now >= self.check_at {
            self.check_at = world.now + nanos(CHECK_INTERVAL);
            if self.has_asked_for_turn || is_in_the_way(world, host) {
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
                world.hosts[host].has_given_way = reason == Reason::StateDirectory;
                self.handover = Some((daemon, world.now + nanos(HAND_OVER_TIME)));
                Command::HandOverLocks
            }
        };
        _ = world.command(host, command);
    }

    fn end_daemon(&mut self, world: &mut World, index: usize) {
        let host = &world.hosts[index];
        let survivor_acts =
            host.in_force().parsed().is_some_and(|parsed| parsed.config.survivor_acts);
        self.has_dropped_out = !host.has_given_way;
        if survivor_acts && host.has_given_way {
            world.kill_daemon(index);
        } else {
            leave(world, index);
        }
    }
}

/// Building a status is slow, and so is avoided while this is false.
fn is_in_the_way(world: &World, host: usize) -> bool {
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
    let is_hopeless = |held: &LockTerms| {
        held.name
            .service()
            .is_some_and(|name| Reports::of(name, &locks).awaits_fencing_of(host.node))
    };
    running.node.held_locks().all(is_hopeless)
}

/// Calls `decide` with what the daemon of a host knows.
pub(crate) fn with_facts<T>(
    world: &World,
    on: usize,
    decide: impl FnOnce(&DepartureFacts<'_>) -> Option<T>,
) -> Option<T> {
    let host = &world.hosts[on];
    let parsed = host.in_force().parsed()?;
    let own = status_with_fencers(world, on)?;
    let locks = host.running.as_ref()?.node.locks(host.clock.local(world.now), SERVICE_PREFIX);
    let members = own.view.iter().flat_map(|view| view.nodes());
    let has_device_vote = |node: &NodeId| {
        let other = world.host_of(*node).and_then(|host| status(world, host));
        other.is_some_and(|other| other.device.is_some_and(|device| device.alive))
    };
    let announced = announcements(&member_statuses(world, &own), &parsed.config);
    decide(&DepartureFacts {
        config: &parsed.config,
        fencing: &parsed.fencing,
        status: &own,
        locks: &locks,
        waits: LongWaits::of(&own, &announced),
        with_device_vote: members.filter(has_device_vote).collect(),
    })
}
