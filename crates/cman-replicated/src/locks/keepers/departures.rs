//! Lets the members agree on which of them leaves the cluster next, and when (LK-16, LK-17).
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
use cman_types::{
    FeatureLevel, NodeId, NodeSet,
    lock::{NOTICE_ENDS_QUORUM, REQUESTS_MAX},
};
use cman_wire::choice;

/// The rank of a notice. Questions to the keepers are also requests that never win, but none of
/// them has this rank, so a keeper cannot mistake a notice for a question (KP-16).
const RANK: u32 = 930;

/// What a node can tell the others about departures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DepartureNotice {
    /// It asks for its turn to leave of its own accord.
    WantsToLeave,
    /// It is handing its work over in order to leave.
    HasBegun,
    /// The quorum will end when it has left, so the other nodes should stop their services.
    EndsQuorum,
    /// It runs programs other than services that must not lose quorum, such as GFS2.
    HasProtectedWork,
}

choice!(DepartureNotice { 0 = WantsToLeave, 1 = HasBegun, 2 = EndsQuorum, 3 = HasProtectedWork });

impl DepartureNotice {
    /// The name of the lock that the notice requests. Users can neither see nor request it.
    const fn name(self) -> &'static str {
        match self {
            Self::WantsToLeave => "service/?/departure/wanted",
            Self::HasBegun => "service/?/departure/begun",
            Self::EndsQuorum => NOTICE_ENDS_QUORUM,
            Self::HasProtectedWork => "service/?/departure/protected",
        }
    }
}

/// The notices of all members.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Departures {
    /// The nodes that want to leave of their own accord. Only the first one may do so.
    pub queue: Vec<NodeId>,
    /// The nodes that are handing their work over in order to leave, for whatever reason.
    pub begun: NodeSet,
    /// The nodes that run protected programs.
    pub with_protected_work: NodeSet,
}

impl Locks {
    pub(crate) fn set_notice(&mut self, notice: DepartureNotice, is_given: bool, out: &mut Outbox) {
        if is_given {
            self.give_notice(notice.name(), out);
        } else if let Some(number) = self.own_notice(notice.name()) {
            self.release(number, out);
        }
    }

    pub(crate) fn departures(&self) -> Departures {
        // This node's turn is over as soon as it has sent the release, not when that is delivered.
        let notices = |notice: DepartureNotice| {
            let name = notice.name();
            let current = self.own_notice(name);
            self.table
                .entries_below(name)
                .filter(move |entry| entry.node != self.me || Some(entry.number) == current)
                .map(|entry| entry.node)
        };
        Departures {
            queue: notices(DepartureNotice::WantsToLeave).collect(),
            begun: notices(DepartureNotice::HasBegun).collect(),
            with_protected_work: notices(DepartureNotice::HasProtectedWork).collect(),
        }
    }

    fn own_notice(&self, name: &str) -> Option<u64> {
        self.select(|own| own.phase == Phase::Waiting && own.terms.name.as_str() == name).pop()
    }

    fn give_notice(&mut self, name: &str, out: &mut Outbox) {
        let may_request =
            self.gate.rules.level >= FeatureLevel::LOCKS && self.own.len() < REQUESTS_MAX;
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

#[cfg(test)]
mod tests {
    use super::{DepartureNotice::*, RANK};

    /// Nodes of different releases have to recognise each other's notices.
    #[test]
    fn the_notices_of_release_0_6_0_keep_their_names() {
        let notices = [WantsToLeave, HasBegun, EndsQuorum, HasProtectedWork];
        let written = notices.map(|notice| format!("{} {RANK}", notice.name()));
        let stored = include_str!("../../../../../testing/releases/0.6.0/departure-notices.txt");
        assert_eq!(written.to_vec(), Vec::from_iter(stored.lines().skip(1)));
    }
}
