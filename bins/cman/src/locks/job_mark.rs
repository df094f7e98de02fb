//! Tells the jobs of `cman run` from the other requests in the table of locks.
//!
//! The mark is encoded in the note, which daemons of all releases pass on.

use cman_client::locks::ListedLock;
use std::env;

/// The variable in which a job gets its token.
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

/// The token of the job that has started this process.
pub(crate) fn enclosing_token() -> Option<u64> {
    env::var(TOKEN_VARIABLE).ok()?.parse().ok()
}
