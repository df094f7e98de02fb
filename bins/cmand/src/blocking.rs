//! Runs blocking work, such as file access and name resolution, outside the thread that serves
//! clients.

use std::{io, time::Duration};
use tokio::runtime::{Builder, Runtime};

/// Creates the runtime of the client thread.
///
/// tokio panics if it has no thread for blocking work and cannot start one. So one such thread is
/// started now, and idle threads never exit. If the machine later runs out of threads, work queues
/// up for the existing ones.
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
        // The work cannot have panicked, because a panic aborts the process. So the runtime is
        // shutting down, and will drop this task.
        Err(_) => std::future::pending().await,
    }
}
