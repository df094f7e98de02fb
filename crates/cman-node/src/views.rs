//! Updates all parts of the node when the engine installs a view, that is, a new list of members.
//!
//! Not every view has other members than the one before: a view is also installed to change votes,
//! or to switch to another configuration. A series of consecutive views with the same members is
//! called a *ring*.

use cman_proto::event::ViewChange;
use cman_types::{Instant, MemberId, NodeId, View, ViewId};
use cman_wire::frame::Change;
use std::collections::BTreeSet;

use crate::{
    node::Node,
    operator_text,
    output::{Event, LastWill, MemberChange, ViewEvent},
};

/// The number of members to which the last will is sent. It is enough that one of them is alive.
const WILL_RECEIVERS_MAX: usize = 16;

impl Node {
    pub(crate) fn on_view(&mut self, now: Instant, change: ViewChange) {
        check_view(&change, &self.me);
        self.update_joined_at(now, &change);
        self.update_members(&change.view);
        self.update_session_peers(now);
        self.install_view_in_services(now, &change);

        // A view can change the votes on request, or stop expecting nodes that have stayed away.
        self.votes_recounted |= change.vote_change.is_some() || !change.not_expected.is_empty();

        // A quorum device is a voter that is not a node. It votes for one ring at a time, or for a
        // proposed view (a *ballot*), so its vote has to be reviewed now.
        let ring = self.update_ring(&change);
        self.asked_ballot = None;
        // If an operator has declared the absent nodes to be off, note who has been a member since.
        self.update_declarers(&change.view);
        if !change.is_same_ring() {
            self.end_device_vote(now);
        }

        let new_config = change.configuration;
        let event = self.view_event(change, ring);
        self.shown_views.add(now, &event);
        self.events.push_back(Event::View(event));

        if let Some(id) = new_config {
            self.enter_config(now, id);
        }
        // This comes last, because the new configuration may have another key.
        self.write_last_will();
    }

    fn view_event(&self, change: ViewChange, ring: ViewId) -> ViewEvent {
        let names = &self.setup.config.names;
        let explain = |change: &Change| MemberChange {
            node: change.node,
            reason: change.reason,
            evidence: operator_text::evidence(change, names),
        };

        ViewEvent {
            text: operator_text::view(&change, |node| self.is_configured(node), names),
            reasons: change.changes.iter().map(explain).collect(),
            view: change.view,
            ring,
            transitional: change.transitional,
            joined: change.joined,
            left: change.left,
            vote_change: change.vote_change,
            configuration: change.configuration,
        }
    }

    /// Prepares the *last will*, a datagram that a companion process sends if this daemon crashes.
    /// It goes to the members that would propose the next view, so that they need not wait for a
    /// timeout.
    fn write_last_will(&mut self) {
        let others = self.engine.proposers().filter(|id| *id != self.me).take(WILL_RECEIVERS_MAX);
        let to = others.filter_map(|id| self.address_of(&id)).collect();
        let bytes = self.session_layer.last_will();
        self.events.push_back(Event::LastWill(LastWill { bytes, to }));
    }

    /// Returns the id of the new view's ring, which is the id of the ring's first view.
    fn update_ring(&mut self, change: &ViewChange) -> ViewId {
        let ring = match self.ring {
            Some(ring) if change.is_same_ring() => ring,
            _ => change.view.id,
        };
        self.ring = Some(ring);
        ring
    }

    /// Records the new members. The session layer, which authenticates datagrams, stops trusting
    /// those that are gone until they have proved again that they are alive.
    fn update_members(&mut self, view: &View) {
        let members: BTreeSet<MemberId> = view.ids().collect();
        let gone: Vec<MemberId> = self.members.difference(&members).copied().collect();
        self.session_layer.retain_members(&view.members, &gone);
        self.members = members;
    }

    fn update_joined_at(&mut self, now: Instant, change: &ViewChange) {
        let view = &change.view;
        self.joined_at.retain(|&node, _| view.member_of_node(node).is_some());
        // A node that has restarted can be in both views, and has still joined anew.
        for node in &change.joined {
            self.joined_at.insert(*node, now);
        }
        for node in view.nodes() {
            self.joined_at.entry(node).or_insert(now);
        }
    }
}

fn check_view(change: &ViewChange, me: &MemberId) {
    let in_view = |node: &NodeId| change.view.member_of_node(*node).is_some();
    debug_assert!(change.view.contains(me), "a node is in its own views");
    debug_assert!(change.transitional.iter().all(in_view), "they came to this view");
    debug_assert!(change.joined.iter().all(in_view), "they came to this view");
}
