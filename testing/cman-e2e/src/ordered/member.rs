//! A test client that joins a process group, sends messages to it at a fixed rate, and records
//! everything that it receives.
//!
//! It runs in a thread of its own. The record of one connection to the daemon is a *session*. When
//! the connection breaks, the member reconnects and starts a new session.

use super::session::{Seen, Session};
use crate::node::Node;
use anyhow::{Result, bail};
use cman_client::{
    Groups,
    groups::{GroupName, Incoming},
    ipc::{Event, GroupEvent},
};
use cman_types::Prng;
use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    thread::{JoinHandle, sleep, spawn},
    time::{Duration, Instant},
};

/// The pause between two attempts to connect.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// How long the thread waits for an event, before it checks whether to send or to stop.
const RECEIVE_MAX: Duration = Duration::from_millis(20);
/// A member that is further behind its schedule skips the missed messages, and sends no burst.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// Counts the sessions of this process, for their numbers.
static SESSIONS: AtomicU64 = AtomicU64::new(1);

/// The load of a member.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Messages a second.
    pub rate: u32,
    /// The length of each message. With `None` it is random, and a few messages are very large.
    pub size: Option<usize>,
}

/// State that the member shares with its thread.
#[derive(Debug, Default)]
struct SharedState {
    sending: AtomicBool,
    should_stop: AtomicBool,
    /// The number of the current session, or 0 while there is no connection.
    session: AtomicU64,
    /// Events of this session: messages, changes of the group, views.
    seen: AtomicUsize,
    /// Own messages that did not come back.
    unconfirmed: AtomicU64,
    /// Members of the group as it sees it.
    group_size: AtomicUsize,
}

/// All sessions of a member, and the connection of the last one.
pub type SessionHistory = (Vec<Session>, Option<Groups>);

/// A member on a node.
#[derive(Debug)]
pub struct Member {
    shared: Arc<SharedState>,
    thread: Option<JoinHandle<SessionHistory>>,
}

/// The data of the thread.
struct Worker {
    run_dir: PathBuf,
    group: GroupName,
    load: Load,
    random: Prng,
    shared: Arc<SharedState>,
}

impl Member {
    /// Starts a member that joins `group` through the daemon of `node`, and begins to send.
    pub fn start(node: &Node, group: &str, load: Load, seed: u64) -> Result<Self> {
        Self::start_in(node.run_dir(), group, load, seed)
    }

    /// Like [`Self::start`], for the daemon that uses `run_dir`.
    pub fn start_in(run_dir: PathBuf, group: &str, load: Load, seed: u64) -> Result<Self> {
        let shared = Arc::new(SharedState::default());
        shared.sending.store(true, Ordering::Relaxed);
        let mut worker = Worker {
            run_dir,
            group: GroupName::new(group.as_bytes())?,
            load,
            random: Prng::new(seed),
            shared: Arc::clone(&shared),
        };
        Ok(Self { shared, thread: Some(spawn(move || worker.run())) })
    }

    /// Starts or stops sending. The member continues to receive.
    pub fn send(&self, sending: bool) {
        self.shared.sending.store(sending, Ordering::Relaxed);
    }

    /// Whether it is connected and all its messages have come back.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.session() != 0 && self.shared.unconfirmed.load(Ordering::Relaxed) == 0
    }

    /// Returns the number of its current session, or 0 while it has no connection.
    #[must_use]
    pub fn session(&self) -> u64 {
        self.shared.session.load(Ordering::Relaxed)
    }

    /// The number of events in its present session: messages, changes of the group, views.
    #[must_use]
    pub fn seen(&self) -> usize {
        self.shared.seen.load(Ordering::Relaxed)
    }

    /// Returns how many members the group has, as far as this one knows.
    #[must_use]
    pub fn group_size(&self) -> usize {
        self.shared.group_size.load(Ordering::Relaxed)
    }

    /// Tells the thread to stop. The connection stays open, so the member stays in the group.
    pub fn end(&self) {
        self.shared.should_stop.store(true, Ordering::Relaxed);
    }

    /// Stops the member and returns its sessions. It leaves the group when the returned connection
    /// is dropped.
    pub fn finish(mut self) -> Result<SessionHistory> {
        self.end();
        let Some(thread) = self.thread.take() else { return Ok(SessionHistory::default()) };
        thread.join().or_else(|_| bail!("a member panicked"))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // The thread ends soon unless its daemon is stopped, so dropping does not wait for it.
        self.end();
    }
}

