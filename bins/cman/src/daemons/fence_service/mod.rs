//! `cman fence automatic`: fences lost nodes as [`Automatic`] decides, until it is ended.
//!
//! This thread only talks to the daemon. Whatever runs an agent has a thread of its own.

mod readiness;

use crate::{
    fencing::{
        job_thread::JobThread,
        jobs::Jobs,
        request::Request,
        signals::{Signals, unhandled, wait_for},
    },
    ui::messages::Messages,
};
use cman_client::{Connection, Error, Events, Socket};
use cman_io::clock;
use cman_replicated::fencing::{
    Decision,
    automatic::{Action, Automatic, JobOutcome},
};
use cman_tool_support::Failure;
use readiness::Readiness;
use std::{
    os::fd::AsFd,
    sync::Arc,
    thread::{self, Scope},
    time::{Duration, Instant},
};

/// How often this program looks whether a job has ended or a delay has passed.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// How often it renews its report while nothing happens. Events come at once.
const IDLE_INTERVAL: Duration = Duration::from_secs(4);
/// The pause before the next attempt to reach the daemon.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);

/// Runs until a signal arrives.
///
/// # Errors
/// If signals cannot be handled.
pub(crate) fn run(request: &Request) -> Result<(), Failure> {
    let messages = &Messages { print: !request.json, log: false };
    let signals = &Signals::catch().map_err(unhandled)?;
    let mut said = None;
    thread::scope(|scope| {
        loop {
            let result = Watch::start(request, signals, messages, scope).and_then(Watch::run);
            let problem = result.err().map(|it| format!("No node is fenced automatically. {it}"));
            if let Some(text) = problem.as_ref().filter(|_| problem != said) {
                messages.write(text);
            }
            said = problem;
            if signals.interrupt(CONNECT_PAUSE).map_err(unhandled)? {
                return Ok(());
            }
        }
    })
}

/// The work for one incarnation of the daemon.
struct Watch<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    jobs: Jobs<'env>,
    daemon: Connection,
    events: Events,
    /// The text of the configuration that `jobs` has.
    content: Vec<u8>,
    /// `None` if the configuration does not switch it on.
    automatic: Option<Automatic>,
    /// The attempts and probes in progress.
    running: Vec<(Decision, JobThread<'scope, JobOutcome>)>,
    readiness: Readiness<'scope>,
}

impl<'scope, 'env> Watch<'scope, 'env> {
    fn start(
        request: &'env Request,
        signals: &'env Signals,
        messages: &'env Messages,
        scope: &'scope Scope<'scope, 'env>,
    ) -> Result<Self, Failure> {
        let open = || Connection::open(&request.run_dir, Socket::Admin, "fence_node");
        let (events, mut daemon) = (open()?.subscribe()?, open()?);
        let (own, content) = (daemon.fencing_status()?.node, daemon.configuration()?);
        let parsed = Arc::new(cman_config::parse("cluster.conf", &content)?);
        let jobs = Jobs { request, signals, messages, own, parsed };
        let (running, readiness) = (Vec::new(), Readiness::new(&jobs));
        let mut watch =
            Self { scope, jobs, daemon, events, content, automatic: None, running, readiness };
        watch.configure(true);
        Ok(watch)
    }

    /// Delays that have begun go on with new settings.
    fn configure(&mut self, is_start: bool) {
        match (
            cman_failover_plan::fence_settings(&self.jobs.parsed, self.jobs.own),
            &mut self.automatic,
        ) {
            (None, _) => self.automatic = None,
            (Some(settings), Some(automatic)) => automatic.settings = settings,
            (Some(settings), None) => {
                self.jobs.messages.write("Lost nodes are fenced automatically.");
                self.automatic = Some(Automatic::new(settings, is_start));
            }
        }
    }

    /// Runs until a signal arrives, or the daemon ends.
    fn run(mut self) -> Result<(), Failure> {
        loop {
            let next = Instant::now() + if self.act()? { BUSY_INTERVAL } else { IDLE_INTERVAL };
            let descriptors = [self.jobs.signals.as_fd(), self.events.as_fd()];
            let [is_ended, has_event] = wait_for(descriptors, next).map_err(unhandled)?;
            if is_ended || (has_event && !self.take_events()?) {
                return Ok(());
            }
            if has_event {
                self.follow_configuration()?;
            }
        }
    }

    fn follow_configuration(&mut self) -> Result<(), Failure> {
        let content = self.daemon.configuration()?;
        if content != self.content {
            let parsed = Arc::new(cman_config::parse("cluster.conf", &content)?);
            let before = std::mem::replace(&mut self.jobs.parsed, parsed);
            self.content = content;
            self.configure(false);
            self.readiness.follow_configuration(&before, &self.jobs);
        }
        Ok(())
    }

    /// Reads the events that have arrived: they only say that something changed. Returns whether
    /// the daemon goes on.
    fn take_events(&mut self) -> Result<bool, Error> {
        loop {
            match self.events.next_within(Some(Duration::ZERO)) {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(false),
                Err(Error::TimedOut { .. }) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
    }

    /// Does what is due. Returns whether more may be due soon, also without an event.
    fn act(&mut self) -> Result<bool, Error> {
        let ended: Vec<_> = self.running.extract_if(.., |(_, job)| job.is_finished()).collect();
        let (status, now) = (self.daemon.fencing_status()?, clock::now());
        let mut is_busy = self.readiness.advance(self.scope, &self.jobs, &status);
        if let Some(automatic) = &mut self.automatic {
            for (decision, job) in ended {
                automatic.ended(now, &decision, job.result().unwrap_or(JobOutcome::Failed));
            }
            let actions = automatic.decide(now, &status);
            is_busy |= automatic.is_busy(&status);
            let forecasts = automatic.forecasts(now, &status);
            actions.into_iter().try_for_each(|action| may_be_refused(self.execute(action)))?;
            may_be_refused(self.daemon.report_fence_forecasts(forecasts))?;
        }
        if status.is_synced {
            may_be_refused(self.daemon.report_fence_check(status.node, &self.readiness.report()))?;
        }
        Ok(is_busy || !status.is_synced)
    }

    fn execute(&mut self, action: Action) -> Result<(), Error> {
        let (jobs, messages) = (self.jobs.clone(), self.jobs.messages);
        match action {
            Action::Fence(decision) => {
                let reset_wait = self.automatic.as_ref().map(Automatic::reset_wait);
                let job = move || jobs.fence(decision, reset_wait);
                self.running.push((decision, JobThread::start(self.scope, messages, job)));
            }
            Action::Probe(decision) => {
                let job = move || jobs.probe(decision);
                self.running.push((decision, JobThread::start(self.scope, messages, job)));
            }
            Action::Settle(unknown) => self.daemon.settle_fencing(jobs.own, unknown)?,
            Action::ActAlone => {
                self.daemon.set_expected_votes(1)?;
                messages.write("The other node is off: this one continues alone.");
            }
            Action::ActTogether => self.daemon.set_expected_votes(2)?,
        }
        Ok(())
    }
}

/// A request that the daemon has refused is repeated at the next decision.
fn may_be_refused(result: Result<(), Error>) -> Result<(), Error> {
    result.or_else(|error| if error.code().is_some() { Ok(()) } else { Err(error) })
}
