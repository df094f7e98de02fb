//! Checks that clients on different nodes receive the same events in the same order. The checkers
//! of groups and of ports both use this.
//!
//! The guarantee holds for nodes that had the same replicated state when a view began, and that go
//! from this view to the same next one. So each node hands in the event logs of its clients at the
//! end of a view, and they are compared with the logs of the nodes that meet these conditions.
//!
//! Two clients that were present for the whole view must have equal logs. The log of a client that
//! joined during the view must match the end of such a complete log, and the log of a client that
//! left must match its beginning.

use cman_types::{MemberId, ViewId};
use core::fmt::Debug;
use std::collections::BTreeMap;

use crate::violation::{Check, Violation};

/// Identifies the replicated state of a node: the last view in which all members had the same
/// state, followed by the views that the node has installed since. Nodes with equal lists have
/// equal state.
pub(super) type SharedPast = Vec<PastEntry>;

/// An entry of a [`SharedPast`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum PastEntry {
    /// The start of a daemon, which has not shared its state with any other node yet.
    Alone(MemberId),
    /// A view that the node has installed.
    View(ViewId),
}

/// Tracks with which other nodes a node shares its replicated state. At the start of each view, the
/// members bring each other up to date in a *state transfer*, which the next view change can
/// interrupt.
#[derive(Debug)]
pub(super) struct SyncState {
    /// The past that this node shared with others when its view began.
    past: SharedPast,
    /// Whether the state transfer of the current view has finished, so that all members have the
    /// same state.
    is_synced: bool,
}

impl SyncState {
    pub(super) fn new(me: MemberId) -> Self {
        Self { past: vec![PastEntry::Alone(me)], is_synced: false }
    }

    /// Records that the state transfer of the current view has finished.
    pub(super) const fn mark_synced(&mut self) {
        self.is_synced = true;
    }

    /// Records that the node installs the view `to`. Returns `None` if that is its first view.
    pub(super) fn install(&mut self, from: Option<ViewId>, to: ViewId) -> Option<ViewChange> {
        let past = core::mem::take(&mut self.past);
        self.past = match from {
            // After a state transfer, it no longer matters where the members came from.
            Some(from) if self.is_synced => vec![PastEntry::View(from)],
            _ => past.clone(),
        };
        self.past.push(PastEntry::View(to));
        self.is_synced = false;

        Some(ViewChange { past, from: from?, to })
    }
}

/// A node's change from one view to the next. The logs of nodes with equal values are compared.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ViewChange {
    pub(super) past: SharedPast,
    pub(super) from: ViewId,
    pub(super) to: ViewId,
}

/// The events that one client received in one view.
#[derive(Clone, Debug)]
pub(super) struct EventLog<E> {
    pub(super) events: Vec<E>,
    /// Whether the client was present when the view began.
    pub(super) from_start: bool,
    /// Whether the client was present when the view ended.
    pub(super) to_end: bool,
}

impl<E> EventLog<E> {
    /// Starts the log of a client that joins during a view.
    pub(super) fn first(event: E) -> Self {
        Self { events: vec![event], from_start: false, to_end: false }
    }

    /// Returns the log of the view that ends, and starts an empty log for the next view.
    pub(super) fn end_view(&mut self) -> Self {
        let next = Self { events: Vec::new(), from_start: true, to_end: false };
        Self { to_end: true, ..core::mem::replace(self, next) }
    }
}

/// Event logs of the clients of each node.
type LogsByMember<E> = Vec<(MemberId, EventLog<E>)>;

/// The event logs of all views that have ended. `K` is their subject: a group or a port.
#[derive(Debug)]
pub(super) struct Histories<K, E> {
    logs_by_change: BTreeMap<(ViewChange, K), LogsByMember<E>>,
    /// Number of events that were compared with those of another client.
    pub(super) compared: u64,
}

impl<K, E> Default for Histories<K, E> {
    fn default() -> Self {
        Self { logs_by_change: BTreeMap::new(), compared: 0 }
    }
}

