//! Connects the voter with the store and the daemon. Each request to the store has a thread of its
//! own, so this one never waits for the store.

use crate::{
    Result,
    daemon::Daemon,
    health::Health,
    local_keys,
    main_loop::InForce,
    network::{Finding, NetworkWatch, Targets},
    probe::{self, Outcome},
    store::{self, Store},
};
use cman_config::{StoreKind, WitnessConfig};
use cman_io::clock;
use cman_service::sides;
use cman_types::{ConfigId, Instant, NodeId, witness::Question};
use cman_witness_log::{Answer, Output, Problem, Report, Request, RequestId, Standing, Voter};
use std::{
    path::Path,
    sync::{
        Arc,
        mpsc::{Receiver, Sender, channel},
    },
    thread,
    time::Duration,
};

/// Further requests fail while this many wait for a store that hangs.
const REQUESTS_MAX: usize = 32;
/// The pause while the daemon has no question.
const QUESTION_PAUSE: Duration = Duration::from_millis(50);
/// The name of a further link may resolve late, so the addresses are read again this often.
const LINKS_INTERVAL: Duration = Duration::from_secs(30);
/// `take` gives up after so many periods.
const TAKE_POLLS_MAX: u32 = 15;

enum Input {
    /// The question may have changed.
    Wake,
    Answer {
        request: RequestId,
        answer: std::result::Result<Answer, Problem>,
        took: Duration,
    },
    /// A probe has ended, which used the settings with this number.
    Probed(u64, Outcome),
    Network(Finding),
}

/// One log, on one daemon. New keys or times do not interrupt the vote.
pub(crate) struct Session<'a> {
    daemon: &'a Daemon,
    /// The settings in use, and how often they have changed.
    witness: WitnessConfig,
    changes: u64,
    store: std::result::Result<Arc<dyn Store>, Problem>,
    voter: Voter,
    health: Health,
    /// For which configuration the network watch has its targets, and until when.
    targets_valid: Option<(ConfigId, Instant)>,
    inputs: (Sender<Input>, Receiver<Input>),
}

impl<'a> Session<'a> {
    pub(crate) fn new(daemon: &'a Daemon, witness: WitnessConfig, is_sole: bool) -> Self {
        let store = store::open(&witness, daemon.node, witness.poll * 3);
        let mut voter = Voter::new(daemon.node, witness.id.clone(), is_sole);
        voter.set_serial(witness.location.kind == StoreKind::Disk);
        let health = Health::new(clock::now(), &witness);
        Self {
            daemon,
            witness,
            changes: 0,
            store,
            voter,
            health,
            targets_valid: None,
            inputs: channel(),
        }
    }

    /// Votes until the configuration has another witness.
    pub(crate) fn run(mut self, in_force: &mut InForce) -> Result<()> {
        let wake = self.inputs.0.clone();
        self.daemon.watch(move || drop(wake.send(Input::Wake)))?;
        let findings = self.inputs.0.clone();
        let network = NetworkWatch::start(move |found| drop(findings.send(Input::Network(found))))?;
        loop {
            // W-07: the time comes before the question.
            let now = clock::now();
            let Some(question) = in_force.ask(self.daemon)? else {
                self.receive(now + QUESTION_PAUSE);
                continue;
            };
            if !self.follow(in_force) {
                return Ok(());
            }
            if self.voter.is_sole() {
                self.read_records(&question)?;
            }
            self.update_targets(now, &question, in_force, &network)?;
            self.voter.set_installed_ring(self.daemon.installed_ring()?);
            if self.voter.may_begin_tie(&question)
                && let Some(parsed) = &in_force.parsed
            {
                // An error must not end the vote. Without the locks, the configuration decides.
                let locks = self.daemon.service_locks().unwrap_or_default();
                self.voter.set_runs_fewer_services(sides::runs_fewer(
                    parsed,
                    &locks,
                    &question.members,
                ));
            }
            if question.members.len() < in_force.names.len() {
                self.voter.set_fenced(self.daemon.fenced_by_watchdog()?);
            }
            self.advance(now, &question, true)?;
            self.hand_over(now, &question)?;
            self.probe(now, &question)?;
            if let Some(report) = self.health.new_report(now, &self.voter, &in_force.names) {
                self.daemon.report(&report)?;
            }
            self.receive(self.voter.due());
        }
    }

