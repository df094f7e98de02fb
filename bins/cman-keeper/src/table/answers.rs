//! Answers the questions that `cman` commands put to the keepers of all nodes (KP-16).
//!
//! An answer may take a minute, so each has a thread that waits for its lines, and publishes them.
//! Each answer also has a session of its own. Closing that removes the answer from the table of
//! locks, once the question has gone.

use super::examinations;
use crate::{
    PROGRAM, Result, generations,
    inbox::{Message, Outbox},
    network::Network,
    postgresql,
    units::{Command, Subject, Units},
};
use cman_client::{
    LockSession, Socket,
    locks::{ListedLock, LockName},
};
use cman_config::ServiceAddress;
use cman_io::{clock, lease_page::LeaseReader, lock::Lock};
use cman_reports::Content;
use cman_service::{
    Input,
    copies::CopyInput,
    inquiry::{Answer, Line, Question},
    times::ANSWER_TIME_MAX,
};
use cman_types::{NodeId, lock::STOP_TIME};
use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{
        Arc, Weak,
        mpsc::{Receiver, Sender, channel},
    },
    thread,
    time::Duration,
};

/// How long this node must have had quorum without interruption (its *tenure*) before it answers.
/// The command may move a service here right after the answer, and a node that has only just gained
/// quorum would decline the lock (LK-04).
const TENURE_MIN: Duration = STOP_TIME.saturating_add(Duration::from_millis(500));
/// How many questions are answered at a time. Further ones wait for their turn.
const QUESTIONS_MAX: usize = 8;

/// The answers to the questions that are open.
pub(super) struct Answers<'a> {
    run_dir: &'a Path,
    own_node: NodeId,
    units: &'a Units,
    outbox: &'a Outbox,
    /// The session of each answer, by the name that it shares with its question.
    sessions: BTreeMap<LockName, Arc<Lock<LockSession>>>,
}

/// An answer that has been announced, and whose lines are being prepared.
struct Pending {
    name: LockName,
    /// The session is gone if the command has stopped waiting.
    session: Weak<Lock<LockSession>>,
    lines: Receiver<Vec<Line>>,
    time_limit: Duration,
    lease: LeaseReader,
}

impl<'a> Answers<'a> {
    pub(super) const fn new(
        run_dir: &'a Path,
        own_node: NodeId,
        units: &'a Units,
        outbox: &'a Outbox,
    ) -> Self {
        Self { run_dir, own_node, units, outbox, sessions: BTreeMap::new() }
    }

    /// Withdraws the answers whose question has gone, and begins to answer the new questions.
    pub(super) fn follow(&mut self, requests: &[ListedLock]) -> Result<()> {
        let open: BTreeMap<_, _> = requests
            .iter()
            .filter_map(|request| Some((&request.terms.name, Question::of(&request.terms)?)))
            .collect();

        self.sessions.retain(|name, _| open.contains_key(name));
        for (name, question) in open {
            if !self.sessions.contains_key(name) && self.sessions.len() < QUESTIONS_MAX {
                self.begin(name, question)?;
            }
        }
        Ok(())
    }

    /// Tells the command that an answer is coming, and has it prepared.
    fn begin(&mut self, name: &LockName, question: Question) -> Result<()> {
        let mut session = LockSession::open(self.run_dir, Socket::Admin, PROGRAM)?;
        session.request(Answer::Begun.to_message(name.clone()))?;
        let session = Arc::new(Lock::from(session));

        let (reply, lines) = channel();
        // Any answer to this question means that the keeper has the configuration, so it must not
        // be given merely because the time is up.
        let is_about_version = matches!(question, Question::Version(_));
        let pending = Pending {
            name: name.clone(),
            session: Arc::downgrade(&session),
            lines,
            time_limit: if is_about_version { Duration::MAX } else { ANSWER_TIME_MAX },
            lease: LeaseReader::open(self.run_dir)?,
        };
        // An error means that the daemon has gone, and the question with it.
        thread::Builder::new().spawn(move || drop(pending.complete()))?;

        self.sessions.insert(name.clone(), session);
        self.delegate(question, reply)
    }

