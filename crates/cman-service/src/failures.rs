//! What a node tells the cluster after a service has failed there: when the node will try again,
//! what the failed systemd unit has logged, and what has [interrupted](Interruption) the service.
//!
//! Each detail is published as a lock request that can never win, because all members can read the
//! lock table. [`LockMessage`] has the encoding. Earlier releases ignore these requests.

use cman_ipc::{
    forecast::{RetryPause, ServiceFailure},
    locks::ListedLock,
};
use cman_types::{
    NodeId,
    lock::LockTerms,
    lock_message::{FailureDetail, LockMessage},
    text::one_line,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// How many lines of a unit's log are shown. Each one takes a request.
pub const LOG_LINES_MAX: usize = 5;

fn terms(service: &str, detail: FailureDetail<'_>) -> Option<LockTerms> {
    LockMessage::Failure { service, detail }.encode().ok()
}

/// The request that publishes the pause until the next attempt to start the service. `None` if
/// `service` is not a valid name.
pub fn pause_terms(service: &str, pause: RetryPause) -> Option<LockTerms> {
    terms(service, FailureDetail::Pause { left: Some(pause.left), had_run: pause.had_run })
}

/// Why a service has stopped working on its node. The daemons keep a history of outages, which
/// needs this. The state of the service is not enough: it is "starting" both after a crash and
/// after a restart by hand.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Interruption {
    /// Something has failed.
    Failure {
        /// For how long the service had already been failing when its node reported that.
        unnoticed: Duration,
    },
    /// Somebody has restarted or stopped a unit, or has changed the health check.
    Requested,
}

impl Interruption {
    /// The request that publishes it.
    pub fn terms(self, service: &str) -> Option<LockTerms> {
        match self {
            Self::Failure { unnoticed } => terms(service, FailureDetail::Unnoticed(unnoticed)),
            Self::Requested => terms(service, FailureDetail::Requested),
        }
    }

    /// The latest interruption of the service that `node` has published.
    pub fn of(service: &str, node: NodeId, locks: &[ListedLock]) -> Option<Self> {
        let mut newest_first = locks.iter().rev().filter(|request| request.node == node);
        newest_first.find_map(|request| match detail_about(service, request)? {
            FailureDetail::Unnoticed(unnoticed) => Some(Self::Failure { unnoticed }),
            FailureDetail::Requested => Some(Self::Requested),
            _ => None,
        })
    }
}

/// What a request says about a failure of the service `wanted`, if anything.
fn detail_about<'a>(wanted: &str, request: &'a ListedLock) -> Option<FailureDetail<'a>> {
    match LockMessage::decode(&request.terms)? {
        LockMessage::Failure { service, detail } if service == wanted => Some(detail),
        _ => None,
    }
}

/// The requests that publish the last lines of a log.
pub fn log_terms(service: &str, log: &str) -> Vec<LockTerms> {
    let lines: Vec<_> = log.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let last = lines.iter().skip(lines.len().saturating_sub(LOG_LINES_MAX));
    last.zip(0..)
        .filter_map(|(text, index)| terms(service, FailureDetail::LogLine { index, text }))
        .collect()
}

/// What the members have published about their failures of a service.
pub fn of_service(service: &str, locks: &[ListedLock]) -> Vec<ServiceFailure> {
    let mut details = Vec::new();
    for request in locks {
        match detail_about(service, request) {
            // These two describe an interruption, which `Interruption::of` reads.
            None | Some(FailureDetail::Unnoticed(_) | FailureDetail::Requested) => {}
            Some(detail) => details.push((request, detail)),
        }
    }
    // The rank of a request is a number that here encodes the position of a line in the log.
    details.sort_by_key(|(request, _)| request.terms.rank);

    let mut failures = BTreeMap::new();
    for (&ListedLock { node, .. }, detail) in details {
        let failure =
            failures.entry(node).or_insert(ServiceFailure { node, pause: None, log: Vec::new() });
        match detail {
            FailureDetail::Pause { left, had_run } => {
                failure.pause = left.map(|left| RetryPause { left, had_run });
            }
            FailureDetail::LogLine { text, .. } => failure.log.push(one_line(text)),
            _ => {}
        }
    }
    failures.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{inquiry::Question, reports::Reports};
    use cman_types::NodeId;

    #[test]
    fn a_failure_is_read_back_and_is_neither_a_question_nor_a_report() {
        let pause = RetryPause { left: Duration::from_secs(20), had_run: false };
        let mut requests = log_terms("db", "1\n2\n3\n\n4\n5\n6\n");
        requests.extend(pause_terms("db", pause));
        // Other kinds of messages share the lock table, and must not be confused with these.
        assert_eq!(Question::from_requests(&Vec::from_iter(&requests)), None);

        let node = NodeId::MIN;
        let listed = |terms| ListedLock { node, terms, token: None, hindrance: None };
        let locks: Vec<_> = requests.into_iter().rev().map(listed).collect();
        // Only the last five lines are kept, without the empty one, and they are put back in order.
        let log = ["2", "3", "4", "5", "6"].map(String::from).into();
        assert_eq!(of_service("db", &locks), [ServiceFailure { node, pause: Some(pause), log }]);
        assert_eq!(of_service("d", &locks), []);
        assert!(Reports::of("db", &locks).is_empty());
    }
}
