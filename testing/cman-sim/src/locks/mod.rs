//! Simulated machines that run services and jobs under the cluster's locks.
//!
//! The [`World`] simulates the daemons and the network. [`Keepers`] adds what runs beside each
//! daemon. A *keeper* is a program that requests a lock, and runs *work* under it: a service or a
//! job. Each piece of work has an index, which also identifies its lock, its address and its units.
//! A *host* is the index of a machine.
//!
//! | module | contents |
//! |---|---|
//! | `system` | the kernel and the systemd of a machine |
//! | `steps` | the units of one service on a machine |
//! | `defects` | the parts of a machine that stay broken |
//! | `data` | wrong disks, and units that a boot would start (INV-DATA) |
//! | `drbd` | a disk that DRBD mirrors between two machines |
//! | `postgresql` | a database with a standby on a second machine |
//! | `process` | a client of the daemon that can freeze, and be killed |
//! | `keeper` | `cman-services`, with its real decisions |
//! | `copy_requests` | its requests for a service with a copy of its data on two machines |
//! | `job` | a program that runs processes under a lock |
//! | `replacement` | a daemon that learns that it was counted as fenced while it kept running |
//! | `checks` | the checks that no work runs twice (INV-LOCK) |

mod checks;
mod copy_requests;
mod data;
pub(crate) mod defects;
pub(crate) mod drbd;
mod job;
mod keeper;
pub(crate) mod postgresql;
mod process;
mod replacement;
pub(crate) mod steps;
pub(crate) mod system;

use cman_config::{ServiceAddress, Step};
use cman_diagnosis::overlaps::OverlapLog;
use cman_node::{Command, Session};
use cman_replicated::{LockOutcome, locks::StopTime};
use cman_service::{Plan, Work, postgresql::Task};
use cman_types::{
    Epoch, Instant, MemberId, Prng,
    lock::{LockKind, LockName, STOP_TIME},
};
use core::time::Duration;

use crate::{
    clock::{Real, nanos, up_to},
    cluster::Cluster,
    fencing::{self, Machines, Method},
    scenarios::helpers::expect,
    violation::Check,
    world::World,
};
use data::Data;
use drbd::Mirror;
use job::Job;
use keeper::Keeper;
use postgresql::Database;
use process::Process;
pub(crate) use replacement::Informant;
use steps::Chain;
use system::{Part, RESOURCES, System, UNITS};

/// How often the programs and the checks run. An event about a lock makes them run at once.
const STEP: Duration = Duration::from_millis(20);

/// Gives the unit of a lock more time to stop after the lock is lost.
pub(crate) fn with_stop_time(cluster: Cluster, lock: usize, time: Duration) -> Cluster {
    let stop_times = name(lock).map(|name| (name, StopTime(time))).into_iter().collect();
    Cluster { stop_times, ..cluster }
}

/// Draws the durations and the random choices of the simulated programs.
pub(crate) struct Chance {
    prng: Prng,
    /// Whether all work begins at once, never finishes by itself, and ends as late as it may.
    pub(crate) is_worst_case: bool,
}

impl Chance {
    /// Draws the time until something ends. The two extremes are drawn most often.
    fn at_most(&mut self, most: Duration) -> Duration {
        match self.prng.below(5) {
            _ if self.is_worst_case => most,
            0 => most,
            1 | 2 => Duration::ZERO,
            _ => up_to(&mut self.prng, most),
        }
    }

    /// The time until something begins.
    fn pause(&mut self, most: Duration) -> Duration {
        if self.is_worst_case { Duration::ZERO } else { self.at_most(most) }
    }

    fn once_in(&mut self, times: u64) -> bool {
        !self.is_worst_case && self.prng.below(times) == 0
    }
}

/// What a program can reach while it runs.
struct Surroundings<'a> {
    world: &'a mut World,
    system: &'a mut System,
    machines: &'a mut Machines,
    mirror: Option<&'a mut Mirror>,
    database: Option<&'a mut Database>,
    data: &'a mut Data,
    /// The time on its machine.
    now: Instant,
    chance: &'a mut Chance,
    /// The index and the fencing token of all work that the programs have begun in this step.
    begun: Vec<(usize, u64)>,
}

/// What runs on one host beside the daemon.
struct Programs {
    system: System,
    keeper: Keeper,
    jobs: Vec<Job>,
    /// When each piece of work last began here.
    began: [Real; RESOURCES],
    /// The fencing token with which each piece of work last began here, and the daemon that granted
    /// it.
    tokens: [(u64, Option<MemberId>); RESOURCES],
    /// The tenure, or uninterrupted stretch of quorum, in which the keeper last ran.
    attended_tenure: Option<u64>,
    /// The last moment at which that tenure was over, but the keeper was not running to react.
    lapsed_at: Real,
    /// The daemon's log of the times at which a service ran on two nodes. It outlasts a reboot.
    overlaps: OverlapLog,
    /// When the daemon last learnt that the others had continued without it, and from whom.
    told: Option<(Real, Informant)>,
    /// The last record that was evaluated in the log of the witness, a tie-breaker on shared
    /// storage: the daemon that did so, and the record's epoch.
    judged_record: Option<(Option<MemberId>, Epoch)>,
}

