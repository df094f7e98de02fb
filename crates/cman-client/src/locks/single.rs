//! One request on a connection of its own: what the blocking and the asynchronous lock share.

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

#[derive(Debug)]
pub(super) struct Single {
    pub(super) session: LockSession,
    id: RequestId,
    pub(super) grant: Option<Grant>,
    end: Option<LockEnd>,
    is_released: bool,
}

impl Single {
    pub(super) fn request(run_dir: &Path, name: &LockName, is_try: bool) -> Result<Self, Error> {
        let program = program_name();
        let mut session = LockSession::open(run_dir, Socket::Public, &program)?;
        let note = format!("{program}, process {}", std::process::id());
        let id = session.request(LockTerms { is_try, note, ..LockTerms::new(name.clone()) })?;
        Ok(Self { session, id, grant: None, end: None, is_released: false })
    }

    /// Waits for the answer to the request; `None` if none came in time.
    pub(super) fn answer(
        &mut self,
        patience: Option<Duration>,
    ) -> Result<Option<Result<(), Hindrance>>, Error> {
        match self.session.next_event(patience)?.map(|event| event.change) {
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

    /// Waits at most `patience` for an event, and returns whether the work has to end.
    pub(super) fn end(&mut self, patience: Duration) -> Option<LockEnd> {
        let patience = if self.end.is_some() { Duration::ZERO } else { patience };
        match self.session.next_event(Some(patience)).map(|it| it.map(|event| event.change)) {
            Ok(None) if self.is_held() => {}
            Ok(Some(LockChange::Revoked)) if self.end.is_none() => {
                self.end = Some(LockEnd::Revoked)
            }
            _ => self.end = Some(LockEnd::Lost),
        }
        self.end
    }

    /// How long the lock is held unless the daemon extends the lease or sends an event.
    pub(super) fn time_left(&self) -> Duration {
        self.session.lease_end().map_or(Duration::ZERO, |end| end.since(clock::now()))
    }

    pub(super) fn release(&mut self) -> Result<(), Error> {
        self.is_released = true;
        self.session.release(self.id)
    }

    /// Waits at most `patience` for each event, and returns whether the release is complete.
    pub(super) fn is_release_complete(&mut self, patience: Duration) -> Result<bool, Error> {
        while let Some(event) = self.session.next_event(Some(patience))? {
            if event.change == LockChange::Released {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Drop for Single {
    fn drop(&mut self) {
        if !self.is_released {
            // Without it the successor only waits longer.
            let _closed = self.release();
        }
    }
}
