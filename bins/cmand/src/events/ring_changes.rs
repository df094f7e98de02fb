//! Decides when programs of the corosync interface are notified of a ring, and in which order.
//!
//! A *ring* is corosync's term for a membership, and cman's own term is *view*. Successive views
//! with the same members are one ring, for example when only votes change. A ring takes its id from
//! its first view, so it has the same id on all members, and ids only grow. An id consists of the
//! *epoch*, which is the number of the view, and the *coordinator*, which is the node that proposed
//! it.
//!
//! A view is reported as a ring when the node has installed it and its *state transfer* has ended,
//! in which the members exchange their state. By then all process groups have reported their
//! changes (G-22). These two events may arrive in either order. A view that is replaced before its
//! transfer ends is never reported.
//!
//! Before its first view the node is alone in ring 0, for as long as the others delay or refuse its
//! join. With corosync, too, a node is always in its own ring, and Pacemaker exits if it is not.

use cman_ipc::{CorosyncEvent, corosync::Ring};
use cman_node::ViewEvent;
use cman_types::{Epoch, MemberId, NodeId, View, ViewId};

#[derive(Debug, Default)]
pub(crate) struct RingChanges {
    /// The installed view and the id of its ring, until its state transfer has ended.
    pending: Option<(View, ViewId)>,
    /// The view whose state transfer ended last.
    synced: Option<ViewId>,
    /// The members of the last ring, sorted.
    members: Vec<MemberId>,
    /// The members of the last ring that have been in one view with this node ever since.
    stayed: Vec<MemberId>,
    ring: Ring,
    /// Whether the node has quorum.
    quorate: bool,
    /// What programs were last told about quorum.
    reported_quorate: bool,
    /// `None` before the node has counted votes.
    expected_votes: Option<u32>,
    /// The ring for which the quorum device (a voter that is not a node) may vote, and the id of
    /// its first view. This is the last ring that was installed or proposed.
    device_ring: Option<(ViewId, Ring)>,
}

impl RingChanges {
    /// For a node that has no view yet.
    pub(crate) fn new(own_node: NodeId) -> Self {
        let ring = Ring { coordinator: Some(own_node), epoch: Epoch(0), members: vec![own_node] };
        Self { ring, ..Self::default() }
    }

    /// The last ring, and whether the node had quorum in the last report.
    pub(crate) const fn current(&self) -> (&Ring, bool) {
        (&self.ring, self.reported_quorate)
    }

    /// Whether the last ring began with this view.
    pub(crate) fn began_with(&self, view: ViewId) -> bool {
        (self.ring.coordinator, self.ring.epoch) == (Some(view.coordinator.node), view.epoch)
    }

    /// The node has installed a view. If it has lost quorum by now (`has_quorum` is false), the
    /// ring is reported without quorum, although the node's quorum event only comes later.
    pub(crate) fn on_view(&mut self, event: &ViewEvent, has_quorum: bool) -> Vec<CorosyncEvent> {
        self.quorate &= has_quorum;
        let ViewEvent { view, ring, transitional, .. } = event;
        // The *transitional* members are those that come from the previous view together with this
        // node.
        self.stayed.retain(|id| transitional.contains(&id.node) && view.contains(id));
        self.pending = Some((view.clone(), *ring));
        self.device_ring = Some((*ring, ring_of(*ring, view.nodes().collect())));
        self.report()
    }

    /// The state transfer of a view has ended.
    pub(crate) fn on_synced(&mut self, view: ViewId) -> Vec<CorosyncEvent> {
        self.synced = Some(view);
        self.report()
    }

    /// The node has gained or lost quorum, or has counted votes again. A loss is reported at once.
    /// A gain between two rings is reported with the next ring.
    pub(crate) fn on_quorum(&mut self, quorate: bool, expected_votes: u32) -> Vec<CorosyncEvent> {
        let mut events = Vec::new();
        let before = self.expected_votes.replace(expected_votes);
        if before.is_some_and(|before| before != expected_votes) {
            events.push(CorosyncEvent::ExpectedVotes(expected_votes));
        }

        self.quorate = quorate;
        let is_new = quorate != self.reported_quorate;
        let may_report = !quorate || self.pending.is_none();
        if is_new && may_report {
            events.push(self.report_quorum());
        }
        events
    }

    /// A new view has been proposed under the id `ballot`, and the quorum device is asked to vote
    /// for it. Returns the ring that this view would begin.
    pub(crate) fn on_device_asked(&mut self, ballot: ViewId, members: &[NodeId]) -> Ring {
        let ring = ring_of(ballot, members.to_vec());
        self.device_ring = Some((ballot, ring.clone()));
        ring
    }

    /// The view with which a ring begins, if the quorum device may vote for that ring now.
    pub(crate) fn device_ballot(&self, ring: &Ring) -> Option<ViewId> {
        let is_same =
            |known: &Ring| (known.coordinator, known.epoch) == (ring.coordinator, ring.epoch);
        self.device_ring.as_ref().filter(|(_, known)| is_same(known)).map(|(view, _)| *view)
    }

