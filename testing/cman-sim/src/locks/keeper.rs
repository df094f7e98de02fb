//! The *keeper* of services, `cman-services`, on a simulated machine.
//!
//! The real [`Reconciler`] and [`Service`] make all decisions. The first follows the configuration,
//! and the second is the state machine of one service. This module replaces the I/O around them: it
//! gives them inputs from the simulated machine and daemon, and carries out their actions there.

use cman_config::{Parsed, Step};
use cman_node::Session;
use cman_replicated::{LockEvent, LockOutcome, LockRequest, locks::Grant};
use cman_reports::{Content, ServiceReport};
use cman_service::{
    Action, Input, KeeperConfig, Peers, Plan, Reconciler, Service, Work,
    check_result::{CheckResult, FailureKind},
    details::Details,
    keeper::{Disk, DiskState, FileSystemState, GuardWatch, Notices, ProbeKind, should_fail_back},
    postgresql::Task,
    reports::Reports,
    units::UnitState,
};
use cman_types::{
    ConfigId, Instant,
    lock::{INTERNAL_PREFIX, LockKind, LockName, MoveTarget},
    timeouts::Timeouts,
};
use core::time::Duration;

use super::{
    Surroundings,
    copy_requests::CopyRequests,
    defects::DiskPath,
    drbd::KeeperCopy,
    postgresql::Driver,
    process::Process,
    steps::{self, STEPS_MAX},
    system::{ADDRESS_LIFETIME, RESOURCES, index_of},
};
use crate::{
    clock::Real,
    fencing::{Watchdog, take_reply, withdraw_promise},
    violation::Violation,
    world::World,
};

/// The keeper runs at least this often.
const TICK: Duration = Duration::from_millis(100);
/// The keeper notices the loss of a lock within this time.
const LATENESS_MAX: Duration = Duration::from_millis(50);
/// Reading the configuration takes at most this time. It must be less than the second for which the
/// nodes delay their requests for a new service, so that a node on which its unit is already
/// running can occupy the lock first (KP-10).
const READING_TIME_MAX: Duration = Duration::from_millis(700);
/// The keeper learns of a change in the table of locks within this time, even on a busy machine.
pub(super) const TABLE_DELAY_MAX: Duration = Duration::from_millis(250);
const CHECK_TIME_MAX: Duration = Duration::from_millis(400);
/// The connection on which the keeper tells the cluster not to rely on this machine's watchdog.
const WITHDRAWAL_SESSION: Session = Session(999_997);

/// One service, with the state of the I/O that is done for it. Its *units* are systemd units.
#[derive(Debug)]
struct Slot {
    service: Service,
    /// The index of its simulated address and units.
    index: usize,
    lock: LockName,
    /// The id of the present request for the lock.
    request: Option<u64>,
    grant: Option<Grant>,
    /// The states of the units that were last passed on. `None` forces a new report after a start
    /// or stop.
    seen: Option<[UnitState; STEPS_MAX]>,
    granted_at: Real,
    /// When the running readiness check ends, and its result.
    ready_check: Option<(Instant, CheckResult)>,
    requires_readiness: bool,
    /// When the running health check ends, and its result.
    check: Option<(Instant, CheckResult)>,
    /// The disks whose probes have not returned, and whether the service was using each.
    probes: Vec<(Disk, bool)>,
    /// What the other nodes have been told about the service, besides its state.
    details: Details,
    /// The id of the request that carries `details`.
    details_request: Option<u64>,
    /// Present if the service has replicated data.
    copy_requests: Option<CopyRequests>,
    /// Present if the service uses DRBD.
    drbd: Option<KeeperCopy>,
    /// Present if the service is a replicated PostgreSQL.
    postgresql: Option<Driver>,
}

#[derive(Debug)]
pub(super) struct Keeper {
    pub(super) process: Process,
    /// Its services, if the cluster has no `cluster.conf`.
    pub(super) fixed_services: Vec<(Work, Plan)>,
    reconciler: Reconciler,
    /// Watches the guard, the program that feeds the watchdog.
    guard: GuardWatch,
    /// What other nodes have published for the keepers, such as that the quorum is about to end.
    notices: Notices,
    reads_notices_at: Instant,
    slots: Vec<Slot>,
    /// The events about locks that have not been passed on yet.
    events: Vec<LockEvent>,
    last_request_id: u64,
    /// The id of the configuration when it was last read, and whether the node had quorum then.
    read: Option<(ConfigId, bool)>,
    /// When the reading that is in progress will be done.
    reads_at: Option<Instant>,
    ran_at: Instant,
    /// How much of the lease was left at `ran_at`.
    lease_left: Duration,
    /// When the keeper will notice a lock that it has lost.
    notices_loss_at: Option<Instant>,
}

