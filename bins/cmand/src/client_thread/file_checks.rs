//! Checks files and the disk periodically, and records the problems for the daemon's alarms.
//!
//! - Another program may have changed the key file, such as a playbook that puts an earlier key
//!   back. The daemon needs the file only at its next start, which is too late to notice that.
//! - Somebody may have copied a configuration with passwords here, and left it readable.
//! - The disk may be full. The daemon would notice that only when it next has to store a change.
//! - The last test of the watchdog device may have failed. Its result is in the state directory.

use crate::{blocking::in_thread, context::Context};
use cman_io::{replace_file, watchdog::reset_test};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    loop {
        let state_dir = PathBuf::from(&context.startup.state_dir);
        let failure = in_thread(move || reset_test::last_failure(&state_dir).ok().flatten()).await;
        *context.health.failed_watchdog.lock() = failure;

        let config = context.configuration.path().to_owned();
        in_thread(move || protect_passwords(&config)).await;

        sleep(CHECK_INTERVAL).await;

        let keys = context.keys.clone();
        let problem = in_thread(move || keys.file_problem()).await;
        let before = std::mem::replace(&mut *context.health.key_file.lock(), problem.clone());
        if let Some(problem) = problem.filter(|problem| before.as_ref() != Some(problem)) {
            tracing::warn!("{problem}");
        }

        let state_dir = context.startup.state_dir.clone();
        let problem = in_thread(move || full_disk(&state_dir)).await;
        *context.health.full_disk.lock() = problem;
    }
}

/// Makes the configuration and its backup unreadable for other users if they have passwords.
fn protect_passwords(config: &Path) {
    let mut backup = config.as_os_str().to_owned();
    backup.push(".old");
    for path in [config.to_owned(), backup.into()] {
        // The file may be missing or read-only, which other checks report.
        if replace_file::protect_secrets(&path, cman_config::has_secrets).unwrap_or(false) {
            tracing::warn!("{} has secrets, so other users can no longer read it", path.display());
        }
    }
}

fn full_disk(directory: &str) -> Option<String> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    // A file system without a limit reports no blocks at all.
    (disk.f_blocks > 0 && disk.f_bavail == 0).then(|| format!("the disk of {directory} is full"))
}
