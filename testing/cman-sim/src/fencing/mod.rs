//! Machines with programs that write to shared storage, a fence service, and perhaps a guard.
//!
//! | module | what |
//! |---|---|
//! | this one | power, ports, storage and programs |
//! | `service` | the fence service and its agents, which are slow, retry, fail and succeed late |
//! | `guard` | the guard and its watchdog |
//! | `departure` | a daemon that leaves because of a failed stop, or of its state directory |
//! | `checks` | INV-FENCED, and who may fence whom |
//! | `rounds` | for scenarios: random faults, and outages of the whole network (INV-PATIENCE) |

mod checks;
pub(crate) mod departure;
mod guard;
pub(crate) mod rounds;
mod service;

pub(crate) use cman_config::combinations::FenceKind as Method;
use cman_replicated::fencing::{
    FencingStatus,
    automatic::{Methods, Settings},
};
use cman_types::{FeatureLevel, MemberId, Prng};
use cman_wire::frame::MembershipReason;
use core::time::Duration;
use std::collections::BTreeSet;

use crate::{
    clock::{Real, nanos},
    host::LeasePage,
    random_run::{is_whole, liveness_bound},
    scenarios::helpers::expect,
    violation::{Check, Violation},
    world::World,
};
use departure::Departure;
use guard::SimulatedGuard;
pub(crate) use guard::{WATCHDOG, Watchdog, take_reply, withdraw_promise};
use service::Service;

/// How often the programs look.
pub(crate) const STEP: Duration = Duration::from_millis(50);
/// The time from one failure to the end of the next attempt, at most.
pub(crate) const ATTEMPT_MAX: Duration = Duration::from_secs(60);

/// What the clock and the watchdog of a machine do while it is paused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Timers {
    /// This is the only case that breaks no assumption.
    AllRun,
    /// The clock jumps ahead when the machine resumes.
    WatchdogStandsStill,
    /// The machine cannot tell that time has passed. This is what QEMU does.
    AllStandStill,
}

#[derive(Default)]
struct Machine {
    /// While it has no power: when it boots.
    off_until: Option<Real>,
    /// Whether its port of the switch is down, so that it reaches no node and no device.
    is_unplugged: bool,
    /// Whether a device has taken its storage. That outlasts a boot.
    is_cut_from_storage: bool,
    /// Until when its hypervisor has paused it.
    paused_until: Real,
    /// Whether its keeper has marked a unit for the guard, and whether one has the disk mounted.
    has_marks: bool,
    is_mounted: bool,
    /// Whether such a unit has outlived a fencing, which the guard sees at its next look (FR-22).
    has_replaced_work: bool,
    /// While its programs write: the members with which it had quorum last. The programs begin with
    /// quorum, and never stop by themselves. A cluster with a `cluster.conf` has only services.
    writes_with: Option<Vec<MemberId>>,
    service: Option<Service>,
    guard: Option<SimulatedGuard>,
    /// This outlasts a boot.
    watchdog: Watchdog,
    departure: Departure,
}

/// The machines of a world.
pub(crate) struct Machines {
    machines: Vec<Machine>,
    /// How all are fenced, unless a `cluster.conf` says it.
    method: Method,
    /// Otherwise agents know the time of each guard, because no operator confirms a fencing.
    reports_promises: bool,
    prng: Prng,
    /// Commands that devices have received, with the time of their effect. Nothing takes them back.
    commands: Vec<(Real, usize, Method)>,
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
    /// How many of those were resets by a watchdog whose guard had not died.
    pub(crate) watchdog_resets: u32,
    /// The hosts that have lost their power for any reason, in this order.
    pub(crate) power_cuts: Vec<usize>,
    /// The hosts that stay off.
    pub(crate) dead: BTreeSet<usize>,
    /// Those of them that have power after all, but run no daemon, as during a repair.
    pub(crate) idle: BTreeSet<usize>,
    /// The hosts that the members have stored as fenced, left or never joined, and that have run no
    /// daemon since. They need no confirmation, and no agent may hit them.
    pub(crate) known_off: BTreeSet<usize>,
    /// The exact time in which each agent succeeds or gives up; `None` if it is drawn.
    pub(crate) agent_time: Option<Duration>,
    /// Whether an assumption of INV-FENCED is broken on purpose.
    pub(crate) may_be_wrong: bool,
}

impl Machines {
    pub(crate) fn new(world: &World, method: Method, seed: u64) -> Self {
        let methods = Methods {
            has_device: method != Method::Guard,
            has_guard: matches!(method, Method::Guard | Method::PowerThenGuard),
            time_limit: ATTEMPT_MAX,
        };
        let settings = Settings {
            after_loss: Duration::ZERO,
            after_join: Duration::from_secs(6),
            fences_unknown: true,
            token: world.cluster().token,
            pair: None,
            fenceable: world.hosts.iter().map(|host| (host.node, methods)).collect(),
        };
        Self {
            machines: world.hosts.iter().map(|_| Machine::default()).collect(),
            method,
            reports_promises: world.cluster().feature_level > FeatureLevel::BASE,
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
            watchdog_resets: 0,
            power_cuts: Vec::new(),
            dead: BTreeSet::new(),
            idle: BTreeSet::new(),
            known_off: BTreeSet::new(),
            agent_time: None,
            may_be_wrong: false,
        }
    }

