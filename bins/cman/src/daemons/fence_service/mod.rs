//! `cman fence automatic`: the service that fences the nodes that the cluster has lost.
//!
//! [`Automatic`] is the state machine that decides whom to fence and when. This module feeds it
//! with the daemon's fencing status, and executes its actions. The main thread only talks to the
//! daemon. Each *job*, which runs a fence agent and may take long, has its own thread.

mod readiness;

use crate::{
    fencing::{
        doubts::{self, Exchange},
        job_thread::JobThread,
        jobs::Jobs,
        request::Request,
        signals::{Signals, unhandled, wait_for},
    },
    ui::messages::Messages,
};
use cman_client::{Connection, Error, Events, LockSession, Socket};
use cman_config::{GUARD_AGENT, Parsed};
use cman_io::{clock, lock::Lock};
use cman_replicated::fencing::{
    Decision, Standing,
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

/// How often the loop runs while it waits for a job or for the end of a delay.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// How often the loop runs otherwise, to renew its reports to the daemon before they expire. An
/// event wakes it at once.
const IDLE_INTERVAL: Duration = Duration::from_secs(4);
/// The pause before the next attempt to reach the daemon.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);

/// Runs until a signal arrives. Connects again whenever the connection to the daemon is lost.
pub(crate) fn run(request: &Request) -> Result<(), Failure> {
    let messages = &Messages { print: !request.json, log: false };
    let signals = &Signals::catch().map_err(unhandled)?;
    let mut last_problem = None;
    thread::scope(|scope| {
        loop {
            let result = Session::start(request, signals, messages, scope).and_then(Session::run);
            let problem =
                result.err().map(|error| format!("No node is fenced automatically. {error}"));
            if let Some(text) = &problem
                && problem != last_problem
            {
                messages.write(text);
            }
            last_problem = problem;

            if signals.interrupt(CONNECT_PAUSE).map_err(unhandled)? {
                return Ok(());
            }
        }
    })
}

/// Why the configuration is applied. Nodes that the cluster has never seen are fenced only if
/// automatic fencing is on from the start of the session, not if a later change turns it on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Start,
    Change,
}

/// The state of this service during one connection to the daemon.
struct Session<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    jobs: Jobs<'env>,
    daemon: Connection,
    events: Events,
    /// The text of the configuration that `jobs` has.
    config_text: Vec<u8>,
    /// `None` if the configuration does not enable automatic fencing.
    automatic: Option<Automatic>,
    /// The jobs in progress, which fence a node or probe its fence devices.
    running: Vec<(Decision, JobThread<'scope, JobOutcome>)>,
    /// The regular checks of whether this node could fence the others, and has access to its
    /// storage.
    readiness: Readiness<'scope>,
    /// Shares what these checks have found against a fence method.
    exchange: Exchange,
    /// Whether the last attempt to store those findings has failed.
    has_store_failed: bool,
}

impl<'scope, 'env> Session<'scope, 'env> {
    fn start(
        request: &'env Request,
        signals: &'env Signals,
        messages: &'env Messages,
        scope: &'scope Scope<'scope, 'env>,
    ) -> Result<Self, Failure> {
        let open = || Connection::open(&request.run_dir, Socket::Admin, "fence_node");
        let events = open()?.subscribe()?;
        let mut daemon = open()?;
        let own = daemon.fencing_status()?.node;
        let config_text = daemon.configuration()?;
        let parsed = Arc::new(cman_config::parse("cluster.conf", &config_text)?);

        let doubts = doubts::read(&request.run_dir);
        let locks = LockSession::open(&request.run_dir, Socket::Admin, "fence_node")?;
        let exchange = Exchange::new(&request.run_dir, locks, doubts.clone());
        let doubts = Arc::new(Lock::from(doubts));

        let jobs = Jobs { request, signals, messages, own, parsed, doubts };
        let readiness = Readiness::new(&jobs);
        let mut session = Self {
            scope,
            jobs,
            daemon,
            events,
            config_text,
            automatic: None,
            running: Vec::new(),
            readiness,
            exchange,
            has_store_failed: false,
        };
        session.configure(Occasion::Start);
        Ok(session)
    }

    /// Applies the configuration. An existing state machine is kept, so that the delays in
    /// progress continue.
    fn configure(&mut self, occasion: Occasion) {
        let settings = cman_verdict::failover::fence_settings(&self.jobs.parsed, self.jobs.own);
        match (settings, &mut self.automatic) {
            (None, _) => self.automatic = None,
            (Some(settings), Some(automatic)) => automatic.settings = settings,
            (Some(settings), None) => {
                self.jobs.messages.write("Lost nodes are fenced automatically.");
                self.automatic = Some(Automatic::new(settings, occasion == Occasion::Start));
            }
        }
    }

