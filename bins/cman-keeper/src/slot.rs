//! One service with its request and its threads: carries out what [`Service`] decides.

use crate::{
    Result, check, daemon,
    inbox::{Message, Outbox},
    log,
    network::Network,
    records::{self, Records},
    service::{Action, Input, Service},
    units,
};
use cman_client::{
    LockSession,
    locks::{Grant, LockChange, LockName, LockTerms, RequestId},
};
use cman_config::ServiceCheck;
use cman_io::{clock, waker::Waker};
use cman_types::Instant;
use std::{
    io,
    path::PathBuf,
    sync::mpsc::{Sender, channel},
    thread::{self, JoinHandle},
};

/// What all services use.
#[derive(Debug)]
pub(crate) struct Tools {
    pub(crate) run_dir: PathBuf,
    pub(crate) session: Option<LockSession>,
    pub(crate) network: Network,
    pub(crate) records: Records,
    pub(crate) outbox: Outbox,
    pub(crate) last_job: u64,
}

impl Tools {
    /// Runs `job` in a thread. [`Message::Done`] with the returned number follows.
    fn spawn(
        &mut self,
        job: impl FnOnce() -> std::result::Result<(), String> + Send + 'static,
    ) -> io::Result<(u64, JoinHandle<()>)> {
        self.last_job += 1;
        let (number, outbox) = (self.last_job, self.outbox.clone());
        let report = move || outbox.send(Message::Done { job: number, result: job() });
        Ok((number, thread::Builder::new().spawn(report)?))
    }
}

/// The thread that works on a service. The result of one that was replaced does not count.
#[derive(Debug)]
enum Job {
    /// Dropping the sender cancels it.
    Start(Sender<()>, JoinHandle<()>),
    Stop,
    Check(Waker),
}

#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) service: Service,
    pub(crate) lock: LockName,
    pub(crate) request: Option<RequestId>,
    grant: Option<Grant>,
    job: Option<(u64, Job)>,
    killer: Option<JoinHandle<()>>,
}

impl Slot {
    pub(crate) fn new(service: Service) -> Result<Self> {
        let lock = LockName::of_service(&service.work().name)?;
        Ok(Self { service, lock, request: None, grant: None, job: None, killer: None })
    }

    fn log(&self, text: &str) {
        log(&format!("{}: {text}", self.service.work().name));
    }

    pub(crate) fn disconnect(&mut self, now: Instant) {
        (self.request, self.grant) = (None, None);
        self.service.handle(now, Input::Disconnected);
    }

