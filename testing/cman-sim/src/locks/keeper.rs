//! `cman-services` on a simulated machine. [`Reconciler`] and [`Service`] make all decisions.

use cman_node::Session;
use cman_replicated::{LockEvent, LockOutcome, LockRequest, locks::Grant};
use cman_service::{
    Action, Input, KeeperConfig, Peers, Plan, Reconciler, Service, Work,
    check_result::{CheckResult, FailureKind},
    inquiry,
    keeper::{Disk, DiskState, FileSystemState, GuardWatch, Notices, ProbeKind, should_fail_back},
    past_fencing,
    reports::{self, Reports},
    times::POLL_INTERVAL,
    units::UnitState,
    warnings,
};
use cman_types::{
    ConfigId, Instant,
    lock::{LockKind, LockName, LockTerms, MoveTarget},
    timeouts::Timeouts,
};
use core::time::Duration;

use super::{
    Surroundings,
    defects::DiskPath,
    drbd::KeeperCopy,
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

const TICK: Duration = Duration::from_millis(100);
/// The keeper runs within this time after a loss.
const LATENESS_MAX: Duration = Duration::from_millis(50);
/// A reading of the configuration takes at most this time. KP-10 assumes less than a second.
const READING_TIME_MAX: Duration = Duration::from_millis(700);
const CHECK_TIME_MAX: Duration = Duration::from_millis(400);
/// The connection on which the keeper withdraws the guard's promise.
const WITHDRAWAL_SESSION: Session = Session(999_997);

#[derive(Debug)]
struct Slot {
    service: Service,
    index: usize,
    lock: LockName,
    request: Option<u64>,
    grant: Option<Grant>,
    /// What the service knows of its units since its last order.
    seen: Option<[UnitState; STEPS_MAX]>,
    granted_at: Real,
    /// When the readiness check ends, and what it has found at its beginning.
    ready_check: Option<(Instant, CheckResult)>,
    requires_readiness: bool,
    /// When the health check ends, and its result.
    check: Option<(Instant, CheckResult)>,
    /// The disks whose probes have not returned, and whether the service was using each.
    probes: Vec<(Disk, bool)>,
    warning_requests: Vec<u64>,
    fencing_requests: Vec<u64>,
    interruption_requests: Vec<u64>,
    /// Present if the service uses DRBD.
    copy: Option<KeeperCopy>,
}

#[derive(Debug)]
pub(super) struct Keeper {
    pub(super) process: Process,
    /// Its services, if the cluster has no `cluster.conf`.
    pub(super) fixed_services: Vec<(Work, Plan)>,
    reconciler: Reconciler,
    guard: GuardWatch,
    notices: Notices,
    reads_notices_at: Instant,
    slots: Vec<Slot>,
    events: Vec<LockEvent>,
    requests: u64,
    /// The configuration and the quorum of the last reading, and when the next one is done.
    read: Option<(ConfigId, bool)>,
    reads_at: Option<Instant>,
    ran_at: Instant,
    /// What the lease had left then.
    lease_left: Duration,
    notices_loss_at: Option<Instant>,
}

impl Keeper {
    pub(super) fn new(host: usize, fixed_services: Vec<(Work, Plan)>) -> Self {
        Self {
            process: Process::new(host, RESOURCES),
            fixed_services,
            reconciler: Reconciler::default(),
            guard: GuardWatch::default(),
            notices: Notices::default(),
            reads_notices_at: Instant::ZERO,
            slots: Vec::new(),
            events: Vec::new(),
            requests: 0,
            read: None,
            reads_at: None,
            ran_at: Instant::ZERO,
            lease_left: Duration::ZERO,
            notices_loss_at: None,
        }
    }

    /// The lock under which it may use an address and a unit at present.
    pub(super) fn held_lock(&self, world: &World, index: usize) -> Option<&LockName> {
        let slot = self.slots.iter().find(|slot| slot.index == index)?;
        self.process.holds(world, &slot.grant?).then_some(&slot.lock)
    }

    /// The kind of the lock of a request.
    pub(super) fn kind_of(&self, request: u64) -> Option<LockKind> {
        Some(self.slots.iter().find(|slot| slot.request == Some(request))?.service.work().kind())
    }

    pub(super) const fn has_no_service(&self) -> bool {
        self.slots.is_empty()
    }

    /// SIGTERM.
    pub(super) fn end(&mut self) {
        self.reconciler.end();
        self.tell_all(self.ran_at, &Input::KeeperEnds);
    }

    pub(super) fn run(&mut self, around: &mut Surroundings<'_>) {
        let services = self.slots.iter().map(|slot| &slot.service);
        if self.process.is_frozen(around.world.now)
            && around.now.since(self.ran_at)
                >= self.reconciler.longest_pause(services, self.lease_left)
        {
            // KP-13
            self.process.kill(around.world.now);
        }
        if self.process.start(around.world.now) {
            self.start(around);
        }
        if self.process.runs(around.world.now) && self.is_due(around) {
            self.step(around);
        }
        self.process.flush(around.world);
    }

    fn start(&mut self, around: &mut Surroundings<'_>) {
        (self.reconciler, self.slots, self.events) =
            (Reconciler::default(), Vec::new(), Vec::new());
        (self.ran_at, self.notices_loss_at) = (Instant::ZERO, None);
        self.guard = GuardWatch::default();
        self.notices = Notices::default();
        self.reads_notices_at = Instant::ZERO;
        if let Some(mirror) = &mut around.mirror {
            mirror.forget_keeper(self.process.host);
        }
        for work in around.system.records.clone() {
            let groups = steps::names(&work);
            self.add(Service::left_over(work, groups, around.now), around);
        }
    }

    fn is_due(&mut self, around: &mut Surroundings<'_>) -> bool {
        let mut grants = self.slots.iter().filter_map(|slot| slot.grant.as_ref());
        if grants.any(|grant| !self.process.holds(around.world, grant)) {
            let late = || around.now + around.chance.at_most(LATENESS_MAX);
            let at = *self.notices_loss_at.get_or_insert_with(late);
            return around.now >= at;
        }
        !self.process.inbox.is_empty() || around.now >= self.ran_at + TICK
    }

    fn step(&mut self, around: &mut Surroundings<'_>) {
        let now = around.now;
        (self.ran_at, self.notices_loss_at) = (now, None);
        self.lease_left = around.world.hosts[self.process.host].lease_page.deadline.since(now);
        self.follow_daemon(around);
        self.follow_guard(around);
        self.follow_notices(around);
        self.pass_on_events(now, around.world.now);
        self.report_replacement(around);
        self.tell_all(now, &Input::WallClock(around.world.wall_ms(self.process.host) / 1000));
        for slot in &mut self.slots {
            slot.look(&self.process, around);
            if let Some(copy) = &mut slot.copy {
                copy.look(&mut slot.service, &self.process, around);
            }
            // A disk that works answers long before the next tick.
            loop {
                for action in slot.service.advance(now) {
                    let world = &mut *around.world;
                    world.digest.keeper_action(world.now, self.process.host, &action);
                    match (slot.perform(action, self.process.host, around), &mut slot.copy) {
                        (Some(Action::Drbd(action)), Some(copy)) => {
                            copy.perform(action, &mut self.process, &mut self.requests, around);
                        }
                        (Some(action), _) => {
                            slot.tell_daemon(action, &mut self.process, &mut self.requests);
                        }
                        (None, _) => {}
                    }
                }
                if !slot.finish_probes(around) {
                    break;
                }
            }
        }
        if self.slots.iter().any(|slot| slot.service.has_ended()) {
            for ended in self.slots.extract_if(.., |slot| slot.service.has_ended()) {
                around.system.failed_starts[ended.index] &= self.reconciler.is_ending();
                if let Some(mirror) = &mut around.mirror
                    && ended.copy.is_some()
                    && self.reconciler.is_ending()
                {
                    mirror.take_down(self.process.host);
                }
            }
            self.follow_configuration(around);
        }
        if let Some(remaining) = self.reconciler.sweep(now, self.slots.iter().map(|it| &it.service))
        {
            self.process.send(LockRequest::Sweep { remaining: remaining.to_vec() });
        }
    }

    fn tell_all(&mut self, now: Instant, input: &Input) {
        self.slots.iter_mut().for_each(|slot| slot.service.handle(now, input.clone()));
    }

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
        let is_due =
            around.now >= self.reads_notices_at && !around.world.is_stalled(self.process.host);
        let host = &around.world.hosts[self.process.host];
        let Some(daemon) = host.running.as_ref().filter(|_| is_due) else { return };
        self.reads_notices_at = around.now + POLL_INTERVAL;
        let notices = Notices::of(&daemon.node.locks(around.now, inquiry::PREFIX), host.node);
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

    fn follow_daemon(&mut self, around: &mut Surroundings<'_>) {
        let (now, host) = (around.now, self.process.host);
        if self.process.notice_end(around.world) {
            self.reconciler.disconnect();
            self.events.clear();
            for slot in &mut self.slots {
                slot.request = None;
                slot.grant = None;
                slot.warning_requests.clear();
                slot.fencing_requests.clear();
                slot.interruption_requests.clear();
                slot.copy.iter_mut().for_each(KeeperCopy::disconnect);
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
        (self.read, self.reads_at) = (daemon_state(around.world, self.process.host), None);
        let host = &around.world.hosts[self.process.host];
        let (cluster, had_quorum) = (host.in_force(), host.claims_quorum(around.world.now));
        self.reconciler.configure(match cluster.parsed() {
            Some(parsed) => KeeperConfig::of(parsed, host.node, had_quorum),
            None => KeeperConfig {
                version: cluster.config_version,
                level: cluster.feature_level,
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
        around.system.addresses[index].take_if(|_| !service.work().addresses.is_empty());
        service.handle(around.now, self.notices.input_for(&service.work().name));
        if around.system.stored_fencings[index] {
            service.handle(around.now, Input::FencingWasStored);
        }
        if around.system.failed_starts[index] {
            service.handle(around.now, Input::FailedStartWasStored);
        }
        self.slots.push(Slot {
            copy: service.work().drbd().map(|_| KeeperCopy::default()),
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
            warning_requests: Vec::new(),
            fencing_requests: Vec::new(),
            interruption_requests: Vec::new(),
        });
    }

    fn pass_on_events(&mut self, now: Instant, real: Real) {
        self.events.append(&mut self.process.inbox);
        let describe = |event: &LockEvent| match event.outcome {
            LockOutcome::Granted(grant) => (event.id, Some(grant.config_version)),
            _ => (event.id, None),
        };
        for LockEvent { id, outcome } in self.reconciler.due_events(&mut self.events, describe) {
            for slot in &mut self.slots {
                if let Some(input) =
                    slot.copy.as_ref().and_then(|copy| copy.input_for(id, &outcome))
                {
                    slot.service.handle(now, Input::Drbd(input));
                }
            }
            let Some(slot) = self.slots.iter_mut().find(|it| it.request == Some(id)) else {
                continue;
            };
            let input = match outcome {
                LockOutcome::Granted(grant) => {
                    (slot.grant, slot.granted_at) = (Some(grant), real);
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

fn daemon_state(world: &World, host: usize) -> Option<(ConfigId, bool)> {
    let host = &world.hosts[host];
    Some((host.running.as_ref()?.node.config_id(), host.claims_quorum(world.now)))
}

impl Slot {
    /// Reads the states of the units, the result of the readiness check, and the lease.
    fn look(&mut self, process: &Process, around: &Surroundings<'_>) {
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
            let none = Input::NoResult(ProbeKind::Readiness);
            self.service
                .handle(around.now, if has_shortage { none } else { Input::ReadyChecked(result) });
        }
        if let Some((_, result)) = self.check.take_if(|(end, _)| around.now >= *end) {
            let none = Input::NoResult(ProbeKind::Check);
            self.service
                .handle(around.now, if has_shortage { none } else { Input::Checked(result) });
        }
        if self.service.needs_peers() && process.is_connected() {
            let peers = self.peers(process.host, around);
            peers.into_iter().for_each(|it| self.service.handle(around.now, Input::Peers(it)));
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

    /// `None` if the daemon does not answer.
    fn peers(&self, host: usize, around: &Surroundings<'_>) -> Option<Peers> {
        let (is_stalled, host) = (around.world.is_stalled(host), &around.world.hosts[host]);
        let daemon = host.running.as_ref().filter(|_| !is_stalled)?;
        let locks = daemon.node.locks(around.now, self.lock.as_str());
        Some(Peers::of(&Reports::of(&self.service.work().name, &locks), host.node))
    }

    /// KP-08. A cluster without a `cluster.conf` has no failback.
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

    /// KP-23: a service that requires readiness never goes to a replica.
    fn check_readiness(&self, host: usize, around: &mut Surroundings<'_>) {
        let was_unready = around.system.unready_since.is_some_and(|since| since < self.granted_at);
        if self.requires_readiness && was_unready {
            let (node, what) = (around.world.hosts[host].node, format!("it runs {}", self.lock));
            around.world.fail(Violation::new("a new holder is ready", &[node], what));
        }
    }

    /// Returns an action that does not concern the machine.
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
        let Surroundings { world, system, mirror, now, chance, begun, .. } = around;
        let (work, chain) = (self.service.work(), &mut system.units[self.index]);
        match (action, self.grant) {
            (Action::PutAddress, Some(grant)) => {
                let before = system.addresses[self.index].replace(*now + ADDRESS_LIFETIME);
                if before.is_none() && work.unit.is_none() {
                    begun.push((self.index, grant.token));
                }
            }
            (Action::RemoveAddress, _) => system.addresses[self.index] = None,
            (Action::StartUnits, Some(grant)) => {
                system.records.retain(|record| record.name != work.name);
                system.records.push(work.clone());
                world.hosts[host].unit_files.insert(self.lock.clone());
                (chain.is_permitted, self.seen) = (true, None);
                if let Some(mirror) = mirror.as_mut().filter(|_| self.copy.is_some()) {
                    mirror.allow_force(host, self.service.may_promote_outdated_copy());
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
                steps::named(work, &units).for_each(|step| chain.stop(work, step));
            }
            (Action::Thaw(_), _) => chain.is_frozen = false,
            (Action::StoreFailedStart(is_stored), _) => {
                system.failed_starts[self.index] = is_stored
            }
            (Action::StoreFencing(is_stored), _) => system.stored_fencings[self.index] = is_stored,
            (Action::Kill(groups), _) => {
                system.kills[self.index] += u32::from(chain.has_processes());
                steps::named(work, &groups).for_each(|step| chain.kill(step, *now, chance));
            }
            (Action::RunReadyCheck(check), _) => {
                let end = *now + chance.at_most(CHECK_TIME_MAX);
                self.ready_check =
                    Some((end, system.check_readiness(self.index, check.is_required)));
                self.requires_readiness = check.is_required;
            }
            (Action::CancelReadyCheck, _) => self.ready_check = None,
            (Action::RunCheck(check), _) => {
                let result = system.check_health(work);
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

    fn tell_daemon(&mut self, action: Action, process: &mut Process, last_id: &mut u64) {
        let lock = self.lock.clone();
        let mut new_id = || {
            *last_id += 1;
            *last_id
        };
        match (action, self.request) {
            (Action::Request { rank, obstacle }, _) => {
                let terms = self.service.request_terms(lock, rank, obstacle);
                process.send(LockRequest::Acquire { id: *self.request.insert(new_id()), terms });
            }
            (Action::Occupy(note), former) => {
                let terms = reports::occupying_terms(lock, note);
                process.send(LockRequest::Acquire { id: *self.request.insert(new_id()), terms });
                former.into_iter().for_each(|id| process.send(LockRequest::Release { id }));
                self.grant = None;
            }
            (Action::Describe(state), Some(id)) => {
                process.send(LockRequest::Describe { id, note: state.to_string() });
            }
            (Action::Warn(texts), _) => {
                let service = &self.service.work().name;
                let terms = texts.into_iter().flat_map(|text| warnings::terms(service, text));
                replace_requests(process, &mut self.warning_requests, terms, new_id);
            }
            (Action::ShowInterruption(interruption), _) => {
                let service = &self.service.work().name;
                let terms = interruption.and_then(|interruption| interruption.terms(service));
                replace_requests(process, &mut self.interruption_requests, terms, new_id);
            }
            (Action::ShowFencing(is_shown), _) => {
                let service = &self.service.work().name;
                let terms = if is_shown { past_fencing::terms(service) } else { None };
                replace_requests(process, &mut self.fencing_requests, terms, new_id);
            }
            (Action::Release, Some(id)) => {
                (self.request, self.grant) = (None, None);
                process.send(LockRequest::Release { id });
            }
            (Action::Failback, _) => {
                process.send(LockRequest::Move { name: lock, target: MoveTarget::HereIfBetter });
            }
            _ => {}
        }
    }
}

/// Makes the new requests before it releases the old ones, as the real keeper does.
fn replace_requests(
    process: &mut Process,
    requests: &mut Vec<u64>,
    new: impl IntoIterator<Item = LockTerms>,
    mut new_id: impl FnMut() -> u64,
) {
    let former = core::mem::take(requests);
    for terms in new {
        let id = new_id();
        requests.push(id);
        process.send(LockRequest::Acquire { id, terms });
    }
    former.into_iter().for_each(|id| process.send(LockRequest::Release { id }));
}
