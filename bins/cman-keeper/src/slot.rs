//! One service with its request, its record and its checks: carries out what [`Service`] decides.

use crate::{
    Result,
    check::{Check, Outcome, Runs},
    daemon,
    inbox::Outbox,
    log,
    network::Network,
    records::{self, Extent, Records},
    units::{Command, Order, Units, Watch},
};
use cman_client::{
    LockSession,
    locks::{Grant, LockChange, LockName, RequestId},
};
use cman_config::{ReadyCheck, ServiceCheck};
use cman_io::{clock, control_group::ControlGroup};
use cman_service::{Action, Input, Service, reports};
use cman_types::Instant;
use rustix::process::Signal;
use std::{io, path::PathBuf, thread, time::Duration};

/// What all services use.
#[derive(Debug)]
pub(crate) struct Tools {
    pub(crate) run_dir: PathBuf,
    pub(crate) session: Option<LockSession>,
    pub(crate) network: Network,
    pub(crate) records: Records,
    pub(crate) units: Units,
    pub(crate) control_groups: Option<ControlGroup>,
    pub(crate) outbox: Outbox,
    pub(crate) last_number: u64,
}

impl Tools {
    /// A number that no other slot or check has.
    pub(crate) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) number: u64,
    pub(crate) service: Service,
    pub(crate) lock: LockName,
    pub(crate) request: Option<RequestId>,
    grant: Option<Grant>,
    /// The token of the last grant.
    token: u64,
    /// What the record of a former keeper has named.
    left_over: Option<Vec<String>>,
    /// The units that systemd may start.
    permitted: Option<Extent>,
    /// How many orders it has given for its units.
    orders: u64,
    check: Runs,
    ready_check: Runs,
}

impl Slot {
    pub(crate) fn new(number: u64, service: Service, left_over: Option<Extent>) -> Result<Self> {
        Ok(Self {
            number,
            lock: LockName::of_service(&service.work().name)?,
            service,
            request: None,
            grant: None,
            token: 0,
            left_over: left_over.as_ref().map(|extent| extent.units.clone()),
            permitted: left_over,
            orders: 0,
            check: Runs::default(),
            ready_check: Runs::default(),
        })
    }

