//! Simulates complete deployments: a real `cluster.conf` with its tie-breaker, fencing and
//! services, and an operator who gives commands.
//!
//! A run consists of a few *rounds*. In each round, faults and commands hit the cluster. Most of
//! them hit one host, the *victim*. Then the network is repaired, some machines may stay dead, and
//! all services must run again. Named scenarios use the same methods with fixed arguments.
//!
//! A *host* is the index of a simulated machine, and a parameter `on` is the host on which a
//! command is given. *Work* is a service or a job that runs under a lock. It has an index too.
//!
//! | module | contents |
//! |---|---|
//! | `layout` | the random `cluster.conf` |
//! | `faults` | faults of machines, programs, the network and the store of the witness |
//! | `operator` | commands, and changes of the configuration |
//! | `services` | random services, steps that fail, changes of readiness, and manual upgrades |
//! | `copies` | what all services with a copy of their data on two hosts share |
//! | `database` | a replicated PostgreSQL: how it is added, and how its standby has to return |
//! | `database_rounds` | the rounds of a deployment with such a database, and its faults |
//! | `database_cases` | the steps of the scenarios with such a database |
//! | `stopped_clocks` | rounds in which machines are paused with their clocks, among other faults |
//! | `replication` | a service on DRBD: its faults, and the operator's repairs |
//! | `maintenance` | maintenances that announce an outage of the network |
//! | `interruptions` | outages and pauses within the tolerance, which must have no effect |
//! | `assumptions` | rounds in which a mistake of the operator may give a lock two holders |
//! | `pauses` | rounds in which a machine is paused together with its watchdog |
//! | `misleading` | rounds with a lying fence device, a wrong disk, or a unit that a boot would start |
//! | `half_broken` | rounds in which one part stays broken, and services must return anyway |
//! | `no_harm` | rounds with a fault that no failover can cure, which cman must not make worse |
//! | `shutdown` | orderly shutdowns of machines |
//! | `recurring_hang` | rounds in which a program hangs soon after each start |
//! | `comebacks` | rounds in which a service must return, or stay, without a standby to help |
//! | `two_faults` | rounds in which two things go wrong together |
//! | `outages` | the check of `two_faults`: whether the healthy nodes could run a service |
//! | `reshaping` | rounds that add a node, or add or remove the witness |
//! | `survivor` | rounds in which machines stay dead, and the rest must remain fully usable |
//! | `waits` | rounds in which services must start within the times of `cman config explain` |
//! | `confirm_off` | `cman node confirm-off`, with the plan of the real command |
//! | `recovery` | the end of a round, at which each service must run again |
//! | `observed` | what the daemon of a host knows, as input for the real diagnosis |
//! | `reporting` | the check that outage records, health and alerts match what has happened |
//! | `shown_status` | the check that the status names the node on which a service really runs |
//! | `countdowns` | the check that each wait ends within the time that the status has announced |
//! | `verdict` | the end of a run: a node dies if the cluster claims that one may fail |

mod assumptions;
pub(crate) mod comebacks;
mod confirm_off;
pub(crate) mod copies;
mod countdowns;
mod database;
mod database_cases;
mod database_rounds;
mod faults;
pub(crate) mod half_broken;
mod interruptions;
pub(crate) mod layout;
mod maintenance;
pub(crate) mod misleading;
pub(crate) mod no_harm;
pub(crate) mod observed;
mod operator;
mod outages;
pub(crate) mod pauses;
mod recovery;
mod recurring_hang;
mod replication;
pub(crate) mod reporting;
mod reshaping;
mod services;
mod shown_status;
mod shutdown;
mod stopped_clocks;
mod survivor;
pub(crate) mod two_faults;
mod verdict;
pub(crate) mod waits;

use cman_config::combinations::Arbiter;
use cman_node_config::MaintenanceEnd;
use cman_types::{MemberId, Prng, lock::LockKind};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    clock::{Real, nanos, up_to},
    cluster::Cluster,
    faults::Faults,
    locks::{Keepers, drbd::Mirror, postgresql::Database, system::RESOURCES},
    random_run::{Outcome, RunOptions},
    scenarios::helpers::split,
    violation::{Check, Violation},
    witness,
    world::{Options, World},
};
use layout::Layout;

const ROUNDS: u32 = 3;
/// The largest number of random faults and commands in one round.
const EVENTS_MAX: u64 = 5;
/// The limits for the pause after such an event. A repeated value is drawn more often.
const EVENT_GAP_SECONDS_MAX: [u64; 4] = [1, 6, 6, 16];
/// How often a condition is tested while the simulation waits for it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The index of the service that every deployment has. It gets fencing if the cluster has any.
const MAIN_SERVICE: usize = 1;
const BOOT_TIME_MAX: Duration = Duration::from_secs(8);