    /// Takes over the settings in force. Returns whether they are still those of this log.
    fn follow(&mut self, in_force: &InForce) -> bool {
        let (Some(configured), Some(level)) = (&in_force.witness, in_force.level) else {
            return false;
        };
        let WitnessConfig { id, location, endpoint, trial, .. } = configured;
        let own = &self.witness;
        if trial.is_some() || (id, location, endpoint) != (&own.id, &own.location, &own.endpoint) {
            return false;
        }
        self.voter.set_level(level);
        let witness = local_keys::apply(&self.daemon.run_dir, configured);
        self.health.has_local_keys = witness != *configured;
        if witness != self.witness {
            self.store = store::open(&witness, self.daemon.node, witness.poll * 3);
            self.health.on_new_settings(clock::now(), &witness);
            (self.witness, self.changes) = (witness, self.changes + 1);
        }
        true
    }

    fn update_targets(
        &mut self,
        now: Instant,
        question: &Question,
        in_force: &InForce,
        network: &NetworkWatch,
    ) -> Result<()> {
        if self.targets_valid.is_none_or(|(config, end)| config != question.config || now >= end) {
            let links = self.daemon.link_addresses()?;
            network.set_targets(Targets { links, ping: self.witness.ping, token: in_force.token });
            self.targets_valid = Some((question.config, now + LINKS_INTERVAL));
        }
        Ok(())
    }

    /// Reads the offers and consents of the other members (W-18). Our own ones travel with the next
    /// report, after the daemon has ended a sole vote.
    fn hand_over(&mut self, now: Instant, question: &Question) -> Result<()> {
        if matches!(self.voter.standing(now), Standing::Votes | Standing::Waits) {
            return Ok(());
        }
        for (member, report) in self.reports(question)? {
            if let (Some(after), Some((_, named))) = (report.offer, &report.record)
                && named.contains(self.daemon.node)
            {
                self.voter.on_offer(after);
            }
            if let Some(consent) = report.consent {
                self.voter.on_consent(member, consent);
            }
        }
        self.carry_out(true)
    }

    /// The reports of the other members.
    fn reports(&self, question: &Question) -> Result<Vec<(NodeId, Report)>> {
        let mut reports = Vec::new();
        for member in question.members.iter().filter(|node| *node != self.daemon.node) {
            let report = self.daemon.report_of(member, &self.witness.id)?;
            reports.extend(report.map(|report| (member, report)));
        }
        Ok(reports)
    }

    /// Without the store, a node learns only from the other members that the log has grown.
    fn read_records(&mut self, question: &Question) -> Result<()> {
        for (number, _) in self.reports(question)?.into_iter().filter_map(|(_, it)| it.record) {
            self.voter.on_record_of_member(number);
        }
        Ok(())
    }

    fn probe(&mut self, now: Instant, question: &Question) -> Result<()> {
        let (poll, changes, probes) = (self.witness.poll, self.changes, &self.health.probes);
        let is_useful = self.voter.standing(now) == Standing::Votes
            || probes.is_unshared()
            || self.health.lasting_offer(now, &self.voter).is_some();
        if !is_useful || !probes.is_due(now, poll) {
            return Ok(());
        }
        let reports = self.reports(question)?.into_iter();
        let marks: Vec<_> = reports.filter_map(|(node, it)| Some((node, it.mark?))).collect();
        if self.spawn(move |store| Input::Probed(changes, probe::run(store, poll, &marks))) {
            self.health.probes.on_start(now);
        }
        Ok(())
    }