impl Keeper {
    pub(super) fn new(host: usize, fixed_services: Vec<(Work, Plan)>) -> Self {
        Self {
            // The indices below `RESOURCES` belong to the processes of jobs.
            process: Process::new(host, RESOURCES),
            fixed_services,
            reconciler: Reconciler::default(),
            guard: GuardWatch::default(),
            notices: Notices::default(),
            reads_notices_at: Instant::ZERO,
            slots: Vec::new(),
            events: Vec::new(),
            last_request_id: 0,
            read: None,
            reads_at: None,
            ran_at: Instant::ZERO,
            lease_left: Duration::ZERO,
            notices_loss_at: None,
        }
    }

    /// The lock of the service with this index, if the keeper holds it at present.
    pub(super) fn held_lock(&self, world: &World, index: usize) -> Option<&LockName> {
        let slot = self.slots.iter().find(|slot| slot.index == index)?;
        if self.process.holds(world, &slot.grant?) { Some(&slot.lock) } else { None }
    }

    /// The kind of the lock of a request.
    pub(super) fn kind_of(&self, request: u64) -> Option<LockKind> {
        Some(self.slots.iter().find(|slot| slot.request == Some(request))?.service.work().kind())
    }

    fn drivers(&self) -> impl Iterator<Item = &Driver> {
        self.slots.iter().filter_map(|slot| slot.postgresql.as_ref())
    }

    pub(super) fn database_task(&self) -> Option<Task> {
        self.drivers().find_map(Driver::task)
    }

    pub(super) const fn has_no_service(&self) -> bool {
        self.slots.is_empty()
    }

    /// Handles SIGTERM: the keeper stops all its services.
    pub(super) fn end(&mut self) {
        self.reconciler.end();
        self.tell_all(self.ran_at, &Input::KeeperEnds);
    }

    /// Runs the timer that kills a frozen keeper, which would otherwise keep its locks for ever
    /// (KP-13). The timer is in the kernel, so it also runs while all programs of the machine are
    /// paused. `now` is the time of the machine's own clock.
    pub(super) fn run_kill_timer(&mut self, world: &World, now: Instant) {
        let services = self.slots.iter().map(|slot| &slot.service);
        if self.process.is_frozen(world.now)
            && now.since(self.ran_at) >= self.reconciler.longest_pause(services, self.lease_left)
        {
            self.process.kill(world.now);
        }
    }

    /// Runs the keeper for one step of the simulation.
    pub(super) fn run(&mut self, around: &mut Surroundings<'_>) {
        self.run_kill_timer(around.world, around.now);
        if self.process.start(around.world.now) {
            self.start(around);
        }
        if self.process.runs(around.world.now) && self.is_due(around) {
            self.step(around);
        }
        self.process.flush(around.world);
    }

    fn start(&mut self, around: &mut Surroundings<'_>) {
        self.reconciler = Reconciler::default();
        self.slots = Vec::new();
        self.events = Vec::new();
        self.ran_at = Instant::ZERO;
        self.notices_loss_at = None;
        self.guard = GuardWatch::default();
        self.notices = Notices::default();
        self.reads_notices_at = Instant::ZERO;
        if let Some(mirror) = &mut around.mirror {
            mirror.forget_keeper(self.process.host);
        }

        // The records name the services that an earlier keeper has left running.
        for work in around.system.records.clone() {
            let groups = steps::names(&work);
            self.add(Service::left_over(work, groups, around.now), around);
        }
    }

    /// Whether the keeper would wake up now. After the loss of a lock, it sleeps for a random time
    /// of up to [`LATENESS_MAX`], even if it has other work.
    fn is_due(&mut self, around: &mut Surroundings<'_>) -> bool {
        let mut grants = self.slots.iter().filter_map(|slot| slot.grant.as_ref());
        if grants.any(|grant| !self.process.holds(around.world, grant)) {
            let late = || around.now + around.chance.at_most(LATENESS_MAX);
            let at = *self.notices_loss_at.get_or_insert_with(late);
            return around.now >= at;
        }
        !self.process.inbox.is_empty()
            || around.now >= self.ran_at + TICK
            || self.drivers().any(|driver| driver.is_due(around.now))
    }

