//! Simulates the machines around the daemons, in order to test fencing.
//!
//! The [`World`] has only daemons and a network. [`Machines`] adds power, access to shared storage,
//! programs that write to that storage, and the programs that fence. All of these advance in fixed
//! steps. A node is fenced in one of three ways: a device cuts its power, a device cuts it off from
//! the storage, or its own *guard* program stops its writes, by a watchdog reset if necessary.
//!
//! In a run with a real `cluster.conf`, that file says how nodes are fenced, and the writers are
//! services. In other runs, the fields of [`Machines`] say it, and the writers are plain programs
//! that take no lock. Hosts are given as indices into `world.hosts`.
//!
//! | module | what it simulates or checks |
//! |---|---|
//! | this one | power, switch ports, storage and programs |
//! | `service` | the fence service and its agents, which are slow, retry, fail and succeed late |
//! | `guard` | the guard and its watchdog |
//! | `lies` | fence devices that confirm a fencing without having done anything |
//! | `departure` | a daemon that leaves because of a failed stop, or of its state directory |
//! | `checks` | that fenced nodes do not write (INV-FENCED), and who may fence whom |
//! | `rounds` | for scenarios: random faults, and outages of the whole network (INV-PATIENCE) |

mod checks;
pub(crate) mod departure;
mod guard;
pub(crate) mod lies;
pub(crate) mod rounds;
mod service;

pub(crate) use cman_config::combinations::FenceKind as Method;
use cman_replicated::fencing::{
    FencingStatus,
    automatic::{Methods, Settings},
};
use cman_types::{MemberId, Prng};
use cman_wire::frame::MembershipReason;
use core::time::Duration;
use std::collections::BTreeSet;

use crate::{
    clock::{Real, nanos},
    host::{Host, LeasePage},
    random_run::{is_fully_formed, liveness_bound},
    scenarios::helpers::expect,
    violation::{Check, Violation},
    world::World,
};
use departure::Departure;
use guard::SimulatedGuard;
pub(crate) use guard::{WATCHDOG, Watchdog, take_reply, withdraw_promise};
use lies::Lies;
use service::Service;

/// The interval at which the devices and programs of the machines run.
pub(crate) const STEP: Duration = Duration::from_millis(50);
/// The longest time from a failed attempt at fencing to the end of the next attempt.
pub(crate) const ATTEMPT_MAX: Duration = Duration::from_secs(60);

/// What the clock and the watchdog of a machine do while it is paused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Timers {
    /// Both keep running. This is the only case that breaks no assumption of the protocol.
    AllRun,
    /// The watchdog stops, but the clock jumps ahead when the machine resumes.
    WatchdogStandsStill,
    /// Both stop, so the machine cannot tell that time has passed. This is what QEMU does.
    AllStandStill,
}

#[derive(Default)]
struct Machine {
    /// If the machine has no power, the time at which it boots.
    off_until: Option<Real>,
    /// Whether its port of the switch is down, so that it reaches no node and no device.
    is_unplugged: bool,
    /// Whether a fence device has cut the machine off from the storage. A reboot does not change
    /// this.
    is_cut_from_storage: bool,
    /// Until when its hypervisor has paused it.
    paused_until: Real,
    /// Whether a service has units here that the guard must stop when quorum is lost.
    has_protected_units: bool,
    /// Whether a service has the shared disk mounted.
    is_mounted: bool,
    /// Whether a unit of a service is still running although the node has been counted as fenced.
    /// The guard reacts to this at its next check (FR-22).
    has_outlived_fencing: bool,
    /// If the plain programs are writing, the members with which the node last had quorum. These
    /// programs start when the node has quorum, and never stop by themselves.
    writes_with: Option<Vec<MemberId>>,
    /// Whether the members in `writes_with` have stored that the node has joined them.
    is_join_stored: bool,
    /// The fence service, which fences other nodes.
    service: Option<Service>,
    guard: Option<SimulatedGuard>,
    /// The condition of the watchdog. A reboot does not change it.
    watchdog: Watchdog,
    departure: Departure,
}

/// A command that a fence device has received. Nothing can take it back.
struct DeviceCommand {
    effect_at: Real,
    victim: usize,
    method: Method,
}

