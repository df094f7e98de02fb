//! A process that talks to the daemon of its host about locks. It can freeze, and be killed.

use cman_node::Session;
use cman_replicated::{LockEvent, LockRequest, locks::Grant};
use cman_types::MemberId;
use std::collections::VecDeque;

use crate::{clock::Real, world::World};

/// Each process of a host has this many sessions for itself.
const SESSIONS: u64 = 1 << 32;

#[derive(Debug)]
pub(super) struct Process {
    pub(super) host: usize,
    /// While it is dead: when it starts again.
    starts_at: Option<Real>,
    pub(super) frozen_until: Real,
    session: Session,
    daemon: Option<MemberId>,
    /// A daemon that has not read the end of the connection yet.
    unaware: Option<MemberId>,
    pub(super) inbox: Vec<LockEvent>,
    outbox: VecDeque<LockRequest>,
}

impl Process {
    pub(super) const fn new(host: usize, index: usize) -> Self {
        Self {
            host,
            starts_at: Some(0),
            frozen_until: 0,
            session: Session(SESSIONS * (index as u64 + 1)),
            daemon: None,
            unaware: None,
            inbox: Vec::new(),
            outbox: VecDeque::new(),
        }
    }

    pub(super) fn kill(&mut self, until: Real) {
        self.unaware = self.daemon.take().or(self.unaware);
        (self.starts_at, self.frozen_until) = (Some(until), 0);
        self.inbox.clear();
    }

    /// Returns whether it starts just now.
    pub(super) fn start(&mut self, now: Real) -> bool {
        self.starts_at.take_if(|at| *at <= now).is_some()
    }

    pub(super) const fn runs(&self, now: Real) -> bool {
        self.starts_at.is_none() && now >= self.frozen_until
    }

    pub(super) fn is_frozen(&self, now: Real) -> bool {
        self.starts_at.is_none() && now < self.frozen_until
    }

    pub(super) const fn is_connected(&self) -> bool {
        self.daemon.is_some()
    }

    pub(super) fn session(&self) -> Option<Session> {
        self.is_connected().then_some(self.session)
    }

    pub(super) fn has(&self, session: Session) -> bool {
        self.session() == Some(session)
    }

    /// Returns whether its daemon has ended since the last call.
    pub(super) fn notice_end(&mut self, world: &World) -> bool {
        self.daemon.take_if(|it| world.hosts[self.host].me() != Some(*it)).is_some()
    }

    /// Returns whether it has a new connection.
    pub(super) fn connect(&mut self, world: &World) -> bool {
        if self.daemon.or(self.unaware).is_some() || world.is_stalled(self.host) {
            return false;
        }
        (self.daemon, self.session) = (world.hosts[self.host].me(), Session(self.session.0 + 1));
        self.inbox.clear();
        self.outbox.clear();
        self.is_connected()
    }

    pub(super) fn send(&mut self, request: LockRequest) {
        self.outbox.push_back(request);
    }

    /// The daemon reads the connection.
    pub(super) fn flush(&mut self, world: &mut World) {
        if self.outbox.is_empty() && self.unaware.is_none() || world.is_stalled(self.host) {
            return;
        }
        let daemon = world.hosts[self.host].me();
        if self.unaware.take().is_some_and(|it| Some(it) == daemon) {
            world.close_client(self.host, self.session);
        }
        while let Some(request) = self.outbox.front().filter(|_| self.daemon == daemon) {
            // A move can be refused for good. All other requests only wait for room.
            let is_final = matches!(request, LockRequest::Move { .. });
            if !world.client_request(self.host, self.session, request.clone()) && !is_final {
                break;
            }
            self.outbox.pop_front();
        }
    }

    /// What the lease page and the connection show (LK-03).
    pub(super) fn holds(&self, world: &World, grant: &Grant) -> bool {
        let host = &world.hosts[self.host];
        let running = host.running.as_ref().filter(|it| Some(it.me) == self.daemon);
        host.claims_quorum(world.now)
            && running.is_some_and(|it| it.node.tenure() == Some(grant.tenure))
    }
}