impl Programs {
    fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        self.jobs.iter_mut().map(|job| &mut job.process).chain([&mut self.keeper.process])
    }

    /// The keeper that is responsible for a lock: its job, or else the keeper of services.
    fn process_of(&mut self, lock: usize) -> &mut Process {
        let job = self.jobs.iter_mut().find(|job| job.index == lock);
        job.map_or(&mut self.keeper.process, |job| &mut job.process)
    }
}

/// The machines of a world, with their keepers.
pub(crate) struct Keepers {
    pub(crate) machines: Machines,
    hosts: Vec<Programs>,
    /// Present if the first two hosts have a DRBD resource.
    pub(crate) mirror: Option<Mirror>,
    /// Present if the first two hosts have a replicated PostgreSQL.
    pub(crate) database: Option<Database>,
    pub(crate) data: Data,
    /// The fencing token and the host of the last start of each piece of work.
    tokens: [(u64, usize); RESOURCES],
    /// When the simulation of power and fencing runs next.
    machines_due: Real,
    pub(crate) chance: Chance,
    /// Whether an assumption of INV-LOCK is broken on purpose, so that a lock may have two holders,
    /// called *rivals*.
    pub(crate) expects_rivals: bool,
    /// Whether two holders of one lock have been in the same view since this was last cleared.
    pub(crate) have_rivals_met: bool,
    /// How often each piece of work has begun.
    pub(crate) starts: [u64; RESOURCES],
}

impl Keepers {
    /// Each host requests a lock of each of these kinds. A lock of the kind `Process` is for a job,
    /// and any other one for a service. If the cluster has a `cluster.conf`, its services are used
    /// instead.
    pub(crate) fn new(world: &World, kinds: &[LockKind], seed: u64) -> Self {
        let mut prng = Prng::new(seed);
        let (jobs, services): (Vec<_>, Vec<_>) =
            (0..kinds.len()).partition(|lock| kinds[*lock] == LockKind::Process);
        let service = |lock: &usize| {
            let configured =
                name(*lock).and_then(|name| world.cluster().stop_times.get(&name).copied());
            fixed_service(*lock, kinds[*lock], configured.map_or(STOP_TIME, |StopTime(time)| time))
        };

        let programs = |host| Programs {
            system: System::default(),
            keeper: Keeper::new(host, services.iter().map(service).collect()),
            jobs: jobs.iter().map(|lock| Job::new(host, *lock)).collect(),
            began: [0; RESOURCES],
            tokens: [(0, None); RESOURCES],
            attended_tenure: None,
            lapsed_at: 0,
            overlaps: OverlapLog::default(),
            told: None,
            judged_record: None,
        };
        Self {
            machines: Machines::new(world, Method::Power, prng.next_u64()),
            hosts: (0..world.hosts.len()).map(programs).collect(),
            mirror: None,
            database: None,
            data: Data::new(world),
            tokens: [(0, 0); RESOURCES],
            machines_due: 0,
            chance: Chance { prng, is_worst_case: true },
            expects_rivals: false,
            have_rivals_met: false,
            starts: [0; RESOURCES],
        }
    }

    /// The hosts on which any part of the work of a lock runs.
    fn workers(&self, lock: usize) -> impl Iterator<Item = usize> {
        // A mounted file system counts here even on a host that is cut off from the storage.
        let has_storage = true;
        let works = move |host: &usize| {
            Part::ALL.iter().any(|part| self.hosts[*host].system.has(*part, lock, has_storage))
        };
        (0..self.hosts.len()).filter(works)
    }

    /// The host on which the work of a lock runs. If there are several, the one that began last.
    pub(crate) fn holder(&self, lock: usize) -> Option<usize> {
        self.workers(lock).max_by_key(|host| self.hosts[*host].began[lock])
    }

    /// On how many hosts the work of a lock runs.
    pub(crate) fn copies(&self, lock: usize) -> usize {
        self.workers(lock).count()
    }

    /// Whether the keeper of a host holds the lock of a service.
    pub(crate) fn holds(&self, world: &World, host: usize, lock: usize) -> bool {
        self.hosts[host].keeper.held_lock(world, lock).is_some()
    }

