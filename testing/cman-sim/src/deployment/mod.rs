//! Whole deployments: a real `cluster.conf`, with its tie-breaker, fencing and services, and
//! an operator.
//!
//! A run has a few rounds. In each, faults and commands hit the cluster, most of them one node.
//! Then the network is repaired, some machines stay dead, and all services must run again.
//!
//! | module | what |
//! |---|---|
//! | `layout` | draws the file |
//! | `troubles` | faults of machines, programs, the network and the store of the witness |
//! | `operator` | commands, and changes of the file by `cman-edit` |
//! | `services` | steps that fail, readiness that changes, and work on a service by hand |
//! | `replication` | a service on DRBD: its faults, and the operator's repairs |
//! | `maintenance` | long tokens: their beginning, their end, and the outages that they bear |
//! | `interruptions` | outages and pauses within the tolerance, which must have no effect |
//! | `assumptions` | rounds that break an assumption of INV-LOCK for a while |
//! | `pauses` | rounds in which a machine is paused together with its watchdog |
//! | `half_broken` | rounds in which one part stays broken, and services must return anyway |
//! | `no_harm` | rounds with a trouble that no failover can cure, and that must cost next to nothing |
//! | `shutdown` | in those rounds: all machines shut down in order |
//! | `recurring_hang` | rounds in which a program hangs soon after each start |
//! | `two_faults` | rounds in which two things go wrong together |
//! | `outages` | in those rounds: whether the healthy nodes could run a service |
//! | `reshaping` | rounds that add a node, or add or remove the witness |
//! | `survivor` | rounds in which machines stay dead, and the rest must be a whole cluster |
//! | `waits` | rounds in which services must start within the times of `cman config explain` |
//! | `confirm_off` | `cman node confirm-off`, with the plan of the real command |
//! | `recovery` | the end of a round: each service runs, or a command helps |
//! | `observed` | what the daemon of a host knows, for the real diagnosis and verdict |
//! | `reporting` | after the rounds: outage records, verdict and alerts agree with the service |
//! | `shown_status` | in quiet periods: the status names the node on which a service really runs |
//! | `countdowns` | in failovers: each wait ends within the time that the status has announced |
//! | `verdict` | the end of a run: a node dies if the cluster claims that one may fail |

mod assumptions;
mod confirm_off;
mod countdowns;
pub(crate) mod half_broken;
mod interruptions;
pub(crate) mod layout;
mod maintenance;
pub(crate) mod no_harm;
pub(crate) mod observed;
mod operator;
mod outages;
pub(crate) mod pauses;
mod recovery;
mod recurring_hang;
pub(crate) mod replication;
pub(crate) mod reporting;
mod reshaping;
mod services;
mod shown_status;
mod shutdown;
mod survivor;
mod troubles;
pub(crate) mod two_faults;
mod verdict;
pub(crate) mod waits;

use cman_config::combinations::Arbiter;
use cman_node_config::MaintenanceEnd;
use cman_types::{FeatureLevel, MemberId, Prng, lock::LockKind};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    clock::{nanos, up_to},
    cluster::Cluster,
    faults::Faults,
    locks::{Keepers, drbd::Mirror, system::RESOURCES},
    random_run::{Outcome, RunOptions},
    scenarios::helpers::split,
    violation::{Check, Violation},
    witness,
    world::{Options, World},
};
use layout::Layout;

const ROUNDS: u32 = 3;
const EVENTS_MAX: u64 = 5;
/// How often the operator looks.
const GLANCE: Duration = Duration::from_millis(250);

/// One run.
pub(crate) struct Deployment<'a> {
    world: &'a mut World,
    keepers: Keepers,
    /// Its nodes include the spare host once that is in use.
    layout: Layout,
    prng: Prng,
    faults: Faults,
    /// The dead hosts about which the operator has given a declaration.
    declared_off: BTreeSet<usize>,
    /// How many names of services were used.
    names: u32,
    maintenance_ends: BTreeMap<MemberId, MaintenanceEnd>,
    /// Set if the last DRBD node that has died has left a confirmed partner.
    surviving_proof: Option<replication::CopyProof>,
}

