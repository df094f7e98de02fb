//! The thread that polls the daemon's table of lock requests, because no event reports changes to
//! it.
//!
//! On each node, this program (the *keeper*) requests a cluster-wide lock for each service, and
//! runs the service while it holds that lock. The table has the requests of all nodes, so it shows
//! which other nodes could take a service over. It also serves as a mailbox. A `cman` command asks
//! the keepers of all nodes a *question*, such as whether a unit exists, by requesting a lock with
//! a special name. Each keeper answers with requests of its own, one for each line of its answer
//! (KP-16).

mod examinations;

use crate::{
    PROGRAM, Result, daemon,
    inbox::{Message, Outbox},
    network::Network,
    units::{Command, Subject, Units},
};
use cman_client::{
    LockSession, Socket,
    locks::{ListedLock, LockName},
};
use cman_config::ServiceAddress;
use cman_io::{clock, lease_page::LeaseReader, lock::Lock};
use cman_service::{
    Input, Peers,
    drbd::{DrbdInput, PartnerView},
    inquiry::{self, Line, Question},
    keeper::Notices,
    reports::Reports,
    times::{ANSWER_TIME_MAX, IDLE_POLL_INTERVAL, POLL_INTERVAL},
};
use cman_types::{Instant, NodeId, lock::STOP_TIME};
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{Receiver, Sender, channel},
    },
    thread,
    time::Duration,
};

/// The polling interval while an answer is being prepared.
const SHORT_INTERVAL: Duration = Duration::from_millis(20);
/// How long this node must have had quorum without interruption (its *tenure*) before it answers.
/// The command may move a service here right after the answer, and a node that has only just gained
/// quorum would decline the lock (LK-04).
const TENURE_MIN: Duration = STOP_TIME.saturating_add(Duration::from_millis(500));
/// How many questions are answered at a time. Answers are lock requests, and have to leave room for
/// the requests of services.
const QUESTIONS_MAX: usize = 8;

/// What the thread has to poll for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Interest {
    /// The configuration has not been read yet.
    Nothing,
    /// This keeper has never had a service. It polls slowly, since the only question to expect is
    /// whether it could run a first one.
    RareQuestions,
    /// Only the questions of `cman` commands matter.
    Questions,
    /// Some service also needs to know what the other nodes report about it.
    QuestionsAndPeers,
}

/// The main thread's handle to the table thread.
#[derive(Debug)]
pub(crate) struct Table {
    interest: Arc<Lock<Interest>>,
    /// The version of the configuration on which the main thread has acted.
    version: Arc<Lock<Option<u64>>>,
    thread: thread::Thread,
}

/// The state of the table thread.
struct Reader {
    run_dir: PathBuf,
    interest: Arc<Lock<Interest>>,
    version: Arc<Lock<Option<u64>>>,
    units: Units,
    outbox: Outbox,
}

/// The answer to one question. It has its own session, so dropping it removes it from the table.
struct Answer {
    session: LockSession,
    /// The version of the configuration that the main thread must have acted on first, if any.
    version: Option<u64>,
    /// Where the lines will arrive, and the deadline for them. `None` once they have been sent.
    awaited: Option<(Receiver<Vec<Line>>, Instant)>,
}

impl Table {
    pub(crate) fn start(run_dir: PathBuf, units: Units, outbox: Outbox) -> io::Result<Self> {
        let interest = Arc::new(Lock::from(Interest::Nothing));
        let version = Arc::new(Lock::from(None));
        let reader = Reader {
            run_dir,
            interest: Arc::clone(&interest),
            version: Arc::clone(&version),
            units,
            outbox,
        };
        let thread = thread::Builder::new().spawn(move || reader.run())?.thread().clone();
        Ok(Self { interest, version, thread })
    }

