//! What a node says about a service in its request for the service's lock (KP-01).
//!
//! Each node that is meant to run a service has such a request at all times. It is a *candidate*
//! if it can win the lock. Otherwise it only tells the others why the node will not run the
//! service, or it *occupies* the lock, which keeps all nodes from winning.

use crate::{Content, HolderState, Reason, Topic, clause};
use cman_types::lock::{LockKind, LockName, LockTerms};
use core::fmt;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum ServiceReport {
    /// The node would take the service. A new holder keeps this report until it has begun.
    Candidate(Candidacy),
    /// The node holds the lock.
    Holder(HolderState),
    /// The node cannot run the service.
    Obstacle(Reason),
    /// A unit runs there without the lock. No node may start until this stop is complete (KP-10).
    Occupied(HolderState),
    /// No node may start, because something else there uses the service's disk in this way (KP-37).
    ForeignUse(#[serde(serialize_with = "clause")] String),
}

impl Content for ServiceReport {
    const TOPIC: Topic = Topic::Service;
}

/// What speaks against a node that would take a service.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Candidacy {
    /// Why the last start on this node has failed, if it has.
    pub failed_start: Option<Reason>,
    /// The service has failed there, and nothing shows that the fault is repaired (KP-17).
    pub is_unproven: bool,
    /// The service has failed to come up there since it last worked on any node (KP-17).
    pub has_tried: bool,
    /// The node is not ready, and offers itself only because no other node does (KP-22).
    pub is_last_resort: bool,
}

impl Candidacy {
    /// The rank of the request, of which the lowest wins. `preference` is the node's place in the
    /// order that the configuration gives. Each flag outweighs everything that is less serious.
    fn rank(&self, preference: u32) -> u32 {
        let flags = [self.is_last_resort, self.is_unproven, self.has_tried];
        let penalty = flags.into_iter().fold(0, |sum, is_set| 2 * sum + u32::from(is_set));
        penalty << u16::BITS | preference.min(u16::MAX.into())
    }

    /// The state that the node has as a holder, until it reports another one.
    #[must_use]
    pub fn first_state(&self) -> HolderState {
        match &self.failed_start {
            Some(problem) => HolderState::StartFailed(problem.to_string()),
            None => HolderState::Starting,
        }
    }
}

impl ServiceReport {
    /// The request that makes this report. `preference` is the node's place in the order that the
    /// configuration gives, counted from 0.
    #[must_use]
    pub fn to_request(&self, lock: LockName, kind: LockKind, preference: u32) -> LockTerms {
        let request = self.to_message(lock);
        match self {
            Self::Candidate(candidacy) => {
                LockTerms { kind, rank: candidacy.rank(preference), is_candidate: true, ..request }
            }
            Self::Holder(_) => LockTerms { kind, rank: preference, is_candidate: true, ..request },
            Self::Obstacle(_) => LockTerms { kind, rank: preference, ..request },
            // A request for a kind of work that needs fencing can be refused, and these must not.
            Self::Occupied(_) | Self::ForeignUse(_) => LockTerms { is_occupied: true, ..request },
        }
    }

    /// The state of the service if the request with this report holds the lock. The table can
    /// grant the lock to a node at the moment at which that node withdraws.
    #[must_use]
    pub fn holder_state(&self) -> HolderState {
        match self {
            Self::Candidate(candidacy) => candidacy.first_state(),
            Self::Holder(state) | Self::Occupied(state) => state.clone(),
            Self::Obstacle(reason) => HolderState::Stopping(reason.clone()),
            Self::ForeignUse(how) => HolderState::NotUp(how.clone()),
        }
    }
}

/// The report as `cman lock list` shows it.
impl fmt::Display for ServiceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Candidate(candidacy) => candidacy.first_state().fmt(f),
            Self::Holder(state) | Self::Occupied(state) => state.fmt(f),
            Self::Obstacle(reason) => reason.fmt(f),
            Self::ForeignUse(how) => f.write_str(how),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-17, KP-22
    #[test]
    fn each_flag_of_a_candidate_outweighs_all_that_is_less_serious() {
        let healthy = Candidacy::default();
        let unproven = Candidacy { is_unproven: true, ..healthy.clone() };
        let tried = Candidacy { has_tried: true, ..unproven.clone() };
        let last_resort = Candidacy { is_last_resort: true, ..healthy.clone() };

        let ranks = [healthy, unproven, tried, last_resort]
            .map(|candidacy| [0, 1, u32::MAX].map(|preference| candidacy.rank(preference)));

        assert!(ranks.as_flattened().is_sorted_by(|better, worse| better < worse), "{ranks:?}");
    }
}