    /// One pass of the main loop.
    fn step(&mut self, around: &mut Surroundings<'_>) {
        let now = around.now;
        self.ran_at = now;
        self.notices_loss_at = None;
        self.lease_left = around.world.hosts[self.process.host].lease_page.deadline.since(now);

        self.follow_daemon(around);
        self.follow_guard(around);
        self.follow_notices(around);
        self.pass_on_events(now, around.world.now);
        self.report_replacement(around);
        self.tell_all(now, &Input::WallClock(around.world.wall_ms(self.process.host) / 1000));

        for slot in &mut self.slots {
            slot.step(&mut self.process, &mut self.last_request_id, around);
        }
        self.remove_ended_services(around);

        // The sweep lets the daemon release the locks that an earlier keeper has left behind.
        if let Some(remaining) =
            self.reconciler.sweep(now, self.slots.iter().map(|slot| &slot.service))
        {
            self.process.send(LockRequest::Sweep { remaining: remaining.to_vec() });
        }
    }

    fn tell_all(&mut self, now: Instant, input: &Input) {
        for slot in &mut self.slots {
            slot.service.handle(now, input.clone());
        }
    }

    fn remove_ended_services(&mut self, around: &mut Surroundings<'_>) {
        if !self.slots.iter().any(|slot| slot.service.has_ended()) {
            return;
        }

        let is_keeper_ending = self.reconciler.is_ending();
        for ended in self.slots.extract_if(.., |slot| slot.service.has_ended()) {
            if !is_keeper_ending {
                // The service was removed or changed, so its failed start no longer counts.
                around.system.failed_starts[ended.index] = false;
            } else if let Some(mirror) = &mut around.mirror
                && ended.drbd.is_some()
            {
                // A keeper that exits takes its secondary DRBD resources down.
                mirror.take_down(self.process.host);
            }
        }
        self.follow_configuration(around);
    }

    /// If the guard has died, the services must move before the watchdog resets the machine. If
    /// that reset does not come, the keeper withdraws the node's promise that the watchdog will
    /// fence it.
    fn follow_guard(&mut self, around: &mut Surroundings<'_>) {
        let host = self.process.host;
        self.guard.observe(around.now, around.machines.guard_signs(host));
        if self.guard.awaits_reset() && take_reply(around.world, host, WITHDRAWAL_SESSION) {
            self.guard.on_withdrawn();
        }
        if self.guard.begin_due_withdrawal(around.now) {
            withdraw_promise(around.world, host, WITHDRAWAL_SESSION);
            around.machines.set_watchdog(host, Watchdog::Distrusted);
        }
        self.tell_all(
            around.now,
            &Input::ResetImpending(self.guard.is_reset_impending(around.now)),
        );
        let services = self.slots.iter().map(|slot| &slot.service);
        if self.reconciler.note_coming_reset(&self.guard, services) {
            self.follow_configuration(around);
        }
    }

    /// Informs each service that was taken over by another node while it was still running here.
    fn report_replacement(&mut self, around: &Surroundings<'_>) {
        let replaced = around.system.replaced_services();
        let is_reset_expected = self.guard.has_working_watchdog(around.now);
        for Slot { service, .. } in &mut self.slots {
            if replaced.contains(&service.work().name) {
                service.handle(around.now, Input::Replaced { is_reset_expected });
            }
        }
    }

    fn follow_notices(&mut self, around: &mut Surroundings<'_>) {
        if around.now < self.reads_notices_at || around.world.is_stalled(self.process.host) {
            return;
        }
        let host = &around.world.hosts[self.process.host];
        let Some(daemon) = &host.running else { return };

        self.reads_notices_at = around.now + TABLE_DELAY_MAX;
        let notices = Notices::of(&daemon.node.locks(around.now, INTERNAL_PREFIX), host.node);
        if notices == self.notices {
            return;
        }

        self.notices = notices;
        for Slot { service, .. } in &mut self.slots {
            service.handle(around.now, self.notices.input_for(&service.work().name));
        }
        if self.reconciler.set_quorum_ending(self.notices.is_quorum_ending) {
            self.follow_configuration(around);
        }
    }

