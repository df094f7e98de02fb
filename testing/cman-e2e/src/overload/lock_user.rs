//! A client that uses cluster locks while other programs overload the cluster.
//!
//! It holds one lock throughout, which it must not lose. It also keeps taking and releasing a
//! second lock that nobody else wants, to measure how long that takes.

use super::STEP_TIMEOUT;
use crate::node::Node;
use anyhow::{Context, Result};
use cman_client::{Lock, locks::LockName};
use std::{
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

/// The time between two requests for the free lock.
const PAUSE: Duration = Duration::from_millis(100);

/// The user of locks on one node.
pub(super) struct LockUser {
    run_dir: PathBuf,
    held: Lock,
    free: LockName,
}

/// The result of [`LockUser::run`].
pub(super) struct LockReport {
    pub(super) longest_wait: Duration,
    pub(super) has_lost_lock: bool,
}

impl LockUser {
    /// Takes the lock that is held throughout.
    pub(super) fn start(node: &Node) -> Result<Self> {
        let name = |prefix| LockName::new(format!("{prefix}{}", node.number()));
        let run_dir = node.run_dir();
        let held = Lock::acquire_within(&run_dir, &name("held")?, STEP_TIMEOUT)?;
        Ok(Self {
            run_dir,
            held: held.context("a free lock was not granted")?,
            free: name("free")?,
        })
    }

    /// Takes and releases the free lock repeatedly, for the time `span`.
    pub(super) fn run(self, span: Duration) -> Result<LockReport> {
        let end = Instant::now() + span;
        let mut longest_wait = Duration::ZERO;
        while Instant::now() < end {
            let requested_at = Instant::now();
            let lock = Lock::acquire_within(&self.run_dir, &self.free, STEP_TIMEOUT)?;
            longest_wait = longest_wait.max(requested_at.elapsed());
            lock.context("a free lock was not granted")?.release()?;
            sleep(PAUSE);
        }
        Ok(LockReport { longest_wait, has_lost_lock: !self.held.is_held() })
    }
}
