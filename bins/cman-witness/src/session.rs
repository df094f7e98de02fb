//! The event loop that gets the witness's vote for this node.
//!
//! The witness breaks ties between two halves of a cluster. It is a log of numbered records in a
//! shared *store*, and the last record names the nodes that have its vote. The local daemon poses a
//! *question*: it wants the vote for certain members. The [`Voter`], a state machine without I/O,
//! decides what to read and write, and when to vote. This file connects it with the daemon and the
//! store. Each request to the store runs in a thread of its own, so the loop never waits for the
//! store.
//!
//! The loop also starts test writes (*probes*), and exchanges reports with the other members. A
//! vote is *sole* if the last record names only this node. Such a vote stays valid without the
//! store.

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
/// The daemon may learn the address of an additional cluster link late, if its host name is slow to
/// resolve. So this node's addresses are fetched again this often.
const LINKS_INTERVAL: Duration = Duration::from_secs(30);
/// [`take`] gives up after this many poll periods of the witness.
const TAKE_POLLS_MAX: u32 = 15;

/// What the other threads send to the loop.
enum Input {
    /// The question may have changed.
    Wake,
    Answer {
        request: RequestId,
        answer: std::result::Result<Answer, Problem>,
        took: Duration,
    },
    /// A probe has ended. The number is the `settings_generation` at its start.
    Probed(u64, Outcome),
    Network(Finding),
}

/// Whether the voter's decisions about the vote are passed to the daemon.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Votes {
    Cast,
    Discard,
}

