//! Keeps the last report of this machine's *guard*. The guard is the program that ends the
//! *protected programs* (those that must not run without quorum) when the node loses quorum, or
//! else lets the watchdog reset the machine. Its reports list the protected programs that are
//! running.

use crate::clients::queue::{ClientQueue, ConnectionState};
use cman_io::{clock, lock::Lock};
use cman_ipc::fencing::GuardState;
use cman_types::Instant;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// A guard reports once a second, and reconnects within a second if a request fails.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct LocalGuard {
    report: Lock<Option<Report>>,
    doubt: Lock<Option<String>>,
}

#[derive(Debug)]
struct Report {
    state: GuardState,
    connection: Weak<ClientQueue>,
}

impl Report {
    /// A guard counts as running if it has reported recently, or if its connection is still open.
    /// Silence alone proves nothing: on a busy machine, its search for the protected programs can
    /// take seconds.
    fn is_from_running_guard(&self) -> bool {
        clock::now().since(Instant::from_nanos(self.state.at_ns)) < REPORT_TIMEOUT
            || self.connection.upgrade().is_some_and(|queue| queue.state() == ConnectionState::Open)
    }
}

impl LocalGuard {
    pub(crate) fn set(&self, state: GuardState, connection: &Arc<ClientQueue>) {
        *self.report.lock() = Some(Report { state, connection: Arc::downgrade(connection) });
    }

    pub(crate) fn set_doubt(&self, why: &str) {
        *self.doubt.lock() = (!why.is_empty()).then(|| why.to_owned());
    }

    /// Why the watchdog of the running guard does not count as fencing (FR-21).
    pub(crate) fn doubt(&self) -> Option<String> {
        self.get()?;
        self.doubt.lock().clone()
    }

    /// `None` if no guard runs.
    pub(crate) fn get(&self) -> Option<GuardState> {
        let report = self.report.lock();
        let report = report.as_ref().filter(|report| report.is_from_running_guard());
        report.map(|report| report.state.clone())
    }

    /// The protected programs that are running. This waits for the next report, because a program
    /// may have started or ended just now. If that report is late, the previous one is used.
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
