//! A member on a node, in its own thread. When its connection ends it starts a new session.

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

/// The pause before a daemon that is not there is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// How long it listens before it looks whether something else is to be done.
const RECEIVE_MAX: Duration = Duration::from_millis(20);
/// A member that is so late was stopped, and does not send all missed messages at once.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// Counts the sessions of this process, for their numbers.
static SESSIONS: AtomicU64 = AtomicU64::new(1);

/// The load of a member.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Messages a second.
    pub rate: u32,
    /// Length of each; `None` for all lengths, few of them large.
    pub size: Option<usize>,
}

/// State that the member shares with its thread.
#[derive(Debug, Default)]
struct SharedState {
    sending: AtomicBool,
    over: AtomicBool,
    /// The number of its present session; 0 without.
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
    /// One that joins this group on this node and begins to send.
    ///
    /// # Errors
    /// When there cannot be a group of this name.
    pub fn start(node: &Node, group: &str, load: Load, seed: u64) -> Result<Self> {
        Self::start_in(node.run_dir(), group, load, seed)
    }

    /// The same with the daemon that has this run directory.
    ///
    /// # Errors
    /// When there cannot be a group of this name.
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
        Ok(Self { shared, thread: Some(spawn(move || worker.work())) })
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

    /// The number of its present session; 0 without.
    #[must_use]
    pub fn session(&self) -> u64 {
        self.shared.session.load(Ordering::Relaxed)
    }

    /// The number of events in its present session: messages, changes of the group, views.
    #[must_use]
    pub fn seen(&self) -> usize {
        self.shared.seen.load(Ordering::Relaxed)
    }

    /// Members of the group as it sees it.
    #[must_use]
    pub fn group_size(&self) -> usize {
        self.shared.group_size.load(Ordering::Relaxed)
    }

    /// It sees nothing more. Its connection lasts.
    pub fn end(&self) {
        self.shared.over.store(true, Ordering::Relaxed);
    }

    /// Stops the member and returns its sessions. The others receive its departure when the
    /// connection is dropped.
    ///
    /// # Errors
    /// When it panicked.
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
    fn work(&mut self) -> SessionHistory {
        let (mut sessions, mut last) = (Vec::new(), None);
        while !self.is_over() {
            let number = SESSIONS.fetch_add(1, Ordering::Relaxed);
            // Another process each time, so that no earlier one is in its way.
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
                self.live(&mut session, &mut groups).err().map(|error| format!("{error:#}"));
            self.shared.session.store(0, Ordering::Relaxed);
            sessions.push(session);
            last = Some(groups);
        }
        (sessions, last)
    }

    fn is_over(&self) -> bool {
        self.shared.over.load(Ordering::Relaxed)
    }

    fn live(&mut self, session: &mut Session, groups: &mut Groups) -> Result<()> {
        // The view first, so that every change of the group is seen in a view.
        groups.subscribe()?;
        groups.join(&self.group)?;
        let pause = Duration::from_secs(1) / self.load.rate.max(1);
        let mut due = Instant::now();
        while !self.is_over() {
            let now = Instant::now();
            // Sending begins when the join has come, so that all of it must come back.
            let may = self.shared.sending.load(Ordering::Relaxed)
                && self.shared.group_size.load(Ordering::Relaxed) > 0;
            if may && now >= due {
                let message = session.next_message(self.length());
                groups.send(&self.group, &message, false)?;
                groups.flush()?;
                due = if now > due + CATCH_UP_MAX { now } else { due } + pause;
            }
            let left =
                if may { due.saturating_duration_since(Instant::now()) } else { RECEIVE_MAX };
            if let Some(incoming) = groups.receive(Some(left.min(RECEIVE_MAX)))? {
                self.take(session, incoming)?;
            }
            self.shared.unconfirmed.store(groups.unconfirmed(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Many short ones, some that take several datagrams, and a few that take hundreds.
    fn length(&mut self) -> usize {
        self.load.size.unwrap_or_else(|| match self.random.below(500) {
            0 => 512 << 10,
            1..10 => 64 << 10,
            10..100 => self.random.index(8 << 10),
            _ => self.random.index(1024),
        })
    }

    fn take(&self, session: &mut Session, incoming: Incoming) -> Result<()> {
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
