//! Machines on which keepers run work under locks.
//!
//! | module | what |
//! |---|---|
//! | this one | the programs of all hosts, and time |
//! | `system` | the kernel and the systemd of a machine |
//! | `steps` | the units of one service there |
//! | `defects` | the parts of a machine that stay broken |
//! | `drbd` | a disk that DRBD mirrors between two machines, and INV-COPY |
//! | `process` | a client of the daemon that can freeze, and be killed |
//! | `keeper` | `cman-services`, with its real decisions |
//! | `job` | a program that runs processes under a lock |
//! | `replacement` | a daemon that learns that it was counted as fenced, and its log of overlaps |
//! | `checks` | INV-LOCK |

mod checks;
pub(crate) mod defects;
pub(crate) mod drbd;
mod job;
mod keeper;
mod process;
mod replacement;
pub(crate) mod steps;
pub(crate) mod system;

use cman_config::{ServiceAddress, Step};
use cman_diagnosis::overlaps::OverlapLog;
use cman_node::{Command, Session};
use cman_replicated::{LockOutcome, locks::StopTime};
use cman_service::{Plan, Work};
use cman_types::{
    Epoch, FeatureLevel, Instant, MemberId, Prng,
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
use drbd::Mirror;
use job::Job;
use keeper::Keeper;
use process::Process;
pub(crate) use replacement::Informant;
use steps::Chain;
use system::{Part, RESOURCES, System, UNITS};

/// How often the programs and the checker look. Events of locks are handled at once.
const STEP: Duration = Duration::from_millis(20);

/// A cluster whose feature level has locks.
pub(crate) fn cluster(nodes: usize) -> Cluster {
    Cluster { feature_level: FeatureLevel::LOCKS, ..Cluster::plain(nodes) }
}

/// The same cluster, in which the unit of a lock has a longer stop time.
pub(crate) fn with_stop_time(cluster: Cluster, lock: usize, time: Duration) -> Cluster {
    let stop_times = name(lock).map(|name| (name, StopTime(time))).into_iter().collect();
    Cluster { feature_level: FeatureLevel::STOP_TIME, stop_times, ..cluster }
}

/// Decides how long things take.
pub(crate) struct Chance {
    prng: Prng,
    /// Whether all work begins at once, never finishes by itself, and ends as late as it may.
    pub(crate) is_worst_case: bool,
}

impl Chance {
    /// The time until something ends.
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
    /// The time on its machine.
    now: Instant,
    chance: &'a mut Chance,
    /// The work that it has begun: the index, and the token.
    begun: Vec<(usize, u64)>,
}

/// What runs on one host beside the daemon.
struct Programs {
    system: System,
    keeper: Keeper,
    jobs: Vec<Job>,
    began: [Real; RESOURCES],
    /// The token with which each work last began here, and the daemon that granted it.
    tokens: [(u64, Option<MemberId>); RESOURCES],
    /// The tenure when the keeper last ran.
    attended_tenure: Option<u64>,
    /// The last moment at which that tenure was over, and the keeper did not run.
    lapsed_at: Real,
    /// The daemon's log of overlaps, which outlasts a boot.
    overlaps: OverlapLog,
    /// When the daemon was last told what the others had done without it, and whether by them.
    told: Option<(Real, Informant)>,
    /// The daemon that has last judged a record of the witness, and the epoch in that record.
    judged_record: Option<(Option<MemberId>, Epoch)>,
}

impl Programs {
    fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        self.jobs.iter_mut().map(|job| &mut job.process).chain([&mut self.keeper.process])
    }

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
    /// The token and the host of the last start of each work.
    tokens: [(u64, usize); RESOURCES],
    machines_due: Real,
    pub(crate) chance: Chance,
    /// Whether an assumption of INV-LOCK is broken on purpose.
    pub(crate) expects_rivals: bool,
    /// Whether rivals have been in one view since this was cleared.
    pub(crate) have_rivals_met: bool,
    /// How often each work has begun.
    pub(crate) starts: [u64; RESOURCES],
}

impl Keepers {
    /// Each host requests a lock of each of these kinds. A `cluster.conf` replaces the services
    /// among them.
    pub(crate) fn new(world: &World, kinds: &[LockKind], seed: u64) -> Self {
        let mut prng = Prng::new(seed);
        let (jobs, services): (Vec<_>, Vec<_>) =
            (0..kinds.len()).partition(|lock| kinds[*lock] == LockKind::Process);
        let service = |lock: &usize| {
            let stop_time = name(*lock).and_then(|it| world.cluster().stop_times.get(&it).copied());
            fixed_service(*lock, kinds[*lock], stop_time.map_or(STOP_TIME, |it| it.0))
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
            tokens: [(0, 0); RESOURCES],
            machines_due: 0,
            chance: Chance { prng, is_worst_case: true },
            expects_rivals: false,
            have_rivals_met: false,
            starts: [0; RESOURCES],
        }
    }

