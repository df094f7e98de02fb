//! How far a *job*, the command of `cman run`, has got.
//!
//! `cman run` keeps this mark up to date in its request for the job's lock. All members see the
//! same changes of it, and can therefore record each run, even one whose node dies.

use crate::{Content, Topic};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobMark {
    /// The command has not been started yet.
    Waiting,
    Running,
    /// The command has ended with this exit status. The lock may still be kept for a while.
    Ended(u8),
    /// The command was terminated, because the lock was lost or handed over.
    CutShort,
}

impl Content for JobMark {
    const TOPIC: Topic = Topic::Job;
}
