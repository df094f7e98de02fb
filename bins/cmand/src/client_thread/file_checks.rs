//! Reports a key file that another program has changed, such as a playbook that puts an earlier key
//! back, and a full disk. The daemon needs the file only at its next start, and the disk only at
//! the next change, which is too late to notice that. It also reads the result of the last test of
//! the watchdog.

use crate::{blocking::in_thread, context::Context};
use cman_io::watchdog::reset_test;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    loop {
        let state_dir = PathBuf::from(&context.startup.state_dir);
        let failure = in_thread(move || reset_test::last_failure(&state_dir).ok().flatten()).await;
        *context.health.failed_watchdog.lock() = failure;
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

fn full_disk(directory: &str) -> Option<String> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    // A file system without a limit reports no blocks at all.
    (disk.f_blocks > 0 && disk.f_bavail == 0).then(|| format!("the disk of {directory} is full"))
}
