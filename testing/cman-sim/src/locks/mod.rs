//! Machines on which keepers run work under locks, and INV-LOCK.
//!
//! | module | what |
//! |---|---|
//! | this one | the keepers of all hosts, time, and the invariant |
//! | `keeper` | one keeper and its work, which lasts as long as the rules permit |
//! | `runs` | random faults |

mod keeper;
pub(crate) mod runs;

use cman_services::locks::StopTime;
use cman_types::{
    FeatureLevel, Prng,
    lock::{LockKind, LockName},
};
use core::time::Duration;

use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    fencing::{self, Machines, Method},
    scenarios::helpers::expect,
    violation::{Check, Violation},
    world::World,
};
use keeper::{Keeper, Work};

/// How often keepers look at the lease. They handle events at once.
const STEP: Duration = Duration::from_millis(10);

/// A cluster whose feature level has locks.
pub(crate) fn cluster(nodes: usize) -> Cluster {
    Cluster { feature_level: FeatureLevel::SECOND, ..Cluster::plain(nodes) }
}

/// The same cluster, in which the unit of a lock has a longer stop time.
pub(crate) fn with_stop_time(cluster: Cluster, lock: usize, time: Duration) -> Cluster {
    let stop_times = name(lock).map(|name| (name, StopTime(time))).into_iter().collect();
    Cluster { feature_level: FeatureLevel::THIRD, stop_times, ..cluster }
}

/// Each host has one keeper for each lock.
pub(crate) struct Keepers {
    pub(crate) machines: Machines,
    keepers: Vec<Keeper>,
    /// The last work that began under each lock.
    last: Vec<Option<Work>>,
    machines_due: Real,
    prng: Prng,
    /// Whether holders never finish by themselves, and always stop as late as they may.
    pub(crate) is_worst_case: bool,
    /// Whether a scenario lets two sides act on purpose, so that INV-LOCK cannot hold.
    pub(crate) expects_rivals: bool,
    /// How often work has begun under each lock.
    pub(crate) starts: Vec<u64>,
}

impl Keepers {
    pub(crate) fn new(world: &World, kinds: &[LockKind], seed: u64) -> Self {
        let mut prng = Prng::new(seed);
        let locks = kinds.iter().enumerate();
        let locks = locks.filter_map(|(lock, kind)| Some((lock, name(lock)?, *kind)));
        let keepers = locks.flat_map(|(lock, name, kind)| {
            (0..world.hosts.len()).map(move |host| Keeper::new(host, lock, name.clone(), kind))
        });
        Self {
            machines: Machines::new(world, Method::Power, prng.next_u64()),
            keepers: keepers.collect(),
            last: vec![None; kinds.len()],
            machines_due: 0,
            prng,
            is_worst_case: true,
            expects_rivals: false,
            starts: vec![0; kinds.len()],
        }
    }

    /// The host on which the work of a lock has begun last, while it runs.
    pub(crate) fn holder(&self, lock: usize) -> Option<usize> {
        let working = self.keepers.iter().filter(|it| it.lock == lock);
        let working = working.filter_map(|it| Some((it.work.as_ref()?.began, it.host)));
        working.max().map(|(_, host)| host)
    }

    /// On how many hosts the work of a lock runs.
    pub(crate) fn copies(&self, lock: usize) -> usize {
        self.keepers.iter().filter(|it| it.lock == lock && it.work.is_some()).count()
    }

    /// The keeper of a lock on a host runs another kind of work from its next request on.
    pub(crate) fn change_kind(&mut self, host: usize, lock: usize, kind: LockKind) {
        self.keeper(host, lock).into_iter().for_each(|keeper| keeper.kind = kind);
    }

    fn keeper(&mut self, host: usize, lock: usize) -> Option<&mut Keeper> {
        self.keepers.iter_mut().find(|it| (it.host, it.lock) == (host, lock))
    }

    /// SIGSTOP for a keeper. Its work goes on.
    pub(crate) fn freeze(&mut self, world: &mut World, host: usize, lock: usize, span: Duration) {
        world.log_world(&format!("the keeper of lock {lock} on host {host} freezes for {span:?}"));
        let until = world.now + nanos(span);
        self.keeper(host, lock).into_iter().for_each(|keeper| keeper.freeze(until));
    }

    /// SIGKILL for a keeper, which starts again after this time.
    pub(crate) fn kill(&mut self, world: &mut World, host: usize, lock: usize, span: Duration) {
        world.log_world(&format!("the keeper of lock {lock} on host {host} is killed"));
        let until = world.now + nanos(span);
        self.keeper(host, lock).into_iter().for_each(|keeper| keeper.kill(until));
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
        if world.lock_events.is_empty() {
            world.run_while(world.now + nanos(STEP), |world| world.lock_events.is_empty())?;
        }
        if self.machines_due <= world.now {
            self.machines_due = world.now + nanos(fencing::STEP);
            self.machines.step(world);
        }
        for host in core::mem::take(&mut self.machines.power_cuts) {
            self.keepers.iter_mut().filter(|it| it.host == host).for_each(Keeper::lose_power);
        }
        for (host, session, event) in core::mem::take(&mut world.lock_events) {
            let keeper = self.keepers.iter_mut().find(|it| it.host == host && it.has(session));
            keeper.into_iter().for_each(|keeper| keeper.receive(event.outcome.clone()));
        }
        self.keepers.iter_mut().for_each(|keeper| keeper.follow_work(world));
        for index in 0..self.keepers.len() {
            self.run_keeper(world, index);
        }
        let is_explained = self.expects_rivals || world.lock_conflicts == 0;
        expect(world, is_explained, "no node reports two holders")?;
        world.failure()
    }

    fn run_keeper(&mut self, world: &mut World, index: usize) {
        let host = self.keepers[index].host;
        if self.machines.is_off(host) {
            return;
        }
        if let Some(work) = self.keepers[index].act(world, &mut self.prng, self.is_worst_case) {
            self.check_start(world, index, &work);
            self.keepers[index].begin(world, work);
        }
        if self.keepers[index].wants_to_sweep(world) {
            let working = self.keepers.iter().filter(|it| it.host == host && it.work.is_some());
            let remaining = working.map(|it| it.name.clone()).collect();
            self.keepers[index].sweep(world, remaining);
        }
    }

    /// INV-LOCK, and LK-02.
    fn check_start(&mut self, world: &mut World, index: usize, work: &Work) {
        let (host, lock) = (self.keepers[index].host, self.keepers[index].lock);
        let node = world.hosts[host].node;
        world.log_world(&format!("host {host} begins under lock {lock}, token {:#x}", work.token));
        self.starts[lock] += 1;
        if self.expects_rivals {
            return;
        }
        let mut rivals = self.keepers.iter().filter(|it| it.lock == lock);
        if let Some(rival) = rivals.find(|it| it.is_working()) {
            let what = format!("under lock {lock} of kind {:?}", rival.kind);
            let nodes = [node, world.hosts[rival.host].node];
            world.fail(Violation::new("never two holders at one instant", &nodes, what));
        }
        let before = self.last[lock].replace(work.clone()).map_or(0, |before| before.token);
        // A device can pass quorum to a part that shares no node with the one before.
        let is_chained = world.quorum_device.is_none();
        if is_chained && work.token <= before || work.token >= 1 << 53 {
            let what = format!("{:#x} follows {before:#x} under lock {lock}", work.token);
            world.fail(Violation::new("tokens grow", &[node], what));
        }
    }
}

/// All are locks of services, so that keepers may sweep them.
pub(crate) fn name(lock: usize) -> Option<LockName> {
    LockName::of_service(&lock.to_string()).ok()
}