    /// Identifies the uninterrupted stretch in which a host has had quorum and the same keeper.
    pub(crate) fn keeper_tenure(&self, world: &World, host: usize) -> Option<(Session, u64)> {
        let tenure = world.hosts[host].running.as_ref()?.node.tenure()?;
        Some((self.hosts[host].keeper.process.session()?, tenure))
    }

    /// Whether a client would get an answer from a service that runs on this host.
    pub(crate) fn serves_clients(&self, host: usize, work: &Work) -> bool {
        self.hosts[host].system.answers(work)
    }

    /// What the keeper of a host is doing to its PostgreSQL.
    pub(crate) fn database_task(&self, host: usize) -> Option<Task> {
        self.hosts[host].keeper.database_task()
    }

    /// Whether a systemd hangs, or a unit cannot be started or stopped.
    pub(crate) fn has_faulty_units(&self, world: &World) -> bool {
        self.hosts.iter().zip(&world.hosts).any(|(Programs { system, .. }, host)| {
            let units = system.units.iter().flat_map(|chain| &chain.steps);
            let ends =
                units.flat_map(|unit| [unit.stubborn_until, unit.broken_until, unit.hangs_until]);
            ends.chain([system.hangs_until]).any(|end| host.clock.local(world.now) < end)
        })
    }

    pub(crate) fn system(&mut self, host: usize) -> &mut System {
        &mut self.hosts[host].system
    }

    /// Whether exactly the first `count` steps (mounts or units) of a service are active on a host,
    /// and none is starting or stopping.
    pub(crate) fn has_steps(&self, host: usize, lock: usize, count: usize) -> bool {
        self.hosts[host].system.units[lock].active_steps() == Some(count)
    }

    /// From its next start on, the keeper of a host has only the service of `lock`, with this kind
    /// of lock.
    pub(crate) fn change_kind(&mut self, host: usize, lock: usize, kind: LockKind) {
        self.hosts[host].keeper.fixed_services = vec![fixed_service(lock, kind, STOP_TIME)];
    }

    /// SIGSTOP for the keeper of a lock. Its work goes on.
    pub(crate) fn freeze(&mut self, world: &mut World, host: usize, lock: usize, span: Duration) {
        world.log(host, || format!("has its keeper of work {lock} frozen for {span:?}"));
        self.hosts[host].process_of(lock).frozen_until = world.now + nanos(span);
    }

    /// SIGKILL for the keeper of a lock, which starts again after this time.
    pub(crate) fn kill(&mut self, world: &mut World, host: usize, lock: usize, span: Duration) {
        world.log(host, || format!("has its keeper of work {lock} killed for {span:?}"));
        self.hosts[host].process_of(lock).kill(world.now + nanos(span));
    }

    /// SIGTERM for the keeper of services, which starts again with the machine.
    pub(crate) fn end_keeper(&mut self, host: usize) {
        self.hosts[host].keeper.end();
    }

    /// Whether the keeper of services has stopped all of them after [`Self::end_keeper`].
    pub(crate) fn has_keeper_ended(&self, host: usize) -> bool {
        self.hosts[host].keeper.has_no_service()
    }

    /// Lets time pass. Fails as soon as an invariant is broken.
    pub(crate) fn run(&mut self, world: &mut World, span: Duration) -> Check {
        let end = world.now + nanos(span);
        while world.now < end {
            self.step(world)?;
        }
        Ok(())
    }

