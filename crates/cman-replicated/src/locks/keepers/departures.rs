//! Lets the members agree on which of them leaves the cluster next, and when (LK-16, LK-17).
//!
//! Two nodes that decide to leave in the same second would each count on the vote of the other. So
//! a node first puts a *notice* into the lock table, where all members see the notices in the same
//! order. A notice is a lock request that can never win, so it is dropped like any other request
//! when its node leaves the view.

use super::{Locks, Phase};
use crate::{
    locks::{LockName, LockOperation},
    message::Message,
    output::Outbox,
};
use cman_reports::Content;
use cman_types::{NodeId, NodeSet, lock::REQUESTS_MAX};

pub use cman_reports::DepartureNotice;

/// All notices are requests for one lock, so that they have one order.
fn lock() -> Option<LockName> {
    LockName::internal("departures").ok()
}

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
        } else if let Some(number) = self.own_notice(notice) {
            self.release(number, out);
        }
    }

    pub(crate) fn departures(&self) -> Departures {
        let mut departures = Departures::default();
        let Some(lock) = lock() else { return departures };
        for entry in self.table.of(&lock) {
            // A notice that this node has withdrawn stays in the table until the release is
            // delivered. This node must not act on it meanwhile.
            if entry.node == self.me && self.phase(entry.number) != Some(Phase::Waiting) {
                continue;
            }
            match DepartureNotice::of(&entry.terms) {
                Some(DepartureNotice::WantsToLeave) => departures.queue.push(entry.node),
                Some(DepartureNotice::HasBegun) => {
                    departures.begun.insert(entry.node);
                }
                Some(DepartureNotice::HasProtectedWork) => {
                    departures.with_protected_work.insert(entry.node);
                }
                Some(DepartureNotice::EndsQuorum) | None => {}
            }
        }
        departures
    }

    /// The number of the request by which this node gives a notice at present. Such a request is
    /// `Waiting` until it is withdrawn, because it never wins.
    fn own_notice(&self, notice: DepartureNotice) -> Option<u64> {
        self.numbers_where(|own| {
            own.phase == Phase::Waiting && DepartureNotice::of(&own.terms) == Some(notice)
        })
        .pop()
    }

    fn give_notice(&mut self, notice: DepartureNotice, out: &mut Outbox) {
        if self.own.len() < REQUESTS_MAX
            && self.own_notice(notice).is_none()
            && let Some(lock) = lock()
        {
            let terms = notice.to_message(lock);
            let number = self.add(None, terms.clone(), Phase::Waiting);
            out.multicast(&Message::Lock(LockOperation::Request { number, terms }));
        }
    }
}
