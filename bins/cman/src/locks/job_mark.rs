//! Lets other commands recognize the locks of jobs, which are the commands of `cman run`.
//!
//! Draining a node, for example, waits for its jobs to finish, but not for other holders of locks.
//! Each request for a lock has a *note*, a free text that all nodes can read. A job marks its
//! request with a prefix in that note, because daemons of all releases pass notes on unchanged.

use cman_client::locks::ListedLock;
use std::env;

/// The environment variable in which a job gets the fencing token of its lock, a number that is
/// greater for each new holder.
pub(super) const TOKEN_VARIABLE: &str = "CMAN_LOCK_TOKEN";

const MARK: &str = "[job] ";

/// The content of the note of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockNote<'a> {
    /// Whether the request is for a job that has not ended.
    pub(crate) is_job: bool,
    /// The text for operators.
    pub(crate) text: &'a str,
}

impl<'a> LockNote<'a> {
    pub(crate) fn of(request: &'a ListedLock) -> Self {
        let text = request.terms.note.strip_prefix(MARK);
        Self { is_job: text.is_some(), text: text.unwrap_or(&request.terms.note) }
    }

    pub(super) fn encode(self) -> String {
        [if self.is_job { MARK } else { "" }, self.text].concat()
    }
}

/// If this process was started by a job, returns the fencing token of that job's lock.
pub(crate) fn enclosing_token() -> Option<u64> {
    env::var(TOKEN_VARIABLE).ok()?.parse().ok()
}