    pub(crate) fn on_lock_change(&mut self, now: Instant, change: LockChange) {
        let input = match change {
            LockChange::Granted(grant) => {
                self.grant = Some(grant);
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

    /// Passes on the result of a job, if that is the present one of this service.
    pub(crate) fn on_done(&mut self, number: u64, result: &std::result::Result<(), String>) {
        let Some((_, job)) = self.job.take_if(|(own, _)| *own == number) else { return };
        let input = match job {
            Job::Start(..) => Input::Started,
            Job::Stop => Input::Stopped,
            Job::Check(_) => Input::Checked,
        };
        self.service.handle(clock::now(), input(result.clone()));
    }

    /// When the lock was seen to be held.
    fn held_at(&self, tools: &Tools) -> Option<Instant> {
        tools.session.as_ref()?.held_at(self.grant.as_ref()?)
    }

    pub(crate) fn read_lease(&mut self, tools: &Tools) {
        if self.grant.is_some() {
            match self.held_at(tools) {
                Some(at) => self.service.handle(at, Input::Holds),
                None => {
                    self.grant = None;
                    self.service.handle(clock::now(), Input::Lost);
                }
            }
        }
    }

    fn token(&self) -> u64 {
        self.grant.map_or(0, |grant| grant.token)
    }

    /// An error ends the keeper, without a release. The next one cleans up.
    pub(crate) fn perform(&mut self, action: Action, tools: &mut Tools) -> Result<()> {
        let work = self.service.work();
        match (action, work.address, work.unit.clone()) {
            (Action::PutAddress, Some(address), _) if self.held_at(tools).is_some() => {
                if let Err(problem) = tools.network.put(address, work.interface.as_deref()) {
                    self.service.handle(clock::now(), Input::AddressFailed(problem));
                }
            }
            (Action::Announce, Some(address), _) if self.held_at(tools).is_some() => {
                if let Err(error) = tools.network.announce(address) {
                    self.log(&format!("cannot announce {address}: {error}"));
                }
            }
            (Action::RemoveAddress, Some(address), _) => {
                let failed = |error| format!("cannot remove {address}: {error}");
                tools.network.remove(address).map_err(failed)?;
            }
            (Action::StartUnit, _, Some(unit)) => self.start(unit, tools)?,
            (Action::StopUnit, _, Some(unit)) => self.stop(unit, tools)?,
            (Action::KillUnit, _, Some(unit)) => {
                self.killer.take_if(|killer| killer.is_finished());
                if self.killer.is_none() {
                    self.log(&format!("{unit} has not stopped in time, and is killed"));
                    self.killer = Some(thread::Builder::new().spawn(move || units::kill(&unit))?);
                }
            }
            (Action::ForgetUnit, ..) => {
                let failed = |error| format!("cannot remove the record of {}: {error}", work.name);
                tools.records.remove(&work.name).map_err(failed)?;
            }
            (Action::RunCheck(check), ..) => self.check(check, tools)?,
            (Action::CancelCheck, ..) => {
                if let Some((_, Job::Check(cancel))) = self.job.take() {
                    cancel.wake();
                }
            }
            (Action::Log(text), ..) => self.log(&text),
            (action, ..) => self.tell_daemon(action, tools)?,
        }
        Ok(())
    }

    /// A session that fails here shows that again with its next event.
    fn tell_daemon(&mut self, action: Action, tools: &mut Tools) -> io::Result<()> {
        let (run_dir, lock) = (tools.run_dir.clone(), self.lock.clone());
        let Some(session) = &mut tools.session else { return Ok(()) };
        match (action, self.request) {
            (Action::Request { rank, is_candidate, note }, _) => {
                let kind = self.service.work().kind();
                let terms = LockTerms { kind, rank, is_candidate, note, ..LockTerms::new(lock) };
                self.request = session.request(terms).ok();
            }
            (Action::Occupy(note), _) => {
                let terms = LockTerms { is_candidate: false, note, ..LockTerms::new(lock) };
                self.request = session.request(LockTerms { is_occupied: true, ..terms }).ok();
            }
            (Action::Describe(note), Some(id)) => drop(session.describe(id, &note)),
            (Action::Release, Some(id)) => {
                (self.request, self.grant) = (None, None);
                drop(session.release(id));
            }
            (Action::Failback, _) => {
                tools.spawn(move || {
                    let failed = |error| log(&format!("{lock} cannot return here: {error}"));
                    daemon::fail_back(&run_dir, &lock).unwrap_or_else(failed);
                    Ok(())
                })?;
            }
            (Action::EndMembership, _) => {
                self.log("this node ends its membership, so that it is fenced");
                // The next failed attempt to stop repeats it.
                tools
                    .spawn(move || daemon::end_membership(&run_dir).map_err(|it| it.to_string()))?;
            }
            _ => {}
        }
        Ok(())
    }

    fn start(&mut self, unit: String, tools: &mut Tools) -> io::Result<()> {
        let recorded = tools.records.create(self.service.work(), self.token());
        // KP-09: a daemon that starts after this reading finds the record.
        let problem = match recorded {
            Err(error) => format!("cannot record the unit: {error}"),
            Ok(()) if self.held_at(tools).is_none() => return Ok(()),
            Ok(()) => {
                let (cancel, cancelled) = channel();
                let killer = self.killer.take();
                let (number, thread) = tools.spawn(move || {
                    // KP-05: a kill that has outlasted its stop would hit the new processes.
                    let _has_ended = killer.map(JoinHandle::join);
                    units::start(&unit, &cancelled)
                })?;
                self.job = Some((number, Job::Start(cancel, thread)));
                return Ok(());
            }
        };
        self.service.handle(clock::now(), Input::Started(Err(problem)));
        Ok(())
    }

    fn stop(&mut self, unit: String, tools: &mut Tools) -> io::Result<()> {
        let start = match self.job.take() {
            Some((_, Job::Start(cancel, thread))) => {
                drop(cancel);
                Some(thread)
            }
            _ => None,
        };
        let (number, _) = tools.spawn(move || {
            let _has_ended = start.map(JoinHandle::join);
            units::stop(&unit)
        })?;
        self.job = Some((number, Job::Stop));
        Ok(())
    }

    fn check(&mut self, check: ServiceCheck, tools: &mut Tools) -> io::Result<()> {
        let variables = records::variables(self.service.work(), self.token());
        let cancel = Waker::new()?;
        let cancelled = cancel.clone();
        let (number, _) = tools.spawn(move || check::run(&check, &variables, &cancelled))?;
        self.job = Some((number, Job::Check(cancel)));
        Ok(())
    }
}
