//! A *slot* holds the state machine of one service, [`Service`], and carries out its actions.
//!
//! This program is called the *keeper*. The service may run only while this node holds its
//! cluster-wide lock. Before its units start, the slot writes a *record* of them, from which the
//! next keeper can stop them after a crash, and then the *permits*, without which systemd refuses
//! to start them.

use crate::{
    Result,
    bulletin::Bulletin,
    check::{Check, Outcome, Runs},
    copy_requests::CopyRequests,
    daemon, disk_probe,
    drbd::{Call, Caller, CopyIo},
    freeze,
    inbox::Outbox,
    log,
    network::Network,
    postgresql::Worker,
    records::{self, Records, UnitSet},
    shortage::Shortage,
    steps::Stores,
    stored_marks::StoredMarks,
    unit_log,
    units::{Command, Order, Units, Watch},
};
use cman_client::{
    LockSession,
    locks::{Grant, LockChange, LockEvent, LockName, RequestId},
};
use cman_config::{ReadyCheck, ServiceAddress, ServiceCheck, postgresql_unit};
use cman_io::{clock, control_group::ControlGroup};
use cman_reports::{Content, ServiceReport};
use cman_service::{Action, Input, Service, details::Details, drbd::DrbdInput, keeper::ProbeKind};
use cman_types::Instant;
use rustix::process::Signal;
use std::{io, path::PathBuf, thread, time::Duration};

/// The connections and handles that all services share.
#[derive(Debug)]
pub(crate) struct Resources {
    pub(crate) run_dir: PathBuf,
    /// `None` while the daemon is not connected.
    pub(crate) session: Option<LockSession>,
    pub(crate) network: Network,
    pub(crate) records: Records,
    /// The services whose failed stop has got this machine fenced. This survives a reset.
    pub(crate) stored_fencings: StoredMarks,
    /// The services whose last start here has failed. This survives a reset too.
    pub(crate) failed_starts: StoredMarks,
    /// The *units thread*, which talks to systemd.
    pub(crate) units: Units,
    /// The files of the services' *steps*: their mounts, OCF agents and DRBD resources.
    pub(crate) stores: Stores,
    pub(crate) control_groups: Option<ControlGroup>,
    pub(crate) outbox: Outbox,
    pub(crate) last_number: u64,
}

impl Resources {
    /// Returns a number that no other slot or run of a check has.
    pub(crate) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

/// The state machine of one service, together with what is needed to do its I/O.
#[derive(Debug)]
pub(crate) struct Slot {
    /// Identifies the slot in messages. Unlike the name of a service, it is never reused.
    pub(crate) number: u64,
    pub(crate) service: Service,
    pub(crate) lock: LockName,
    /// The request for the service's own lock.
    request: Option<RequestId>,
    /// Why the daemon last refused the request. A refused request is repeated every second, and the
    /// reason is logged only when it changes.
    refusal: String,
    /// Present if the service uses DRBD.
    drbd: Option<CopyIo>,
    /// Present if the service is a replicated PostgreSQL.
    database: Option<Worker>,
    copy_requests: CopyRequests,
    /// What the other nodes have been told about the service, besides its state.
    details: Details,
    details_bulletin: Bulletin,
    /// The number of the pending read of a failed unit's log, while its result is still wanted.
    log_reading: Option<u64>,
    /// The daemon's message that this node holds the lock, until the lock is lost or released.
    grant: Option<Grant>,
    /// The fencing token of the last grant, or 0 if there has been none. It is greater for each new
    /// holder of the lock.
    pub(crate) token: u64,
    /// The units in the record that a former keeper has left, if there was one.
    left_over: Option<Vec<String>>,
    /// The units that systemd may start.
    permitted: Option<UnitSet>,
    /// How many orders, such as starts and stops, have been sent to the thread that talks to
    /// systemd. That thread counts them too, which reveals a report that was made before the latest
    /// order.
    orders: u64,
    check: Runs,
    ready_check: Runs,
}

impl Slot {
    pub(crate) fn new(
        number: u64,
        service: Service,
        left_over: Option<UnitSet>,
        outbox: &Outbox,
    ) -> Result<Self> {
        let start_worker = |instance| Worker::start(number, instance, outbox.clone());
        Ok(Self {
            database: service.work().postgresql().map(start_worker).transpose()?,
            copy_requests: CopyRequests::default(),
            number,
            lock: LockName::of_service(&service.work().name)?,
            drbd: service.work().drbd().map(|resource| CopyIo::new(number, resource)),
            details: Details::new(&service.work().name),
            details_bulletin: Bulletin::default(),
            service,
            request: None,
            log_reading: None,
            grant: None,
            token: 0,
            refusal: String::new(),
            left_over: left_over.as_ref().map(|unit_set| unit_set.units.clone()),
            permitted: left_over,
            orders: 0,
            check: Runs::default(),
            ready_check: Runs::default(),
        })
    }