    /// `None` if the service has no unit.
    pub(crate) fn watch(&self) -> Option<Watch> {
        let (work, left_over) = (self.service.work(), self.left_over.clone());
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

    pub(crate) fn disconnect(&mut self, now: Instant) {
        self.request = None;
        self.grant = None;
        self.service.handle(now, Input::Disconnected);
    }

    pub(crate) fn on_lock_change(&mut self, now: Instant, change: LockChange) {
        let input = match change {
            LockChange::Granted(grant) => {
                self.grant = Some(grant);
                self.token = grant.token;
                Input::Granted
            }
            LockChange::Revoked => Input::Revoked,
            LockChange::Lost => Input::Lost,
            LockChange::Refused(refusal) => {
                self.log(&format!("the daemon refuses the request: {}", refusal.text));
                Input::Refused
            }
            LockChange::Busy(_) | LockChange::Released => Input::Refused,
        };
        self.service.handle(now, input);
    }

    /// Passes on the result of a check, if that is the present one of this service.
    pub(crate) fn on_checked(&mut self, number: u64, outcome: &Outcome) {
        let (name, output, input) = if let Some(it) = self.check.finish(number, outcome) {
            ("check", it.output, Input::Checked(it.result))
        } else if let Some(it) = self.ready_check.finish(number, outcome) {
            ("readiness check", it.output, Input::ReadyChecked(it.result))
        } else {
            return;
        };
        if !output.is_empty() {
            self.log(&format!("the {name} wrote: {output}"));
        }
        self.service.handle(clock::now(), input);
    }

    /// Passes on what the units report, unless a later order has outdated it.
    pub(crate) fn on_units(&mut self, orders: u64, input: Input, tools: &Tools) {
        if orders != self.orders {
            return;
        }
        self.service.handle(clock::now(), input);
        if self.permitted.is_some()
            && let Err(error) = self.permit(tools)
        {
            self.log(&format!("cannot record its units: {error}"));
        }
    }

    /// When the lock was seen to be held.
    fn held_at(&self, tools: &Tools) -> Option<Instant> {
        tools.session.as_ref()?.held_at(self.grant.as_ref()?)
    }

    /// `last`: the tenure and the result of the reading before, which many services can share.
    pub(crate) fn read_lease(&mut self, tools: &Tools, last: &mut Option<(u64, Option<Instant>)>) {
        let Some(Grant { tenure, .. }) = self.grant else { return };
        last.take_if(|(read, _)| *read != tenure);
        if let (_, Some(at)) = *last.get_or_insert_with(|| (tenure, self.held_at(tools))) {
            self.service.handle(at, Input::Holds);
        } else {
            self.grant = None;
            self.service.handle(clock::now(), Input::Lost);
        }
    }

    /// An error ends the keeper, without a release. The next one cleans up.
    pub(crate) fn perform(&mut self, action: Action, tools: &mut Tools) -> Result<()> {
        let work = self.service.work();
        match action {
            Action::PutAddress => self.put_addresses(tools),
            Action::Announce => self.announce(tools),
            Action::RemoveAddress => {
                for address in &work.addresses {
                    let failed = |error| format!("cannot remove {}: {error}", address.ip);
                    tools.network.remove(address).map_err(failed)?;
                }
            }
            Action::StartUnits => match self.permit(tools) {
                Ok(true) => self.order(Order::Start, tools),
                Ok(false) => {}
                Err(error) => {
                    let problem = format!("cannot record the unit: {error}");
                    self.service.handle(clock::now(), Input::Failed(problem));
                }
            },
            Action::WithdrawPermits => {
                Extent::default().permit(&self.permitted.take().unwrap_or_default())?;
            }
            Action::StopUnits(units) => self.order(Order::Stop(units), tools),
            Action::Terminate(groups) => self.signal(&groups, tools, |it| it.signal(Signal::TERM)),
            Action::Kill(groups) => self.signal(&groups, tools, ControlGroup::kill),
            Action::KillUsers => self.order(Order::KillUsers, tools),
            Action::ForgetUnits => {
                let failed = |error| format!("cannot remove the record of {}: {error}", work.name);
                tools.records.remove(&work.name).map_err(failed)?;
                self.order(Order::Forget, tools);
            }
            Action::RunCheck(ServiceCheck { command, timeout, .. }) => {
                let check = self.check_of(command, timeout);
                self.check.start(check, tools.next_number(), &tools.outbox)?;
            }
            Action::CancelCheck => self.check.cancel(),
            Action::RunReadyCheck(ReadyCheck { command, timeout, .. }) => {
                let check = self.check_of(command, timeout);
                self.ready_check.start(check, tools.next_number(), &tools.outbox)?;
            }
            Action::CancelReadyCheck => self.ready_check.cancel(),
            Action::Log(text) => self.log(&text),
            action => self.tell_daemon(action, tools)?,
        }
        Ok(())
    }

    /// An address that fails does not keep the others from being renewed.
    fn put_addresses(&mut self, tools: &mut Tools) {
        for address in self.service.work().addresses.clone() {
            if self.held_at(tools).is_some()
                && let Err(problem) = tools.network.put(&address)
            {
                self.service.handle(clock::now(), Input::Failed(problem));
            }
        }
    }

    fn announce(&self, tools: &mut Tools) {
        for address in &self.service.work().addresses {
            if self.held_at(tools).is_some()
                && let Err(error) = tools.network.announce(address)
            {
                self.log(&format!("cannot announce {}: {error}", address.ip));
            }
        }
    }

    /// A session that fails here shows that again with its next event.
    fn tell_daemon(&mut self, action: Action, tools: &mut Tools) -> io::Result<()> {
        let (run_dir, lock) = (tools.run_dir.clone(), self.lock.clone());
        let Some(session) = &mut tools.session else { return Ok(()) };
        match (action, self.request) {
            (Action::Request { rank, obstacle }, _) => {
                let terms = self.service.request_terms(lock, rank, obstacle);
                self.request = session.request(terms).ok();
            }
            (Action::Occupy(note), former) => {
                self.request = session.request(reports::occupying_terms(lock, note)).ok();
                drop(former.map(|id| session.release(id)));
                self.grant = None;
            }
            (Action::Describe(state), Some(id)) => drop(session.describe(id, &state.to_string())),
            (Action::Release, Some(id)) => {
                self.request = None;
                self.grant = None;
                drop(session.release(id));
            }
            (Action::Failback, _) => {
                thread::Builder::new().spawn(move || {
                    let failed = |error| log(&format!("{lock} cannot return here: {error}"));
                    daemon::fail_back(&run_dir, &lock).unwrap_or_else(failed);
                })?;
            }
            (Action::EndMembership, _) => {
                self.log("this node ends its membership, so that it is fenced");
                // The next failed attempt to stop repeats it.
                thread::Builder::new().spawn(move || daemon::end_membership(&run_dir))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Records the present units, and permits them if the lock is still held. Returns whether
    /// they are permitted.
    fn permit(&mut self, tools: &Tools) -> io::Result<bool> {
        let extent = Extent::of(&self.service);
        if self.grant.is_none() || self.permitted.as_ref() == Some(&extent) {
            return Ok(self.grant.is_some());
        }
        tools.records.write(self.service.work(), self.token, &extent)?;
        // The lock is checked after the record is written. If the daemon is restarted after this
        // check, the new one is certain to find the record (KP-09).
        if self.held_at(tools).is_none() {
            return Ok(false);
        }
        let before = self.permitted.take().unwrap_or_default();
        self.permitted.insert(extent).permit(&before).map(|()| true)
    }

    fn order(&mut self, order: Order, tools: &Tools) {
        if self.service.work().unit.is_some() {
            self.orders += 1;
            tools.units.send(Command::Order { slot: self.number, order });
        }
    }

    fn signal(&self, groups: &[String], tools: &Tools, how: fn(&ControlGroup) -> io::Result<()>) {
        for group in groups {
            if let Some(Err(error)) = tools.control_groups.as_ref().map(|it| how(&it.below(group)))
            {
                self.log(&format!("cannot end the processes of {group}: {error}"));
            }
        }
    }

    fn check_of(&self, command: String, timeout: Duration) -> Check {
        let token = self.grant.map_or(0, |grant| grant.token);
        Check { command, timeout, variables: records::variables(self.service.work(), token) }
    }
}
