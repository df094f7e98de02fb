//! Simulates the guard of a machine, and its watchdog (FR-09).
//!
//! The *guard* is a program that renews the machine's watchdog. When the node has lost quorum, the
//! guard ends the programs that write to shared storage. If they do not end, it stops renewing, and
//! the watchdog resets the machine. The guard *promises* the cluster that this takes no more than a
//! certain time, so the other nodes can fence the node simply by waiting.
//!
//! The product's [`Guard`] makes the decisions. This file supplies its inputs, and applies each
//! decision to the simulated machine.

use cman_config::WatchdogFacts;
use cman_node::{FenceRequest, FenceStep, Session};
use cman_quorum::guard::{Decision, Guard, INTERVAL, SHORT_INTERVAL};
use cman_replicated::fencing::GuardPromise;
use cman_service::keeper::GuardSigns;
use cman_types::{Instant, MemberId};
use core::time::Duration;

use super::Machines;
use crate::world::World;

/// The timeout of the watchdogs, unless a `cluster.conf` sets one.
pub(crate) const WATCHDOG: Duration = Duration::from_secs(5);
/// The client sessions in which the guard makes and withdraws its promise.
const PROMISE_SESSION: Session = Session(999_999);
const WITHDRAWAL_SESSION: Session = Session(999_998);

/// The watchdog of a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Watchdog {
    #[default]
    Works,
    /// The watchdog never fires, and nobody knows that yet.
    Broken,
    /// The watchdog never fires, and a test has shown that. The guard then promises nothing
    /// (FR-21).
    Distrusted,
    /// The watchdog has passed its test, but belongs to a virtual machine.
    Virtual,
}

/// The state of the guard's promise. It names the daemon that was told, because a restarted daemon
/// has to be told again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Promise {
    None,
    Made(MemberId),
    BeingWithdrawn(MemberId),
}

/// The settings that a guard follows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Times {
    /// How long programs may take to stop.
    stop_time: Duration,
    /// The timeout of the watchdog.
    timeout: Duration,
}

/// The guard program of one machine. Its instants are on the clock of that machine.
pub(super) struct SimulatedGuard {
    guard: Guard,
    times: Times,
    is_dead: bool,
    next_check_at: Instant,
    /// When the guard last renewed the watchdog.
    renewed_at: Instant,
    /// The last moment at which the node had quorum.
    quorate_at: Instant,
    promise: Promise,
}

impl SimulatedGuard {
    /// Makes the watchdog fire later by `span`, as if it had stood still for that long.
    pub(super) fn delay_watchdog(&mut self, span: Duration) {
        self.renewed_at += span;
    }

    pub(super) fn has_stopped_renewing(&self, now: Instant) -> bool {
        self.is_dead || now.since(self.renewed_at) > INTERVAL * 2
    }

    /// Makes the promise, if the running daemon does not have it yet. If the configured times have
    /// changed, the guard first withdraws its old promise and waits for the reply, as the real
    /// guard does. It changes its times only while the node has quorum.
    fn update_promise(&mut self, world: &mut World, host: usize, configured: Times) {
        let Some(daemon) = world.hosts[host].me() else { return };
        if world.is_stalled(host) {
            return;
        }
        let has_quorum = world.hosts[host].claims_quorum(world.now);

        if self.promise == Promise::Made(daemon) {
            if configured != self.times
                && has_quorum
                && withdraw_promise(world, host, WITHDRAWAL_SESSION)
            {
                self.promise = Promise::BeingWithdrawn(daemon);
            }
            return;
        }
        if self.promise == Promise::BeingWithdrawn(daemon) {
            if !has_quorum || !take_reply(world, host, WITHDRAWAL_SESSION) {
                return;
            }
            self.promise = Promise::None;
            self.times = configured;
            self.guard.set_times(configured.stop_time, configured.timeout);
        }

        let within = Guard::resets_within(self.times.stop_time, self.times.timeout);
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        let step = FenceStep::Guarded { guard: Some(GuardPromise { within_ms, settings: None }) };
        if world.client_request(host, PROMISE_SESSION, FenceRequest { node: daemon.node, step }) {
            self.promise = Promise::Made(daemon);
        }
    }
}

/// A program on a host withdraws the promise of its guard. Returns whether the request was sent.
pub(crate) fn withdraw_promise(world: &mut World, host: usize, session: Session) -> bool {
    // A reply to an earlier withdrawal must not be taken for the reply to this one.
    take_reply(world, host, session);
    let request =
        FenceRequest { node: world.hosts[host].node, step: FenceStep::Guarded { guard: None } };
    !world.is_stalled(host) && world.client_request(host, session, request)
}