    /// Describes the service for the units thread. Returns `None` if it has no unit.
    pub(crate) fn watch(&self) -> Option<Watch> {
        let work = self.service.work();
        let left_over = self.left_over.clone();
        Some(Watch {
            slot: self.number,
            service: work.name.clone(),
            unit: work.unit.clone()?,
            steps: work.steps.clone(),
            left_over,
        })
    }

    fn log(&self, text: &str) {
        log(&format!("{}: {text}", self.service.work().name));
    }

    /// Forgets all requests and the grant, which have ended with the connection to the daemon.
    pub(crate) fn disconnect(&mut self, now: Instant) {
        self.request = None;
        self.details = Details::new(&self.service.work().name);
        self.details_bulletin = Bulletin::default();
        self.log_reading = None;
        self.grant = None;
        self.copy_requests = CopyRequests::default();
        self.service.handle(now, Input::Disconnected);
    }

    /// Passes on an event, if it concerns one of this service's requests.
    pub(crate) fn on_lock_event(&mut self, now: Instant, event: &LockEvent) {
        if let Some(input) = self.copy_requests.input_for(event) {
            self.service.handle(now, Input::Copy(input));
        }
        if self.request != Some(event.id) {
            return;
        }

        let input = match &event.change {
            &LockChange::Granted(grant) => {
                self.grant = Some(grant);
                self.token = grant.token;
                self.refusal.clear();
                Input::Granted
            }
            LockChange::Revoked => Input::Revoked,
            LockChange::Lost => Input::Lost,
            LockChange::Refused(refusal) => {
                if self.refusal != refusal.text {
                    self.log(&format!("the daemon refuses the request: {}", refusal.text));
                    self.refusal.clone_from(&refusal.text);
                }
                Input::Refused
            }
            LockChange::Busy(_) | LockChange::Released => Input::Refused,
        };
        self.service.handle(now, input);
    }

    /// Passes on a question about the DRBD resource. `number` identifies it until it is answered.
    pub(crate) fn on_drbd_call(&mut self, call: &Call, caller: Caller, number: u64) {
        let Some(drbd) = &mut self.drbd else { return };
        match *call {
            Call::MayForce { .. } => caller.answer(self.service.may_promote_outdated_copy()),
            Call::PeerLost { is_primary, .. } => {
                drbd.hold(number, caller);
                let input = DrbdInput::PeerLost { call: number, is_primary };
                self.service.handle(clock::now(), Input::Drbd(input));
            }
        }
    }

    /// Passes on the result of a check, unless the run was cancelled or belongs to another service.
    pub(crate) fn on_checked(
        &mut self,
        number: u64,
        outcome: &std::result::Result<Outcome, Shortage>,
    ) {
        let (probe, name, runs) = if self.check.finish(number) {
            (ProbeKind::Check, "check", &mut self.check)
        } else if self.ready_check.finish(number) {
            (ProbeKind::Readiness, "readiness check", &mut self.ready_check)
        } else {
            return;
        };

        let Ok(outcome) = outcome else { return self.report_no_result(probe) };
        let result = runs.steadied(clock::now(), &outcome.result);
        if let Some(output) = runs.new_failure_output(outcome) {
            self.log(&format!("the {name} wrote: {output}"));
        }

        let input = match probe {
            ProbeKind::Readiness => Input::ReadyChecked(result),
            _ => Input::Checked(result),
        };
        self.service.handle(clock::now(), input);
    }

