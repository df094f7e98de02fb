//! How the keepers tell each other which remedies a service has already cost (KP-44).
//!
//! Like [warnings](crate::warnings), this travels as lock requests that can never win. Earlier
//! releases ignore them.

use crate::inquiry;
use cman_ipc::locks::ListedLock;
use cman_types::{NodeId, lock::LockTerms};
use std::collections::BTreeMap;

const NAME_PREFIX: &str = "tried/";
const MOVE_RANK: u32 = 940;
const FENCING_RANK: u32 = 941;
const HELPED_RANK: u32 = 942;

/// The remedies that have been tried since a service was last healthy for a while.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tried {
    /// The service was moved, although the cause of its trouble was unknown.
    pub has_moved: bool,
    /// A node has asked to be fenced, because it could not stop the service.
    pub has_fenced: bool,
    /// The cause of that move has turned out to stay with its node, so the move does not count.
    pub has_move_helped: bool,
}

impl Tried {
    /// The remedies that are in either of the two.
    #[must_use]
    pub const fn or(self, other: Self) -> Self {
        Self {
            has_moved: self.has_moved || other.has_moved,
            has_fenced: self.has_fenced || other.has_fenced,
            has_move_helped: self.has_move_helped || other.has_move_helped,
        }
    }

    /// Whether any remedy has been tried.
    pub const fn is_any(self) -> bool {
        self.has_moved || self.has_fenced || self.has_move_helped
    }

    /// The requests that publish this for a service.
    pub fn terms(self, service: &str) -> Vec<LockTerms> {
        let Ok(name) = inquiry::name(&format!("{NAME_PREFIX}{service}")) else { return Vec::new() };
        [
            (self.has_moved, MOVE_RANK),
            (self.has_fenced, FENCING_RANK),
            (self.has_move_helped, HELPED_RANK),
        ]
        .into_iter()
        .filter(|(is_tried, _)| *is_tried)
        .map(|(_, rank)| LockTerms { rank, is_candidate: false, ..LockTerms::new(name.clone()) })
        .collect()
    }
}

/// What the members have published, by service. The requests of the node `except` are left out.
pub fn by_service(locks: &[ListedLock], except: Option<NodeId>) -> BTreeMap<String, Tried> {
    let mut found = BTreeMap::<String, Tried>::new();
    for ListedLock { terms, .. } in locks.iter().filter(|request| Some(request.node) != except) {
        let id = terms.name.as_str().strip_prefix(inquiry::PREFIX);
        if let Some(service) = id.and_then(|id| id.strip_prefix(NAME_PREFIX)) {
            let tried = found.entry(service.to_owned()).or_default();
            tried.has_moved |= terms.rank == MOVE_RANK;
            tried.has_fenced |= terms.rank == FENCING_RANK;
            tried.has_move_helped |= terms.rank == HELPED_RANK;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{inquiry::Question, reports::Reports};

    /// KP-44
    #[test]
    fn a_remedy_is_read_back_and_is_neither_a_question_nor_a_report() {
        for (has_moved, has_fenced) in [(true, false), (false, true), (true, true)] {
            let tried = Tried { has_moved, has_fenced, has_move_helped: has_moved && has_fenced };
            let requests = tried.terms("db");
            assert_eq!(Question::from_requests(&Vec::from_iter(&requests)), None);

            let node = NodeId::MIN;
            let listed = |terms| ListedLock { node, terms, token: None, hindrance: None };
            let locks: Vec<_> = requests.into_iter().map(listed).collect();
            assert_eq!(by_service(&locks, None), [("db".to_owned(), tried)].into());
            assert!(by_service(&locks, Some(node)).is_empty());
            assert!(Reports::of("db", &locks).is_empty());
        }
    }
}