    /// Handles the end of the daemon, a new connection, and changes of the configuration or the
    /// quorum.
    fn follow_daemon(&mut self, around: &mut Surroundings<'_>) {
        let now = around.now;
        let host = self.process.host;
        if self.process.notice_end(around.world) {
            self.reconciler.disconnect();
            self.events.clear();
            for slot in &mut self.slots {
                slot.request = None;
                slot.grant = None;
                slot.details = Details::new(&slot.service.work().name);
                slot.details_request = None;
                if let Some(requests) = &mut slot.copy_requests {
                    requests.disconnect();
                }
            }
            self.tell_all(now, &Input::Disconnected);
        } else if self.process.connect(around.world) {
            self.read_configuration(around);
            self.reconciler.connect();
            self.tell_all(now, &Input::Connected);
        } else if self.process.is_connected() && self.read != daemon_state(around.world, host) {
            let at = *self.reads_at.get_or_insert(now + around.chance.pause(READING_TIME_MAX));
            if now >= at && !around.world.is_stalled(host) {
                self.read_configuration(around);
            }
        }
    }

    fn read_configuration(&mut self, around: &mut Surroundings<'_>) {
        self.read = daemon_state(around.world, self.process.host);
        self.reads_at = None;

        let host = &around.world.hosts[self.process.host];
        let cluster = host.in_force();
        let had_quorum = host.claims_quorum(around.world.now);
        if let Some(Parsed { config, .. }) = cluster.parsed() {
            let own = config.node(host.node);
            let services = config.services.iter();
            let services =
                services.filter(|service| own.is_some_and(|own| service.is_meant_for(own)));
            let units = services.flat_map(|service| &service.steps).filter_map(Step::unit);
            around.data.block(self.process.host, units.map(str::to_owned));
        }
        self.reconciler.configure(match cluster.parsed() {
            Some(parsed) => KeeperConfig::of(parsed, host.node, had_quorum),
            None => KeeperConfig {
                version: cluster.config_version,
                timeouts: Timeouts { token: cluster.token, ..Timeouts::default() },
                services: self.fixed_services.clone(),
                units: Default::default(),
                had_quorum,
            },
        });
        self.follow_configuration(around);
    }

    fn follow_configuration(&mut self, around: &mut Surroundings<'_>) {
        let present = self.slots.iter_mut().map(|slot| &mut slot.service);
        for service in self.reconciler.follow(around.now, present).unwrap_or_default() {
            self.add(service, around);
        }
    }

    fn add(&mut self, mut service: Service, around: &mut Surroundings<'_>) {
        let Ok(lock) = LockName::of_service(&service.work().name) else { return };
        let index = index_of(service.work());
        // An earlier keeper may have left the address behind.
        if !service.work().addresses.is_empty() {
            around.system.addresses[index] = None;
        }

        service.handle(around.now, self.notices.input_for(&service.work().name));
        if around.system.stored_fencings[index] {
            service.handle(around.now, Input::FencingWasStored);
        }
        if around.system.failed_starts[index] {
            service.handle(around.now, Input::FailedStartWasStored);
        }

        let has_copies = service.work().drbd().or(service.work().postgresql()).is_some();
        self.slots.push(Slot {
            copy_requests: has_copies.then(CopyRequests::default),
            drbd: service.work().drbd().map(|_| KeeperCopy::default()),
            postgresql: service.work().postgresql().map(|_| Driver::default()),
            details: Details::new(&service.work().name),
            details_request: None,
            service,
            index,
            lock,
            request: None,
            grant: None,
            seen: None,
            granted_at: 0,
            ready_check: None,
            requires_readiness: false,
            check: None,
            probes: Vec::new(),
        });
    }