/// The state of one run.
pub(crate) struct Deployment<'a> {
    world: &'a mut World,
    /// The machines, with their *keepers*: the programs that run services and jobs under locks.
    keepers: Keepers,
    /// The world has one spare host, which is off at first. `layout.nodes` counts the spare host
    /// once it has become a node.
    layout: Layout,
    prng: Prng,
    faults: Faults,
    /// The dead hosts that the operator has named in `cman node confirm-off`.
    declared_off: BTreeSet<usize>,
    /// How many services have been added. Each gets its number as a part of its name.
    names: u32,
    /// The state with which each daemon decides when to end a maintenance.
    maintenance_ends: BTreeMap<MemberId, MaintenanceEnd>,
    /// When one of the two hosts with a DRBD copy dies, this records whether the other one knew
    /// that its own copy was current.
    surviving_proof: Option<replication::CopyProof>,
    /// When the nodes last began to differ in their votes or times.
    rules_varied_at: Real,
    /// For each dead host, the daemons that knew the promise of its guard when it died.
    promise_known_to: BTreeMap<usize, Vec<MemberId>>,
    /// For each host whose status calls a stale copy of PostgreSQL current, since when it does so.
    misled_since: BTreeMap<usize, Real>,
}

/// Runs one seed. If the cluster has a *witness*, a tie-breaker with a log on shared storage, that
/// log is on a shared disk for odd seeds. With `only_disks`, every cluster has a witness on a
/// shared disk.
pub(crate) fn run(run_options: &RunOptions, only_disks: bool) -> Outcome {
    // The constant keeps these draws apart from those of other kinds of runs with the same seed.
    let mut prng = Prng::new(run_options.seed ^ 0x6465_706c_6f79);
    let required_arbiter = if only_disks { Some(Arbiter::Witness) } else { None };
    let layout = Layout::draw(&mut prng, run_options.nodes, required_arbiter);

    let has_disk = only_disks || run_options.seed % 2 == 1;
    run_layout(run_options, Layout { has_disk, ..layout }, prng)
}

/// Runs one seed whose first service has its data on DRBD.
pub(crate) fn run_with_drbd(run_options: &RunOptions) -> Outcome {
    // As in `run`, the constant gives this kind of run its own random numbers.
    let mut prng = Prng::new(run_options.seed ^ 0x6472_6264);
    let layout = Layout::draw_for_drbd(&mut prng, run_options.nodes);
    run_layout(run_options, layout, prng)
}

/// Runs one seed whose first service is a replicated PostgreSQL.
pub(crate) fn run_with_postgresql(run_options: &RunOptions) -> Outcome {
    // As in `run`, the constant gives this kind of run its own random numbers.
    let mut prng = Prng::new(run_options.seed ^ 0x7067_7371);
    let layout = Layout::draw_for_postgresql(&mut prng, run_options.nodes);
    run_layout(run_options, layout, prng)
}

fn run_layout(run_options: &RunOptions, layout: Layout, mut prng: Prng) -> Outcome {
    let cluster = layout.cluster(&mut prng);
    let RunOptions { log, live, frames, .. } = *run_options;
    // In half of the runs, the clocks drift.
    let drift = prng.below(2) == 0;

    // Checking the status of every node is slow, so most runs skip it. A simulated quorum device
    // needs it, because the device is polled together with the status.
    let check_states = layout.arbiter == Arbiter::Device || prng.below(8) == 0;
    let options =
        Options { check_states, log, live, frames, drift, ..Options::quiet(prng.next_u64()) };
    // If the file is unusable, a world of one node is built only to report that violation.
    let mut world = World::new(cluster.clone().unwrap_or_else(|_| Cluster::plain(1)), options);

    let check = match cluster {
        Ok(_) => Deployment::new(&mut world, layout, prng).run_rounds(),
        Err(problems) => Err(Violation::new("the file is usable", &[], problems.to_string())),
    };

    let check = check.map_err(|violation| Violation {
        what: format!("{}; {layout:?}", violation.what),
        ..violation
    });
    let tail = world.columns.tail();
    let World { coverage, now, digest, .. } = world;
    Outcome { nodes: layout.nodes, coverage, check, tail, simulated: now, digest }
}

