//! What follows from a new view: for sessions, services, programs and the last will.

use cman_proto::event::ViewChange;
use cman_types::{Instant, MemberId, NodeId, View, ViewId};
use std::collections::BTreeSet;

use crate::{
    node::Node,
    operator_text,
    output::{Event, LastWill, MemberChange, ViewEvent},
};

/// Most members that are told of the end of this node. One of them has to live.
const WILL_RECEIVERS_MAX: usize = 16;

impl Node {
    pub(crate) fn on_view(&mut self, now: Instant, change: ViewChange) {
        check_view(&change, &self.me);
        self.update_joined_at(now, &change);
        self.update_sessions(&change.view);
        self.update_session_peers(now);
        self.install_view_in_services(now, &change);
        self.votes_recounted |= change.vote_change.is_some() || !change.not_expected.is_empty();
        let switched = change.configuration;
        let ring = self.update_ring(&change);
        self.asked_ballot = None;
        self.update_declarers(&change.view);
        if !change.is_same_ring() {
            self.end_device_vote(now);
        }
        let names = &self.setup.config.names;
        let came = |change: &cman_wire::frame::Change| MemberChange {
            node: change.node,
            reason: change.reason,
            evidence: operator_text::evidence(change, names),
        };
        let event = ViewEvent {
            text: operator_text::view(&change, |node| self.is_configured(node), names),
            reasons: change.changes.iter().map(came).collect(),
            view: change.view,
            ring,
            transitional: change.transitional,
            joined: change.joined,
            left: change.left,
            vote_change: change.vote_change,
            configuration: switched,
        };
        self.shown.add(now, &event);
        self.events.push_back(Event::View(event));
        switched.into_iter().for_each(|id| self.enter_config(now, id));
        self.write_last_will();
    }

    /// The members that may have to propose the next view are told of the end of this node.
    fn write_last_will(&mut self) {
        let others = self.engine.proposers().filter(|id| *id != self.me).take(WILL_RECEIVERS_MAX);
        let to = others.filter_map(|id| self.address_of(&id)).collect();
        let bytes = self.session_layer.last_will();
        self.events.push_back(Event::LastWill(LastWill { bytes, to }));
    }

    /// The ring to which a new view belongs ([`ViewEvent::ring`]).
    fn update_ring(&mut self, change: &ViewChange) -> ViewId {
        let ring = self.ring.filter(|_| change.is_same_ring()).unwrap_or(change.view.id);
        *self.ring.insert(ring)
    }

    /// Incarnations that are no longer members must prove again that they are alive.
    fn update_sessions(&mut self, view: &View) {
        let members: BTreeSet<MemberId> = view.ids().collect();
        let gone: Vec<MemberId> = self.members.difference(&members).copied().collect();
        self.session_layer.retain_members(&view.members, &gone);
        self.members = members;
    }

    fn update_joined_at(&mut self, now: Instant, change: &ViewChange) {
        let members = &change.view;
        self.joined_at.retain(|&node, _| members.member_of_node(node).is_some());
        for node in &change.joined {
            self.joined_at.insert(*node, now);
        }
        for node in members.nodes() {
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