    /// Some events of the node were lost, so it is unknown which members have stayed. The next ring
    /// therefore reports all its members as joined.
    pub(crate) fn on_events_lost(&mut self, quorate: bool) {
        let ring = std::mem::take(&mut self.ring);
        *self = Self { ring, quorate, reported_quorate: quorate, ..Self::default() };
    }

    /// Returns the events of the installed view, if its state transfer has ended.
    fn report(&mut self) -> Vec<CorosyncEvent> {
        let Some((view, ring)) = self.pending.take_if(|(view, _)| Some(view.id) == self.synced)
        else {
            return Vec::new();
        };
        if self.began_with(ring) {
            // The ring continues, so only quorum may have changed.
            let is_due = self.quorate != self.reported_quorate;
            return if is_due { vec![self.report_quorum()] } else { Vec::new() };
        }

        let members: Vec<MemberId> = view.ids().collect();
        let without_stayed = |ids: &[MemberId]| -> Vec<NodeId> {
            let changed = ids.iter().filter(|id| !self.stayed.contains(id));
            changed.map(|id| id.node).collect()
        };
        // A member that has restarted, or was in another view meanwhile, has both left and joined.
        let mut joined = without_stayed(&members);
        let left = without_stayed(&self.members);
        if self.ring.epoch == Epoch(0) {
            // This node was already in ring 0, so it has not joined.
            joined.retain(|node| !self.ring.members.contains(node));
        }

        self.ring = ring_of(ring, view.nodes().collect());
        self.stayed.clone_from(&members);
        self.members = members;
        let ring = self.ring.clone();
        let nodes = CorosyncEvent::Nodes { ring: ring.clone(), joined, left };
        vec![CorosyncEvent::Ring(ring), nodes, self.report_quorum()]
    }

    fn report_quorum(&mut self) -> CorosyncEvent {
        self.reported_quorate = self.quorate;
        CorosyncEvent::Quorum { quorate: self.quorate, ring: self.ring.clone() }
    }
}

