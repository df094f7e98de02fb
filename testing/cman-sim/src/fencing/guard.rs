//! The guard of a machine, and its watchdog (FR-09).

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
const SESSION: Session = Session(999_999);
const WITHDRAWAL_SESSION: Session = Session(999_998);

/// The watchdog of a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Watchdog {
    #[default]
    Works,
    /// It never fires, and nobody knows that yet.
    Broken,
    /// The same, and the machine has stored that as a failed test (FR-21).
    Distrusted,
}

/// What a guard has told a daemon.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Promise {
    None,
    Made(MemberId),
    BeingWithdrawn(MemberId),
}

/// The settings that a guard follows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Times {
    stop_time: Duration,
    timeout: Duration,
}

/// Its times are on the clock of its machine.
pub(super) struct SimulatedGuard {
    guard: Guard,
    times: Times,
    is_dead: bool,
    next_look: Instant,
    renewed: Instant,
    /// The last moment at which the node had quorum.
    quorate_at: Instant,
    promise: Promise,
}

impl SimulatedGuard {
    pub(super) fn delay_watchdog(&mut self, span: Duration) {
        self.renewed += span;
    }

    /// Makes the promise. Like the real guard, it withdraws that before it takes new times.
    fn report(&mut self, world: &mut World, host: usize, wanted: Times) {
        let Some(daemon) = world.hosts[host].me().filter(|_| !world.is_stalled(host)) else {
            return;
        };
        let may_change = world.hosts[host].claims_quorum(world.now);
        if self.promise == Promise::Made(daemon) {
            if wanted != self.times
                && may_change
                && withdraw_promise(world, host, WITHDRAWAL_SESSION)
            {
                self.promise = Promise::BeingWithdrawn(daemon);
            }
            return;
        }
        if self.promise == Promise::BeingWithdrawn(daemon) {
            if !may_change || !take_reply(world, host, WITHDRAWAL_SESSION) {
                return;
            }
            self.promise = Promise::None;
            self.times = wanted;
            self.guard.set_times(wanted.stop_time, wanted.timeout);
        }
        let within = Guard::resets_within(self.times.stop_time, self.times.timeout);
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        let step = FenceStep::Guarded { guard: Some(GuardPromise { within_ms, settings: None }) };
        if world.client_request(host, SESSION, FenceRequest { node: daemon.node, step }) {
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

/// Whether the daemon has answered that program since the last call.
pub(crate) fn take_reply(world: &mut World, host: usize, session: Session) -> bool {
    world.fence_replies.extract_if(.., |reply| (reply.0, reply.1) == (host, session)).count() > 0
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

    /// What the keeper of a host finds in the directory of the guard.
    pub(crate) fn guard_signs(&self, host: usize) -> GuardSigns {
        let guard = self.machines[host].guard.as_ref();
        GuardSigns {
            has_died: guard.is_some_and(|guard| guard.is_dead),
            reset_due_at: guard.map(|guard| guard.renewed + guard.times.timeout),
        }
    }

    /// The programs ignore the request to end, which is the worst case.
    pub(super) fn run_guard(&mut self, world: &mut World, index: usize) {
        let (host, machine) = (&world.hosts[index], &mut self.machines[index]);
        let (now, is_quorate) = (host.clock.local(world.now), host.claims_quorum(world.now));
        let config = host.in_force().parsed().and_then(|parsed| parsed.config.guard.as_ref());
        let times = match config {
            Some(config) => Times { stop_time: config.stop_time, timeout: config.timeout },
            None => Times { stop_time: self.stop_time, timeout: WATCHDOG },
        };
        let program = machine.guard.get_or_insert_with(|| SimulatedGuard {
            guard: Guard::new(now.before(INTERVAL), times.stop_time, times.timeout),
            times,
            is_dead: false,
            next_look: now,
            renewed: now,
            quorate_at: Instant::ZERO,
            promise: Promise::None,
        });
        // The watchdog fires by itself, even if the guard would have renewed it at this moment.
        let is_expired = now.since(program.renewed) >= program.times.timeout;
        if is_expired && machine.watchdog == Watchdog::Works {
            self.watchdog_resets += u32::from(!program.is_dead);
            return self.reset(world, index);
        }
        if self.reports_promises && !program.is_dead && machine.watchdog != Watchdog::Distrusted {
            program.report(world, index, times);
        }
        if is_quorate {
            program.quorate_at = now;
        }
        if now >= program.next_look && !program.is_dead {
            program.next_look = now + if is_quorate { INTERVAL } else { SHORT_INTERVAL };
            if machine.has_replaced_work {
                program.guard.on_replaced();
            }
            let programs_run = || machine.has_marks || machine.writes_with.is_some();
            let decision = program.guard.decide(now, program.quorate_at, programs_run);
            if decision.renews() {
                program.renewed = now;
            } else if decision == Decision::Kill && !self.unstoppable.contains(&index) {
                machine.writes_with = None;
            }
        }
    }
}