/// Removes the daemon's replies to a session, and returns whether there were any.
pub(crate) fn take_reply(world: &mut World, host: usize, session: Session) -> bool {
    let replies = world
        .fence_replies
        .extract_if(.., |(to_host, to_session, _)| *to_host == host && *to_session == session);
    replies.count() > 0
}

impl Machines {
    /// SIGKILL for the guard of a host, if it has one. systemd does not start it again.
    pub(crate) fn kill_guard(&mut self, world: &mut World, host: usize) {
        if let Some(guard) = &mut self.machines[host].guard {
            world.log(host, || "has its guard killed".to_owned());
            guard.is_dead = true;
        }
    }

    pub(crate) fn set_watchdog(&mut self, host: usize, watchdog: Watchdog) {
        self.machines[host].watchdog = watchdog;
    }

    /// The operator repairs and tests each watchdog that does not work, and starts a new guard.
    pub(crate) fn repair_watchdogs(&mut self) {
        for machine in
            self.machines.iter_mut().filter(|machine| machine.watchdog != Watchdog::Works)
        {
            machine.watchdog = Watchdog::Works;
            machine.guard = None;
        }
    }

    /// What `cman-services`, the program that runs the services of a host, can find out about the
    /// guard from the guard's files.
    pub(crate) fn guard_signs(&self, host: usize) -> GuardSigns {
        let guard = self.machines[host].guard.as_ref();
        GuardSigns {
            has_died: guard.is_some_and(|guard| guard.is_dead),
            reset_due_at: guard.map(|guard| guard.renewed_at + guard.times.timeout),
        }
    }

    /// Runs the watchdog and the guard of a host for one step. The simulated programs ignore the
    /// polite request to end, which is the worst case, so only a kill or a reset stops them.
    pub(super) fn run_guard(&mut self, world: &mut World, index: usize) {
        let host = &world.hosts[index];
        let machine = &mut self.machines[index];
        let now = host.clock.local(world.now);
        let is_quorate = host.claims_quorum(world.now);
        let config = host.in_force().parsed().and_then(|parsed| parsed.config.guard.as_ref());
        let times = match config {
            Some(config) => Times { stop_time: config.stop_time, timeout: config.timeout },
            None => Times { stop_time: self.stop_time, timeout: WATCHDOG },
        };

        // A guard starts at the first step after a boot.
        let simulated = machine.guard.get_or_insert_with(|| SimulatedGuard {
            guard: Guard::new(now.before(INTERVAL), times.stop_time, times.timeout),
            times,
            is_dead: false,
            next_check_at: now,
            renewed_at: now,
            quorate_at: Instant::ZERO,
            promise: Promise::None,
        });

        // The watchdog fires by itself, even if the guard would have renewed it at this moment.
        let is_expired = now.since(simulated.renewed_at) >= simulated.times.timeout;
        if is_expired && matches!(machine.watchdog, Watchdog::Works | Watchdog::Virtual) {
            // The reset after the death of a guard is expected, and is not counted.
            self.watchdog_resets += u32::from(!simulated.is_dead);
            return self.reset(world, index);
        }

        let facts = WatchdogFacts {
            is_in_virtual_machine: machine.watchdog == Watchdog::Virtual,
            is_software: false,
            has_passed_test: true,
        };
        let has_other_work = false;
        if config.is_some_and(|config| config.doubt(facts, has_other_work).is_some()) {
            if simulated.promise != Promise::None
                && withdraw_promise(world, index, WITHDRAWAL_SESSION)
            {
                simulated.promise = Promise::None;
            }
        } else if !simulated.is_dead && machine.watchdog != Watchdog::Distrusted {
            simulated.update_promise(world, index, times);
        }
        if is_quorate {
            simulated.quorate_at = now;
        }

        if now >= simulated.next_check_at && !simulated.is_dead {
            simulated.next_check_at = now + if is_quorate { INTERVAL } else { SHORT_INTERVAL };
            // A service still runs although the others have counted this node as fenced (FR-22).
            if machine.has_outlived_fencing {
                simulated.guard.on_replaced();
            }
            // The guard protects two kinds of programs: the systemd units of services, and *plain
            // writers*, which write to the storage outside of any service and never stop by
            // themselves. `writes_with` is set while plain writers run.
            let programs_run = || machine.has_protected_units || machine.writes_with.is_some();
            let decision = simulated.guard.decide(now, simulated.quorate_at, programs_run);
            if decision.renews() {
                simulated.renewed_at = now;
            } else if decision == Decision::Kill && !self.unstoppable.contains(&index) {
                // The kill ends only the plain writers. The units are stopped by the simulated
                // `cman-services`, or else end with the reset.
                machine.writes_with = None;
            }
        }
    }
}
