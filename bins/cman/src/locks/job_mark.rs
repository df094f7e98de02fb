//! Lets other commands recognize the locks of jobs, which are the commands of `cman run`.
//!
//! Draining a node, for example, waits for its jobs to finish, but not for other holders of locks.

use cman_client::locks::ListedLock;
use cman_reports::{Content, Topic};
use serde::{Deserialize, Serialize};
use std::env;

/// The environment variable in which a job gets the fencing token of its lock, a number that is
/// greater for each new holder.
pub(super) const TOKEN_VARIABLE: &str = "CMAN_LOCK_TOKEN";

/// The payload of a job's request, until the job has ended.
#[derive(Serialize, Deserialize)]
pub(super) struct JobMark;

impl Content for JobMark {
    const TOPIC: Topic = Topic::Job;
}

/// Whether the request is for a job that has not ended.
pub(crate) fn is_job(request: &ListedLock) -> bool {
    JobMark::of(&request.terms).is_some()
}

/// If this process was started by a job, returns the fencing token of that job's lock.
pub(crate) fn enclosing_token() -> Option<u64> {
    env::var(TOKEN_VARIABLE).ok()?.parse().ok()
}
