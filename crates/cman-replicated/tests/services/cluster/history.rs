//! Checks that nodes which have stayed together have the same state, and report the same events to
//! their clients (G-02, G-25).
//!
//! Such nodes form a *class*. A node starts in a class of its own. Classes merge when their nodes
//! finish a sync, the exchange of state at the start of a view. A class splits when its nodes move
//! on to different views.
//!
//! The first node of a class that handles a view or a message sets the expectation, and the other
//! nodes of the class must match it. A view is identified by its index in `Cluster::streams`.

use super::client::EventsByGroup;
use std::collections::BTreeMap;

/// The input that a node has just handled.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Cause {
    /// The node has installed this view.
    View(usize),
    /// The node has delivered a message of this view, with this number.
    Message(usize, u64),
    /// An input that no other node has, such as a request or a timeout.
    Local,
}

type Class = usize;

#[derive(Debug, Default)]
pub(crate) struct History {
    class_of: BTreeMap<u32, Class>,
    /// The class of the nodes that have moved on from a given class to a given view.
    class_after_leaving: BTreeMap<(Class, usize), Class>,
    /// The class of the nodes that have finished the sync of a given view. If they did so only on
    /// their way into another view, that view is the second part of the key, because nodes that
    /// head for different views may deliver different last messages.
    class_after_sync: BTreeMap<(usize, Option<usize>), Class>,
    last_class: Class,
    expected_events: BTreeMap<(Class, Cause), EventsByGroup>,
    expected_state_hashes: BTreeMap<(Class, Cause), u64>,
    /// How many non-empty lists of events have been compared with those of another node.
    pub(crate) compared: u64,
}

fn new_class(last_class: &mut Class) -> Class {
    *last_class += 1;
    *last_class
}

impl History {
    pub(crate) fn on_start(&mut self, node: u32) {
        self.class_of.insert(node, new_class(&mut self.last_class));
    }

    /// Records that a node is about to deliver the last messages of its view. Those may differ
    /// between the sides of a split, so its class shrinks to the nodes with the same `next_view`.
    pub(crate) fn on_leaving_view(&mut self, node: u32, next_view: usize) {
        let class = *self
            .class_after_leaving
            .entry((self.class_of[&node], next_view))
            .or_insert_with(|| new_class(&mut self.last_class));
        self.class_of.insert(node, class);
    }

    /// Records that a node has finished the sync of a view. `next_view` is set if the node was
    /// already leaving that view.
    pub(crate) fn on_synced(&mut self, node: u32, view: usize, next_view: Option<usize>) {
        let class = *self
            .class_after_sync
            .entry((view, next_view))
            .or_insert_with(|| new_class(&mut self.last_class));
        self.class_of.insert(node, class);
    }

    /// Checks that the same input has left the node in the same state as the rest of its class
    /// (G-02).
    pub(crate) fn compare_state(&mut self, node: u32, cause: Cause, state_hash: u64) {
        if cause != Cause::Local {
            let key = (self.class_of[&node], cause);
            let expected = *self.expected_state_hashes.entry(key).or_insert(state_hash);
            assert_eq!(expected, state_hash, "node {node} differs from its class after {cause:?}");
        }
    }

    /// Checks that the node has reported the same group events as the rest of its class. A local
    /// input must cause no such events at all.
    pub(crate) fn compare_events(&mut self, node: u32, cause: Cause, reported: EventsByGroup) {
        if cause == Cause::Local {
            assert!(reported.values().all(Vec::is_empty), "node {node} reported {reported:?}");
            return;
        }

        let expected_by_group =
            self.expected_events.entry((self.class_of[&node], cause)).or_default();
        for (group, events) in reported {
            // A node reports only the groups in which it has clients, so the first node that has
            // this group sets its expectation.
            let Some(expected) = expected_by_group.get(&group) else {
                expected_by_group.insert(group, events);
                continue;
            };
            assert_eq!(*expected, events, "node {node} differs from its class in group {group}");
            self.compared += u64::from(!events.is_empty());
        }
    }
}
