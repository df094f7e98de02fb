//! What a keeper tells the cluster after a service has failed on its node: when the node will try
//! again, what the failed unit has logged, and what has [interrupted](Interruption) the service.
//!
//! Like [warnings](crate::warnings), these details travel as lock requests that can never win.
//! Earlier releases ignore them.

use crate::inquiry;
use cman_ipc::{
    forecast::{RetryPause, ServiceFailure},
    locks::ListedLock,
};
use cman_types::{NodeId, lock::LockTerms, text::one_line};
use core::time::Duration;
use std::collections::BTreeMap;

/// How many lines of a unit's log are shown. Each one takes a request.
pub const LOG_LINES_MAX: usize = 5;

const NAME_PREFIX: &str = "failure/";

// The rank of a request tells what its note is: the seconds that are left, the milliseconds that
// went unnoticed, nothing, or a line of the log.
const PAUSE_AFTER_RUN: u32 = 901;
const PAUSE_AFTER_FAILED_START: u32 = 902;
const UNNOTICED: u32 = 903;
const REQUESTED: u32 = 904;
const FIRST_LOG_LINE: u32 = 910;

fn terms(service: &str, rank: u32, note: String) -> Option<LockTerms> {
    let name = inquiry::name(&format!("{NAME_PREFIX}{service}")).ok()?;
    Some(LockTerms { rank, is_candidate: false, note, ..LockTerms::new(name) })
}

/// The request that publishes a pause; `None` if the name is not that of a service.
pub fn pause_terms(service: &str, pause: RetryPause) -> Option<LockTerms> {
    let rank = if pause.had_run { PAUSE_AFTER_RUN } else { PAUSE_AFTER_FAILED_START };
    terms(service, rank, pause.left.as_secs().to_string())
}

/// What the state of a holder does not show about the moment when its service stopped working.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Interruption {
    /// Something has failed.
    Failure {
        /// For how long the service had been failing when its holder said so.
        unnoticed: Duration,
    },
    /// Somebody has restarted or stopped a unit, or has changed the health check.
    Requested,
}

impl Interruption {
    /// The request that publishes it.
    pub fn terms(self, service: &str) -> Option<LockTerms> {
        match self {
            Self::Failure { unnoticed } => {
                terms(service, UNNOTICED, unnoticed.as_millis().to_string())
            }
            Self::Requested => terms(service, REQUESTED, String::new()),
        }
    }

    /// The latest one that the keeper of this node has published.
    pub fn of(service: &str, node: NodeId, locks: &[ListedLock]) -> Option<Self> {
        let read = |request: &ListedLock| match request.terms.rank {
            UNNOTICED => {
                let unnoticed = Duration::from_millis(request.terms.note.parse().ok()?);
                Some(Self::Failure { unnoticed })
            }
            REQUESTED => Some(Self::Requested),
            _ => None,
        };
        requests(service, locks).filter(|request| request.node == node).filter_map(read).last()
    }
}

fn requests<'a>(
    service: &str,
    locks: &'a [ListedLock],
) -> impl Iterator<Item = &'a ListedLock> + use<'a> {
    let name = format!("{}{NAME_PREFIX}{service}", inquiry::PREFIX);
    locks.iter().filter(move |request| request.terms.name.as_str() == name)
}

/// The requests that publish the last lines of a log.
pub fn log_terms(service: &str, log: &str) -> Vec<LockTerms> {
    let lines: Vec<_> = log.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let last = lines.iter().skip(lines.len().saturating_sub(LOG_LINES_MAX));
    last.zip(FIRST_LOG_LINE..)
        .filter_map(|(line, rank)| terms(service, rank, (*line).to_owned()))
        .collect()
}

/// What the members have published about their failures of a service.
pub fn of_service(service: &str, locks: &[ListedLock]) -> Vec<ServiceFailure> {
    let mut requests: Vec<_> = requests(service, locks)
        .filter(|request| !matches!(request.terms.rank, UNNOTICED | REQUESTED))
        .collect();
    requests.sort_by_key(|request| request.terms.rank);

    let mut failures = BTreeMap::new();
    for &ListedLock { node, ref terms, .. } in requests {
        let failure =
            failures.entry(node).or_insert(ServiceFailure { node, pause: None, log: Vec::new() });
        match terms.rank {
            PAUSE_AFTER_RUN | PAUSE_AFTER_FAILED_START => {
                failure.pause = terms.note.parse::<u32>().ok().map(|seconds| RetryPause {
                    left: Duration::from_secs(seconds.into()),
                    had_run: terms.rank == PAUSE_AFTER_RUN,
                });
            }
            FIRST_LOG_LINE.. => failure.log.push(one_line(&terms.note)),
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
        assert_eq!(Question::from_requests(&Vec::from_iter(&requests)), None);

        let node = NodeId::MIN;
        let listed = |terms| ListedLock { node, terms, token: None, hindrance: None };
        let locks: Vec<_> = requests.into_iter().rev().map(listed).collect();
        let log = ["2", "3", "4", "5", "6"].map(String::from).into();
        assert_eq!(of_service("db", &locks), [ServiceFailure { node, pause: Some(pause), log }]);
        assert_eq!(of_service("d", &locks), []);
        assert!(Reports::of("db", &locks).is_empty());
    }
}