/// The machines of a world.
pub(crate) struct Machines {
    machines: Vec<Machine>,
    /// How all nodes are fenced, unless a `cluster.conf` sets the methods.
    method: Method,
    prng: Prng,
    /// The commands that fence devices have received, and not yet carried out.
    commands: Vec<DeviceCommand>,
    /// The number of client sessions that the fence services have opened for their attempts.
    sessions: u64,
    /// The settings of the fence services, unless a `cluster.conf` sets them.
    pub(crate) settings: Settings,
    /// How long a guard lets programs stop by themselves, unless a `cluster.conf` sets that.
    pub(crate) stop_time: Duration,
    /// The hosts whose programs survive even SIGKILL.
    pub(crate) unstoppable: Vec<usize>,
    /// A machine that was fenced boots within this time; `None` if it stays off.
    pub(crate) boots_within: Option<Duration>,
    /// On average, one in this many attempts at fencing fails. With 0, none fails by chance.
    pub(crate) fails_once_in: u64,
    /// The number of next attempts that fail for certain.
    pub(crate) failures_left: u32,
    /// The hosts that devices have fenced or watchdogs have reset, in this order.
    pub(crate) fenced: Vec<usize>,
    /// How often a watchdog has reset a machine whose guard was still running.
    pub(crate) watchdog_resets: u32,
    /// The hosts that have lost their power for any reason, in this order.
    pub(crate) power_cuts: Vec<usize>,
    /// The hosts that do not boot by themselves, until they are taken out of this set.
    pub(crate) dead: BTreeSet<usize>,
    /// The hosts in `dead` that have power but run no daemon, as during a repair.
    pub(crate) idle: BTreeSet<usize>,
    /// The hosts that the members have stored as fenced, left or never joined, and that have run no
    /// daemon since. They are harmless, so no agent may fence them.
    pub(crate) known_off: BTreeSet<usize>,
    /// The exact time that each fence agent takes. With `None`, the times are random.
    pub(crate) agent_time: Option<Duration>,
    /// Whether an assumption of INV-FENCED is broken on purpose.
    pub(crate) may_be_wrong: bool,
    pub(crate) lies: Lies,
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
            lies: Lies::default(),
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

    /// Whether a device or a watchdog may be about to reset a machine.
    pub(crate) fn is_fencing_under_way(&self, world: &World) -> bool {
        let is_unrenewed = |(machine, host): (&Machine, &Host)| {
            let now = host.clock.local(world.now);
            machine.guard.as_ref().is_some_and(|guard| guard.has_stopped_renewing(now))
        };
        !self.commands.is_empty()
            || self.fencer().is_some()
            || self.machines.iter().zip(&world.hosts).any(is_unrenewed)
    }

    /// The disk array forgets the keys with which the machines have registered, so all lose access.
    pub(crate) fn forget_keys(&mut self) {
        for machine in &mut self.machines {
            machine.is_cut_from_storage = true;
        }
    }

    /// Records whether the services of a host have units that the guard protects, and whether they
    /// have the shared disk mounted.
    pub(crate) fn set_fenced_work(
        &mut self,
        host: usize,
        has_protected_units: bool,
        is_mounted: bool,
    ) {
        let machine = &mut self.machines[host];
        machine.has_protected_units = has_protected_units;
        machine.is_mounted = is_mounted;
    }

    /// Records whether a service is still running on a host that has been counted as fenced.
    pub(crate) fn set_replaced_work(&mut self, host: usize, has_outlived_fencing: bool) {
        self.machines[host].has_outlived_fencing = has_outlived_fencing;
    }

    /// The method with which `fencer` fences `victim`, according to the fencer's configuration.
    fn method_for(&self, world: &World, fencer: usize, victim: usize) -> Method {
        let parsed = world.hosts[fencer].in_force().parsed();
        parsed.map_or(self.method, |parsed| Method::of(&parsed.fencing, world.hosts[victim].node))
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

    /// Cuts the power of a machine, and lets it boot after `span`.
    pub(crate) fn reboot(&mut self, world: &mut World, host: usize, span: Duration) {
        world.log(host, || format!("has no power for {span:?}"));
        self.power_off(world, host);
        self.machines[host].off_until = Some(world.now + nanos(span));
    }

    /// Records that all switch ports are up again. The caller repairs the network itself.
    pub(crate) fn plug_all(&mut self) {
        for machine in &mut self.machines {
            machine.is_unplugged = false;
        }
    }

    /// Runs the world and the machines for `span`, or until an invariant is broken.
    pub(crate) fn run(&mut self, world: &mut World, span: Duration) -> Check {
        self.run_until(world, span, |_, _| false).map(drop)
    }

    /// Like [`Self::run`], but ends as soon as `is_done` returns true. Returns whether it has.
    pub(crate) fn run_until(
        &mut self,
        world: &mut World,
        span: Duration,
        is_done: impl Fn(&Self, &World) -> bool,
    ) -> Result<bool, Violation> {
        let end = world.now + nanos(span);
        while world.now < end && !is_done(self, world) {
            world.run_for(STEP)?;
            self.step(world);
            world.failure()?;
        }
        Ok(is_done(self, world))
    }

    /// Runs the fence devices, and the programs of each machine, once.
    pub(crate) fn step(&mut self, world: &mut World) {
        self.run_devices(world);
        self.lies.check(world);
        for index in 0..self.machines.len() {
            let status = observe(world, index);
            self.run_machine(world, index, status.as_ref());
            self.run_service(world, index, status.as_ref());
            if let Some(status) = &status {
                self.check_fenced(world, index, status);
            }
        }
    }

    /// Switches a machine on, and starts its daemon.
    pub(crate) fn power_on(&mut self, world: &mut World, index: usize) {
        self.machines[index].off_until = None;
        world.start(index);
    }

    /// Cuts the power of a machine, which ends everything that runs on it. It stays off.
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

        // What the daemon has left behind in memory does not survive the loss of power either.
        world.crash(index);
        world.hosts[index].lease_page = LeasePage::default();
        world.hosts[index].forget_promises();
        world.hosts[index].unit_files.clear();
        world.hosts[index].left_for_broken_disk = false;
        self.power_cuts.push(index);
    }