    /// Runs until a signal arrives, or the daemon ends.
    fn run(mut self) -> Result<(), Failure> {
        loop {
            let is_busy = self.step()?;
            let next = Instant::now() + if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL };
            let descriptors = [self.jobs.signals.as_fd(), self.events.as_fd()];
            let [has_signal, has_event] = wait_for(descriptors, next).map_err(unhandled)?;
            if has_signal || (has_event && !self.drain_events()?) {
                return Ok(());
            }
            if has_event {
                self.follow_configuration()?;
            }
        }
    }

    fn follow_configuration(&mut self) -> Result<(), Failure> {
        let config_text = self.daemon.configuration()?;
        if config_text != self.config_text {
            let parsed = Arc::new(cman_config::parse("cluster.conf", &config_text)?);
            let before = std::mem::replace(&mut self.jobs.parsed, parsed);
            self.config_text = config_text;
            self.configure(Occasion::Change);
            self.readiness.follow_configuration(&before, &self.jobs);
        }
        Ok(())
    }

    /// Discards the events that have arrived, because they only serve to wake the loop. Returns
    /// whether the daemon is still connected.
    fn drain_events(&mut self) -> Result<bool, Error> {
        loop {
            match self.events.next_within(Some(Duration::ZERO)) {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(false),
                Err(Error::TimedOut { .. }) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
    }

    /// Collects the finished jobs, executes the actions that are due, and reports to the daemon.
    /// Returns whether more may become due soon, even without an event.
    fn step(&mut self) -> Result<bool, Error> {
        let ended: Vec<_> = self.running.extract_if(.., |(_, job)| job.is_finished()).collect();
        let status = self.daemon.fencing_status()?;
        let is_any_absent = status.nodes.iter().any(|node| node.standing != Standing::Member);
        let guard_waits = if is_any_absent { self.daemon.guard_waits()? } else { Vec::new() };
        let now = clock::now();
        let mut is_busy = self.readiness.advance(self.scope, &self.jobs, &status);
        self.share_doubts()?;

        if let Some(automatic) = &mut self.automatic {
            for (decision, job) in ended {
                automatic.ended(now, &decision, job.result().unwrap_or(JobOutcome::Failed));
            }
            let actions = automatic.decide(now, &status);
            is_busy |= automatic.is_busy(&status);
            // The forecasts tell the daemon which fencings are still to come, and when.
            let forecasts = automatic.forecasts(now, &status, &guard_waits);
            for action in actions {
                ignore_refusal(self.execute(action))?;
            }
            ignore_refusal(self.daemon.report_fence_forecasts(forecasts))?;
        }

        // After a membership change, the report waits until the members have exchanged their state.
        if status.is_synced {
            ignore_refusal(self.daemon.report_fence_check(status.node, &self.readiness.report()))?;
        }
        Ok(is_busy || !status.is_synced)
    }

    /// Exchanges and stores the doubts about fence methods, before any fencing can rely on one.
    fn share_doubts(&mut self) -> Result<(), Error> {
        let Parsed { config, fencing, .. } = &*self.jobs.parsed;
        let mut devices = config.nodes.iter().flat_map(|node| fencing.devices(node.id));
        if devices.all(|device| device.agent() == GUARD_AGENT) {
            return Ok(());
        }

        let mut doubts = self.jobs.doubts.lock();
        ignore_refusal(self.exchange.share(&mut self.daemon, self.jobs.own, &mut doubts))?;
        let stored = self.exchange.store(doubts.clone());
        if let Err(error) = &stored
            && !self.has_store_failed
        {
            self.jobs.messages.write(&format!("Cannot store which fence methods fail: {error}."));
        }
        self.has_store_failed = stored.is_err();
        Ok(())
    }

    fn execute(&mut self, action: Action) -> Result<(), Error> {
        let jobs = self.jobs.clone();
        let messages = self.jobs.messages;
        match action {
            Action::Fence(decision) => {
                let job = move || jobs.fence(decision);
                self.running.push((decision, JobThread::start(self.scope, messages, job)));
            }
            Action::Probe(decision) => {
                let job = move || jobs.probe(decision);
                self.running.push((decision, JobThread::start(self.scope, messages, job)));
            }
            // The start of the cluster is over, so nodes that have not appeared count as lost.
            Action::Settle(unknown) => self.daemon.settle_fencing(jobs.own, unknown)?,
            // In a cluster of two, the survivor takes quorum alone once its partner is fenced, and
            // requires both votes again when the partner is back.
            Action::ActAlone => {
                self.daemon.set_expected_votes(1)?;
                messages.write("The other node is off: this one continues alone.");
            }
            Action::ActTogether => self.daemon.set_expected_votes(2)?,
        }
        Ok(())
    }
}

/// A refusal by the daemon is not an error, because the next step repeats the request if it is
/// still needed. Other errors, such as a lost connection, are passed on.
fn ignore_refusal(result: Result<(), Error>) -> Result<(), Error> {
    result.or_else(|error| if error.code().is_some() { Ok(()) } else { Err(error) })
}
