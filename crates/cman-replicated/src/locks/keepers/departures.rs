//! Lets the members agree on which of them leaves the cluster next (LK-16).
//!
//! Two nodes that decide to leave in the same second would each count on the vote of the other. So
//! a node first puts a *notice* into the lock table, where all members see the notices in the same
//! order. A notice is a request that can never win. It needs no new message, and disappears with
//! the view that its node has left.

use super::{Locks, Phase};
use crate::{
    locks::{LockName, LockOperation, LockTerms},
    message::Message,
    output::Outbox,
};
use cman_types::{FeatureLevel, NodeId, NodeSet, lock::REQUESTS_MAX};

/// The names of the two notices. Users can neither see nor request them.
const WANTS_TO_LEAVE: &str = "service/?/departure/wanted";
const IS_LEAVING: &str = "service/?/departure/begun";
/// No question has this rank, so keepers do not mistake a notice for one (KP-16).
const RANK: u32 = 930;

/// The notices of all members.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Departures {
    /// The nodes that want to leave of their own accord. Only the first one may do so.
    pub queue: Vec<NodeId>,
    /// The nodes that are handing their work over in order to leave, for whatever reason.
    pub begun: NodeSet,
}

impl Locks {
    pub(crate) fn set_wants_to_leave(&mut self, wants_to_leave: bool, out: &mut Outbox) {
        if wants_to_leave {
            self.give_notice(WANTS_TO_LEAVE, out);
        } else if let Some(number) = self.own_notice(WANTS_TO_LEAVE) {
            self.release(number, out);
        }
    }

    pub(crate) fn announce_departure(&mut self, out: &mut Outbox) {
        self.give_notice(IS_LEAVING, out);
    }

    pub(crate) fn departures(&self) -> Departures {
        // This node's turn is over as soon as it has sent the release, not when that is delivered.
        let notices = |name| {
            let current = self.own_notice(name);
            self.table
                .entries_below(name)
                .filter(move |entry| entry.node != self.me || Some(entry.number) == current)
                .map(|entry| entry.node)
        };
        Departures {
            queue: notices(WANTS_TO_LEAVE).collect(),
            begun: notices(IS_LEAVING).collect(),
        }
    }

    fn own_notice(&self, name: &str) -> Option<u64> {
        self.select(|own| own.phase == Phase::Waiting && own.terms.name.as_str() == name).pop()
    }

    fn give_notice(&mut self, name: &str, out: &mut Outbox) {
        let may_request =
            self.gate.rules.level >= FeatureLevel::SECOND && self.own.len() < REQUESTS_MAX;
        if may_request
            && self.own_notice(name).is_none()
            && let Ok(name) = LockName::new(name)
        {
            let terms = LockTerms { rank: RANK, is_candidate: false, ..LockTerms::new(name) };
            let number = self.add(None, terms.clone(), Phase::Waiting);
            out.multicast(&Message::Lock(LockOperation::Request { number, terms }));
        }
    }
}