    pub(crate) fn report_no_result(&mut self, probe: ProbeKind) {
        self.service.handle(clock::now(), Input::NoResult(probe));
    }

    /// Publishes the log of a failed unit, if this service is still waiting for that reading.
    pub(crate) fn on_log(&mut self, number: u64, log: &str, resources: &mut Resources) {
        if self.log_reading == Some(number)
            && let Some(session) = &mut resources.session
        {
            self.change_details(session, |details| details.set_log(log));
        }
    }

    /// Passes on a report from the units thread, which had carried out `orders` orders by then.
    pub(crate) fn on_units(&mut self, orders: u64, input: Input, resources: &Resources) {
        // An old report is dangerous: "nothing runs" from before a start would look like a stop.
        if orders != self.orders {
            return;
        }
        self.service.handle(clock::now(), input);
        // A running service can gain or lose units, and its record and permits have to follow.
        if self.permitted.is_some()
            && let Err(error) = self.permit(resources)
        {
            self.log(&format!("cannot record its units: {error}"));
        }
    }

    /// Reads the *lease*, the time until which this node's locks are valid. Returns the time of the
    /// reading if the lock is still held.
    fn held_at(&self, resources: &Resources) -> Option<Instant> {
        resources.session.as_ref()?.held_at(self.grant.as_ref()?)
    }

    /// Tells a holder whether it still has its lock.
    ///
    /// All grants of one *tenure*, an unbroken period in which this node has quorum, depend on the
    /// same lease. So `last` caches the tenure and the result of a reading for the next service.
    pub(crate) fn read_lease(
        &mut self,
        resources: &Resources,
        last: &mut Option<(u64, Option<Instant>)>,
    ) {
        let Some(Grant { tenure, .. }) = self.grant else { return };
        let held_at = match *last {
            Some((cached_tenure, held_at)) if cached_tenure == tenure => held_at,
            _ => self.held_at(resources),
        };
        *last = Some((tenure, held_at));

        if let Some(at) = held_at {
            self.service.handle(at, Input::Holds);
        } else {
            self.grant = None;
            self.service.handle(clock::now(), Input::Lost);
        }
    }

