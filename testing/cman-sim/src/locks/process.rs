//! A simulated process that talks to the daemon of its host about locks. It can freeze, be killed
//! and start again, and it reconnects when the daemon has restarted.

use cman_node::Session;
use cman_replicated::{LockEvent, LockRequest, locks::Grant};
use cman_types::MemberId;
use std::collections::VecDeque;

use crate::{clock::Real, world::World};

/// Each connection gets a new session id. Each process of a host has a range of this many ids.
const SESSIONS: u64 = 1 << 32;

#[derive(Debug)]
pub(super) struct Process {
    pub(super) host: usize,
    /// When the process starts again. `None` while it is alive.
    starts_at: Option<Real>,
    pub(super) frozen_until: Real,
    session: Session,
    /// The daemon to which it is connected.
    daemon: Option<MemberId>,
    /// The daemon that has not noticed yet that the process was killed.
    unaware_daemon: Option<MemberId>,
    pub(super) inbox: Vec<LockEvent>,
    outbox: VecDeque<LockRequest>,
}

impl Process {
    /// `index` distinguishes the processes of one host. The process starts at once.
    pub(super) const fn new(host: usize, index: usize) -> Self {
        Self {
            host,
            starts_at: Some(0),
            frozen_until: 0,
            session: Session(SESSIONS * (index as u64 + 1)),
            daemon: None,
            unaware_daemon: None,
            inbox: Vec::new(),
            outbox: VecDeque::new(),
        }
    }

    /// Kills the process, which starts again at `until`.
    pub(super) fn kill(&mut self, until: Real) {
        self.unaware_daemon = self.daemon.take().or(self.unaware_daemon);
        self.starts_at = Some(until);
        self.frozen_until = 0;
        self.inbox.clear();
    }

    /// Starts the process if that is due. Returns whether it has started just now.
    pub(super) fn start(&mut self, now: Real) -> bool {
        self.starts_at.take_if(|at| *at <= now).is_some()
    }

    pub(super) const fn runs(&self, now: Real) -> bool {
        self.starts_at.is_none() && now >= self.frozen_until
    }

    /// Whether the daemon has yet to notice that an earlier process was killed.
    pub(super) const fn has_unaware_daemon(&self) -> bool {
        self.unaware_daemon.is_some()
    }

    pub(super) fn is_frozen(&self, now: Real) -> bool {
        self.starts_at.is_none() && now < self.frozen_until
    }

    pub(super) const fn is_connected(&self) -> bool {
        self.daemon.is_some()
    }

    pub(super) fn session(&self) -> Option<Session> {
        if self.is_connected() { Some(self.session) } else { None }
    }

    /// Whether the process is connected with this session.
    pub(super) fn has(&self, session: Session) -> bool {
        self.session() == Some(session)
    }

    /// Returns whether its daemon has ended since the last call.
    pub(super) fn notice_end(&mut self, world: &World) -> bool {
        self.daemon.take_if(|daemon| world.hosts[self.host].me() != Some(*daemon)).is_some()
    }

    /// Connects to the daemon, unless the process is connected, the daemon is stalled, or the
    /// daemon has yet to notice the end of the previous connection. Returns whether there is a new
    /// connection.
    pub(super) fn connect(&mut self, world: &World) -> bool {
        if self.daemon.or(self.unaware_daemon).is_some() || world.is_stalled(self.host) {
            return false;
        }

        self.daemon = world.hosts[self.host].me();
        self.session = Session(self.session.0 + 1);
        self.inbox.clear();
        self.outbox.clear();
        self.is_connected()
    }

    pub(super) fn send(&mut self, request: LockRequest) {
        self.outbox.push_back(request);
    }

    /// Lets the daemon read from the connection. It finds the connection closed if the process was
    /// killed, and otherwise finds the requests.
    pub(super) fn flush(&mut self, world: &mut World) {
        let has_nothing_to_read = self.outbox.is_empty() && self.unaware_daemon.is_none();
        if has_nothing_to_read || world.is_stalled(self.host) {
            return;
        }

        let daemon = world.hosts[self.host].me();
        if self.unaware_daemon.take().is_some_and(|unaware_daemon| Some(unaware_daemon) == daemon) {
            world.close_client(self.host, self.session);
        }

        while self.daemon == daemon
            && let Some(request) = self.outbox.front()
        {
            // A move that is refused is dropped. Any other request is refused only while the
            // daemon's queue is full, and is sent again later.
            let is_move = matches!(request, LockRequest::Move { .. });
            if !world.client_request(self.host, self.session, request.clone()) && !is_move {
                break;
            }
            self.outbox.pop_front();
        }
    }

    /// Whether the grant of a lock is still valid. That requires the same daemon, and the same
    /// *tenure*, or uninterrupted stretch of quorum. A real client reads that from memory that it
    /// shares with the daemon (LK-03).
    pub(super) fn holds(&self, world: &World, grant: &Grant) -> bool {
        let host = &world.hosts[self.host];
        let running = host.running.as_ref().filter(|daemon| Some(daemon.me) == self.daemon);
        host.claims_quorum(world.now)
            && running.is_some_and(|daemon| daemon.node.tenure() == Some(grant.tenure))
    }
}
