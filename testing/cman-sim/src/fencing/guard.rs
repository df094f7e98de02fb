//! The guard of a machine, and its watchdog (FR-09).

use cman_quorum::guard::{Decision, Guard, INTERVAL, SHORT_INTERVAL};
use cman_types::Instant;
use core::time::Duration;

use super::Machines;
use crate::world::World;

/// The timeout of all watchdogs.
pub(crate) const WATCHDOG: Duration = Duration::from_secs(5);

/// Its times are on the clock of its machine.
pub(super) struct SimulatedGuard {
    guard: Guard,
    next_look: Instant,
    renewed: Instant,
    /// The last moment at which the node had quorum.
    quorate_at: Instant,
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
        });
        if is_quorate {
            it.quorate_at = now;
        }
        if now >= it.next_look {
            it.next_look = now + if is_quorate { INTERVAL } else { SHORT_INTERVAL };
            let decision = it.guard.decide(now, it.quorate_at, || machine.writes_with.is_some());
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