impl<K: Clone + Ord + Debug, E: PartialEq + Debug> Histories<K, E> {
    /// Compares the log of a client of `me` with the logs that were handed in earlier for the same
    /// view change and subject, and then adds it to them.
    pub(super) fn check(
        &mut self,
        me: &MemberId,
        change: &ViewChange,
        subject: &K,
        log: EventLog<E>,
    ) -> Check {
        let others = self.logs_by_change.entry((change.clone(), subject.clone())).or_default();
        for (other, theirs) in others.iter() {
            self.compared += log.events.len().min(theirs.events.len()) as u64;
            if let Some(at) = first_difference(&log, theirs) {
                let what = format!(
                    "{subject:?}: event {at} from {:?} to {:?} is not the one of {other:?}; here \
                     {:?}, there {:?}",
                    change.from,
                    change.to,
                    log.events.get(at),
                    theirs.events.get(at)
                );
                return Err(Violation::new("one history for all", &[me.node], what));
            }
        }
        others.push((*me, log));
        Ok(())
    }
}

/// The position at which two logs first differ, within the time in which both clients were present.
fn first_difference<E: PartialEq>(a: &EventLog<E>, b: &EventLog<E>) -> Option<usize> {
    let (long, short) = if a.events.len() >= b.events.len() { (a, b) } else { (b, a) };
    let surplus = long.events.len() - short.events.len();

    // No client can have received more events than one that was present for the whole view.
    if surplus > 0 && short.from_start && short.to_end {
        return Some(short.events.len());
    }

    // Align the logs at their beginning or at their end. If they have neither in common, they
    // cannot be compared.
    let skipped = match (a.from_start && b.from_start, a.to_end && b.to_end) {
        (true, _) => 0,
        (false, true) => surplus,
        (false, false) => return None,
    };
    let pairs = long.events.iter().skip(skipped).zip(&short.events);
    pairs.into_iter().position(|(one, other)| one != other)
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[derive(Clone, Copy)]
    enum Present {
        Always,
        UntilItLeft,
        SinceItJoined,
    }
    use Present::{Always, SinceItJoined, UntilItLeft};

    fn log(events: &[u8], present: Present) -> EventLog<u8> {
        EventLog {
            events: events.to_vec(),
            from_start: matches!(present, Always | UntilItLeft),
            to_end: matches!(present, Always | SinceItJoined),
        }
    }

    #[test]
    fn logs_must_match_while_both_clients_are_present() {
        let complete = log(&[1, 2, 3], Always);
        let fits = |other: EventLog<u8>| {
            first_difference(&complete, &other).is_none()
                && first_difference(&other, &complete).is_none()
        };

        assert!(fits(complete.clone()));
        assert!(fits(log(&[1, 2], UntilItLeft)));
        assert!(fits(log(&[2, 3], SinceItJoined)));

        assert!(!fits(log(&[1, 2], Always)), "one is missing");
        assert!(!fits(log(&[1, 3, 2], Always)), "another order");
        assert!(!fits(log(&[1, 3], UntilItLeft)), "another beginning");
        assert!(!fits(log(&[1, 3], SinceItJoined)), "another end");
        assert!(!fits(log(&[1, 2, 3, 4], UntilItLeft)), "more than the complete log");
    }

    #[test]
    fn only_nodes_with_the_same_past_are_compared() {
        let from = view(5, &[1, 2]).id;
        let to = view(6, &[1, 2]).id;
        let change = |past: SharedPast| ViewChange { past, from, to };
        let mut histories = Histories::default();
        let together = change(vec![PastEntry::View(from)]);
        let apart = change(vec![PastEntry::Alone(member(2))]);

        assert!(histories.check(&member(1), &together, &"g", log(&[1], Always)).is_ok());
        assert!(histories.check(&member(2), &apart, &"g", log(&[2], Always)).is_ok());
        assert!(histories.check(&member(2), &together, &"g", log(&[2], Always)).is_err());
    }
}
