//! Watches this machine's *guard*, and tells the cluster if its watchdog does not work (KP-42).
//!
//! The guard is the program that feeds the watchdog. It has made a *promise* to the other nodes: if
//! this node loses quorum, its services end in time, by a reset if necessary. So the others can
//! count the node as fenced just by waiting. If a reset is due and does not happen, the promise is
//! false, and this program, the keeper, *withdraws* it in the guard's place. [`GuardWatch`] decides
//! when.

use crate::{
    Cli, Result, daemon,
    inbox::{Message, Outbox},
    log,
};
use cman_client::ipc::paths::GUARD_ARMED_FILE;
use cman_io::{
    clock, lock_file,
    watchdog::{deadline, reset_test},
};
use cman_service::keeper::{GuardSigns, GuardWatch};
use std::{
    fs,
    path::{Path, PathBuf},
    thread::{self, JoinHandle},
    time::Duration,
};

pub(crate) struct LocalGuard {
    pub(crate) watch: GuardWatch,
    /// The directory with the guard's lock file, and the file that says when a reset is due.
    directory: PathBuf,
    run_dir: PathBuf,
    /// The thread of the latest withdrawal, which waits for the daemon and for a disk.
    withdrawal: Option<JoinHandle<()>>,
}

impl LocalGuard {
    pub(crate) fn new(cli: &Cli) -> Self {
        Self {
            watch: GuardWatch::default(),
            directory: cli.guard_dir.parent().unwrap_or(&cli.guard_dir).to_owned(),
            run_dir: cli.run_dir.clone(),
            withdrawal: None,
        }
    }

    /// Reads the guard's files, and begins a withdrawal in the background if one is due.
    pub(crate) fn check(&mut self, outbox: &Outbox) {
        let now = clock::now();
        let has_died = has_died(&self.directory);
        self.watch
            .observe(now, GuardSigns { has_died, reset_due_at: deadline::read(&self.directory) });

        let is_idle = self.withdrawal.as_ref().is_none_or(JoinHandle::is_finished);
        if is_idle && self.watch.begin_due_withdrawal(now) {
            let directory = self.directory.clone();
            let run_dir = self.run_dir.clone();
            let outbox = outbox.clone();
            let job = move || {
                if let Err(error) = distrust_watchdog(&directory, &run_dir, &outbox) {
                    log(&format!("the watchdog has not reset this machine, and {error}"));
                }
            };
            // A thread that cannot start is like any other failed attempt, and is repeated.
            self.withdrawal = thread::Builder::new().spawn(job).ok();
        }
    }
}

/// The guard holds a lock on this file while its watchdog is running. So a file without a lock was
/// left by a guard that has died.
fn has_died(directory: &Path) -> bool {
    lock_file::is_abandoned(&directory.join(GUARD_ARMED_FILE))
}

/// Makes sure that no node relies on the watchdog, now or after the next boot.
fn distrust_watchdog(directory: &Path, run_dir: &Path, outbox: &Outbox) -> Result<()> {
    // An error is returned only further down, after the failure of the watchdog has been stored.
    let withdrawal = withdraw_promise(run_dir);
    if withdrawal.is_ok() {
        outbox.send(Message::PromiseWithdrawn);
    }

    // Store the failure for the next boot, even if the other nodes could not be told.
    let state_dir = reset_test::state_dir();
    reset_test::store_missed_reset(&state_dir)
        .map_err(|error| format!("that cannot be stored in {}: {error}", state_dir.display()))?;
    withdrawal.map_err(|error| format!("the other nodes cannot be told yet: {error}"))?;
    log("the watchdog has not reset this machine, so it no longer counts as fencing; repair it, \
         and run `cman fence watchdog --test`");

    // Nobody expects a reset any more, so a new guard or a test may open the watchdog.
    if has_died(directory) {
        deadline::remove(directory)
            .and_then(|()| fs::remove_file(directory.join(GUARD_ARMED_FILE)))
            .map_err(|error| format!("{} cannot be cleaned up: {error}", directory.display()))?;
    }
    Ok(())
}

/// Withdraws the promise. A guard reports the time within which it resets the machine, and zero
/// means that no guard runs. Returns when the other members have stored the withdrawal (FR-18).
fn withdraw_promise(run_dir: &Path) -> Result<()> {
    let mut daemon = daemon::connect(run_dir)?;
    let own = daemon.status()?.node;
    Ok(daemon.report_guard(own, Duration::ZERO)?)
}
