//! The thread that reads the table of locks: the requests of other nodes, and the questions of
//! commands (KP-16). The daemon has no event for either.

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
    inquiry::{self, Line, Question},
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
        mpsc::{Receiver, channel},
    },
    thread,
    time::Duration,
};

/// The interval while systemd works on an answer.
const SHORT_INTERVAL: Duration = Duration::from_millis(20);
/// LK-04: a node with a shorter tenure would yield a lock that a move hands to it.
const TENURE_MIN: Duration = STOP_TIME.saturating_add(Duration::from_millis(500));
/// Further questions wait, so that the answers leave room for the requests of services.
const QUESTIONS_MAX: usize = 8;

/// What the main thread needs of the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Interest {
    /// The feature level has no locks.
    Nothing,
    /// This keeper has never had a service, so only the trial of a first one concerns it.
    RareQuestions,
    Questions,
    QuestionsAndPeers,
}

/// The handle of the thread.
#[derive(Debug)]
pub(crate) struct Table {
    interest: Arc<Lock<Interest>>,
    /// The version of the configuration on which the main thread has acted.
    version: Arc<Lock<Option<u64>>>,
    thread: thread::Thread,
}

struct Reader {
    run_dir: PathBuf,
    interest: Arc<Lock<Interest>>,
    version: Arc<Lock<Option<u64>>>,
    units: Units,
    outbox: Outbox,
}

/// An answer stands in the table until this is dropped.
struct Answer {
    session: LockSession,
    /// The version of the configuration for which it waits.
    version: Option<u64>,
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

    pub(crate) fn set_version(&self, version: Option<u64>) {
        *self.version.lock() = version;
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
            // `daemon::follow` reports a daemon that cannot be reached.
            drop(self.follow());
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn follow(&self) -> Result<()> {
        let mut daemon = daemon::connect(&self.run_dir)?;
        let (own, mut answers) = (daemon.status()?.node, BTreeMap::new());
        let lease = LeaseReader::open(&self.run_dir)?;
        loop {
            if self.interest() == Interest::QuestionsAndPeers {
                self.outbox.send(Message::Peers(peers(&daemon.service_locks()?, own)));
            }
            let open = questions(&daemon.locks_below(inquiry::PREFIX)?);
            answers.retain(|name, _| open.contains_key(name));
            for (name, question) in open {
                if !answers.contains_key(&name) && answers.len() < QUESTIONS_MAX {
                    answers.insert(name.clone(), self.begin(&name, question)?);
                }
            }
            let tenure = lease.quorate_since().map(|since| clock::now().since(since));
            if tenure.is_none_or(|tenure| tenure >= TENURE_MIN) {
                let version = *self.version.lock();
                let mut due = answers.iter_mut().filter(|(_, answer)| answer.version <= version);
                due.try_for_each(|(name, it)| it.complete(name, tenure.is_some()))?;
            }
            let is_busy = answers.values().any(|answer| answer.awaited.is_some());
            thread::park_timeout(match self.interest() {
                _ if is_busy => SHORT_INTERVAL,
                Interest::RareQuestions => IDLE_POLL_INTERVAL,
                _ => POLL_INTERVAL,
            });
        }
    }

    fn begin(&self, name: &LockName, question: Question) -> Result<Answer> {
        let mut session = LockSession::open(&self.run_dir, Socket::Admin, PROGRAM)?;
        session.request(Line::Begun.to_terms(name))?;
        let (reply, lines) = channel();
        let mut version = None;
        match question {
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
                network.survey()?;
                let problem = network.problem(&[ServiceAddress { ip, prefix: None, interface }]);
                reply.send(Vec::from_iter(problem.map(Line::Obstacle)))?;
            }
            Question::Retry(service) => {
                self.outbox.send(Message::Requested { service, input: Input::Retry, reply })
            }
            Question::Restart(service) => {
                self.outbox.send(Message::Requested { service, input: Input::Restart, reply })
            }
        }
        Ok(Answer { session, version, awaited: Some((lines, clock::now() + ANSWER_TIME_MAX)) })
    }
}

impl Answer {
    fn complete(&mut self, name: &LockName, is_quorate: bool) -> Result<()> {
        // This also sends the lines for which the socket had no room.
        while self.session.next_event(Some(Duration::ZERO))?.is_some() {}
        let Some((lines, end)) = &self.awaited else { return Ok(()) };
        let lines = match lines.try_recv() {
            Ok(lines) => lines,
            Err(_) if clock::now() < *end => return Ok(()),
            Err(_) => vec![Line::Obstacle("systemd does not answer".to_owned())],
        };
        self.awaited = None;
        let no_quorum = (!is_quorate).then(|| Line::Obstacle("the node has no quorum".to_owned()));
        for line in lines.into_iter().chain(no_quorum).chain([Line::Done]) {
            self.session.request(line.to_terms(name))?;
        }
        Ok(())
    }
}

fn questions(requests: &[ListedLock]) -> BTreeMap<LockName, Question> {
    let of_name = |requests: &[ListedLock]| {
        let terms: Vec<_> = requests.iter().map(|it| &it.terms).collect();
        Some((terms.first()?.name.clone(), Question::from_requests(&terms)?))
    };
    requests.chunk_by(|a, b| a.terms.name == b.terms.name).filter_map(of_name).collect()
}

/// The requests for each lock follow each other.
fn peers(requests: &[ListedLock], own: NodeId) -> BTreeMap<LockName, Peers> {
    let of_lock = |requests: &[ListedLock]| {
        let lock = &requests.first()?.terms.name;
        let reports = Reports::of(lock.service()?, requests);
        Some((lock.clone(), Peers::of(&reports, own)))
    };
    requests.chunk_by(|a, b| a.terms.name == b.terms.name).filter_map(of_lock).collect()
}