impl Worker {
    fn run(&mut self) -> SessionHistory {
        let mut sessions = Vec::new();
        let mut last_connection = None;
        while !self.should_stop() {
            let number = SESSIONS.fetch_add(1, Ordering::Relaxed);
            // Each session claims another pid, because the previous one may still be in the group.
            let pid = u32::try_from(number).unwrap_or(u32::MAX);
            let Ok(mut groups) = Groups::open_as(&self.run_dir, "resident", pid) else {
                sleep(RETRY_AFTER);
                continue;
            };

            let mut session = Session::new(number, groups.own_process());
            self.shared.unconfirmed.store(0, Ordering::Relaxed);
            self.shared.seen.store(0, Ordering::Relaxed);
            self.shared.group_size.store(0, Ordering::Relaxed);
            self.shared.session.store(number, Ordering::Relaxed);

            session.ended =
                self.run_session(&mut session, &mut groups).err().map(|error| format!("{error:#}"));
            self.shared.session.store(0, Ordering::Relaxed);
            sessions.push(session);
            last_connection = Some(groups);
        }
        (sessions, last_connection)
    }

    fn should_stop(&self) -> bool {
        self.shared.should_stop.load(Ordering::Relaxed)
    }

    /// Sends and receives until the member is told to stop, or the connection fails.
    fn run_session(&mut self, session: &mut Session, groups: &mut Groups) -> Result<()> {
        // Subscribe to the cluster's views (its lists of nodes) first, so that the session has a
        // view before the first change of the group.
        groups.subscribe()?;
        groups.join(&self.group)?;

        let interval = Duration::from_secs(1) / self.load.rate.max(1);
        let mut due = Instant::now();
        while !self.should_stop() {
            let now = Instant::now();
            // Send only after the own join has arrived, so that every message must come back.
            let may_send = self.shared.sending.load(Ordering::Relaxed)
                && self.shared.group_size.load(Ordering::Relaxed) > 0;
            if may_send && now >= due {
                let message = session.next_message(self.next_length());
                let safe_delivery = false;
                groups.send(&self.group, &message, safe_delivery)?;
                groups.flush()?;
                due = if now > due + CATCH_UP_MAX { now } else { due } + interval;
            }

            let timeout =
                if may_send { due.saturating_duration_since(Instant::now()) } else { RECEIVE_MAX };
            if let Some(incoming) = groups.receive(Some(timeout.min(RECEIVE_MAX)))? {
                self.record(session, incoming)?;
            }
            self.shared.unconfirmed.store(groups.unconfirmed(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the length of the next message. Of the random lengths, most fit into one datagram,
    /// some need several, and a few need hundreds.
    fn next_length(&mut self) -> usize {
        self.load.size.unwrap_or_else(|| match self.random.below(500) {
            0 => 512 << 10,
            1..10 => 64 << 10,
            10..100 => self.random.index(8 << 10),
            _ => self.random.index(1024),
        })
    }

    fn record(&self, session: &mut Session, incoming: Incoming) -> Result<()> {
        match incoming {
            Incoming::Cluster(event) => match event.event {
                Event::View(view) => session.record(Seen::view(view)),
                Event::Shutdown(shutdown) => bail!("the daemon ends: {}", shutdown.text),
                _ => {}
            },
            Incoming::Group(GroupEvent::Config(config)) => {
                self.shared.group_size.store(config.members.len(), Ordering::Relaxed);
                session.record(Seen::change(config));
            }
            Incoming::Group(GroupEvent::Message(message)) => {
                session.record(Seen::message(&message)?);
            }
            Incoming::Group(GroupEvent::Refused(_)) => session.refused += 1,
        }
        self.shared.seen.store(session.seen.len(), Ordering::Relaxed);
        Ok(())
    }
}