    fn advance(&mut self, now: Instant, question: &Question, votes: bool) -> Result<()> {
        self.voter.advance(now, question);
        self.carry_out(votes)
    }

    /// Does what the voter has decided. Without `votes`, the daemon is told nothing.
    fn carry_out(&mut self, votes: bool) -> Result<()> {
        while let Some(output) = self.voter.poll_output() {
            match output {
                Output::Request(id, request) => {
                    _ = self.spawn(move |store| ask(store, id, &request))
                }
                Output::Vote { .. } | Output::Share | Output::Withdraw if !votes => {}
                Output::Vote { ring, confirmed_at, clear_at, is_sole } => {
                    self.daemon.requests.report_witness_streak(self.voter.streak())?;
                    self.daemon.requests.cast_witness_vote(ring, confirmed_at, clear_at, is_sole)?
                }
                Output::Share => self.daemon.requests.share_witness_vote()?,
                Output::Withdraw => self.daemon.requests.withdraw_witness_vote()?,
            }
        }
        Ok(())
    }

    /// Returns whether the request was sent. Otherwise it is like one without an answer.
    fn spawn(&mut self, request: impl FnOnce(&dyn Store) -> Input + Send + 'static) -> bool {
        let store = self.store.as_ref().inspect_err(|error| self.health.on_answer(Err(error)));
        let Ok(store) = store else { return false };
        let (store, inputs) = (Arc::clone(store), self.inputs.0.clone());
        // Each request holds the store until it has ended.
        let has_room = Arc::strong_count(&store) <= REQUESTS_MAX;
        has_room
            && thread::Builder::new().spawn(move || drop(inputs.send(request(&*store)))).is_ok()
    }

    /// Handles the next input, if one comes until then.
    fn receive(&mut self, until: Instant) {
        match self.inputs.1.recv_timeout(until.since(clock::now())) {
            Ok(Input::Answer { request, answer, took }) => {
                self.health.on_answer(answer.as_ref().map(|_| took));
                self.voter.on_answer(clock::now(), request, answer.unwrap_or(Answer::Failed));
            }
            Ok(Input::Probed(changes, outcome)) if changes == self.changes => {
                self.health.probes.on_outcome(clock::now(), outcome);
            }
            Ok(Input::Network(finding)) => {
                self.voter.on_network(clock::now(), finding.faults);
                self.health.on_network(clock::now(), finding);
            }
            Ok(Input::Wake | Input::Probed(..)) | Err(_) => {}
        }
    }
}

fn ask(store: &dyn Store, id: RequestId, request: &Request) -> Input {
    let start = clock::now();
    let answer = store.ask(request);
    Input::Answer { request: id, answer, took: clock::now().since(start) }
}

/// W-08: writes a record for the members of this node. The service then votes by it.
pub(crate) fn take(run_dir: &Path) -> Result<()> {
    let (daemon, mut in_force) = (Daemon::connect(run_dir)?, InForce::default());
    let question =
        in_force.ask(&daemon)?.ok_or("this node has not joined the cluster yet; try again")?;
    let witness = in_force.witness.clone().ok_or("the cluster has no witness")?;
    let mut session = Session::new(&daemon, witness.clone(), false);
    session.follow(&in_force);
    session.voter.take();
    let end = clock::now() + witness.poll * TAKE_POLLS_MAX;
    loop {
        let now = clock::now();
        // The operator has declared that the nodes outside of these members are off.
        let present =
            daemon.requests.witness_question()?.filter(|it| it.members == question.members);
        session.advance(now, &present.ok_or("the members have just changed; try again")?, false)?;
        match session.voter.standing(now) {
            Standing::Votes | Standing::Waits => return Ok(()),
            Standing::Unconfirmed | Standing::Writes if now < end => {}
            standing => {
                let problem = session.health.explain(now, &standing, &in_force.names);
                return Err(problem.map(|it| it.text).unwrap_or_default().into());
            }
        }
        session.receive(session.voter.due());
    }
}
