//! Machines with a guard (FR-09). Programs that use shared things start when their node has quorum,
//! and never stop by themselves. The others take over from a machine only when it counts as reset.

use cman_quorum::guard::{Decision, Guard, INTERVAL, Reset, ResetWait};
use cman_types::{Instant, Prng};
use core::time::Duration;

use super::{
    Scenario,
    helpers::{others, settle, split, token},
};
use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    host::LeasePage,
    violation::{Check, Violation},
    world::World,
};

/// The usual time for programs to stop.
const STOP_TIME: Duration = Duration::from_secs(2);
const WATCHDOG: Duration = Duration::from_secs(5);
/// How often the other nodes look.
const STEP: Duration = Duration::from_millis(200);
/// How long a machine takes to start.
const BOOT: Duration = Duration::from_secs(9);
const FAULTS: u64 = 25;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "guards",
            "machines are cut off, stopped and killed; none runs on that counts as reset",
            Cluster::plain(5),
            random_faults,
        ),
        Scenario::plain((
            "guards-in-turn",
            "of two nodes that are apart, one has quorum, then the other one, then the first again",
            5,
            in_turn,
        )),
    ]
}

fn random_faults(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let mut machines = Machines::new(world, STOP_TIME);
    for _ in 0..FAULTS {
        let span = disturb(world, prng);
        machines.run(world, span)?;
        world.heal();
        let pause = token(world) * u32::try_from(prng.below(12)).unwrap_or(0);
        machines.run(world, pause)?;
    }
    Ok(())
}

/// Hosts 0 and 3 are never in one view after the first cut, and the others join one of them. Host 0
/// has no programs, so it is not reset.
fn in_turn(world: &mut World) -> Check {
    settle(world)?;
    let mut machines = Machines::new(world, STOP_TIME * 3);
    machines.0[0].has_programs = false;
    let apart = [([0, 0, 0, 1, 1], 2_200), ([0, 1, 1, 1, 1], 9_500), ([0, 1, 1, 2, 2], 2_200)];
    for (sides, milliseconds) in apart.into_iter().chain([([0, 0, 0, 1, 1], 15_000)]) {
        world.heal();
        let paths = world.paths_between(&sides);
        world.cut(&paths);
        machines.run(world, Duration::from_millis(milliseconds))?;
    }
    Ok(())
}

/// Injects a fault, and returns how long it lasts.
fn disturb(world: &mut World, prng: &mut Prng) -> Duration {
    let any = |prng: &mut Prng| usize::try_from(prng.below(5)).unwrap_or(0);
    let (first, second) = (any(prng), any(prng));
    let span = token(world) * u32::try_from(1 + prng.below(9)).unwrap_or(1);
    match prng.below(5) {
        0 => world.kill_daemon(first),
        1 => world.crash(first),
        2 => world.stall(first, span),
        _ => drop(split(world, &[first, second])),
    }
    span
}

/// What is beside the daemon on each machine.
struct Machine {
    stop_time: Duration,
    guard: Guard,
    /// When the guard looks again, and when it renewed the watchdog, on the clock of the machine.
    next_look: Instant,
    renewed: Instant,
    /// The last moment at which the node had quorum.
    quorate_at: Instant,
    has_programs: bool,
    /// Whether they use shared things.
    acts: bool,
    /// When the machine has started again, if it is off.
    boots_at: Option<Real>,
    /// What this node knows about the others.
    waits: Vec<Option<ResetWait>>,
}

struct Machines(Vec<Machine>);

impl Machine {
    fn start(now: Instant, stop_time: Duration, count: usize) -> Self {
        Self {
            stop_time,
            guard: Guard::new(now, stop_time),
            next_look: now,
            renewed: now,
            quorate_at: Instant::ZERO,
            has_programs: true,
            acts: false,
            boots_at: None,
            waits: (0..count).map(|_| None).collect(),
        }
    }
}

impl Machines {
    fn new(world: &World, stop_time: Duration) -> Self {
        let count = world.hosts.len();
        let clocks = world.hosts.iter().map(|host| host.clock.local(world.now));
        Self(clocks.map(|now| Machine::start(now, stop_time, count)).collect())
    }

    fn run(&mut self, world: &mut World, span: Duration) -> Check {
        let end = world.now + nanos(span);
        while world.now < end {
            world.run_for(STEP)?;
            for index in 0..self.0.len() {
                self.run_machine(world, index);
            }
            for index in 0..self.0.len() {
                self.observe_others(world, index);
            }
            world.failure()?;
        }
        Ok(())
    }

    /// The guard, the watchdog, and the programs of one machine. A daemon that ended starts again.
    fn run_machine(&mut self, world: &mut World, index: usize) {
        let count = self.0.len();
        let machine = &mut self.0[index];
        let now = world.hosts[index].clock.local(world.now);
        if let Some(boots_at) = machine.boots_at {
            if world.now >= boots_at {
                *machine = Machine::start(now, machine.stop_time, count);
                world.start(index);
            }
            return;
        }
        let is_quorate = world.hosts[index].claims_quorum(world.now);
        if is_quorate {
            machine.acts |= machine.has_programs;
            machine.quorate_at = now;
        }
        if now >= machine.next_look {
            machine.next_look = now + INTERVAL;
            let acts = machine.acts;
            if machine.guard.decide(now, machine.quorate_at, || acts) != Decision::Reset {
                machine.renewed = now;
            }
        }
        if now.since(machine.renewed) >= WATCHDOG {
            world.log_world(&format!("the watchdog resets host {index}"));
            world.crash(index);
            world.hosts[index].lease_page = LeasePage::default();
            world.hosts[index].forget_promises();
            machine.acts = false;
            machine.boots_at = Some(world.now + nanos(BOOT));
        } else if !world.hosts[index].is_alive() {
            world.start(index);
        }
    }

    /// The fence agent of one node waits for each node that is no member.
    fn observe_others(&mut self, world: &mut World, index: usize) {
        let host = &world.hosts[index];
        let now = host.clock.local(world.now);
        let is_quorate = host.claims_quorum(world.now) && host.is_alive();
        let Some(view) = host.view().cloned() else { return };
        for other in others(world, &[index]) {
            let node = world.hosts[other].node;
            let is_member = view.member_of_node(node).is_some();
            let Machine { acts, stop_time, .. } = self.0[other];
            let wait = &mut self.0[index].waits[other];
            if is_member {
                *wait = None;
                continue;
            }
            let within = Guard::resets_within(stop_time, WATCHDOG);
            let wait = wait.get_or_insert_with(|| ResetWait::new(now, within, false));
            if wait.observe(now, view.id.epoch, false, is_quorate) == Reset::Done && acts {
                let what = format!("host {index} takes over, but programs run on host {other}");
                world.fail(Violation::new("machines are reset in time", &[node], what));
            }
        }
    }
}