    const fn is_pair(&self) -> bool {
        self.machines.len() == 2
    }

    /// Whether the machine has no power.
    pub(crate) fn is_off(&self, host: usize) -> bool {
        self.machines[host].off_until.is_some()
    }

    /// Whether the machine has power, and is not paused.
    pub(crate) fn runs(&self, world: &World, host: usize) -> bool {
        !self.is_off(host) && !self.is_paused(world, host)
    }

    pub(crate) fn is_paused(&self, world: &World, host: usize) -> bool {
        world.now < self.machines[host].paused_until
    }

    pub(crate) fn has_storage(&self, host: usize) -> bool {
        !self.machines[host].is_cut_from_storage
    }

    /// Whether the daemon has ended itself, and stays down until a boot or an operator starts it.
    pub(crate) fn has_dropped_out(&self, host: usize) -> bool {
        self.machines[host].departure.has_dropped_out
    }

    /// The array forgets the keys of all machines.
    pub(crate) fn forget_keys(&mut self) {
        self.machines.iter_mut().for_each(|machine| machine.is_cut_from_storage = true);
    }

    /// What the services of a machine do at present.
    pub(crate) fn set_fenced_work(&mut self, host: usize, has_marks: bool, is_mounted: bool) {
        let machine = &mut self.machines[host];
        (machine.has_marks, machine.is_mounted) = (has_marks, is_mounted);
    }

    /// Whether a service of a machine is still running although a notice covers it.
    pub(crate) fn set_replaced_work(&mut self, host: usize, is_replaced: bool) {
        self.machines[host].has_replaced_work = is_replaced;
    }

    /// How the configuration on one host fences another one.
    fn method_for(&self, world: &World, on: usize, victim: usize) -> Method {
        let parsed = world.hosts[on].in_force().parsed();
        parsed.map_or(self.method, |it| Method::of(&it.fencing, world.hosts[victim].node))
    }

    /// A hypervisor stops a machine, so that none of its programs runs.
    pub(crate) fn pause(&mut self, world: &mut World, host: usize, span: Duration, timers: Timers) {
        world.log(host, || format!("is paused for {span:?}: {timers:?}"));
        let machine = &mut self.machines[host];
        match (timers, &mut machine.guard) {
            (Timers::AllStandStill, _) => world.stop_clock(host, span),
            (Timers::WatchdogStandsStill, Some(guard)) => guard.delay_watchdog(span),
            (Timers::WatchdogStandsStill, None) | (Timers::AllRun, _) => {}
        }
        world.stall(host, span);
        machine.paused_until = world.now + nanos(span);
    }

    /// A machine has no power for this time.
    pub(crate) fn reboot(&mut self, world: &mut World, host: usize, span: Duration) {
        world.log(host, || format!("has no power for {span:?}"));
        self.power_off(world, host);
        self.machines[host].off_until = Some(world.now + nanos(span));
    }

    /// All ports are up, after the network has been healed.
    pub(crate) fn plug_all(&mut self) {
        self.machines.iter_mut().for_each(|machine| machine.is_unplugged = false);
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
        let Machine { is_unplugged, is_cut_from_storage, watchdog, .. } = self.machines[index];
        let off_until = Some(Real::MAX);
        self.machines[index] = Machine {
            off_until,
            is_unplugged,
            is_cut_from_storage,
            watchdog,
            ..Machine::default()
        };
        world.crash(index);
        world.hosts[index].lease_page = LeasePage::default();
        world.hosts[index].forget_promises();
        world.hosts[index].unit_files.clear();
        world.hosts[index].has_given_way = false;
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
        let due: Vec<_> = self.commands.extract_if(.., |(at, ..)| *at <= world.now).collect();
        for (_, victim, method) in due {
            if method == Method::Storage {
                self.cut_from_storage(world, victim);
            } else {
                self.reset(world, victim);
            }
        }
    }

    /// A device takes the storage from a machine, whose daemon runs on.
    pub(crate) fn cut_from_storage(&mut self, world: &mut World, victim: usize) {
        world.log_world(&format!("host {victim} loses its storage"));
        self.machines[victim].is_cut_from_storage = true;
        self.machines[victim].writes_with = None;
        self.fenced.push(victim);
    }

    fn run_machine(&mut self, world: &mut World, index: usize, status: Option<&FencingStatus>) {
        let machine = &mut self.machines[index];
        if machine
            .off_until
            .take_if(|until| *until <= world.now && !self.dead.contains(&index))
            .is_some()
        {
            world.start(index);
        }
        let host = &world.hosts[index];
        let parsed = host.in_force().parsed();
        if status.is_some_and(|it| it.quorate) && !machine.is_cut_from_storage && parsed.is_none() {
            machine.writes_with = host.view().map(|view| view.ids().collect());
        }
        let has_guard = parsed.map_or(self.method == Method::Guard, |it| it.config.guard.is_some());
        if has_guard && self.runs(world, index) {
            self.run_guard(world, index);
        }
        if self.runs(world, index) {
            self.machines[index].departure.run(world, index);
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
