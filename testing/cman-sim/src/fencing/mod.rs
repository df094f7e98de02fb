//! Machines with programs that write to shared storage, a fence service, and perhaps a guard.
//!
//! | module | what |
//! |---|---|
//! | this one | power, ports, storage and programs |
//! | `service` | the fence service and its agents, which are slow, retry, fail and succeed late |
//! | `guard` | the guard and its watchdog |
//! | `checks` | INV-FENCED, and who may fence whom |
//! | `runs` | random faults, and outages of the whole network (INV-PATIENCE) |

mod checks;
mod guard;
pub(crate) mod runs;
mod service;

use cman_services::fencing::{FencingStatus, automatic::Settings};
use cman_types::{MemberId, Prng};
use cman_wire::frame::MembershipReason;
use core::time::Duration;

use crate::{
    clock::{Real, nanos},
    host::LeasePage,
    random_run::{is_whole, liveness_bound},
    scenarios::helpers::expect,
    violation::{Check, Violation},
    world::World,
};
use guard::SimulatedGuard;
pub(crate) use guard::WATCHDOG;
use service::Service;

/// How often the programs look.
pub(crate) const STEP: Duration = Duration::from_millis(50);
/// The time from one failure to the end of the next attempt, at most.
pub(crate) const ATTEMPT_MAX: Duration = Duration::from_secs(60);

/// How all machines are fenced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Method {
    Power,
    /// The machine runs on, and gets its storage back when its daemon has started again.
    Storage,
    Guard,
}

#[derive(Default)]
struct Machine {
    /// While it has no power: when it boots.
    off_until: Option<Real>,
    /// Whether its port of the switch is down, so that it reaches no node and no device.
    is_unplugged: bool,
    /// While it has no storage: the incarnation that lost it.
    cut_from_storage: Option<Option<MemberId>>,
    /// While its programs write: the members with which it had quorum last. The programs begin with
    /// quorum, and never stop by themselves.
    writes_with: Option<Vec<MemberId>>,
    service: Option<Service>,
    guard: Option<SimulatedGuard>,
}

/// The machines of a world.
pub(crate) struct Machines {
    machines: Vec<Machine>,
    method: Method,
    prng: Prng,
    /// Commands that devices have received, with the time of their effect. Nothing takes them back.
    commands: Vec<(Real, usize)>,
    /// The sessions that attempts have used.
    sessions: u64,
    pub(crate) settings: Settings,
    pub(crate) stop_time: Duration,
    /// The hosts whose programs no signal ends.
    pub(crate) unstoppable: Vec<usize>,
    /// A machine that was fenced boots within this time; `None` if it stays off.
    pub(crate) boots_within: Option<Duration>,
    /// One attempt in so many fails; 0 if none does.
    pub(crate) fails_once_in: u64,
    /// How many attempts fail before that counts.
    pub(crate) failures_left: u32,
    /// The hosts that devices have fenced or watchdogs have reset, in this order.
    pub(crate) fenced: Vec<usize>,
    /// The hosts that have lost their power for any reason, in this order.
    pub(crate) power_cuts: Vec<usize>,
}

impl Machines {
    pub(crate) fn new(world: &World, method: Method, seed: u64) -> Self {
        let settings = Settings {
            after_loss: Duration::ZERO,
            after_join: Duration::from_secs(6),
            fences_unknown: true,
            token: world.cluster().token,
            pair: None,
            fenceable: world.hosts.iter().map(|host| host.node).collect(),
        };
        Self {
            machines: world.hosts.iter().map(|_| Machine::default()).collect(),
            method,
            prng: Prng::new(seed),
            commands: Vec::new(),
            sessions: 0,
            settings,
            stop_time: Duration::from_secs(2),
            unstoppable: Vec::new(),
            boots_within: None,
            fails_once_in: 0,
            failures_left: 0,
            fenced: Vec::new(),
            power_cuts: Vec::new(),
        }
    }

    const fn is_pair(&self) -> bool {
        self.machines.len() == 2
    }

    /// Whether the machine has no power.
    pub(crate) fn is_off(&self, host: usize) -> bool {
        self.machines[host].off_until.is_some()
    }

    /// Lets time pass.
    ///
    /// # Errors
    /// An invariant was broken.
    pub(crate) fn run(&mut self, world: &mut World, span: Duration) -> Check {
        self.run_until(world, span, |_, _| false).map(drop)
    }

    /// Lets time pass until something holds. Returns whether it does.
    ///
    /// # Errors
    /// An invariant was broken.
    pub(crate) fn run_until(
        &mut self,
        world: &mut World,
        span: Duration,
        holds: impl Fn(&Self, &World) -> bool,
    ) -> Result<bool, Violation> {
        let end = world.now + nanos(span);
        while world.now < end && !holds(self, world) {
            world.run_for(STEP)?;
            self.step(world);
            world.failure()?;
        }
        Ok(holds(self, world))
    }

