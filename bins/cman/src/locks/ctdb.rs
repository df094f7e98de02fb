//! `cman lock ctdb`: the cluster mutex helper of Samba's CTDB.
//!
//! CTDB reads one character. It takes the end of the helper for the loss of the lock, and sends
//! SIGTERM to release it.

use super::{
    cannot,
    held_lock::{HeldLock, Miss},
    run::named,
};
use crate::{
    submit::Cluster,
    ui::{Common, output},
};
use cman_client::{
    connection::REPLY_TIMEOUT,
    locks::{Hindrance, LockName, LockTerms},
};
use cman_io::clock;
use cman_tool_support::{FAILED, Failure};
use cman_types::Instant;
use rustix::process::{Signal, getppid, set_parent_process_death_signal};
use std::process;

const HELD: &str = "0";
const BUSY: &str = "1";
const ERROR: &str = "3";

pub(crate) fn run(
    common: &Common,
    cluster: impl Fn() -> Cluster,
    name: &LockName,
) -> Result<(), Failure> {
    match obtain(common, cluster, name) {
        Ok(Ok(lock)) => hold(lock, name),
        Ok(Err(why)) => {
            if !matches!(why, Hindrance::Held(_)) {
                output::remark(&format!("The lock {name} is not free: {}.", named(common, &why)));
            }
            output::text(BUSY).and(Err(Failure::silent(FAILED)))
        }
        Err(failure) => {
            output::failure(&failure, false);
            output::text(ERROR).and(Err(Failure::silent(FAILED)))
        }
    }
}

fn obtain(
    common: &Common,
    cluster: impl Fn() -> Cluster,
    name: &LockName,
) -> Result<Result<HeldLock, Hindrance>, Failure> {
    // If the parent has ended before this, nothing reads the answer, and writing it fails.
    let parent = getppid();
    set_parent_process_death_signal(Some(Signal::TERM))
        .map_err(|error| cannot("watch the parent process")(error.into()))?;
    if getppid() != parent {
        return Err(Failure::new("CTDB has ended.", ""));
    }
    let note = format!("CTDB, process {}", process::id());
    let terms = LockTerms { is_try: true, note, ..LockTerms::new(name.clone()) };
    match HeldLock::obtain(&common.run_dir, cluster, &terms, None, clock::now() + REPLY_TIMEOUT)? {
        Ok(lock) => Ok(Ok(lock)),
        Err(Miss::Busy(why)) => Ok(Err(why)),
        Err(_) => Err(Failure::new("The cluster daemon did not answer.", "Its log says why.")),
    }
}

fn hold(mut lock: HeldLock, name: &LockName) -> Result<(), Failure> {
    if let Err(failure) = output::text(HELD) {
        lock.release();
        return Err(failure);
    }
    super::holding::keep(&mut lock, Instant::FAR);
    if lock.check().is_some() {
        // CTDB still leads until it notices this end. Without a release the successor waits.
        drop(lock);
        return Err(Failure::new(format!("This node no longer holds the lock {name}."), ""));
    }
    lock.release();
    Ok(())
}
