//! This node's copy of a service's data, as the state machine of the service sees it. DRBD and
//! PostgreSQL each have a state machine of their own behind it.

use super::{CopyInput, CopyLocks, Pair};
use crate::{Action, Work, drbd, postgresql};
use cman_types::Instant;
use core::time::Duration;

/// What a [`Replica`] has to know about its service.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ServiceStanding {
    /// Whether the keeper is connected to the cman daemon.
    pub(crate) is_connected: bool,
    /// Whether the configuration assigns the service to this node, even if it is stopped.
    pub(crate) is_assigned: bool,
    /// Whether this node holds the lock of the service itself, which is not a copy lock.
    pub(crate) holds_lock: bool,
    /// Whether the keeper has started units of the service that have not completely stopped yet.
    pub(crate) has_started: bool,
    /// Whether the keeper has started the service, and has not begun to stop it.
    pub(crate) is_active: bool,
    /// Whether the service is stopping because it has failed, or has lost its lock.
    pub(crate) is_stop_urgent: bool,
    pub(crate) is_in_maintenance: bool,
    /// The longest interruption of the network that should have no effect.
    pub(crate) tolerance: Duration,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a service has one, and never moves it")]
pub(crate) enum Replica {
    Drbd(drbd::Replica),
    Postgresql(postgresql::Replica),
}

impl Replica {
    /// `None` if the work has no replicated data.
    pub(crate) fn of(work: &Work) -> Option<Self> {
        match work.drbd() {
            Some(resource) => Some(Self::Drbd(drbd::Replica::new(&work.name, resource))),
            None => {
                work.postgresql().map(|_| Self::Postgresql(postgresql::Replica::new(&work.name)))
            }
        }
    }

    pub(crate) const fn pair(&self) -> Option<&Pair> {
        match self {
            Self::Drbd(drbd) => drbd.locks.pair(),
            Self::Postgresql(postgresql) => postgresql.locks.pair(),
        }
    }

    pub(crate) const fn locks(&mut self) -> &mut CopyLocks {
        match self {
            Self::Drbd(drbd) => &mut drbd.locks,
            Self::Postgresql(postgresql) => &mut postgresql.locks,
        }
    }

    pub(crate) fn handle(&mut self, now: Instant, input: &CopyInput, service: ServiceStanding) {
        match self {
            Self::Drbd(drbd) => drbd.on_copy_input(now, input, service),
            Self::Postgresql(postgresql) => postgresql.on_copy_input(now, input),
        }
    }

    /// Returns the actions that are due.
    pub(crate) fn advance(&mut self, now: Instant, service: ServiceStanding) -> Vec<Action> {
        match self {
            Self::Drbd(drbd) => drbd.advance(now, service),
            Self::Postgresql(postgresql) => postgresql.advance(now, service),
        }
    }

    pub(crate) const fn set_wall_clock(&mut self, seconds: u64) {
        match self {
            Self::Drbd(drbd) => drbd.wall_seconds = seconds,
            Self::Postgresql(postgresql) => postgresql.wall_seconds = seconds,
        }
    }

    /// Makes the next start wait for a reading that begins from now on. The copy may have fallen
    /// behind since the last one (DR-06). PostgreSQL checks that later, just before its promotion.
    pub(crate) const fn read_before_start(&mut self) {
        if let Self::Drbd(drbd) = self {
            drbd.read_before_start();
        }
    }

    /// Whether it is too early to decide on a start.
    pub(crate) fn is_start_undecided(&self) -> bool {
        match self {
            Self::Drbd(drbd) => drbd.is_start_undecided(),
            Self::Postgresql(postgresql) => postgresql.is_unread(),
        }
    }

    pub(crate) fn on_start(&mut self) {
        if let Self::Drbd(drbd) = self {
            drbd.on_start();
        }
    }

    /// Why this node cannot start the service with its copy.
    pub(crate) fn obstacle(&self) -> Option<String> {
        match self {
            Self::Drbd(drbd) => drbd.obstacle(),
            Self::Postgresql(postgresql) => postgresql.obstacle(),
        }
    }

    pub(crate) fn warnings(&self, is_active: bool) -> Vec<String> {
        match self {
            Self::Drbd(drbd) => drbd.warnings(is_active).collect(),
            Self::Postgresql(postgresql) => postgresql.warnings(is_active),
        }
    }
}
