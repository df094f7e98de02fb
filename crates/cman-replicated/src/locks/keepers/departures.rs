//! Lets the members agree on which of them leaves the cluster next, and when (LK-16, LK-17).
//!
//! Two nodes that decide to leave in the same second would each count on the vote of the other. So
//! a node first puts a *notice* into the lock table, where all members see the notices in the same
//! order. A notice is a lock request that can never win. It therefore needs no new kind of message,
//! and is dropped like any other request when its node leaves the view.

use super::{Locks, Phase};
use crate::{locks::LockOperation, message::Message, output::Outbox};
use cman_types::{NodeId, NodeSet, lock::REQUESTS_MAX, lock_message::LockMessage};

pub use cman_types::lock_message::DepartureNotice;

/// The notices of all members.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Departures {
    /// The nodes that want to leave without having been told to, for example because a service has
    /// failed to stop. Only the first one may do so.
    pub queue: Vec<NodeId>,
    /// The nodes that are handing their work over in order to leave, for whatever reason.
    pub begun: NodeSet,
    /// The nodes that run programs other than services, such as GFS2, which have to stop before
    /// quorum ends (LK-17).
    pub with_protected_work: NodeSet,
}

impl Locks {
    /// Puts a notice of this node into the table, or withdraws it.
    pub(crate) fn set_notice(&mut self, notice: DepartureNotice, is_given: bool, out: &mut Outbox) {
        if is_given {
            self.give_notice(notice, out);
        } else if let Some(number) = self.own_notice(notice.name()) {
            self.release(number, out);
        }
    }

    pub(crate) fn departures(&self) -> Departures {
        let notices = |notice: DepartureNotice| {
            let name = notice.name();
            // A notice that this node has withdrawn stays in the table until the release is
            // delivered. This node must not act on it meanwhile, so it is skipped.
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

    /// The number of the request by which this node gives the notice `name` at present. Such a
    /// request is `Waiting` until it is withdrawn, because it never wins.
    fn own_notice(&self, name: &str) -> Option<u64> {
        self.numbers_where(|own| own.phase == Phase::Waiting && own.terms.name.as_str() == name)
            .pop()
    }

    fn give_notice(&mut self, notice: DepartureNotice, out: &mut Outbox) {
        if self.own.len() < REQUESTS_MAX
            && self.own_notice(notice.name()).is_none()
            && let Ok(terms) = LockMessage::Departure(notice).encode()
        {
            let number = self.add(None, terms.clone(), Phase::Waiting);
            out.multicast(&Message::Lock(LockOperation::Request { number, terms }));
        }
    }
}
