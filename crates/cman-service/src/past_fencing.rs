//! Publishes that a node has asked to be fenced because it could not stop a service (KP-44).
//!
//! A service that cannot be stopped gets its node fenced. If the cause lies in the service itself,
//! a failover would get the next node fenced too. So the nodes tell each other about such a
//! fencing, with a [lock request that can never win](LockMessage).

use cman_ipc::locks::ListedLock;
use cman_types::{lock::LockTerms, lock_message::LockMessage};

/// The request that publishes a fencing; `None` if the name is not that of a service.
pub fn terms(service: &str) -> Option<LockTerms> {
    LockMessage::PastFencing { service }.encode().ok()
}

/// The service whose fencing a request publishes; `None` for any other request.
pub fn service_of(request: &ListedLock) -> Option<&str> {
    match LockMessage::decode(&request.terms)? {
        LockMessage::PastFencing { service } => Some(service),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{inquiry::Question, reports::Reports};
    use cman_types::NodeId;

    fn listed(terms: LockTerms) -> ListedLock {
        ListedLock { node: NodeId::MIN, terms, token: None, hindrance: None }
    }

    /// The questions of commands and the reports on services share the lock table with this request
    /// (KP-44).
    #[test]
    fn a_fencing_is_read_back_and_is_neither_a_question_nor_a_report() {
        let request = listed(terms("db").unwrap());

        assert_eq!(service_of(&request), Some("db"));
        assert_eq!(Question::from_requests(&[&request.terms]), None);
        assert!(Reports::of("db", &[request]).is_empty());
    }

    /// The rank of a request tells which kind of message it is. After a failover, release 0.6.0
    /// publishes a request with the same name, but with the rank 940 (KP-44).
    #[test]
    fn a_failover_of_an_earlier_release_is_not_taken_for_a_fencing() {
        let request = listed(LockTerms { rank: 940, ..terms("db").unwrap() });

        assert_eq!(service_of(&request), None);
    }
}
