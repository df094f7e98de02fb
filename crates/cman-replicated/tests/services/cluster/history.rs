//! Checks that nodes which stayed together send the same events to their clients (G-02, G-25).

use super::client::Lists;
use std::collections::BTreeMap;

/// The cause of an event for clients. It is the same at all nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Tag {
    /// The install of a view.
    View(usize),
    /// The delivery of a message of a view.
    Message(usize, u64),
    /// Something that only concerns the node.
    None,
}

/// Nodes with the same state: they stayed together since their last sync.
type Class = usize;

/// The events that members of a class sent to their clients, by cause.
#[derive(Debug, Default)]
pub(crate) struct History {
    class_of: BTreeMap<u32, Class>,
    /// Classes that follow a class, by the next view of their nodes.
    came_out: BTreeMap<(Class, usize), Class>,
    /// Classes of nodes that were synchronised in a view. If the sync ended only with the view, the
    /// next view is part of the key.
    all_synced: BTreeMap<(usize, Option<usize>), Class>,
    classes: Class,
    received: BTreeMap<(Class, Tag), Lists>,
    /// The state of members of a class after it, as a hash.
    states: BTreeMap<(Class, Tag), u64>,
    /// How many lists were compared with another node's.
    pub(crate) compared: u64,
}

impl History {
    fn new_class(classes: &mut Class) -> Class {
        *classes += 1;
        *classes
    }

    /// A node restarts.
    pub(crate) fn forget(&mut self, node: u32) {
        self.class_of.insert(node, Self::new_class(&mut self.classes));
    }

    /// From here a node shares its history only with those of its class that go with it to the
    /// view `to`: what was not delivered anywhere may differ between sides.
    pub(crate) fn on_parting(&mut self, node: u32, to: usize) {
        let classes = &mut self.classes;
        let came = (self.class_of[&node], to);
        let class = *self.came_out.entry(came).or_insert_with(|| Self::new_class(classes));
        self.class_of.insert(node, class);
    }

    /// All members of a view that come to this are of one class, unless they have parted.
    pub(crate) fn on_synced(&mut self, node: u32, view: usize, parting: Option<usize>) {
        let classes = &mut self.classes;
        let step = (view, parting);
        let class = *self.all_synced.entry(step).or_insert_with(|| Self::new_class(classes));
        self.class_of.insert(node, class);
    }

    /// G-02: after the same, nodes hold the same.
    pub(crate) fn compare_state(&mut self, node: u32, tag: Tag, state: u64) {
        if tag != Tag::None {
            let key = (self.class_of[&node], tag);
            let first = *self.states.entry(key).or_insert(state);
            assert_eq!(first, state, "node {node} holds else than others at {tag:?}");
        }
    }

    pub(crate) fn compare(&mut self, node: u32, tag: Tag, lists: Lists) {
        if tag == Tag::None {
            assert!(lists.values().all(Vec::is_empty), "node {node} reported {lists:?}");
            return;
        }
        let received = self.received.entry((self.class_of[&node], tag)).or_default();
        for (group, list) in lists {
            let first = received.entry(group.clone()).or_insert_with(|| list.clone());
            assert_eq!(
                *first, list,
                "node {node} reports other events to members of {group} than others"
            );
            self.compared += u64::from(!list.is_empty());
        }
    }
}