    /// A power switch or a watchdog fences a machine.
    fn reset(&mut self, world: &mut World, index: usize) {
        world.log_world(&format!("host {index} is switched off"));
        self.power_off(world, index);
        self.fenced.push(index);
        if let Some(within) = self.boots_within {
            self.machines[index].off_until = Some(world.now + self.prng.below(nanos(within)));
        }
    }

    /// Brings the switch port of a machine up or down.
    pub(crate) fn plug(&mut self, world: &mut World, index: usize, is_plugged: bool) {
        self.machines[index].is_unplugged = !is_plugged;
        let outgoing = true;
        let incoming = true;
        let paths = world.paths_of(index, outgoing, incoming);
        if is_plugged { world.repair(&paths) } else { world.cut(&paths) }
    }

    /// Keeps starting all machines until all nodes are in one view with quorum, and no fencing is
    /// in progress. Fails if that takes too long.
    pub(crate) fn restore(&mut self, world: &mut World) -> Check {
        // `liveness_bound` is the time in which a cluster without faults must form one view.
        let end = world.now + nanos(liveness_bound(self.settings.token) * 2 + ATTEMPT_MAX);
        let is_complete = |world: &World| {
            world.running_hosts().len() == world.hosts.len() && is_fully_formed(world)
        };
        while !(is_complete(world) && self.commands.is_empty() && self.fencer().is_none()) {
            expect(world, world.now < end, "the cluster is whole again")?;
            for index in 0..self.machines.len() {
                self.power_on(world, index);
            }
            self.run(world, Duration::from_secs(1))?;
        }
        Ok(())
    }

    fn run_devices(&mut self, world: &mut World) {
        let due: Vec<_> =
            self.commands.extract_if(.., |command| command.effect_at <= world.now).collect();
        for DeviceCommand { victim, method, .. } in due {
            if self.lies.about.contains(&victim) {
                world.log_world(&format!("the device of host {victim} does nothing"));
            } else if method == Method::Storage {
                self.cut_from_storage(world, victim);
            } else {
                self.reset(world, victim);
            }
        }
    }

    /// A fence device cuts a machine off from the storage. Its daemon keeps running.
    pub(crate) fn cut_from_storage(&mut self, world: &mut World, victim: usize) {
        world.log_world(&format!("host {victim} loses its storage"));
        self.machines[victim].is_cut_from_storage = true;
        self.machines[victim].writes_with = None;
        self.fenced.push(victim);
    }

    /// Boots a machine if that is due, and runs all its programs except the fence service.
    fn run_machine(&mut self, world: &mut World, index: usize, status: Option<&FencingStatus>) {
        let machine = &mut self.machines[index];
        let is_boot_due = machine.off_until.is_some_and(|until| until <= world.now);
        if is_boot_due && !self.dead.contains(&index) {
            machine.off_until = None;
            world.start(index);
        }

        // Without a `cluster.conf`, the plain programs start to write when the node has quorum.
        let host = &world.hosts[index];
        let parsed = host.in_force().parsed();
        if let Some(status) = status
            && status.quorate
            && !machine.is_cut_from_storage
            && parsed.is_none()
        {
            machine.writes_with = host.view().map(|view| view.ids().collect());
            machine.is_join_stored =
                status.is_synced && status.of(host.node).is_some_and(|own| !own.is_awaited);
        }

        let has_guard =
            parsed.map_or(self.method == Method::Guard, |parsed| parsed.config.guard.is_some());
        if has_guard && self.runs(world, index) {
            self.run_guard(world, index);
        }
        if self.runs(world, index) {
            self.machines[index].departure.run(world, index);
        }
    }
}

/// Asks the daemon of a host for its fencing status. Returns `None` if it is stopped or stalled.
pub(crate) fn observe(world: &World, index: usize) -> Option<FencingStatus> {
    let host = &world.hosts[index];
    if world.is_stalled(index) {
        return None;
    }
    let running = host.running.as_ref()?;
    let mut status = running.node.fencing_status(host.clock.local(world.now));
    // The node itself does not fill in this field. A peer counts as restarting if only its daemon
    // has ended, and its machine has reported that.
    for node in &mut status.nodes {
        node.is_restarting = running.left.get(&node.node) == Some(&MembershipReason::Ended);
    }
    Some(status)
}