/// The voting for one witness, over one connection to the daemon. A session continues when the keys
/// or timeouts of the witness change, so that the vote is not interrupted.
pub(crate) struct Session<'a> {
    daemon: &'a Daemon,
    witness: WitnessConfig,
    /// How often the settings in `witness` have changed.
    settings_generation: u64,
    store: std::result::Result<Arc<dyn Store>, Problem>,
    voter: Voter,
    health: Health,
    /// The network watch checks this node's carrier and pings an address. This says from which
    /// configuration it has got these *targets*, and when they must be refreshed.
    targets_valid: Option<(ConfigId, Instant)>,
    input_sender: Sender<Input>,
    inputs: Receiver<Input>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(daemon: &'a Daemon, witness: WitnessConfig, is_sole: bool) -> Self {
        let store = store::open(&witness, daemon.node, store::timeout(&witness));
        let mut voter = Voter::new(daemon.node, witness.id.clone(), is_sole);
        // A disk serves only one request at a time.
        voter.set_serial(witness.location.kind == StoreKind::Disk);
        let health = Health::new(clock::now(), &witness);
        let (input_sender, inputs) = channel();
        Self {
            daemon,
            witness,
            settings_generation: 0,
            store,
            voter,
            health,
            targets_valid: None,
            input_sender,
            inputs,
        }
    }

    /// Votes until the configuration has another witness.
    pub(crate) fn run(mut self, in_force: &mut InForce) -> Result<()> {
        let wake = self.input_sender.clone();
        self.daemon.watch(move || drop(wake.send(Input::Wake)))?;
        let findings = self.input_sender.clone();
        let network = NetworkWatch::start(move |found| drop(findings.send(Input::Network(found))))?;

        loop {
            // The clock is read before the question is fetched. Suppose that the daemon switches to
            // a new configuration just after it has posed the question. The vote is then dated
            // before the switch, so the daemon knows to refuse it (W-07).
            let now = clock::now();
            let Some(question) = in_force.fetch_question(self.daemon)? else {
                self.receive(now + QUESTION_PAUSE);
                continue;
            };
            if !self.apply_settings(in_force) {
                return Ok(());
            }

            if self.voter.is_sole() {
                self.learn_records_from_members(&question)?;
            }
            self.update_targets(now, &question, in_force, &network)?;
            self.describe_cluster_to_voter(&question, in_force)?;

            self.voter.advance(now, &question);
            self.carry_out(Votes::Cast)?;
            self.hand_over(now, &question)?;
            self.probe_if_due(now, &question)?;

            if let Some(report) = self.health.new_report(now, &self.voter, &in_force.names) {
                self.daemon.report(&report)?;
            }
            self.receive(self.voter.due());
        }
    }

    /// Adopts the settings of the daemon's configuration. Returns `false` if they no longer
    /// describe a voting witness with the same log, so that this session has to end.
    fn apply_settings(&mut self, in_force: &InForce) -> bool {
        let Some(configured) = &in_force.witness else {
            return false;
        };
        let WitnessConfig { id, location, endpoint, trial, .. } = configured;
        let own = &self.witness;
        if trial.is_some() || (id, location, endpoint) != (&own.id, &own.location, &own.endpoint) {
            return false;
        }

        // The operator may have given this node newer access keys than the configured ones.
        let witness = local_keys::apply(&self.daemon.run_dir, configured);
        self.health.has_local_keys = witness != *configured;
        if witness != self.witness {
            self.store = store::open(&witness, self.daemon.node, store::timeout(&witness));
            self.health.on_new_settings(clock::now(), &witness);
            self.witness = witness;
            self.settings_generation += 1;
        }
        true
    }

    /// Gives the voter what it needs to know about the cluster besides the question.
    fn describe_cluster_to_voter(&mut self, question: &Question, in_force: &InForce) -> Result<()> {
        // A ring identifies the members that the daemon has now. The question may be about members
        // that are only proposed.
        self.voter.set_installed_ring(self.daemon.installed_ring()?);

        // In a tie, the half that could run fewer services lets the other half write first (W-17).
        if self.voter.may_begin_tie(question)
            && let Some(parsed) = &in_force.parsed
        {
            // An error must not end the vote. Without the locks, the configuration decides.
            let locks = self.daemon.service_locks().unwrap_or_default();
            let runs_fewer = sides::runs_fewer(parsed, &locks, &question.members);
            self.voter.set_runs_fewer_services(runs_fewer);
        }

        // The log lists the absent nodes that count as fenced, in case one was only paused (W-22).
        if question.members.len() < in_force.names.len() {
            self.voter.set_fenced(self.daemon.fenced_by_watchdog()?);
        }
        Ok(())
    }

    /// Tells the network watch what to check, unless its targets are up to date.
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

    /// Only a node that the last record names may write the next one. If that node has lost the
    /// store, another member *offers* to write for it, and the named node *consents* (W-18).
    ///
    /// This passes the offers and consents of the other members to the voter. Those of this node
    /// travel in its next report, and so only after the daemon has been told to end a sole vote.
    fn hand_over(&mut self, now: Instant, question: &Question) -> Result<()> {
        // In these standings the last record already names the current members.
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
        self.carry_out(Votes::Cast)
    }

    /// The reports of the other members.
    fn reports(&self, question: &Question) -> Result<Vec<(NodeId, Report)>> {
        let mut reports = Vec::new();
        for member in question.members.iter().filter(|node| *node != self.daemon.node) {
            if let Some(report) = self.daemon.report_of(member, &self.witness.id)? {
                reports.push((member, report));
            }
        }
        Ok(reports)
    }

    /// Tells the voter which records the other members have seen. A node with a sole vote may have
    /// lost the store, and then has no other means to learn that the log has grown.
    fn learn_records_from_members(&mut self, question: &Question) -> Result<()> {
        for (_, report) in self.reports(question)? {
            if let Some((number, _)) = report.record {
                self.voter.on_record_of_member(number);
            }
        }
        Ok(())
    }

    fn probe_if_due(&mut self, now: Instant, question: &Question) -> Result<()> {
        let poll = self.witness.poll;
        let probes = &self.health.probes;
        // A probe is useful if this node has the vote and may have to take over, if a disk is
        // blocked until a probe finds another member's test write, or before an offer to write.
        let is_useful = self.voter.standing(now) == Standing::Votes
            || probes.is_mark_missing()
            || self.health.due_offer(now, &self.voter).is_some();
        if !is_useful || !probes.is_due(now, poll) {
            return Ok(());
        }

        // On a shared disk, the probe looks for the latest test write (mark) of each other member.
        let reports = self.reports(question)?.into_iter();
        let marks: Vec<_> =
            reports.filter_map(|(node, report)| Some((node, report.mark?))).collect();
        let generation = self.settings_generation;
        if self.spawn(move |store| Input::Probed(generation, probe::run(store, poll, &marks))) {
            self.health.probes.on_start(now);
        }
        Ok(())
    }

    /// Does what the voter has decided.
    fn carry_out(&mut self, votes: Votes) -> Result<()> {
        while let Some(output) = self.voter.poll_output() {
            match output {
                Output::Request(id, request) => {
                    _ = self.spawn(move |store| ask(store, id, &request))
                }
                Output::Vote { .. } | Output::Share | Output::Withdraw
                    if votes == Votes::Discard => {}
                // The streak tells the daemon whether any node that was left out has had the vote
                // since (W-20). It must arrive before the vote.
                Output::Vote { ring, confirmed_at, clear_at, is_sole } => {
                    self.daemon.requests.report_witness_streak(self.voter.streak())?;
                    self.daemon.requests.cast_witness_vote(ring, confirmed_at, clear_at, is_sole)?
                }
                // The vote continues, but is no longer sole.
                Output::Share => self.daemon.requests.share_witness_vote()?,
                Output::Withdraw => self.daemon.requests.withdraw_witness_vote()?,
            }
        }
        Ok(())
    }

    /// Runs a request to the store in a new thread, and returns whether that has started. To the
    /// voter, a request that did not start looks like one that was never answered.
    fn spawn(&mut self, request: impl FnOnce(&dyn Store) -> Input + Send + 'static) -> bool {
        let store = match &self.store {
            Ok(store) => Arc::clone(store),
            Err(error) => {
                self.health.on_answer(Err(error));
                return false;
            }
        };
        let inputs = self.input_sender.clone();

        // Each request holds a reference to the store until it ends, so this counts the requests.
        let has_room = Arc::strong_count(&store) <= REQUESTS_MAX;
        has_room
            && thread::Builder::new().spawn(move || drop(inputs.send(request(&*store)))).is_ok()
    }

    /// Waits for one input and handles it, or returns at the time `until`.
    fn receive(&mut self, until: Instant) {
        match self.inputs.recv_timeout(until.since(clock::now())) {
            Ok(Input::Answer { request, answer, took }) => {
                self.health.on_answer(answer.as_ref().map(|_| took));
                self.voter.on_answer(clock::now(), request, answer.unwrap_or(Answer::Failed));
            }
            Ok(Input::Probed(generation, outcome)) if generation == self.settings_generation => {
                self.health.probes.on_outcome(clock::now(), outcome);
            }
            Ok(Input::Network(finding)) => {
                self.voter.on_network(clock::now(), finding.faults);
                self.health.on_network(clock::now(), finding);
            }
            // The outcome of a probe that began with older settings is dropped.
            Ok(Input::Wake | Input::Probed(..)) | Err(_) => {}
        }
    }
}

