//! Tracks one request for a lock, on a connection of its own, from the grant to the release.
//!
//! The blocking lock and the asynchronous lock are both built on this, and differ only in how they
//! wait.

use super::{Grant, Hindrance, LockChange, LockName, LockSession, LockTerms, RequestId};
use crate::{connection::Socket, environment::program_name, error::Error};
use cman_io::clock;
use std::{path::Path, time::Duration};

/// Why a holder has to end its work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockEnd {
    /// The node is about to leave, or an operator moves the lock. It is still held.
    Revoked,
    /// The node has lost its quorum, or its daemon has ended.
    Lost,
}

/// What a request does if the lock cannot be granted now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum IfBusy {
    Wait,
    GiveUp,
}

#[derive(Debug)]
pub(super) struct SingleRequest {
    pub(super) session: LockSession,
    id: RequestId,
    pub(super) grant: Option<Grant>,
    end: Option<LockEnd>,
    is_released: bool,
}

impl SingleRequest {
    pub(super) fn request(run_dir: &Path, name: &LockName, if_busy: IfBusy) -> Result<Self, Error> {
        let program = program_name();
        let mut session = LockSession::open(run_dir, Socket::Public, &program)?;
        let note = format!("{program}, process {}", std::process::id());
        let is_try = if_busy == IfBusy::GiveUp;
        let id = session.request(LockTerms { is_try, note, ..LockTerms::new(name.clone()) })?;
        Ok(Self { session, id, grant: None, end: None, is_released: false })
    }

    /// Waits for the daemon to grant the lock, or to say why it is busy. Returns `None` on timeout.
    pub(super) fn answer(
        &mut self,
        timeout: Option<Duration>,
    ) -> Result<Option<Result<(), Hindrance>>, Error> {
        match self.session.next_event(timeout)?.map(|event| event.change) {
            None => Ok(None),
            Some(LockChange::Granted(grant)) => {
                self.grant = Some(grant);
                Ok(Some(Ok(())))
            }
            Some(LockChange::Busy(hindrance)) => Ok(Some(Err(hindrance))),
            Some(LockChange::Refused(error)) => Err(Error::Refused(error)),
            Some(_) => Err(Error::Unexpected),
        }
    }

    pub(super) fn is_held(&self) -> bool {
        self.grant.is_some_and(|grant| self.session.held_at(&grant).is_some())
    }

    /// Waits at most `timeout` for an event. Returns the reason if the holder has to stop its work.
    pub(super) fn check_for_end(&mut self, timeout: Duration) -> Option<LockEnd> {
        // Once the lock is revoked, do not wait any more, but still notice if it is lost.
        let timeout = if self.end.is_some() { Duration::ZERO } else { timeout };
        match self.session.next_event(Some(timeout)) {
            Ok(None) if self.is_held() => {}
            Ok(Some(event)) if event.change == LockChange::Revoked && self.end.is_none() => {
                self.end = Some(LockEnd::Revoked)
            }
            _ => self.end = Some(LockEnd::Lost),
        }
        self.end
    }

    /// The time until the node's quorum lease expires, and the lock with it, unless it is renewed.
    pub(super) fn lease_left(&self) -> Duration {
        self.session.lease_end().map_or(Duration::ZERO, |end| end.since(clock::now()))
    }

    pub(super) fn release(&mut self) -> Result<(), Error> {
        self.is_released = true;
        self.session.release(self.id)
    }

    /// Waits at most `timeout` for each event, and returns whether the release is complete.
    pub(super) fn is_release_complete(&mut self, timeout: Duration) -> Result<bool, Error> {
        while let Some(event) = self.session.next_event(Some(timeout))? {
            if event.change == LockChange::Released {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Drop for SingleRequest {
    fn drop(&mut self) {
        if !self.is_released {
            // If this fails, the only harm is that the next holder has to wait longer.
            let _closed = self.release();
        }
    }
}
