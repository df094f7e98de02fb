//! What the guard of this machine has reported last.

use cman_io::{clock, lock::Lock};
use cman_ipc::fencing::GuardState;
use cman_types::Instant;
use std::time::Duration;
use tokio::time::sleep;

/// A guard reports once in a second, so one that is silent for this time has ended.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct LocalGuard(Lock<Option<GuardState>>);

impl LocalGuard {
    pub(crate) fn set(&self, state: GuardState) {
        *self.0.lock() = Some(state);
    }

    /// `None` if no guard runs.
    pub(crate) fn get(&self) -> Option<GuardState> {
        let age = |state: &GuardState| clock::now().since(Instant::from_nanos(state.at_ns));
        self.0.lock().clone().filter(|state| age(state) < REPORT_TIMEOUT)
    }

    /// The protected programs that run. This waits for the next report, because they may have
    /// started or ended just now.
    pub(crate) async fn programs(&self) -> Vec<String> {
        let asked_ns = clock::now().as_nanos();
        while let Some(state) = self.get() {
            if state.at_ns >= asked_ns {
                return state.programs;
            }
            sleep(POLL_INTERVAL).await;
        }
        Vec::new()
    }
}