    /// Passes the daemon's events on to the services. The reconciler holds a grant back until the
    /// configuration under which it was made has been read.
    fn pass_on_events(&mut self, now: Instant, world_time: Real) {
        self.events.append(&mut self.process.inbox);
        let describe = |event: &LockEvent| match event.outcome {
            LockOutcome::Granted(grant) => (event.id, Some(grant.config_version)),
            _ => (event.id, None),
        };
        for LockEvent { id, outcome } in self.reconciler.due_events(&mut self.events, describe) {
            for slot in &mut self.slots {
                if let Some(requests) = &slot.copy_requests
                    && let Some(input) = requests.input_for(id, &outcome)
                {
                    slot.service.handle(now, Input::Copy(input));
                }
            }
            let Some(slot) = self.slots.iter_mut().find(|slot| slot.request == Some(id)) else {
                continue;
            };
            let input = match outcome {
                LockOutcome::Granted(grant) => {
                    slot.grant = Some(grant);
                    slot.granted_at = world_time;
                    Input::Granted
                }
                LockOutcome::Revoked => Input::Revoked,
                LockOutcome::Lost => Input::Lost,
                LockOutcome::Refused(_) | LockOutcome::Busy(_) | LockOutcome::Released => {
                    Input::Refused
                }
            };
            slot.service.handle(now, input);
        }
    }
}

/// The id of a daemon's configuration, and whether it has quorum.
fn daemon_state(world: &World, host: usize) -> Option<(ConfigId, bool)> {
    let host = &world.hosts[host];
    Some((host.running.as_ref()?.node.config_id(), host.claims_quorum(world.now)))
}

impl Slot {
    /// Gives the service its inputs, and carries out the actions that result.
    fn step(&mut self, process: &mut Process, last_id: &mut u64, around: &mut Surroundings<'_>) {
        let host = process.host;
        self.poll(process, around);
        if let Some(requests) = &mut self.copy_requests {
            requests.poll(&mut self.service, host, around);
        }
        if let Some(drbd) = &mut self.drbd {
            drbd.poll(&mut self.service, host, around);
        }
        if let Some(driver) = &mut self.postgresql {
            driver.poll(&mut self.service, host, around);
        }

        // A disk that works answers a probe long before the next tick, so the service is advanced
        // again as long as probes finish.
        loop {
            for action in self.service.advance(around.now) {
                let world = &mut *around.world;
                world.digest.keeper_action(world.now, host, &action);
                match self.perform(action, host, around) {
                    Some(Action::Copy(action)) => {
                        if let Some(requests) = &mut self.copy_requests {
                            requests.perform(action, process, last_id);
                        }
                    }
                    Some(Action::Drbd(action)) => {
                        if let Some(drbd) = &mut self.drbd {
                            drbd.perform(action, host, around);
                        }
                    }
                    Some(Action::Postgresql(task)) => {
                        if let Some((driver, pair)) =
                            self.postgresql.as_mut().zip(self.service.pair())
                        {
                            driver.begin(task, pair.replication.generation, host, around);
                        }
                    }
                    Some(action) => self.tell_daemon(action, process, last_id),
                    None => {}
                }
            }
            if !self.finish_probes(around) {
                break;
            }
        }
    }

    /// Tells the service the states of its units, the results of its checks, what the other nodes
    /// report, and whether it still holds its lock.
    fn poll(&mut self, process: &Process, around: &Surroundings<'_>) {
        let work = self.service.work();
        if work.unit.is_some() && around.now >= around.system.hangs_until {
            let states = around.system.units[self.index].states();
            if self.seen.as_ref() != Some(&states) {
                self.seen = Some(states.clone());
                self.service.handle(around.now, Input::Observed(steps::observation(work, states)));
            }
        }

        let has_shortage = around.system.defects.has_shortage;
        if let Some((_, result)) = self.ready_check.take_if(|(end, _)| around.now >= *end) {
            let input = if has_shortage {
                Input::NoResult(ProbeKind::Readiness)
            } else {
                Input::ReadyChecked(result)
            };
            self.service.handle(around.now, input);
        }
        if let Some((_, result)) = self.check.take_if(|(end, _)| around.now >= *end) {
            let input = if has_shortage {
                Input::NoResult(ProbeKind::Check)
            } else {
                Input::Checked(result)
            };
            self.service.handle(around.now, input);
        }

        if self.service.needs_peers()
            && process.is_connected()
            && let Some(peers) = self.peers(process.host, around)
        {
            self.service.handle(around.now, Input::Peers(peers));
        }
        if self.grant.take_if(|grant| !process.holds(around.world, grant)).is_some() {
            self.service.handle(around.now, Input::Lost);
        } else if self.grant.is_some() {
            self.service.handle(around.now, Input::Holds);
        }
    }

