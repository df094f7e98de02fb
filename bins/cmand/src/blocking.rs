//! Runs work that may block, such as that with files and names, beside the client thread.

/// Runs `work` in another thread, and returns its result.
pub(crate) async fn in_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        // A panic would have ended the process. So the runtime ends, and this task with it.
        Err(_) => std::future::pending().await,
    }
}
