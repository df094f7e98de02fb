//! A thread in which the fence service runs fence agents. A node that has run out of processes may
//! be unable to start the thread, and that must not end the service.

use crate::ui::messages::Messages;
use std::thread::{Builder, Scope, ScopedJoinHandle};

/// A job whose thread could not be started counts as finished, without a result.
#[derive(Debug)]
pub(crate) struct JobThread<'scope, T>(Option<ScopedJoinHandle<'scope, T>>);

impl<'scope, T: Send + 'scope> JobThread<'scope, T> {
    pub(crate) fn start(
        scope: &'scope Scope<'scope, '_>,
        messages: &Messages,
        job: impl FnOnce() -> T + Send + 'scope,
    ) -> Self {
        let report = |error: &_| messages.write(&format!("Cannot run a fence agent now: {error}."));
        Self(Builder::new().spawn_scoped(scope, job).inspect_err(report).ok())
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.as_ref().is_none_or(ScopedJoinHandle::is_finished)
    }

    /// Waits for the job. It has no result if it did not start, or if it has panicked.
    pub(crate) fn result(self) -> Option<T> {
        self.0?.join().ok()
    }
}
