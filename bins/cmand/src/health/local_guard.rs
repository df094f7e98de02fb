//! What the guard of this machine has reported last.

use crate::clients::queue::{ClientQueue, ConnectionState};
use cman_io::{clock, lock::Lock};
use cman_ipc::fencing::GuardState;
use cman_types::Instant;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// A guard reports once in a second, and connects again within that time if a request fails.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct LocalGuard(Lock<Option<Report>>);

#[derive(Debug)]
struct Report {
    state: GuardState,
    connection: Weak<ClientQueue>,
}

impl Report {
    /// Silence alone does not show that a guard has ended. On a busy machine, its search for the
    /// protected programs can take seconds.
    fn is_from_running_guard(&self) -> bool {
        clock::now().since(Instant::from_nanos(self.state.at_ns)) < REPORT_TIMEOUT
            || self.connection.upgrade().is_some_and(|queue| queue.state() == ConnectionState::Open)
    }
}

impl LocalGuard {
    pub(crate) fn set(&self, state: GuardState, connection: &Arc<ClientQueue>) {
        *self.0.lock() = Some(Report { state, connection: Arc::downgrade(connection) });
    }

    /// `None` if no guard runs.
    pub(crate) fn get(&self) -> Option<GuardState> {
        let report = self.0.lock();
        let report = report.as_ref().filter(|report| report.is_from_running_guard());
        report.map(|report| report.state.clone())
    }

    /// The protected programs that run. This waits for the next report, because they may have
    /// started or ended just now. If that is late, the last report counts.
    pub(crate) async fn programs(&self) -> Vec<String> {
        let asked_ns = clock::now().as_nanos();
        let next_report = async {
            while self.get().is_some_and(|state| state.at_ns < asked_ns) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _is_late = timeout(REPORT_TIMEOUT, next_report).await;
        self.get().map(|state| state.programs).unwrap_or_default()
    }
}