    fn workers(&self, lock: usize) -> impl Iterator<Item = usize> {
        let works = move |host: &usize| {
            Part::ALL.iter().any(|it| self.hosts[*host].system.has(*it, lock, true))
        };
        (0..self.hosts.len()).filter(works)
    }

    /// The host on which the work of a lock has begun last, while it runs.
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

    /// Names the uninterrupted stretch in which a host has had quorum and the same keeper.
    pub(crate) fn keeper_tenure(&self, world: &World, host: usize) -> Option<(Session, u64)> {
        let tenure = world.hosts[host].running.as_ref()?.node.tenure()?;
        Some((self.hosts[host].keeper.process.session()?, tenure))
    }

    /// Whether a client would get an answer from a service that runs on this host.
    pub(crate) fn serves_clients(&self, host: usize, work: &Work) -> bool {
        self.hosts[host].system.answers(work)
    }

    /// Whether a systemd hangs, or a unit cannot be started or stopped.
    pub(crate) fn has_stubborn_work(&self, world: &World) -> bool {
        self.hosts.iter().zip(&world.hosts).any(|(Programs { system, .. }, host)| {
            let units = system.units.iter().flat_map(|chain| &chain.steps);
            let ends = units.flat_map(|it| [it.stubborn_until, it.broken_until, it.hangs_until]);
            ends.chain([system.hangs_until]).any(|end| host.clock.local(world.now) < end)
        })
    }

    pub(crate) fn system(&mut self, host: usize) -> &mut System {
        &mut self.hosts[host].system
    }

    /// Whether exactly the first `count` steps of a service are active on a host, without a job.
    pub(crate) fn has_steps(&self, host: usize, lock: usize, count: usize) -> bool {
        self.hosts[host].system.units[lock].active_steps() == Some(count)
    }

    /// The next keeper on a host has only this service.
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

    /// Whether that keeper has stopped all its services since.
    pub(crate) fn has_keeper_ended(&self, host: usize) -> bool {
        self.hosts[host].keeper.has_no_service()
    }

    /// Lets time pass.
    ///
    /// # Errors
    /// An invariant was broken.
    pub(crate) fn run(&mut self, world: &mut World, span: Duration) -> Check {
        let end = world.now + nanos(span);
        while world.now < end {
            self.step(world)?;
        }
        Ok(())
    }

    /// Lets time pass until something holds.
    ///
    /// # Errors
    /// An invariant was broken, or it takes too long.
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

    fn step(&mut self, world: &mut World) -> Check {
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
            self.hosts[host].processes().for_each(|process| process.kill(0));
            if let Some(mirror) = &mut self.mirror {
                mirror.cut_power(host);
            }
        }
        if let Some(mirror) = &mut self.mirror {
            let systems = self.hosts.iter_mut().map(|programs| &mut programs.system);
            mirror.advance(world, &self.machines, systems, &mut self.chance);
        }
        for host in 0..self.hosts.len() {
            if self.machines.runs(world, host) {
                self.run_programs(world, host);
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
                && let Some(kind) = keeper.kind_of(event.id).filter(|_| keeper.process.has(session))
            {
                self.check_grant(world, host, kind);
            }
            if let Some(process) = self.hosts[host].processes().find(|it| it.has(session)) {
                process.inbox.push(event);
            }
        }
    }

    fn run_programs(&mut self, world: &mut World, host: usize) {
        let Programs { system, keeper, jobs, .. } = &mut self.hosts[host];
        let (now, chance) = (world.hosts[host].clock.local(world.now), &mut self.chance);
        system.advance(now, chance);
        let mirror = self.mirror.as_mut().filter(|mirror| mirror.hosts().contains(&host));
        let machines = &mut self.machines;
        let mut around =
            Surroundings { world, system, machines, mirror, now, chance, begun: Vec::new() };
        keeper.run(&mut around);
        jobs.iter_mut().for_each(|job| job.run(&mut around));
        let begun = around.begun;
        if !begun.is_empty() {
            system.advance(now, chance);
        }
        let is_mounted = system.units.iter().any(Chain::is_mounted);
        self.machines.set_fenced_work(host, system.records.iter().any(|it| it.fencing), is_mounted);
        self.machines.set_replaced_work(host, !system.replaced_services().is_empty());
        for (index, token) in begun {
            self.check_start(world, host, index, token);
        }
        self.note_lapse(world, host);
    }
}

fn fixed_service(lock: usize, kind: LockKind, stop_time: Duration) -> (Work, Plan) {
    let address = ServiceAddress { ip: system::address(lock), prefix: None, interface: None };
    let unit = kind.is_unit().then(|| UNITS[lock].to_owned());
    let work = Work {
        name: lock.to_string(),
        addresses: Vec::from_iter((kind == LockKind::Address).then_some(address)),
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

/// The daemon stops without leaving if the node refuses that (LK-09).
pub(crate) fn leave(world: &mut World, host: usize) {
    // One of a pair that decides by fencing gives up its vote, as the real daemon does.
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