    /// Carries out an action. An error makes the keeper exit without releasing its locks, and the
    /// next keeper cleans up.
    pub(crate) fn perform(&mut self, action: Action, resources: &mut Resources) -> Result<()> {
        let work = self.service.work();
        match action {
            Action::PutAddress => self.put_addresses(resources),
            Action::Announce => self.announce(resources),
            Action::RemoveAddress => {
                for address in &work.addresses {
                    let failed = |error| format!("cannot remove {}: {error}", address.ip);
                    resources.network.remove(address).map_err(failed)?;
                }
            }
            Action::StartUnits => match self.permit(resources) {
                Ok(true) => self.order(Order::Start, resources),
                // The lock has been lost in the meantime, so nothing may start.
                Ok(false) => {}
                Err(error) => {
                    let problem = format!("cannot record the unit: {error}");
                    self.service.handle(clock::now(), Input::Failed(problem));
                }
            },
            Action::WithdrawPermits => {
                let before = self.permitted.take().unwrap_or_default();
                // Permitting an empty set removes all earlier permits.
                let no_units = UnitSet::default();
                no_units.permit(&before)?;
            }
            Action::StopUnits(units) => self.order(Order::Stop(units), resources),
            Action::Terminate(groups) => {
                self.signal(&groups, resources, |group| group.signal(Signal::TERM))
            }
            Action::Kill(groups) => self.signal(&groups, resources, ControlGroup::kill),
            Action::KillUsers => self.order(Order::KillUsers, resources),
            Action::HoldSteps(is_held) => {
                if let Err(error) = resources.stores.set_hold(&work.name, is_held) {
                    self.log(&format!("cannot tell its steps whether they may stop: {error}"));
                }
            }
            Action::Thaw(directories) => {
                for directory in &directories {
                    freeze::thaw(&work.name, directory);
                }
            }
            Action::StoreFailedStart(has_failed) => {
                resources.failed_starts.set(&work.name, has_failed)
            }
            Action::StoreFencing(has_fenced) => {
                resources.stored_fencings.set(&work.name, has_fenced)
            }
            Action::ForgetUnits => {
                let failed = |error| format!("cannot remove the record of {}: {error}", work.name);
                resources.records.remove(&work.name).map_err(failed)?;
                self.order(Order::Forget, resources);
            }
            Action::RunCheck(ServiceCheck { command, port, timeout, .. }) => {
                let mut units = UnitSet::of(&self.service).units;
                units.extend(work.postgresql().map(postgresql_unit));
                let check = self
                    .new_check(command, port, timeout)
                    .with_mounts(self.service.directories())
                    .with_units(&units);
                if self.check.start(check, resources.next_number(), &resources.outbox).is_err() {
                    self.report_no_result(ProbeKind::Check);
                }
            }
            Action::ProbeDisk { disk, is_in_use } => {
                let directory = disk.directory.clone();
                if disk_probe::start(self.number, disk, is_in_use, &resources.outbox).is_err() {
                    self.report_no_result(ProbeKind::Disk { directory });
                }
            }
            Action::CancelCheck => self.check.cancel(),
            Action::RunReadyCheck(ReadyCheck { command, timeout, .. }) => {
                let check = self.new_check(Some(command), None, timeout);
                let number = resources.next_number();
                if self.ready_check.start(check, number, &resources.outbox).is_err() {
                    self.report_no_result(ProbeKind::Readiness);
                }
            }
            Action::CancelReadyCheck => self.ready_check.cancel(),
            Action::Drbd(action) => {
                if let Some(drbd) = &mut self.drbd {
                    drbd.perform(action, &resources.outbox);
                }
            }
            Action::Postgresql(task) => {
                if let Some((worker, pair)) = self.database.as_ref().zip(self.service.pair()) {
                    worker.perform(task, &pair.replication)?;
                }
            }
            Action::Log(text) => self.log(&text),
            action => self.tell_daemon(action, resources),
        }
        Ok(())
    }

    /// Adds or renews the addresses, and checks the lock before each one. An address that fails
    /// does not keep the others from being renewed.
    fn put_addresses(&mut self, resources: &mut Resources) {
        let is_source = self.service.work().address_source;
        for address in self.service.work().addresses.clone() {
            if self.held_at(resources).is_some()
                && let Err(problem) = resources.network.put(&address, is_source)
            {
                self.service.handle(clock::now(), Input::Failed(problem));
            }
        }
    }

    /// Announces the addresses to the neighbours. The first announcement of an address is sent at
    /// once, because clients are waiting for it. Repetitions are queued.
    fn announce(&self, resources: &mut Resources) {
        for address in &self.service.work().addresses {
            if resources.network.is_announced(address) {
                resources.network.repetitions.add(address);
            } else {
                self.announce_now(address, resources);
            }
        }
    }

    pub(crate) fn announce_now(&self, address: &ServiceAddress, resources: &mut Resources) {
        if self.held_at(resources).is_some()
            && let Err(error) = resources.network.announce(address)
        {
            self.log(&format!("cannot announce {}: {error}", address.ip));
        }
    }