    /// Lets time pass until a condition holds. Fails if that takes too long, or an invariant is
    /// broken.
    pub(crate) fn until(
        &mut self,
        world: &mut World,
        within: Duration,
        what: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Check {
        let end = world.now + nanos(within);
        while !holds(self) {
            expect(world, world.now < end, format!("not within {within:?}: {what}"))?;
            self.step(world)?;
        }
        Ok(())
    }

    /// Advances the world by [`STEP`], or up to the next event about a lock. Then runs the
    /// machines, their programs and the checks.
    fn step(&mut self, world: &mut World) -> Check {
        // This makes the world collect what nodes learn when they rejoin.
        world.returns.get_or_insert_default();
        if world.lock_events.is_empty() {
            world.run_while(world.now + nanos(STEP), |world| world.lock_events.is_empty())?;
        }
        self.deliver_events(world);
        self.judge_returns(world);

        if self.machines_due <= world.now {
            self.machines_due = world.now + nanos(fencing::STEP);
            self.machines.step(world);
            self.judge_witness_records(world);
            self.share_overlaps(world);
        }

        for host in core::mem::take(&mut self.machines.power_cuts) {
            self.system(host).cut_power();
            self.data.check_boot(world, host);
            for process in self.hosts[host].processes() {
                // The time 0 has passed, so the process starts again as soon as its machine runs.
                process.kill(0);
            }
            if let Some(mirror) = &mut self.mirror {
                mirror.cut_power(host);
            }
            if let Some(database) = &mut self.database {
                database.cut_power(host);
            }
        }
        if let Some(mirror) = &mut self.mirror {
            let systems = self.hosts.iter_mut().map(|programs| &mut programs.system);
            mirror.advance(world, &self.machines, systems, &mut self.chance);
        }
        if let Some(database) = &mut self.database {
            database.advance(world, &self.machines, &mut self.chance);
        }

        for host in 0..self.hosts.len() {
            if self.machines.runs(world, host) {
                self.run_programs(world, host);
            } else if self.machines.is_paused(world, host) {
                let now = world.hosts[host].clock.local(world.now);
                self.hosts[host].keeper.run_kill_timer(world, now);
            }
        }

        self.check_writers(world);
        if self.expects_rivals {
            self.have_rivals_met |= self.has_rivals(world);
        } else if world.lock_conflicts > 0 {
            return expect(world, false, "no node reports two holders");
        }
        world.failure()
    }

    fn deliver_events(&mut self, world: &mut World) {
        for (host, session, event) in core::mem::take(&mut world.lock_events) {
            let keeper = &self.hosts[host].keeper;
            if matches!(event.outcome, LockOutcome::Granted(_))
                && keeper.process.has(session)
                && let Some(kind) = keeper.kind_of(event.id)
            {
                self.check_grant(world, host, kind);
            }
            if let Some(process) = self.hosts[host].processes().find(|process| process.has(session))
            {
                process.inbox.push(event);
            }
        }
    }

    fn run_programs(&mut self, world: &mut World, host: usize) {
        let Programs { system, keeper, jobs, .. } = &mut self.hosts[host];
        let now = world.hosts[host].clock.local(world.now);
        let chance = &mut self.chance;
        system.advance(now, chance);

        let mirror = self.mirror.as_mut().filter(|mirror| mirror.hosts().contains(&host));
        let database = self.database.as_mut().filter(|database| database.hosts().contains(&host));
        let machines = &mut self.machines;
        let data = &mut self.data;
        let mut around = Surroundings {
            world,
            system,
            machines,
            mirror,
            database,
            data,
            now,
            chance,
            begun: Vec::new(),
        };
        keeper.run(&mut around);
        for job in jobs {
            job.run(&mut around);
        }
        let begun = around.begun;
        // systemd acts on a start at once.
        if !begun.is_empty() {
            system.advance(now, chance);
        }

        // The simulation of fencing has to know which work could still write to the storage.
        let is_mounted = system.units.iter().any(Chain::is_mounted);
        self.machines.set_fenced_work(
            host,
            system.records.iter().any(|work| work.fencing),
            is_mounted,
        );
        self.machines.set_replaced_work(host, !system.replaced_services().is_empty());
        for (index, token) in begun {
            self.check_start(world, host, index, token);
        }
        self.note_lapse(world, host);
    }
}

/// A service for a cluster without a `cluster.conf`. It has one address or one unit.
fn fixed_service(lock: usize, kind: LockKind, stop_time: Duration) -> (Work, Plan) {
    let address = ServiceAddress { ip: system::address(lock), prefix: None, interface: None };
    let addresses = if kind == LockKind::Address { vec![address] } else { Vec::new() };
    let unit = if kind.is_unit() { Some(UNITS[lock].to_owned()) } else { None };
    let work = Work {
        name: lock.to_string(),
        addresses,
        address_last: false,
        address_source: false,
        steps: Vec::from_iter(unit.clone().map(Step::Unit)),
        unit,
        fencing: kind == LockKind::FencedUnit,
        stop_time,
    };
    (work, Plan { is_enabled: true, ..Plan::default() })
}

/// The lock of a service in a cluster without a `cluster.conf`.
pub(crate) fn name(lock: usize) -> Option<LockName> {
    LockName::of_service(&lock.to_string()).ok()
}

fn job_name(lock: usize) -> Option<LockName> {
    LockName::new(format!("job{lock}")).ok()
}

/// Stops the daemon of a host. It leaves the cluster cleanly, unless work may still be running. In
/// that case the daemon ends without leaving (LK-09).
pub(crate) fn leave(world: &mut World, host: usize) {
    // In a pair that decides by fencing, the leaving node gives up its vote, as the real daemon
    // does.
    let remove =
        world.hosts[host].in_force().parsed().is_some_and(|parsed| parsed.config.survivor_acts);
    if world.command(host, Command::Leave { remove }).is_err() {
        world.kill_daemon(host);
    }
}

/// The daemon of a host is killed, and starts again at once.
pub(crate) fn restart(keepers: &Keepers, world: &mut World, host: usize) {
    if keepers.machines.runs(world, host) {
        world.kill_daemon(host);
        world.start(host);
    }
}