    /// Passes a question to the thread that can answer it.
    fn delegate(&self, question: Question, reply: Sender<Vec<Line>>) -> Result<()> {
        let run_dir = self.run_dir.to_owned();
        let order = |service, input, reply| {
            self.outbox.send(Message::Requested { service, input, reply });
        };
        match question {
            Question::Version(version) => {
                self.outbox.send(Message::VersionAwaited { version, reply });
            }
            Question::Describe(unit) => {
                self.units.send(Command::Describe { subject: Subject::Unit(unit), reply });
            }
            Question::Steps(trial) => {
                self.units.send(Command::Describe { subject: Subject::Steps(trial), reply });
            }
            Question::Address(ip, interface) => {
                let mut network = Network::open()?;
                network.refresh()?;
                let problem = network.problem(&[ServiceAddress { ip, prefix: None, interface }]);
                reply.send(Vec::from_iter(problem.map(Line::Obstacle)))?;
            }
            Question::Program(program) => {
                examine_in_thread(reply, move || examinations::find_program(&program))?;
            }
            Question::Process(name) => {
                examine_in_thread(reply, move || examinations::find_process(&name))?;
            }
            Question::Check(trial) => {
                examine_in_thread(reply, move || examinations::try_check(&run_dir, trial))?;
            }
            Question::Connect(trial) if trial.client == self.own_node.get() => {
                examine_in_thread(reply, move || examinations::connect(&run_dir, &trial))?;
            }
            Question::MountUse(service) => {
                examine_in_thread(reply, move || examinations::mount_use(&run_dir, &service))?;
            }
            Question::Database { instance, source } => {
                let is_source = source == self.own_node.get();
                examine_in_thread(reply, move || Ok(postgresql::try_out(&instance, is_source)?))?;
            }
            Question::DissolvePair { instance, heir } => {
                let is_heir = heir == self.own_node.get();
                examine_in_thread(reply, move || {
                    let end = if is_heir { postgresql::make_ordinary } else { postgresql::retire };
                    end(&instance)?;
                    Ok(Vec::new())
                })?;
            }
            Question::Retry(service) => order(service, Input::Retry, reply),
            Question::Restart(service) => order(service, Input::Restart, reply),
            Question::AcceptLoss { service, node } if node == self.own_node.get() => {
                order(service, Input::Copy(CopyInput::AcceptLoss), reply);
            }
            Question::AcceptDisk { service, node } if node == self.own_node.get() => {
                match generations::accept(&run_dir, &service) {
                    Ok(()) => self.units.send(Command::ProbeAgain { service, reply }),
                    Err(error) => reply.send(vec![Line::Obstacle(error.to_string())])?,
                }
            }
            // These questions are for another node.
            Question::Connect(_) | Question::AcceptLoss { .. } | Question::AcceptDisk { .. } => {
                reply.send(Vec::new())?;
            }
        }
        Ok(())
    }
}

impl Pending {
    /// Waits for the lines, and publishes them.
    fn complete(self) -> Result<()> {
        let mut lines = self.lines.recv_timeout(self.time_limit).unwrap_or_else(|_| {
            vec![Line::Obstacle("systemd or another program does not answer in time".to_owned())]
        });
        if !self.await_tenure() {
            lines.push(Line::Obstacle("the node has no quorum".to_owned()));
        }

        if let Some(session) = self.session.upgrade() {
            let mut session = session.lock();
            session.request(Answer::Complete(lines).to_message(self.name))?;
            session.finish_sending()?;
        }
        Ok(())
    }

    /// Waits until this node's quorum is old enough. Returns false at once if it has no quorum.
    fn await_tenure(&self) -> bool {
        while let Some(since) = self.lease.quorate_since() {
            let left = (since + TENURE_MIN).since(clock::now());
            if left.is_zero() {
                return true;
            }
            thread::sleep(left);
        }
        false
    }
}

/// Runs an examination that may take long, so that other questions do not have to wait for it.
fn examine_in_thread(
    reply: Sender<Vec<Line>>,
    examine: impl FnOnce() -> Result<Vec<Line>> + Send + 'static,
) -> io::Result<()> {
    let answer = move || {
        let lines = examine().unwrap_or_else(|error| vec![Line::Obstacle(error.to_string())]);
        let _too_late = reply.send(lines);
    };
    thread::Builder::new().spawn(answer).map(drop)
}