impl<'a> Deployment<'a> {
    pub(crate) fn new(world: &'a mut World, layout: Layout, mut prng: Prng) -> Self {
        match layout.arbiter {
            Arbiter::Witness if layout.has_disk => witness::add_disk(world),
            Arbiter::Witness => witness::add(world),
            _ => {}
        }

        let mut keepers = Keepers::new(world, &[LockKind::Process], prng.next_u64());
        keepers.chance.is_worst_case = false;
        if layout.has_drbd {
            let shares_network = prng.below(2) == 0;
            keepers.mirror = Some(Mirror::new(shares_network));
        }
        if layout.has_postgresql {
            keepers.database = Some(Database::new(world));
        }
        keepers.machines.boots_within = Some(BOOT_TIME_MAX);
        let spare = layout.nodes;
        keepers.machines.power_off(world, spare);

        let faults = Faults::new(prng.next_u64(), world.cluster().token);
        Self {
            world,
            keepers,
            layout,
            prng,
            faults,
            declared_off: BTreeSet::new(),
            names: 0,
            maintenance_ends: BTreeMap::new(),
            surviving_proof: None,
            rules_varied_at: 0,
            promise_known_to: BTreeMap::new(),
            misled_since: BTreeMap::new(),
        }
    }

    /// Starts all machines, and adds the services.
    pub(crate) fn install(&mut self) -> Check {
        self.recover()?;
        // There are `RESOURCES` indices of work. Index 0 is a job, and the others are services.
        for index in MAIN_SERVICE..RESOURCES {
            if index == MAIN_SERVICE || self.once_in(2) {
                self.introduce_service(index)?;
            }
        }
        self.recover()
    }

    fn run_rounds(mut self) -> Check {
        self.install()?;
        if self.layout.has_postgresql {
            return self.run_database_rounds();
        }

        for _ in 0..ROUNDS {
            self.run_random_round()?;
            self.recover()?;
            self.repair_machines()?;
        }

        if self.once_in(2) {
            self.check_some_reports()?;
            self.recover()?;
        }
        if self.once_in(4) {
            self.suffer_some_deception()?;
        }
        self.check_verdict()
    }

    fn run_random_round(&mut self) -> Check {
        const TOTAL_WEIGHT: u64 = 66;

        let victim = self.draw_victim();
        // The width of each range is the weight of that kind of round.
        match self.prng.below(TOTAL_WEIGHT) {
            // With DRBD, this first arm replaces some of the kinds below. Those either could give a
            // lock two holders, which the protection of the copies assumes never to happen
            // (INV-LOCK, INV-COPY), or check time limits that are longer with DRBD.
            0..3 | 13..18 if self.layout.has_drbd => self.disturb_replication(victim),
            0 | 1 => self.break_assumption(victim),
            2 => self.reinstall(victim),
            3 | 4 => self.lose_for_good(victim),
            5..9 => self.cut_off(victim),
            9..13 => self.survive(victim),
            13..16 => self.time_some_wait(victim),
            16..18 => self.disturb(victim),
            18 => self.change_readiness(victim),
            19 => self.upgrade_service(victim),
            20 => self.maintain(victim),
            21..24 => self.disturb_maintenance(victim),
            24 => self.hang_some_service(victim),
            25..30 => self.break_some_part(victim),
            30..33 => self.reshape(victim),
            33..44 => self.break_some_two(victim),
            44..50 => self.interrupt_repeatedly(victim),
            50..58 => self.suffer_some_shared_problem(victim),
            58..62 => self.suffer_some_pause(victim),
            62.. => self.expect_some_comeback(victim),
        }
    }

    /// Draws a host, and prefers one that runs a service.
    fn draw_victim(&mut self) -> usize {
        let index = self.draw_work();
        let any_host = self.draw_host();
        match self.keepers.holder(index).or(self.keepers.holder(MAIN_SERVICE)) {
            Some(holder) if !self.once_in(4) => holder,
            _ => any_host,
        }
    }

    /// Adds random faults that make a failover harder: fence agents that fail, a quorum device that
    /// answers before the nodes agree, faulty services, and a node that cannot store its state.
    fn hinder_failover(&mut self, victim: usize) {
        // With 0, no fence agent fails. With 1, all of them do.
        self.keepers.machines.fails_once_in = layout::one_of(&mut self.prng, &[0, 0, 4, 1]);
        if let Some(device) = &mut self.world.quorum_device {
            device.is_patient = false;
        }

        if self.layout.has_drbd && self.once_in(2) {
            self.inject_replication_fault();
        }
        if self.layout.has_postgresql && self.once_in(2) {
            self.inject_database_fault(victim);
        }
        if self.once_in(2) {
            self.inject_work_fault(victim);
        }
        if self.once_in(3) {
            for host in self.living_hosts() {
                self.inject_step_fault(host);
            }
        }
        if self.once_in(8) {
            let host = self.draw_host();
            let is_unwritable = true;
            self.world.set_state_unwritable(host, is_unwritable);
        }
    }

