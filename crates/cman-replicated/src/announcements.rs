//! What each member announces to all others: a value that stays until it changes or the member is
//! gone. Specified in `docs/spec/announcements.md`.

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
    /// The value of this node, also if it was not delivered yet. This is its snapshot.
    pub(crate) own: Bytes,
    /// The values as of the last delivered message. Empty ones are missing.
    values: BTreeMap<NodeId, Bytes>,
}

impl Announcements {
    /// Changes the value of this node. `None` if it is too long.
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

    /// Changes the value of a node, and reports it if it is new. One that is too long is ignored.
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

    pub(crate) fn on_nodes_lost(&mut self, kept: &NodeSet, out: &mut Outbox) {
        let lost = self.values.keys().copied().filter(|node| !kept.contains(*node));
        for node in lost.collect::<Vec<_>>() {
            self.set(node, Bytes::new(), out);
        }
    }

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

    fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn member(id: u32) -> MemberId {
        MemberId { node: node(id), incarnation: Incarnation(1), salt: Salt::default() }
    }

    fn announced(id: u32, value: &'static [u8]) -> Output {
        Output::Announced { node: node(id), value: Bytes::from_static(value) }
    }

    /// What node 1 does with the messages that a node sends.
    fn deliver(to: &mut Announcements, sender: u32, sent: Outbox) -> Vec<Output> {
        let mut out = Outbox::default();
        for output in sent.0 {
            let Output::Multicast { payload, .. } = output else { panic!("{output:?}") };
            let Ok(Message::Announcement(operation)) = read_all(&payload) else { panic!() };
            to.set(node(sender), payload.slice_ref(operation.0), &mut out);
        }
        out.0.into()
    }

    /// AN-01
    #[test]
    fn value_is_known_until_it_changes_or_its_node_is_gone() {
        let (mut first, mut second) = (Announcements::default(), Announcements::default());
        let mut announce = |value: &'static [u8]| {
            let mut sent = Outbox::default();
            assert!(second.announce(Bytes::from_static(value), &mut sent).is_some());
            (deliver(&mut first, 2, sent), first.clone())
        };
        assert_eq!(announce(b"a").0, [announced(2, b"a")]);
        assert_eq!(announce(b"a").0, []);
        assert_eq!(announce(b"").0, [announced(2, b"")]);
        let (outputs, mut first) = announce(b"b");
        assert_eq!(outputs, [announced(2, b"b")]);
        let mut out = Outbox::default();
        first.on_nodes_lost(&[node(1), node(2)].into_iter().collect(), &mut out);
        assert_eq!(out.0, []);
        first.on_nodes_lost(&[node(1)].into_iter().collect(), &mut out);
        assert_eq!(out.0, [announced(2, b"")]);
    }

    /// AN-01
    #[test]
    fn new_members_exchange_their_values() {
        let (mut first, mut second) = (Announcements::default(), Announcements::default());
        let mut out = Outbox::default();
        assert!(second.announce(Bytes::from_static(b"a"), &mut out).is_some());
        assert!(second.announce(vec![0; VALUE_MAX + 1].into(), &mut out).is_none());
        out.0.clear();
        let of = |member_with: &Announcements| Snapshots {
            view: ViewId { epoch: Epoch(1), coordinator: member(1) },
            barriers: BTreeMap::new(),
            fencing: crate::fencing::Snapshot::default(),
            groups: Vec::new(),
            ports: crate::PortSet::default(),
            announcement: member_with.own.clone(),
            locks: Vec::new(),
            view_history: None,
            issued_tokens: Default::default(),
            aged_grants: BTreeMap::new(),
            memory: None,
        };
        first.on_synced(&[(node(1), of(&first)), (node(2), of(&second))].into(), &mut out);
        assert_eq!(out.0, [announced(2, b"a")]);
    }
}