    /// Passes on the results of the probes, unless the disk hangs. Returns whether there were any.
    fn finish_probes(&mut self, around: &Surroundings<'_>) -> bool {
        let chain = &around.system.units[self.index];
        let disk_path = chain.disk_path(around.system.defects.disk_path);
        if disk_path == DiskPath::Hangs || self.probes.is_empty() {
            return false;
        }
        for (Disk { directory, .. }, is_in_use) in self.probes.drain(..) {
            if around.system.defects.has_shortage {
                self.service.handle(around.now, Input::NoResult(ProbeKind::Disk { directory }));
                continue;
            }
            let file_system = if !is_in_use || !chain.is_mounted() {
                FileSystemState::NotMounted
            } else if chain.is_file_system_dead {
                FileSystemState::ShutDown
            } else if chain.is_frozen {
                FileSystemState::Frozen
            } else if around.system.defects.programs[self.index].is_disk_full {
                FileSystemState::Full
            } else {
                FileSystemState::Writable
            };
            let result = match disk_path {
                DiskPath::Works => {
                    Ok(DiskState { was_read: true, file_system, needs_repair: false })
                }
                DiskPath::Fails | DiskPath::Hangs => Err("Input/output error".to_owned()),
            };
            self.service.handle(around.now, Input::DiskProbed { directory, result });
        }
        true
    }

    /// What the other nodes report about the service. `None` if the daemon does not answer.
    fn peers(&self, host: usize, around: &Surroundings<'_>) -> Option<Peers> {
        if around.world.is_stalled(host) {
            return None;
        }
        let host = &around.world.hosts[host];
        let daemon = host.running.as_ref()?;
        let locks = daemon.node.locks(around.now, self.lock.as_str());
        Some(Peers::of(&Reports::of(&self.service.work().name, &locks), host.node))
    }

    /// Whether the service should move to this host, because it is the preferred one (KP-08). A
    /// cluster without a `cluster.conf` has no failback.
    fn should_fail_back(&self, host: usize, around: &Surroundings<'_>) -> bool {
        let host = &around.world.hosts[host];
        let Some((daemon, parsed)) = host.running.as_ref().zip(host.in_force().parsed()) else {
            return false;
        };
        let name = &self.service.work().name;
        let locks = daemon.node.locks(around.now, self.lock.as_str());
        let service = parsed.config.services.iter().find(|service| service.name == *name);
        service.is_some_and(|service| {
            should_fail_back(&parsed.config, service, &Reports::of(name, &locks), host.node)
        })
    }

    /// Fails the run if a service that requires readiness starts on a host that has been unready
    /// since before the grant, such as the replica of a database (KP-23).
    fn check_readiness(&self, host: usize, around: &mut Surroundings<'_>) {
        let was_unready = around.system.unready_since.is_some_and(|since| since < self.granted_at);
        if self.requires_readiness && was_unready {
            let node = around.world.hosts[host].node;
            let what = format!("it runs {}", self.lock);
            around.world.fail(Violation::new("a new holder is ready", &[node], what));
        }
    }