    /// The devices and the programs of all machines look once.
    pub(crate) fn step(&mut self, world: &mut World) {
        self.run_devices(world);
        for index in 0..self.machines.len() {
            let status = observe(world, index);
            self.run_machine(world, index, status.as_ref());
            self.run_service(world, index, status.as_ref());
            status.inspect(|status| self.check_fenced(world, index, status));
        }
    }

    /// A machine has power, and its daemon runs.
    pub(crate) fn power_on(&mut self, world: &mut World, index: usize) {
        self.machines[index].off_until = None;
        world.start(index);
    }

    /// A machine loses its power, with all that runs on it.
    pub(crate) fn power_off(&mut self, world: &mut World, index: usize) {
        let Machine { is_unplugged, cut_from_storage, .. } = self.machines[index];
        let off_until = Some(Real::MAX);
        self.machines[index] =
            Machine { off_until, is_unplugged, cut_from_storage, ..Machine::default() };
        world.crash(index);
        world.hosts[index].lease_page = LeasePage::default();
        world.hosts[index].forget_promises();
        world.hosts[index].unit_files.clear();
        self.power_cuts.push(index);
    }

    /// A power switch or a watchdog ends a machine.
    fn reset(&mut self, world: &mut World, index: usize) {
        world.log_world(&format!("host {index} is switched off"));
        self.power_off(world, index);
        self.fenced.push(index);
        if let Some(within) = self.boots_within {
            self.machines[index].off_until = Some(world.now + self.prng.below(nanos(within)));
        }
    }

    /// The port of a machine goes down, or comes back.
    pub(crate) fn plug(&mut self, world: &mut World, index: usize, is_plugged: bool) {
        self.machines[index].is_unplugged = !is_plugged;
        let paths = world.paths_of(index, true, true);
        if is_plugged { world.mend(&paths) } else { world.cut(&paths) }
    }

    /// Starts all machines until the cluster is whole, and no agent runs.
    ///
    /// # Errors
    /// An invariant was broken, or it takes too long.
    pub(crate) fn restore(&mut self, world: &mut World) -> Check {
        let end = world.now + nanos(liveness_bound(self.settings.token) * 2 + ATTEMPT_MAX);
        let is_complete = |it: &World| it.living().len() == it.hosts.len() && is_whole(it);
        while !(is_complete(world) && self.commands.is_empty() && self.fencer().is_none()) {
            expect(world, world.now < end, "the cluster is whole again")?;
            (0..self.machines.len()).for_each(|index| self.power_on(world, index));
            self.run(world, Duration::from_secs(1))?;
        }
        Ok(())
    }

    fn run_devices(&mut self, world: &mut World) {
        let due: Vec<_> = self.commands.extract_if(.., |(at, _)| *at <= world.now).collect();
        for (_, victim) in due {
            if self.method == Method::Power {
                self.reset(world, victim);
            } else {
                self.cut_from_storage(world, victim);
            }
        }
    }

    /// A device takes the storage from a machine, whose daemon runs on.
    pub(crate) fn cut_from_storage(&mut self, world: &mut World, victim: usize) {
        world.log_world(&format!("host {victim} loses its storage"));
        self.machines[victim].cut_from_storage = Some(world.hosts[victim].me());
        self.machines[victim].writes_with = None;
        self.fenced.push(victim);
    }

    fn run_machine(&mut self, world: &mut World, index: usize, status: Option<&FencingStatus>) {
        let machine = &mut self.machines[index];
        if machine.off_until.take_if(|until| *until <= world.now).is_some() {
            world.start(index);
        }
        let host = &world.hosts[index];
        if status.is_some_and(FencingStatus::may_unfence) {
            machine.cut_from_storage.take_if(|incarnation| *incarnation != host.me());
        }
        if status.is_some_and(|it| it.quorate) && machine.cut_from_storage.is_none() {
            machine.writes_with = host.view().map(|view| view.ids().collect());
        }
        if self.method == Method::Guard && !self.is_off(index) {
            self.run_guard(world, index);
        }
    }
}

/// What the daemon of a host reports; `None` if it does not answer.
pub(crate) fn observe(world: &World, index: usize) -> Option<FencingStatus> {
    let host = &world.hosts[index];
    let running = host.running.as_ref().filter(|_| world.now >= host.stalled_until)?;
    let mut status = running.node.fencing_status(host.clock.local(world.now));
    for node in &mut status.nodes {
        node.is_restarting = running.left.get(&node.node) == Some(&MembershipReason::Ended);
    }
    Some(status)
}