    /// Carries out an action that concerns the daemon. Errors of the session can be ignored here,
    /// because reading its next event reports them again.
    fn tell_daemon(&mut self, action: Action, resources: &mut Resources) {
        let run_dir = resources.run_dir.clone();
        let lock = self.lock.clone();
        let Some(session) = &mut resources.session else { return };
        match (action, self.request) {
            (Action::Request(offer), former) => {
                self.request = session.request(self.service.request_terms(lock, &offer)).ok();
                if let Some(id) = former {
                    drop(session.release(id));
                }
                self.grant = None;
            }
            (Action::Describe(state), Some(id)) => {
                drop(session.amend(id, ServiceReport::Holder(state).to_payload()));
            }
            (Action::Copy(action), _) => self.copy_requests.perform(action, session),
            (Action::Warn(warnings), _) => {
                self.change_details(session, |details| details.set_warnings(warnings));
            }
            (Action::ShowPause(pause), _) => {
                self.change_details(session, |details| details.pause = pause);
            }
            (Action::ShowInterruption(interruption), _) => {
                self.change_details(session, |details| details.interruption = interruption);
            }
            (Action::ShowFencing(is_shown), _) => {
                self.change_details(session, |details| details.has_caused_fencing = is_shown);
            }
            (Action::ShowLog(unit), _) => {
                self.change_details(session, |details| details.set_log(""));
                self.log_reading = None;
                if let Some(unit) = unit {
                    let number = resources.next_number();
                    match unit_log::start(number, unit, &resources.outbox) {
                        Ok(()) => self.log_reading = Some(number),
                        Err(error) => self.log(&format!("cannot read the journal: {error}")),
                    }
                }
            }
            (Action::Release, Some(id)) => {
                self.request = None;
                self.grant = None;
                drop(session.release(id));
            }
            (Action::Failback, _) => {
                let _is_repeated_later = thread::Builder::new().spawn(move || {
                    let failed =
                        |error| log(&format!("{lock} cannot fail back to this node: {error}"));
                    daemon::fail_back(&run_dir, &lock).unwrap_or_else(failed);
                });
            }
            // Without a request, there is nothing to describe or release.
            _ => {}
        }
    }

    fn change_details(&mut self, session: &mut LockSession, change: impl FnOnce(&mut Details)) {
        let before = self.details.clone();
        change(&mut self.details);
        if self.details != before {
            self.details_bulletin.replace(session, self.details.to_request());
        }
    }

    /// Records the current units on disk and, if the lock is still held, creates the permits that
    /// let systemd start them. Returns whether they may start.
    fn permit(&mut self, resources: &Resources) -> io::Result<bool> {
        let unit_set = UnitSet::of(&self.service);
        // Without the lock nothing may start. With it, nothing has to be written if these units are
        // permitted already.
        if self.grant.is_none() || self.permitted.as_ref() == Some(&unit_set) {
            return Ok(self.grant.is_some());
        }

        resources.records.write(self.service.work(), self.token, &unit_set)?;
        if !unit_set.units.is_empty() {
            records::link_run_dir(&resources.run_dir)?;
        }
        // The lock is checked after the record is written. If the daemon is restarted after this
        // check, the new one is certain to find the record (KP-09).
        if self.held_at(resources).is_none() {
            return Ok(false);
        }
        let before = self.permitted.take().unwrap_or_default();
        self.permitted.insert(unit_set).permit(&before).map(|()| true)
    }

    /// Restores the record and the permits of a running service if something has removed them
    /// (KP-41). As at the start, the lock is checked between the two.
    pub(crate) fn repair_files(&self, resources: &Resources) {
        let work = self.service.work();
        let Some(unit_set) = &self.permitted else { return };
        if self.grant.is_none() {
            return;
        }
        if resources.records.exist(work) && unit_set.has_permits() {
            return;
        }

        self.log("restoring its record and its permits, which were deleted");
        let mut result = resources.records.write(work, self.token, unit_set);
        if result.is_ok() && self.held_at(resources).is_some() {
            // The set is unchanged, so this removes no permit, and writes all of them again.
            result = unit_set.permit(unit_set);
        }
        if let Err(error) = result {
            self.log(&format!("cannot record its units: {error}"));
        }
    }

    fn order(&mut self, order: Order, resources: &Resources) {
        if self.service.work().unit.is_some() {
            self.orders += 1;
            resources.units.send(Command::Order { slot: self.number, order });
        }
    }

    /// Signals the processes of these control groups directly, because systemd may hang (KP-05).
    fn signal(
        &self,
        groups: &[String],
        resources: &Resources,
        send: fn(&ControlGroup) -> io::Result<()>,
    ) {
        let Some(root) = &resources.control_groups else { return };
        for group in groups {
            if let Err(error) = send(&root.below(group)) {
                self.log(&format!("cannot end the processes of {group}: {error}"));
            }
        }
    }

    fn new_check(&self, command: Option<String>, port: Option<u16>, timeout: Duration) -> Check {
        let token = self.grant.map_or(0, |grant| grant.token);
        Check::new(command, port, timeout, self.service.work(), token)
    }
}