    /// Carries out an action on the machine. An action for the daemon, for DRBD or for PostgreSQL
    /// is returned instead.
    fn perform(
        &mut self,
        action: Action,
        host: usize,
        around: &mut Surroundings<'_>,
    ) -> Option<Action> {
        if matches!(action, Action::PutAddress | Action::StartUnits) {
            self.check_readiness(host, around);
        }
        if action == Action::Failback && !self.should_fail_back(host, around) {
            return None;
        }

        let Surroundings { world, system, mirror, database, data, now, chance, begun, .. } = around;
        let work = self.service.work();
        let chain = &mut system.units[self.index];
        match (action, self.grant) {
            (Action::PutAddress, Some(grant)) => {
                let before = system.addresses[self.index].replace(*now + ADDRESS_LIFETIME);
                // A renewal of the address is no beginning of the work. And if the service has a
                // unit, the start of that unit counts as the beginning.
                if before.is_none() && work.unit.is_none() {
                    begun.push((self.index, grant.token));
                }
            }
            (Action::RemoveAddress, _) => system.addresses[self.index] = None,
            (Action::StartUnits, Some(grant)) => {
                system.records.retain(|record| record.name != work.name);
                system.records.push(work.clone());
                world.hosts[host].unit_files.insert(self.lock.clone());
                chain.is_permitted = true;
                self.seen = None;
                if let Some(mirror) = mirror
                    && self.drbd.is_some()
                {
                    mirror.allow_force(host, self.service.may_promote_outdated_copy());
                }
                let has_generation = work.fencing && work.drbd().is_none();
                if has_generation && !data.admit(world, host, (work, self.index), grant.token) {
                    chain.refuse_start(*now);
                }
                chain.start(work);
                chain.started_at = *now;
                system.begin_run(work, grant.token);
                begun.push((self.index, grant.token));
            }
            (Action::HoldSteps(is_held), _) => chain.is_held = is_held,
            (Action::WithdrawPermits, _) => chain.is_permitted = false,
            (Action::StopUnits(units), _) => {
                self.seen = None;
                for step in steps::named(work, &units) {
                    chain.stop(work, step);
                }
            }
            (Action::Thaw(_), _) => chain.is_frozen = false,
            (Action::StoreFailedStart(is_stored), _) => {
                system.failed_starts[self.index] = is_stored
            }
            (Action::StoreFencing(is_stored), _) => system.stored_fencings[self.index] = is_stored,
            (Action::Kill(groups), _) => {
                system.kills[self.index] += u32::from(chain.has_processes());
                for step in steps::named(work, &groups) {
                    chain.kill(step, *now, chance);
                }
            }
            (Action::RunReadyCheck(check), _) => {
                let end = *now + chance.at_most(CHECK_TIME_MAX);
                self.ready_check =
                    Some((end, system.check_readiness(self.index, check.is_required)));
                self.requires_readiness = check.is_required;
            }
            (Action::CancelReadyCheck, _) => self.ready_check = None,
            (Action::RunCheck(check), _) => {
                let result = match database {
                    Some(database) if self.postgresql.is_some() => {
                        database.check_health(host, *now)
                    }
                    _ => system.check_health(work),
                };
                let hangs =
                    result.as_ref().is_err_and(|failure| failure.kind == FailureKind::TimedOut);
                let time = if hangs { check.timeout } else { chance.at_most(CHECK_TIME_MAX) };
                self.check = Some((*now + time, result));
            }
            (Action::CancelCheck, _) => self.check = None,
            (Action::ProbeDisk { disk, is_in_use }, _) => self.probes.push((disk, is_in_use)),
            (Action::ForgetUnits, _) => {
                system.records.retain(|record| record.name != work.name);
                system.end_run(work, *now);
                world.hosts[host].unit_files.remove(&self.lock);
            }
            (Action::Log(text), _) => world.log(host, || format!("service {}: {text}", work.name)),
            (action, _) => return Some(action),
        }
        None
    }

    /// Carries out an action that consists of requests to the daemon.
    fn tell_daemon(&mut self, action: Action, process: &mut Process, last_id: &mut u64) {
        let lock = self.lock.clone();
        let mut new_id = || {
            *last_id += 1;
            *last_id
        };
        let details_before = self.details.clone();
        match (action, self.request) {
            (Action::Request(offer), former) => {
                let terms = self.service.request_terms(lock, &offer);
                process.send(LockRequest::Acquire { id: *self.request.insert(new_id()), terms });
                if let Some(id) = former {
                    process.send(LockRequest::Release { id });
                }
                self.grant = None;
            }
            (Action::Describe(state), Some(id)) => {
                let payload = ServiceReport::Holder(state).to_payload();
                process.send(LockRequest::Amend { id, payload });
            }
            (Action::Warn(warnings), _) => self.details.set_warnings(warnings),
            (Action::ShowInterruption(interruption), _) => self.details.interruption = interruption,
            (Action::ShowFencing(is_shown), _) => self.details.has_caused_fencing = is_shown,
            (Action::Release, Some(id)) => {
                self.request = None;
                self.grant = None;
                process.send(LockRequest::Release { id });
            }
            (Action::Failback, _) => {
                process.send(LockRequest::Move { name: lock, target: MoveTarget::HereIfBetter });
            }
            _ => {}
        }

        // The new message is published before the old one is released, as by the real keeper.
        if self.details != details_before {
            let former = self.details_request.take();
            if let Some(terms) = self.details.to_request() {
                let id = *self.details_request.insert(new_id());
                process.send(LockRequest::Acquire { id, terms });
            }
            if let Some(id) = former {
                process.send(LockRequest::Release { id });
            }
        }
    }
}