    /// A round in which the victim keeps running outside of the cluster, while the operator gives
    /// commands on the other nodes.
    fn cut_off(&mut self, victim: usize) -> Check {
        self.hinder_failover(victim);
        if self.once_in(3) {
            self.world.kill_daemon(victim);
        } else {
            split(self.world, &[victim]);
        }
        // Give the others time to notice that the victim is gone.
        self.run_for(self.world.cluster().token + self.world.cluster().timing().usual_token)?;

        for _ in 0..self.prng.below(EVENTS_MAX) {
            if self.once_in(5) {
                let host = self.draw_host();
                self.inject_machine_fault(host)?;
            } else {
                self.operate(victim)?;
            }
        }

        let seconds_max = if self.layout.arbiter == Arbiter::Device { 90 } else { 15 };
        self.run_for_up_to(Duration::from_secs(seconds_max))
    }

    /// The most general round: a random series of faults and commands. Other rounds fall back on it
    /// if the cluster does not suit them.
    fn disturb(&mut self, victim: usize) -> Check {
        self.hinder_failover(victim);

        for number in 0..=self.prng.below(EVENTS_MAX) {
            let host = if self.once_in(4) { self.draw_host() } else { victim };
            // The first event is drawn from the numbers 0 to 5 only: a fault of the network or of a
            // machine, or a command. In particular, it is never a repair.
            let choices = if number == 0 { 6 } else { 12 };
            match self.prng.below(choices) {
                0..3 => self.inject_network_fault(host),
                3 | 4 | 6 => self.inject_machine_fault(host)?,
                7 => self.inject_work_fault(host),
                8 => self.inject_arbiter_fault(host),
                9 => self.heal(),
                _ => self.operate(host)?,
            }
            let seconds_max = layout::one_of(&mut self.prng, &EVENT_GAP_SECONDS_MAX);
            self.run_for_up_to(Duration::from_secs(seconds_max))?;
        }
        Ok(())
    }

    /// Returns true with a probability of 1 in `times`.
    fn once_in(&mut self, times: u64) -> bool {
        self.prng.below(times) == 0
    }

    fn draw_work(&mut self) -> usize {
        if self.once_in(2) { MAIN_SERVICE } else { self.prng.index(RESOURCES) }
    }

    /// The hosts that are not dead. A host that is only rebooting counts as living.
    fn living_hosts(&self) -> Vec<usize> {
        (0..self.layout.nodes).filter(|host| !self.keepers.machines.dead.contains(host)).collect()
    }

    fn draw_host(&mut self) -> usize {
        self.prng.choose(&self.living_hosts()).unwrap_or(0)
    }

    fn seconds_up_to(&mut self, most: u64) -> Duration {
        up_to(&mut self.prng, Duration::from_secs(most))
    }

    fn run_for(&mut self, span: Duration) -> Check {
        self.run_observing(span, |_| {})
    }

    /// Lets time pass, and calls `observe` at least once a second. At each full second, the daemons
    /// check whether a maintenance has expired, and what they show about the copies is checked.
    fn run_observing(&mut self, span: Duration, mut observe: impl FnMut(&Self)) -> Check {
        let end = self.world.now + nanos(span);
        let interval = nanos(maintenance::END_CHECK_INTERVAL);
        while self.world.now < end {
            let check_at = (self.world.now + 1).next_multiple_of(interval);
            let step = Duration::from_nanos(end.min(check_at) - self.world.now);
            self.keepers.run(self.world, step)?;
            if self.world.now >= check_at {
                self.end_due_maintenance();
                self.check_shown_copies()?;
            }
            observe(self);
        }
        Ok(())
    }

    /// Lets a random time pass.
    fn run_for_up_to(&mut self, most: Duration) -> Check {
        let span = up_to(&mut self.prng, most);
        self.run_for(span)
    }

    /// Lets time pass until a condition holds, but no longer than `most`. Returns whether it holds.
    fn wait_until(
        &mut self,
        most: Duration,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.world.now + nanos(most);
        while self.world.now < end && !holds(self) {
            self.run_for(POLL_INTERVAL)?;
        }
        Ok(holds(self))
    }

    /// Fails the run, with the name of the broken invariant and the details.
    fn fail(&mut self, invariant: &'static str, what: String) -> Check {
        self.world.fail(Violation::new(invariant, &[], what));
        self.world.failure()
    }
}