/// Runs one seed. The witness of an odd seed is a disk. With `only_disks`, each seed has a disk.
pub(crate) fn run(order: &RunOptions, only_disks: bool) -> Outcome {
    let mut prng = Prng::new(order.seed ^ 0x6465_706c_6f79);
    let layout = Layout::draw(&mut prng, order.nodes, only_disks.then_some(Arbiter::Witness));
    let has_disk = only_disks || order.seed % 2 == 1;
    // Clusters that were upgraded from 0.3.0 stay at level 2, which has no witness on a disk.
    let is_upgraded = !has_disk && order.seed % 4 == 2;
    let level = match order.seed % 7 {
        _ if is_upgraded => FeatureLevel(2),
        // At this level, a maintenance still has a token timeout instead of a tolerance.
        0 => FeatureLevel(4),
        _ => FeatureLevel::HIGHEST,
    };
    run_layout(order, Layout { has_disk, level, ..layout }, prng)
}

/// Runs one seed whose first service has its data on DRBD.
pub(crate) fn run_with_drbd(order: &RunOptions) -> Outcome {
    let mut prng = Prng::new(order.seed ^ 0x6472_6264);
    let layout = Layout::draw_for_drbd(&mut prng, order.nodes);
    run_layout(order, layout, prng)
}

fn run_layout(order: &RunOptions, layout: Layout, mut prng: Prng) -> Outcome {
    let cluster = layout.cluster(&mut prng);
    let RunOptions { log, live, frames, .. } = *order;
    let drift = prng.below(2) == 0;
    // The status is slow to build. A quorum device is polled together with it.
    let check_states = layout.arbiter == Arbiter::Device || prng.below(8) == 0;
    let options =
        Options { check_states, log, live, frames, drift, ..Options::quiet(prng.next_u64()) };
    let mut world = World::new(cluster.clone().unwrap_or_else(|_| Cluster::plain(1)), options);
    let check = match cluster {
        Ok(_) => Deployment::new(&mut world, layout, prng).play(),
        Err(problems) => Err(Violation::new("the file is usable", &[], problems.to_string())),
    };
    let check = check.map_err(|it| Violation { what: format!("{}; {layout:?}", it.what), ..it });
    let (tail, World { coverage, now, digest, .. }) = (world.columns.tail(), world);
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
        keepers.mirror = layout.has_drbd.then(|| Mirror::new(prng.below(2) == 0));
        keepers.machines.boots_within = Some(Duration::from_secs(8));
        keepers.machines.power_off(world, layout.nodes);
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
        }
    }

    /// Starts all machines, and adds the services.
    pub(crate) fn install(&mut self) -> Check {
        self.recover()?;
        for index in 1..RESOURCES {
            if index == 1 || self.once_in(2) {
                self.introduce_service(index)?;
            }
        }
        self.recover()
    }

    fn play(mut self) -> Check {
        self.install()?;
        for _ in 0..ROUNDS {
            let victim = self.draw_victim();
            match self.prng.below(62) {
                // These rounds would break INV-LOCK, on which INV-COPY relies, or check times that
                // DRBD extends.
                0..3 | 13..18 | 58.. if self.layout.has_drbd => self.disturb_replication(victim)?,
                0 | 1 => self.break_assumption(victim)?,
                2 => self.reinstall(victim)?,
                3 | 4 => self.lose_for_good(victim)?,
                5..9 => self.cut_off(victim)?,
                9..13 => self.survive(victim)?,
                13..16 => self.time_some_wait(victim)?,
                18 => self.change_readiness(victim)?,
                19 => self.upgrade_service(victim)?,
                20 => self.maintain(victim)?,
                21..24 => self.disturb_maintenance(victim)?,
                24 => self.hang_some_service(victim)?,
                25..30 => self.break_some_part(victim)?,
                30..33 => self.reshape(victim)?,
                33..44 => self.break_some_two(victim)?,
                44..50 => self.interrupt_repeatedly(victim)?,
                50..58 => self.suffer_some_shared_trouble(victim)?,
                58.. => self.suffer_some_pause(victim)?,
                _ => self.disturb(victim)?,
            }
            self.recover()?;
            self.repair_machines()?;
        }
        if self.once_in(2) {
            self.check_some_reports()?;
            self.recover()?;
        }
        self.check_verdict()
    }

    /// Mostly a host that runs a service.
    fn draw_victim(&mut self) -> usize {
        let (index, any) = (self.draw_work(), self.draw_host());
        let holder = self.keepers.holder(index).or(self.keepers.holder(1));
        holder.filter(|_| !self.once_in(4)).unwrap_or(any)
    }

    /// What makes a takeover hard: agents that fail, a fickle device, faulty work, and a node that
    /// cannot store what it learns.
    fn weaken(&mut self, victim: usize) {
        self.keepers.machines.fails_once_in = layout::one_of(&mut self.prng, &[0, 0, 4, 1]);
        self.world.quorum_device.iter_mut().for_each(|device| device.is_patient = false);
        if self.layout.has_drbd && self.once_in(2) {
            self.trouble_replication();
        }
        if self.once_in(2) {
            self.trouble_work(victim);
        }
        if self.once_in(3) {
            self.hosts().into_iter().for_each(|host| self.trouble_step(host));
        }
        if self.once_in(8) {
            let host = self.draw_host();
            self.world.set_state_unwritable(host, true);
        }
    }

    /// While a machine runs on outside of the cluster, the operator works on the others.
    fn cut_off(&mut self, victim: usize) -> Check {
        self.weaken(victim);
        if self.once_in(3) {
            self.world.kill_daemon(victim);
        } else {
            split(self.world, &[victim]);
        }
        self.pass(self.world.cluster().token + self.world.cluster().timing().usual_token)?;
        for _ in 0..self.prng.below(EVENTS_MAX) {
            if self.once_in(5) {
                let host = self.draw_host();
                self.trouble_machine(host)?;
            } else {
                self.operate(victim)?;
            }
        }
        let most = if self.layout.arbiter == Arbiter::Device { 90 } else { 15 };
        self.pass_up_to(Duration::from_secs(most))
    }

    fn disturb(&mut self, victim: usize) -> Check {
        self.weaken(victim);
        for number in 0..=self.prng.below(EVENTS_MAX) {
            let host = if self.once_in(4) { self.draw_host() } else { victim };
            match self.prng.below(if number == 0 { 6 } else { 12 }) {
                0..3 => self.trouble_network(host),
                3 | 4 | 6 => self.trouble_machine(host)?,
                7 => self.trouble_work(host),
                8 => self.trouble_arbiter(host),
                9 => self.heal(),
                _ => self.operate(host)?,
            }
            let most = layout::one_of(&mut self.prng, &[1, 6, 6, 16]);
            self.pass_up_to(Duration::from_secs(most))?;
        }
        Ok(())
    }

    /// Whether the configuration in force on a host has feature level 3 or higher.
    fn has_level_3(&self, host: usize) -> bool {
        self.world.hosts[host].in_force().feature_level >= FeatureLevel(3)
    }

    fn once_in(&mut self, times: u64) -> bool {
        self.prng.below(times) == 0
    }

    fn draw_work(&mut self) -> usize {
        if self.once_in(2) { 1 } else { self.prng.index(RESOURCES) }
    }

    /// The hosts that are not dead.
    fn hosts(&self) -> Vec<usize> {
        (0..self.layout.nodes).filter(|host| !self.keepers.machines.dead.contains(host)).collect()
    }

    fn draw_host(&mut self) -> usize {
        self.prng.choose(&self.hosts()).unwrap_or(0)
    }

    fn seconds_up_to(&mut self, most: u64) -> Duration {
        up_to(&mut self.prng, Duration::from_secs(most))
    }

    fn pass(&mut self, span: Duration) -> Check {
        self.pass_observing(span, |_| {})
    }

    /// Lets time pass, and calls `observe` at least once a second.
    fn pass_observing(&mut self, span: Duration, mut observe: impl FnMut(&Self)) -> Check {
        let (end, interval) =
            (self.world.now + nanos(span), nanos(maintenance::END_CHECK_INTERVAL));
        while self.world.now < end {
            let check_at = (self.world.now + 1).next_multiple_of(interval);
            self.keepers
                .run(self.world, Duration::from_nanos(end.min(check_at) - self.world.now))?;
            if self.world.now >= check_at {
                self.end_due_maintenance();
            }
            observe(self);
        }
        Ok(())
    }

    fn pass_up_to(&mut self, most: Duration) -> Check {
        let span = up_to(&mut self.prng, most);
        self.pass(span)
    }

    /// Lets time pass until something holds. Returns whether it does.
    fn wait(&mut self, most: Duration, holds: impl Fn(&Self) -> bool) -> Result<bool, Violation> {
        let end = self.world.now + nanos(most);
        while self.world.now < end && !holds(self) {
            self.pass(GLANCE)?;
        }
        Ok(holds(self))
    }

    fn fail(&mut self, invariant: &'static str, what: String) -> Check {
        self.world.fail(Violation::new(invariant, &[], what));
        self.world.failure()
    }
}