    /// Publishes the version of the configuration on which the main thread has acted.
    pub(crate) fn set_version(&self, version: Option<u64>) {
        *self.version.lock() = version;
        // Begin to poll as soon as the configuration is known, even if it has no services. The
        // command that adds the first service asks the keepers about it beforehand.
        let is_idle = *self.interest.lock() == Interest::Nothing;
        if is_idle && version.is_some() {
            self.set_interest(Interest::RareQuestions);
        }
    }

    pub(crate) fn set_interest(&self, interest: Interest) {
        if std::mem::replace(&mut *self.interest.lock(), interest) != interest {
            self.thread.unpark();
        }
    }
}

impl Reader {
    fn interest(&self) -> Interest {
        *self.interest.lock()
    }

    fn run(&self) -> ! {
        while self.interest() == Interest::Nothing {
            thread::park();
        }
        loop {
            // The error is not logged, because `daemon::follow` reports an unreachable daemon.
            drop(self.follow());
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Polls the table, reports to the main thread and answers questions, until an error occurs.
    fn follow(&self) -> Result<()> {
        let mut daemon = daemon::connect(&self.run_dir)?;
        let own_node = daemon.status()?.node;
        let mut answers = BTreeMap::new();
        let lease = LeaseReader::open(&self.run_dir)?;
        let mut last_notices = None;

        loop {
            if self.interest() == Interest::QuestionsAndPeers {
                let locks = daemon.service_locks()?;
                // A *partner* is the other node of a service with DRBD.
                let partners = PartnerView::all(&locks, own_node);
                self.outbox.send(Message::Peers { peers: peers(&locks, own_node), partners });
            }

            let requests = daemon.locks_below(inquiry::PREFIX)?;
            // The same prefix carries *notices* to all keepers, such as that quorum is about to
            // end.
            let notices = Notices::of(&requests, own_node);
            if last_notices.as_ref() != Some(&notices) {
                self.outbox.send(Message::Notices(last_notices.insert(notices).clone()));
            }

            // Withdraw the answers whose question has gone, and begin to answer new questions.
            let open = questions(&requests);
            answers.retain(|name, _| open.contains_key(name));
            for (name, question) in open {
                if !answers.contains_key(&name) && answers.len() < QUESTIONS_MAX {
                    answers.insert(name.clone(), self.begin(&name, question, own_node)?);
                }
            }

            // Hold the answers back while the quorum is too young. A node without quorum does not
            // wait, and says in its answer that it has none.
            let tenure = lease.quorate_since().map(|since| clock::now().since(since));
            if tenure.is_none_or(|tenure| tenure >= TENURE_MIN) {
                let version = *self.version.lock();
                for (name, answer) in &mut answers {
                    // `None` sorts first, so an answer that needs no version is always due.
                    if answer.version <= version {
                        answer.complete(name, tenure.is_some())?;
                    }
                }
            }

            let is_busy = answers.values().any(|answer| answer.awaited.is_some());
            thread::park_timeout(match self.interest() {
                _ if is_busy => SHORT_INTERVAL,
                Interest::RareQuestions => IDLE_POLL_INTERVAL,
                _ => POLL_INTERVAL,
            });
        }
    }

    /// Acknowledges a question, and passes it to the thread that can answer it.
    fn begin(&self, name: &LockName, question: Question, own_node: NodeId) -> Result<Answer> {
        let mut session = LockSession::open(&self.run_dir, Socket::Admin, PROGRAM)?;
        // This first line tells the command that an answer is coming.
        session.request(Line::Begun.to_terms(name))?;

        let (reply, lines) = channel();
        let mut version = None;
        match question {
            // The command waits for this keeper to act on a new configuration. The answer is empty,
            // and `follow` holds it back until then.
            Question::Version(awaited) => {
                version = Some(awaited);
                reply.send(Vec::new())?;
            }
            Question::Describe(unit) => {
                self.units.send(Command::Describe { subject: Subject::Unit(unit), reply })
            }
            Question::Steps(trial) => {
                self.units.send(Command::Describe { subject: Subject::Steps(trial), reply })
            }
            Question::Address(ip, interface) => {
                let mut network = Network::open()?;
                network.refresh()?;
                let problem = network.problem(&[ServiceAddress { ip, prefix: None, interface }]);
                reply.send(Vec::from_iter(problem.map(Line::Obstacle)))?;
            }
            Question::Program(program) => {
                answer_in_thread(reply, move || examinations::find_program(&program))?;
            }
            Question::Check(trial) => {
                let run_dir = self.run_dir.clone();
                answer_in_thread(reply, move || examinations::try_check(&run_dir, trial))?;
            }
            Question::MountUse(service) => {
                let run_dir = self.run_dir.clone();
                answer_in_thread(reply, move || examinations::mount_use(&run_dir, &service))?;
            }
            Question::Retry(service) => {
                self.outbox.send(Message::Requested { service, input: Input::Retry, reply })
            }
            // The operator accepts that DRBD starts with outdated data, but only on the named node.
            Question::AcceptLoss(service, node) if node == own_node => {
                let input = Input::Drbd(DrbdInput::AcceptLoss);
                self.outbox.send(Message::Requested { service, input, reply })
            }
            Question::AcceptLoss(..) => reply.send(Vec::new())?,
            Question::Restart(service) => {
                self.outbox.send(Message::Requested { service, input: Input::Restart, reply })
            }
        }
        Ok(Answer { session, version, awaited: Some((lines, clock::now() + ANSWER_TIME_MAX)) })
    }
}

impl Answer {
    /// Publishes the lines if they have arrived, or an *obstacle*, which is a line that reports a
    /// problem, if the deadline has passed.
    fn complete(&mut self, name: &LockName, is_quorate: bool) -> Result<()> {
        // Reading events also flushes the lines that did not fit into the socket earlier.
        while self.session.next_event(Some(Duration::ZERO))?.is_some() {}

        let Some((lines, end)) = &self.awaited else { return Ok(()) };
        let lines = match lines.try_recv() {
            Ok(lines) => lines,
            Err(_) if clock::now() < *end => return Ok(()),
            Err(_) => {
                let problem = "systemd or another program does not answer in time";
                vec![Line::Obstacle(problem.to_owned())]
            }
        };

        self.awaited = None;
        let no_quorum = (!is_quorate).then(|| Line::Obstacle("the node has no quorum".to_owned()));
        for line in lines.into_iter().chain(no_quorum).chain([Line::Done]) {
            self.session.request(line.to_terms(name))?;
        }
        Ok(())
    }
}

/// Prepares an answer that may take long, so that other questions do not have to wait for it.
fn answer_in_thread(
    reply: Sender<Vec<Line>>,
    examine: impl FnOnce() -> Result<Vec<Line>> + Send + 'static,
) -> io::Result<()> {
    let answer = move || {
        let lines = examine().unwrap_or_else(|error| vec![Line::Obstacle(error.to_string())]);
        let _too_late = reply.send(lines);
    };
    thread::Builder::new().spawn(answer).map(drop)
}

/// Decodes the open questions. One question can consist of several requests with the same name.
fn questions(requests: &[ListedLock]) -> BTreeMap<LockName, Question> {
    let of_name = |requests: &[ListedLock]| {
        let terms: Vec<_> = requests.iter().map(|request| &request.terms).collect();
        Some((terms.first()?.name.clone(), Question::from_requests(&terms)?))
    };
    requests.chunk_by(|a, b| a.terms.name == b.terms.name).filter_map(of_name).collect()
}

/// Summarizes what the nodes report about each service. The requests must be grouped by lock.
fn peers(requests: &[ListedLock], own_node: NodeId) -> BTreeMap<LockName, Peers> {
    let of_lock = |requests: &[ListedLock]| {
        let lock = &requests.first()?.terms.name;
        let reports = Reports::of(lock.service()?, requests);
        Some((lock.clone(), Peers::of(&reports, own_node)))
    };
    requests.chunk_by(|a, b| a.terms.name == b.terms.name).filter_map(of_lock).collect()
}
