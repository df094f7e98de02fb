//! A message in the table of locks that the keeper keeps up to date, such as the warnings about a
//! service. Every node can read it, and it disappears with the keeper.

use cman_client::{
    LockSession,
    locks::{LockTerms, RequestId},
};

#[derive(Debug, Default)]
pub(crate) struct Bulletin(Option<RequestId>);

impl Bulletin {
    /// Replaces the message, or withdraws it. The new request is made before the old one is
    /// released, so that readers never see a gap. Errors of the session are ignored here, because
    /// reading its next event reports them again.
    pub(crate) fn replace(&mut self, session: &mut LockSession, message: Option<LockTerms>) {
        let new = message.and_then(|terms| session.request(terms).ok());
        if let Some(old) = std::mem::replace(&mut self.0, new) {
            drop(session.release(old));
        }
    }
}
