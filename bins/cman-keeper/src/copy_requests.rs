//! The lock requests for this node's *copy* of a service's replicated data.
//!
//! The decisions are made in [`cman_service::copies`]. There are two kinds of requests: for the
//! *copy locks*, by which a node proves that its copy has missed no write, and for the *report*,
//! which only publishes the state of the copy to the other nodes.

use crate::bulletin::Bulletin;
use cman_client::{
    LockSession,
    locks::{LockChange, LockEvent, RequestId},
};
use cman_service::copies::{CopyAction, CopyInput, CopyLock};
use std::collections::BTreeMap;

/// The requests of one service on the present connection to the daemon.
#[derive(Debug, Default)]
pub(crate) struct CopyRequests {
    locks: BTreeMap<CopyLock, RequestId>,
    report: Bulletin,
}

impl CopyRequests {
    /// Translates a lock event for the state machine. `None` if it is not about a copy lock.
    pub(crate) fn input_for(&self, event: &LockEvent) -> Option<CopyInput> {
        let (&lock, _) = self.locks.iter().find(|(_, id)| **id == event.id)?;
        Some(match event.change {
            LockChange::Granted(grant) => CopyInput::Granted(lock, grant.token),
            _ => CopyInput::Ended(lock),
        })
    }

    /// Carries out an action. Errors of the session are ignored here, because the main loop gets
    /// them again when it reads the next event.
    pub(crate) fn perform(&mut self, action: CopyAction, session: &mut LockSession) {
        match action {
            CopyAction::Request(lock, terms) => {
                if let Ok(id) = session.request(terms) {
                    self.locks.insert(lock, id);
                }
            }
            CopyAction::Release(lock) => {
                if let Some(id) = self.locks.remove(&lock) {
                    drop(session.release(id));
                }
            }
            CopyAction::Publish(terms) => self.report.replace(session, terms),
        }
    }
}
