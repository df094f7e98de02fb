//! Lets other commands recognize the locks of jobs, which are the commands of `cman run`.
//!
//! Draining a node, for example, waits for its jobs to finish, but not for other holders of locks.

use cman_client::locks::ListedLock;
use cman_reports::{Content, JobMark};
use std::env;

/// The environment variable in which a job gets the fencing token of its lock, a number that is
/// greater for each new holder.
pub(super) const TOKEN_VARIABLE: &str = "CMAN_LOCK_TOKEN";

/// Whether the request is for a job that has not ended.
pub(crate) fn is_job(request: &ListedLock) -> bool {
    matches!(JobMark::of(&request.terms), Some(JobMark::Waiting | JobMark::Running))
}

/// If this process was started by a job, returns the fencing token of that job's lock.
pub(crate) fn enclosing_token() -> Option<u64> {
    env::var(TOKEN_VARIABLE).ok()?.parse().ok()
}