fn ask(store: &dyn Store, id: RequestId, request: &Request) -> Input {
    let start = clock::now();
    let answer = store.ask(request);
    Input::Answer { request: id, answer, took: clock::now().since(start) }
}

/// The subcommand `take`, for an operator who declares that all absent nodes are off. It writes a
/// record for the current members, even if the last record does not name them (W-08). It casts no
/// vote: the `cman-witness` that runs as a service finds the record, and votes.
pub(crate) fn take(run_dir: &Path) -> Result<()> {
    let daemon = Daemon::connect(run_dir)?;
    let mut in_force = InForce::default();
    let question = in_force
        .fetch_question(&daemon)?
        .ok_or("this node has not joined the cluster yet; try again")?;
    let witness = in_force.witness.clone().ok_or("the cluster has no witness")?;

    let is_sole = false;
    let mut session = Session::new(&daemon, witness.clone(), is_sole);
    session.apply_settings(&in_force);
    session.voter.take();

    let end = clock::now() + witness.poll * TAKE_POLLS_MAX;
    loop {
        let now = clock::now();
        // The declaration holds only for the members that the operator has seen.
        let current = daemon
            .requests
            .witness_question()?
            .filter(|current| current.members == question.members)
            .ok_or("the members have just changed; try again")?;
        session.voter.advance(now, &current);
        session.carry_out(Votes::Discard)?;

        match session.voter.standing(now) {
            Standing::Votes | Standing::Waits => return Ok(()),
            Standing::Unconfirmed | Standing::Writes if now < end => {}
            standing => {
                let problem = session.health.explain(now, &standing, &in_force.names);
                return Err(problem.map(|problem| problem.text).unwrap_or_default().into());
            }
        }
        session.receive(session.voter.due());
    }
}