/// The ring that begins with this view.
const fn ring_of(view: ViewId, members: Vec<NodeId>) -> Ring {
    Ring { coordinator: Some(view.coordinator.node), epoch: view.epoch, members }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{id, view};
    use cman_node::Event;

    const QUORUM: bool = true;
    const NO_QUORUM: bool = false;

    /// Installs a view of these members, given as node and incarnation. `stayed` lists the nodes
    /// that come from the previous view together with node 1. Returns the notifications.
    fn install(
        changes: &mut RingChanges,
        epoch: u64,
        members: &[(u32, u64)],
        stayed: &[u32],
    ) -> Vec<String> {
        let members: Vec<_> =
            members.iter().map(|(node, incarnation)| id(*node, *incarnation)).collect();
        let Event::View(event) = view(epoch, &members, stayed) else { panic!("no view") };
        texts(changes.on_view(&event, QUORUM))
    }

    /// Ends the state transfer of the view with this epoch. Returns the notifications.
    fn sync(changes: &mut RingChanges, epoch: u64) -> Vec<String> {
        let coordinator = id(1, 1);
        texts(changes.on_synced(ViewId { epoch: Epoch(epoch), coordinator }))
    }

    /// Each event as text, with the epoch of its ring. `+` precedes the nodes that joined, and `-`
    /// those that left.
    fn texts(events: Vec<CorosyncEvent>) -> Vec<String> {
        let list = |nodes: &[NodeId]| {
            nodes.iter().map(|node| node.to_string()).collect::<Vec<_>>().join(" ")
        };
        let text = |event| match event {
            CorosyncEvent::Ring(ring) => format!("ring {}: {}", ring.epoch.0, list(&ring.members)),
            CorosyncEvent::Nodes { ring, joined, left } => {
                format!("nodes {}: +{} -{}", ring.epoch.0, list(&joined), list(&left))
            }
            CorosyncEvent::ExpectedVotes(votes) => format!("votes {votes}"),
            CorosyncEvent::Quorum { quorate, ring } => {
                format!("quorum {}: {quorate}", ring.epoch.0)
            }
            other => panic!("{other:?}"),
        };
        events.into_iter().map(text).collect()
    }

    /// A node in a ring of three, with quorum.
    fn ring_of_three() -> RingChanges {
        let mut changes = RingChanges::new(id(1, 1).node);
        install(&mut changes, 5, &[(1, 1), (2, 1), (3, 1)], &[1]);
        sync(&mut changes, 5);
        assert_eq!(texts(changes.on_quorum(QUORUM, 3)), ["quorum 5: true"]);
        changes
    }

    #[test]
    fn a_node_is_alone_until_the_others_admit_it() {
        let mut changes = RingChanges::new(id(1, 1).node);
        let (ring, quorate) = changes.current();
        assert_eq!((&*ring.members, quorate), (&[id(1, 1).node][..], false));
        assert_eq!(install(&mut changes, 5, &[(1, 1), (2, 1)], &[1]), [""; 0]);
        let expected = ["ring 5: 1 2", "nodes 5: +2 -", "quorum 5: false"];
        assert_eq!(sync(&mut changes, 5), expected);
    }

    /// After the loss of a node there is no state to transfer, so the end of the transfer is
    /// reported even before the view.
    #[test]
    fn view_and_end_of_the_transfer_may_come_in_either_order() {
        let mut changes = ring_of_three();
        assert_eq!(sync(&mut changes, 6), [""; 0]);
        let expected = ["ring 6: 1 2", "nodes 6: + -3", "quorum 6: true"];
        assert_eq!(install(&mut changes, 6, &[(1, 1), (2, 1)], &[1, 2]), expected);
    }

    #[test]
    fn interrupted_view_becomes_no_ring() {
        let mut changes = ring_of_three();
        assert_eq!(install(&mut changes, 6, &[(1, 1), (2, 1), (4, 1)], &[1, 2]), [""; 0]);
        assert_eq!(install(&mut changes, 7, &[(1, 1), (2, 1), (3, 1)], &[1, 2]), [""; 0]);
        // Node 3 was in another view for a while.
        let expected = ["ring 7: 1 2 3", "nodes 7: +3 -3", "quorum 7: true"];
        assert_eq!(sync(&mut changes, 7), expected);
    }

    /// Votes change in a view of their own.
    #[test]
    fn successive_views_with_the_same_members_are_one_ring() {
        let mut changes = ring_of_three();
        let members = [id(1, 1), id(2, 1), id(3, 1)];
        let Event::View(mut event) = view(6, &members, &[1, 2, 3]) else { panic!("no view") };
        // View 6 continues ring 5, and raises the expected votes to 9.
        event.ring.epoch = Epoch(5);
        assert_eq!(texts(changes.on_view(&event, QUORUM)), [""; 0]);

        assert_eq!(texts(changes.on_quorum(NO_QUORUM, 9)), ["votes 9", "quorum 5: false"]);
        assert_eq!(texts(changes.on_quorum(QUORUM, 9)), [""; 0]);
        assert_eq!(sync(&mut changes, 6), ["quorum 5: true"]);

        install(&mut changes, 7, &[(1, 1), (2, 1)], &[1, 2]);
        let expected = ["ring 7: 1 2", "nodes 7: + -3", "quorum 7: true"];
        assert_eq!(sync(&mut changes, 7), expected);
    }

    #[test]
    fn restarted_node_has_joined_and_left() {
        let mut changes = ring_of_three();
        install(&mut changes, 6, &[(1, 1), (2, 2), (3, 1)], &[1, 3]);
        let expected = ["ring 6: 1 2 3", "nodes 6: +2 -2", "quorum 6: true"];
        assert_eq!(sync(&mut changes, 6), expected);
    }

    #[test]
    fn loss_of_quorum_is_reported_at_once_and_a_gain_with_the_ring() {
        let mut changes = ring_of_three();
        install(&mut changes, 6, &[(1, 1), (2, 1), (3, 2)], &[1, 2]);
        assert_eq!(texts(changes.on_quorum(NO_QUORUM, 3)), ["quorum 5: false"]);
        assert_eq!(texts(changes.on_quorum(NO_QUORUM, 3)), [""; 0]);
        assert_eq!(texts(changes.on_quorum(QUORUM, 3)), [""; 0]);
        let expected = ["ring 6: 1 2 3", "nodes 6: +3 -3", "quorum 6: true"];
        assert_eq!(sync(&mut changes, 6), expected);

        assert_eq!(texts(changes.on_quorum(NO_QUORUM, 3)), ["quorum 6: false"]);
        assert_eq!(texts(changes.on_quorum(QUORUM, 3)), ["quorum 6: true"]);
    }

    /// A quorum device votes for only one ring at a time.
    #[test]
    fn device_votes_for_the_last_ring_that_was_proposed_or_installed() {
        let mut changes = ring_of_three();
        let old = changes.current().0.clone();
        let view = |epoch| ViewId { epoch: Epoch(epoch), coordinator: id(1, 1) };
        assert_eq!(changes.device_ballot(&old), Some(view(5)));

        let next = changes.on_device_asked(view(6), &[id(1, 1).node]);
        assert_eq!(
            (changes.device_ballot(&old), changes.device_ballot(&next)),
            (None, Some(view(6)))
        );
        assert_eq!(*changes.current().0, old, "it is not installed");
    }

    #[test]
    fn changed_votes_are_reported() {
        let mut changes = ring_of_three();
        assert_eq!(texts(changes.on_quorum(QUORUM, 5)), ["votes 5"]);
        assert_eq!(texts(changes.on_quorum(NO_QUORUM, 7)), ["votes 7", "quorum 5: false"]);
    }

    #[test]
    fn lost_events_leave_the_ring_until_the_next_one() {
        let mut changes = ring_of_three();
        changes.on_events_lost(QUORUM);
        assert_eq!(changes.current().0.epoch.0, 5);
        install(&mut changes, 6, &[(1, 1), (2, 1)], &[1, 2]);
        let expected = ["ring 6: 1 2", "nodes 6: +1 2 -", "quorum 6: true"];
        assert_eq!(sync(&mut changes, 6), expected);
    }
}
