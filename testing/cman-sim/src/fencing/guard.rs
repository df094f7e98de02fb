//! The guard of a machine, and its watchdog (FR-09).

use cman_node::{FenceRequest, FenceStep, Session};
use cman_quorum::guard::{Decision, Guard, INTERVAL, SHORT_INTERVAL};
use cman_replicated::fencing::GuardPromise;
use cman_types::{Instant, MemberId};
use core::time::Duration;

use super::Machines;
use crate::world::World;

/// The timeout of all watchdogs.
pub(crate) const WATCHDOG: Duration = Duration::from_secs(5);

const SESSION: Session = Session(999_999);

/// Its times are on the clock of its machine.
pub(super) struct SimulatedGuard {
    guard: Guard,
    next_look: Instant,
    renewed: Instant,
    /// The last moment at which the node had quorum.
    quorate_at: Instant,
    /// The daemon that has its promise, and that promise.
    reported: Option<(MemberId, Duration)>,
}

impl SimulatedGuard {
    pub(super) fn pause(&mut self, span: Duration) {
        self.renewed += span;
    }

    fn promise(&mut self, world: &mut World, host: usize, within: Duration) {
        let Some(daemon) = world.hosts[host].me().filter(|_| !world.is_stalled(host)) else {
            return;
        };
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        let step = FenceStep::Guarded { guard: Some(GuardPromise { within_ms, settings: None }) };
        if self.reported != Some((daemon, within))
            && world.client_request(host, SESSION, FenceRequest { node: daemon.node, step })
        {
            self.reported = Some((daemon, within));
        }
    }
}

impl Machines {
    /// The programs ignore the request to end, which is the worst case.
    pub(super) fn run_guard(&mut self, world: &mut World, index: usize) {
        let (host, machine) = (&world.hosts[index], &mut self.machines[index]);
        let (now, is_quorate) = (host.clock.local(world.now), host.claims_quorum(world.now));
        let it = machine.guard.get_or_insert_with(|| SimulatedGuard {
            guard: Guard::new(now.before(INTERVAL), self.stop_time, WATCHDOG),
            next_look: now,
            renewed: now,
            quorate_at: Instant::ZERO,
            reported: None,
        });
        if self.reports_promises {
            it.promise(world, index, Guard::resets_within(self.stop_time, WATCHDOG));
        }
        if is_quorate {
            it.quorate_at = now;
        }
        if now >= it.next_look {
            it.next_look = now + if is_quorate { INTERVAL } else { SHORT_INTERVAL };
            let decision = it
                .guard
                .decide(now, it.quorate_at, || machine.has_marks || machine.writes_with.is_some());
            if decision.renews() {
                it.renewed = now;
            } else if decision == Decision::Kill && !self.unstoppable.contains(&index) {
                machine.writes_with = None;
            }
        }
        if now.since(it.renewed) >= WATCHDOG {
            self.reset(world, index);
        }
    }
}
