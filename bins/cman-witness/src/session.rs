//! Connects the voter with the store and the daemon. Each request to the store has a thread of its
//! own, so this one never waits for the store.

use crate::{
    Result,
    daemon::Daemon,
    health::Health,
    main_loop::InForce,
    store::{self, Store, StoreError},
};
use cman_config::WitnessConfig;
use cman_io::clock;
use cman_types::{Instant, witness::Question};
use cman_witness_log::{Answer, Output, Record, Request, RequestId, Standing, Voter};
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, Sender, channel},
    },
    thread,
    time::Duration,
};

/// Further requests fail while this many wait, as they do for a mount that hangs.
const REQUESTS_MAX: usize = 32;
/// The pause while the daemon has no question.
const QUESTION_PAUSE: Duration = Duration::from_millis(50);
/// Records are rare, so a store that takes none would go unnoticed until one is needed.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// The object that each probe tries to create again.
pub(crate) const PROBE: &str = "probe";
/// `take` gives up after so many periods.
const TAKE_POLLS_MAX: u32 = 15;

/// The threads of requests, also those of earlier sessions.
static WAITING: AtomicUsize = AtomicUsize::new(0);

enum Input {
    /// The question may have changed.
    Wake,
    Answer {
        request: RequestId,
        answer: std::result::Result<Answer, StoreError>,
        took: Duration,
    },
    /// Whether the store has created the probe again.
    Probed(std::result::Result<bool, StoreError>),
}

/// One witness with one set of settings, on one daemon.
pub(crate) struct Session<'a> {
    daemon: &'a Daemon,
    witness: &'a WitnessConfig,
    store: Arc<dyn Store>,
    voter: Voter,
    health: Health,
    inputs: (Sender<Input>, Receiver<Input>),
}

impl<'a> Session<'a> {
    pub(crate) fn new(daemon: &'a Daemon, witness: &'a WitnessConfig) -> Result<Self> {
        let store = store::open(witness, witness.poll * 3)?;
        let is_sole = daemon.requests.device_of(daemon.node)?.has_vote;
        let voter = Voter::new(daemon.node, witness.id.clone(), is_sole);
        let health = Health::new(clock::now(), witness);
        Ok(Self { daemon, witness, store, voter, health, inputs: channel() })
    }

    /// Votes until the configuration has another witness.
    pub(crate) fn run(mut self, in_force: &mut InForce) -> Result<()> {
        let wake = self.inputs.0.clone();
        self.daemon.watch(move || drop(wake.send(Input::Wake)))?;
        let mut probed_at = None::<Instant>;
        loop {
            // W-07: the time comes before the question.
            let now = clock::now();
            let Some(question) = in_force.ask(self.daemon)? else {
                self.receive(now + QUESTION_PAUSE);
                continue;
            };
            if in_force.witness.as_ref() != Some(self.witness) {
                return Ok(());
            }
            in_force.level.into_iter().for_each(|level| self.voter.set_level(level));
            self.advance(now, &question, true)?;
            let interval = if self.health.takes_records() { PROBE_INTERVAL } else { question.poll };
            let is_due = probed_at.is_none_or(|at| now >= at + interval);
            if is_due && self.voter.standing(now) == Standing::Votes {
                probed_at = Some(now);
                self.spawn(|store| Input::Probed(store.create(PROBE, b"")));
            }
            if let Some(report) = self.health.new_report(now, &self.voter, &in_force.names) {
                self.daemon.report(&report)?;
            }
            self.receive(self.voter.due());
        }
    }

    fn advance(&mut self, now: Instant, question: &Question, votes: bool) -> Result<()> {
        self.voter.advance(now, question);
        while let Some(output) = self.voter.poll_output() {
            match output {
                Output::Request(id, request) => self.spawn(move |store| ask(store, id, &request)),
                Output::Vote { .. } | Output::Share | Output::Withdraw if !votes => {}
                Output::Vote { ring, confirmed_at, is_sole } => {
                    self.daemon.requests.cast_witness_vote(ring, confirmed_at, is_sole)?
                }
                Output::Share => self.daemon.requests.share_witness_vote()?,
                Output::Withdraw => self.daemon.requests.withdraw_witness_vote()?,
            }
        }
        Ok(())
    }

    /// A request that cannot be sent is like one without an answer.
    fn spawn(&self, request: impl FnOnce(&dyn Store) -> Input + Send + 'static) {
        let (store, inputs) = (Arc::clone(&self.store), self.inputs.0.clone());
        let run = move || {
            let _ended = inputs.send(request(&*store));
            WAITING.fetch_sub(1, Ordering::Relaxed);
        };
        let has_room = WAITING.fetch_add(1, Ordering::Relaxed) < REQUESTS_MAX;
        if !has_room || thread::Builder::new().spawn(run).is_err() {
            WAITING.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Handles the next input, if one comes until then.
    fn receive(&mut self, until: Instant) {
        match self.inputs.1.recv_timeout(until.since(clock::now())) {
            Ok(Input::Answer { request, answer, took }) => {
                self.health.on_answer(answer.as_ref().map(|_| took));
                self.voter.on_answer(clock::now(), request, answer.unwrap_or(Answer::Failed));
            }
            Ok(Input::Probed(created)) => self.health.on_probe(created),
            Ok(Input::Wake) | Err(_) => {}
        }
    }
}

fn ask(store: &dyn Store, id: RequestId, request: &Request) -> Input {
    let start = clock::now();
    let answer = match request {
        Request::Read(number) => {
            store.read(&Record::name(*number)).map(|it| it.map_or(Answer::Absent, Answer::Found))
        }
        Request::Create(number, content) => store
            .create(&Record::name(*number), content)
            .map(|is_created| if is_created { Answer::Created } else { Answer::Failed }),
    };
    Input::Answer { request: id, answer, took: clock::now().since(start) }
}

/// W-08: writes a record for the members of this node. The service then votes by it.
pub(crate) fn take(run_dir: &Path) -> Result<()> {
    let (daemon, mut in_force) = (Daemon::connect(run_dir)?, InForce::default());
    let question = in_force.ask(&daemon)?.ok_or("this node has no view yet; try again")?;
    let witness = in_force.witness.clone().ok_or("the cluster has no witness")?;
    let mut session = Session::new(&daemon, &witness)?;
    session.voter.take();
    let end = clock::now() + witness.poll * TAKE_POLLS_MAX;
    loop {
        let now = clock::now();
        // The operator has declared that the nodes outside of these members are off.
        let present =
            daemon.requests.witness_question()?.filter(|it| it.members == question.members);
        session.advance(
            now,
            &present.ok_or("the members have just changed; look again")?,
            false,
        )?;
        match session.voter.standing(now) {
            Standing::Votes | Standing::Waits => return Ok(()),
            Standing::Unconfirmed | Standing::Writes if now < end => {}
            standing => {
                let problem = session.health.explain(&standing, &in_force.names);
                return Err(problem.unwrap_or_default().into());
            }
        }
        session.receive(session.voter.due());
    }
}
