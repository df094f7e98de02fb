//! `cman lock ctdb`: the cluster mutex helper for Samba's CTDB.
//!
//! CTDB elects its leader with a lock, and starts a helper program to take it. The helper prints
//! one character that tells whether it has got the lock, and keeps running for as long as it holds
//! it. CTDB treats the exit of the helper as the loss of the lock, and sends SIGTERM to release it.

use super::{
    cannot,
    held_lock::{HeldLock, Miss},
    run::describe_hindrance,
};
use crate::ui::{Common, output};
use cman_client::{
    connection::REPLY_TIMEOUT,
    locks::{Hindrance, LockName, LockTerms},
};
use cman_io::clock;
use cman_tool_support::{FAILED, Failure};
use cman_types::Instant;
use rustix::process::{Signal, getppid, set_parent_process_death_signal};
use std::process;

// The answers that CTDB expects on standard output.
const HELD: &str = "0";
const BUSY: &str = "1";
const ERROR: &str = "3";

/// Tries to get the lock, answers CTDB, and holds the lock until it is lost or CTDB releases it.
pub(crate) fn run(common: &Common, name: &LockName) -> Result<(), Failure> {
    match obtain(common, name) {
        Ok(Ok(lock)) => hold(lock, name),
        Ok(Err(hindrance)) => {
            // It is normal that another node holds the lock. Only other reasons are worth logging.
            if !matches!(hindrance, Hindrance::Held(_)) {
                output::remark(&format!(
                    "The lock {name} is not free: {}.",
                    describe_hindrance(common, &hindrance)
                ));
            }
            output::text(BUSY).and(Err(Failure::silent(FAILED)))
        }
        Err(failure) => {
            output::failure(&failure, false);
            output::text(ERROR).and(Err(Failure::silent(FAILED)))
        }
    }
}

/// Tries to get the lock without waiting for it. A [`Hindrance`] tells why it is not available.
fn obtain(common: &Common, name: &LockName) -> Result<Result<HeldLock, Hindrance>, Failure> {
    // The lock must not outlive CTDB, so the kernel is asked for a signal when the parent ends. If
    // the parent has changed by then, CTDB has ended too early for that signal. If CTDB has ended
    // even before the first `getppid`, that goes unnoticed here, but then writing the answer fails.
    let parent = getppid();
    set_parent_process_death_signal(Some(Signal::TERM))
        .map_err(|error| cannot("watch the parent process")(error.into()))?;
    if getppid() != parent {
        return Err(Failure::new("CTDB has ended.", ""));
    }

    let note = format!("CTDB, process {}", process::id());
    let terms = LockTerms { is_try: true, note, ..LockTerms::new(name.clone()) };
    // Unlike a command of `cman run`, CTDB may take its lock on a drained node.
    let admission = None;
    match HeldLock::obtain(&common.run_dir, &terms, admission, clock::now() + REPLY_TIMEOUT)? {
        Ok(lock) => Ok(Ok(lock)),
        Err(Miss::Busy(hindrance)) => Ok(Err(hindrance)),
        Err(_) => Err(Failure::new("The cluster daemon did not answer.", "Its log says why.")),
    }
}

fn hold(mut lock: HeldLock, name: &LockName) -> Result<(), Failure> {
    if let Err(failure) = output::text(HELD) {
        lock.release();
        return Err(failure);
    }

    // This returns when a signal arrives, or when the lock ends. `check` tells which it was.
    super::holding::keep(&mut lock, Instant::FAR);
    if lock.check().is_some() {
        // CTDB acts as the leader until it notices that this process has exited. A release would
        // let the next leader start at once, so the lock is only dropped, which makes the next
        // leader wait.
        drop(lock);
        return Err(Failure::new(format!("This node no longer holds the lock {name}."), ""));
    }
    lock.release();
    Ok(())
}
