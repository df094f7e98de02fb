//! Lets each member publish one value about itself, which all members can then read locally.
//!
//! The daemon uses this for its release, its alarms and the like, but here a value is just bytes.
//! It stays until its member replaces it or leaves the view. When members come together from
//! different views, each includes its value in the *snapshot* that it sends to the others. See
//! `docs/spec/announcements.md`.

use crate::{
    message::{AllSnapshots, Message},
    output::{Outbox, Output},
};
use bytes::Bytes;
use cman_types::{NodeId, NodeSet};
use cman_wire::field::Rest;
use std::collections::BTreeMap;

/// The largest value, in bytes.
pub const VALUE_MAX: usize = 8192;

/// The values of all members (AN-01).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Announcements {
    /// The latest value of this node, even if the message with it has not been delivered yet.
    pub(crate) own: Bytes,
    /// The values as of the last delivered message. An empty value has no entry.
    values: BTreeMap<NodeId, Bytes>,
}

impl Announcements {
    /// Sends a new value of this node to all members. Returns `None` if the value is too long.
    pub(crate) fn announce(&mut self, value: Bytes, out: &mut Outbox) -> Option<()> {
        if value.len() > VALUE_MAX {
            return None;
        }
        if value != self.own {
            out.multicast(&Message::Announcement(Rest(&value)));
            self.own = value;
        }
        Some(())
    }

    /// Stores a value that has arrived from a node, and reports it if it differs from the last one.
    /// A value that is too long is ignored.
    pub(crate) fn set(&mut self, node: NodeId, value: Bytes, out: &mut Outbox) {
        let before = match value.len() {
            0 => self.values.remove(&node),
            1..=VALUE_MAX => self.values.insert(node, value.clone()),
            _ => return,
        };
        if before.unwrap_or_default() != value {
            out.push(Output::Announced { node, value });
        }
    }

    /// Empties the values of all nodes but the `kept` ones, which are still in the view.
    pub(crate) fn on_nodes_lost(&mut self, kept: &NodeSet, out: &mut Outbox) {
        let lost = self.values.keys().copied().filter(|node| !kept.contains(*node));
        for node in lost.collect::<Vec<_>>() {
            self.set(node, Bytes::new(), out);
        }
    }

    /// Takes the value of each member from its snapshot.
    pub(crate) fn on_synced(&mut self, all: &AllSnapshots, out: &mut Outbox) {
        for (&node, snapshots) in all {
            self.set(node, snapshots.announcement.clone(), out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Snapshots;
    use cman_types::{Epoch, Incarnation, MemberId, Salt, ViewId};
    use cman_wire::field::read_all;

    fn empty_snapshots() -> Snapshots {
        let coordinator =
            MemberId { node: node(1), incarnation: Incarnation(2), salt: Salt([3; 16]) };
        Snapshots {
            view: ViewId { epoch: Epoch(4), coordinator },
            barriers: Default::default(),
            fencing: Default::default(),
            groups: Vec::new(),
            ports: Default::default(),
            announcement: Bytes::new(),
            locks: Vec::new(),
            quorate_in: Default::default(),
            issued_tokens: Default::default(),
            aged_grants: BTreeMap::new(),
            memory: Default::default(),
        }
    }

    fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn announced(id: u32, value: &'static [u8]) -> Output {
        Output::Announced { node: node(id), value: Bytes::from_static(value) }
    }

    /// The announcements on the nodes 1 and 2.
    #[derive(Default)]
    struct Pair {
        n1: Announcements,
        n2: Announcements,
    }

    impl Pair {
        /// Lets n2 announce a value, delivers its messages to n1, and returns the outputs of n1.
        fn announce_on_n2(&mut self, value: &'static [u8]) -> Vec<Output> {
            let mut sent = Outbox::default();
            assert!(self.n2.announce(Bytes::from_static(value), &mut sent).is_some());

            let mut out = Outbox::default();
            for output in sent.0 {
                let Output::Multicast { payload, .. } = output else { panic!("{output:?}") };
                let Ok(Message::Announcement(Rest(value))) = read_all(&payload) else { panic!() };
                self.n1.set(node(2), payload.slice_ref(value), &mut out);
            }
            out.0.into()
        }
    }

    #[test]
    fn a_value_is_reported_only_when_it_changes() {
        let mut pair = Pair::default();

        assert_eq!(pair.announce_on_n2(b"a"), [announced(2, b"a")]);
        assert_eq!(pair.announce_on_n2(b"a"), []);
        assert_eq!(pair.announce_on_n2(b""), [announced(2, b"")]);
        assert_eq!(pair.announce_on_n2(b"b"), [announced(2, b"b")]);
    }

    #[test]
    fn a_value_becomes_empty_when_its_node_is_lost() {
        let mut pair = Pair::default();
        pair.announce_on_n2(b"b");
        let mut out = Outbox::default();

        let both = [node(1), node(2)].into_iter().collect();
        pair.n1.on_nodes_lost(&both, &mut out);
        assert_eq!(out.0, []);

        let only_n1 = [node(1)].into_iter().collect();
        pair.n1.on_nodes_lost(&only_n1, &mut out);
        assert_eq!(out.0, [announced(2, b"")]);
    }

    #[test]
    fn new_members_exchange_their_values() {
        // Before the nodes meet, n2 announces a value, and fails to replace it by an oversized one.
        let Pair { mut n1, mut n2 } = Pair::default();
        let mut undelivered = Outbox::default();
        assert!(n2.announce(Bytes::from_static(b"a"), &mut undelivered).is_some());
        assert!(n2.announce(vec![0; VALUE_MAX + 1].into(), &mut undelivered).is_none());

        let snapshots_of = |sender: &Announcements| Snapshots {
            announcement: sender.own.clone(),
            ..empty_snapshots()
        };
        let all = [(node(1), snapshots_of(&n1)), (node(2), snapshots_of(&n2))].into();
        let mut out = Outbox::default();
        n1.on_synced(&all, &mut out);

        assert_eq!(out.0, [announced(2, b"a")]);
    }
}
