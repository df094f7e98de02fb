//! Makes the guard known to all members, again after each start of the daemon.

use cman_client::{Connection, Error, Lease, Socket};
use std::{path::Path, thread::sleep, time::Duration};

/// The pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a withdrawal waits for each reply. The watchdog is not renewed meanwhile.
const WITHDRAWAL_MAX: Duration = Duration::from_millis(300);
const PROGRAM: &str = "cman-guard";

/// Does that for ever. The guard itself does not wait for this.
pub(crate) fn run(run_dir: &Path, within: Duration) -> ! {
    let mut is_reported = false;
    loop {
        // After other errors the daemon has ended, or will answer the next question.
        if let Err(error @ Error::Lease { .. }) = announce(run_dir, within)
            && !std::mem::replace(&mut is_reported, true)
        {
            eprintln!("cman-guard: {error}; nothing resets this machine");
        }
        sleep(PAUSE);
    }
}

fn announce(run_dir: &Path, within: Duration) -> Result<(), Error> {
    let mut daemon = Connection::open(run_dir, Socket::Admin, PROGRAM)?;
    let status = daemon.status()?;
    if status.view.is_none() {
        return Ok(());
    }
    // A guard that cannot see the lease would renew the watchdog for ever.
    Lease::open(run_dir)?;
    daemon.report_guard(status.node, within)?;
    daemon.wait_for_end(None)
}

/// Tells the members that no guard runs here any more. Returns whether that is done, or needless
/// because no daemon runs.
pub(crate) fn withdraw(run_dir: &Path) -> bool {
    let daemon = Connection::open_within(run_dir, Socket::Admin, PROGRAM, WITHDRAWAL_MAX);
    let withdrawn = daemon.and_then(|mut daemon| {
        let node = daemon.status()?.node;
        daemon.report_guard(node, Duration::ZERO)
    });
    matches!(withdrawn, Ok(()) | Err(Error::NotRunning { .. } | Error::Stale { .. }))
}
