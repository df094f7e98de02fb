//! Runs work that may block, such as that with files and names, beside the client thread.

use std::{io, time::Duration};
use tokio::runtime::{Builder, Runtime};

/// Creates the runtime of the client thread.
///
/// tokio panics if it needs a thread for blocking work, has none, and cannot start one. So it gets
/// one now, and keeps its threads. Work then queues for them while the machine has no more.
pub(crate) fn runtime() -> io::Result<Runtime> {
    let runtime =
        Builder::new_current_thread().enable_all().thread_keep_alive(Duration::MAX).build()?;
    drop(runtime.spawn_blocking(|| ()));
    Ok(runtime)
}

/// Runs `work` in another thread, and returns its result.
pub(crate) async fn in_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        // A panic would have ended the process. So the runtime ends, and this task with it.
        Err(_) => std::future::pending().await,
    }
}
