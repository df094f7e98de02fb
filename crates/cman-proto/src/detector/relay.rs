//! Routes frames around a broken path between two nodes (R-60r to R-64r).
//!
//! Suppose that n3 stops hearing its *hub* n1, the node that sends the heartbeats, while n2 hears
//! both. n3 asks all members for a *relay*, and n2 offers itself. From then on n3 sends each frame
//! for n1 both directly and through n2. n1 learns the route from those frames, and answers the same
//! way. So a single broken path causes no view change.
//!
//! A pair of nodes uses up to two relays side by side, but no frame passes through more than one.

use cman_types::{Instant, MemberId};
use cman_wire::{
    Frame,
    frame::{Relay, RelayOffer, RelayRequest},
};
use tracing::debug;

use crate::{
    engine::Engine,
    event::{To, Via},
    state::relay_routes::RELAYS_MAX,
};

/// Number of members that get the request for a relay by unicast, besides the multicast.
const UNICAST_REQUESTS_MAX: usize = 32;

impl Engine {
    /// Sends to one member, directly and through its relays.
    pub(crate) fn send(&mut self, to: MemberId, frame: Frame) {
        self.send_relayed(to, &frame);
        self.push(To::Member(to), frame);
    }

    /// Sends a frame to a member through its relays, if it has any, but not directly.
    pub(crate) fn send_relayed(&mut self, to: MemberId, frame: &Frame) {
        let relays = self.detection.relay_routes.to(&to).filter(|&relay| relay != to);
        for relay in relays.collect::<Vec<_>>() {
            let relayed = Relay { origin: self.me(), target: to, frame: Box::new(frame.clone()) };
            self.push(To::Member(relay), Frame::Relay(relayed));
        }
    }

    /// Asks which members are in contact with a hub that this node lost contact with (R-60r).
    pub(super) fn request_relay(&mut self, hub: MemberId) {
        let Some(view) = &self.view else { return };
        let me = self.me();

        // The present relays evidently do not help. They may have lost contact at the same time.
        self.detection.relay_routes.remove(&hub);

        let request = Frame::RelayRequest(RelayRequest { view: view.id, hub: hub.node });
        let others = view.ids().filter(|&id| id != me && id != hub);
        let others: Vec<MemberId> = others.take(UNICAST_REQUESTS_MAX).collect();
        self.push(To::All, request.clone());
        for other in others {
            self.push(To::Member(other), request.clone());
        }
    }

    /// Adds relays to a node that seems unreachable during a view change. They are drawn at random
    /// from `others`, without asking for offers, and both draws may give the same node.
    pub(crate) fn relay_in_ballot(&mut self, now: Instant, to: MemberId, others: Vec<MemberId>) {
        let me = self.me();
        let relays: Vec<MemberId> = others.into_iter().filter(|&id| id != me && id != to).collect();
        for _ in 0..RELAYS_MAX {
            let at = usize::try_from(self.prng.below(relays.len() as u64)).unwrap_or(0);
            if let Some(&relay) = relays.get(at) {
                self.detection.relay_routes.add(now, to, relay);
            }
        }
    }

    /// Offers to relay if this node is in contact with the hub.
    pub(crate) fn on_relay_request(
        &mut self,
        now: Instant,
        from: MemberId,
        request: &RelayRequest,
    ) {
        if !self.is_heartbeat_view(request.view) || request.hub == self.me().node {
            return;
        }

        // This node can relay if the hub's heartbeats arrive, and report that its replies arrive
        // directly.
        let limit = now.before(self.cfg.timing.late());
        let is_hub_coordinator = self.coordinator().is_some_and(|id| id.node == request.hub);
        let Some(heartbeats) = self.heartbeats_mut() else { return };
        let monitor = &mut heartbeats.monitor;
        let mut hubs = monitor.hubs.iter().filter(|(id, _)| id.node == request.hub);
        let mut in_contact =
            hubs.any(|(_, hub)| hub.received >= limit && hub.reception.is_direct());

        // Remember who has trouble with the coordinator. If many members have such trouble, this
        // node later blames the coordinator rather than them.
        if is_hub_coordinator {
            monitor.troubled_at.insert(from.node, now);

            // Of the coordinator, more is known: whether it has acknowledged a recent
            // reply, and whether its heartbeats arrive without a relay.
            in_contact &= monitor.contact >= limit && monitor.last_direct >= limit;
        }

        if in_contact {
            let offer = RelayOffer { view: request.view, hub: request.hub };
            self.push(To::Member(from), Frame::RelayOffer(offer));
        }
    }

    /// Uses the first two members that offer themselves. R-61r.
    pub(crate) fn on_relay_offer(&mut self, now: Instant, from: MemberId, offer: &RelayOffer) {
        if !self.is_heartbeat_view(offer.view) {
            return;
        }
        let Some(hub) =
            self.view.as_ref().and_then(|view| view.member_of_node(offer.hub)).map(|m| m.id)
        else {
            return;
        };

        let routes = &mut self.detection.relay_routes;
        let is_known_relay = routes.to(&hub).any(|relay| relay == from);
        if is_known_relay || routes.to(&hub).count() < RELAYS_MAX {
            routes.add(now, hub, from);
            if !is_known_relay {
                debug!("sends to node {} through node {}, too", hub.node, from.node);
                // The hub has been missing this node's replies, so it is asked to answer at once.
                let urgent = true;
                self.send_heartbeat_reply(now, hub, urgent);
            }
        }
    }

    /// Forwards a frame for another node, or processes one for this node. R-62r.
    pub(crate) fn on_relay(&mut self, now: Instant, from: MemberId, via: Via, relay: Relay) {
        // A frame passes through one relay at most, which rules out loops.
        if matches!(via, Via::Relay(_)) || matches!(*relay.frame, Frame::Relay(_)) {
            return;
        }

        // `from` is the last hop. As the target, this node learns that `from` is a route back to
        // the origin. As the relay, it forwards only what comes straight from the origin.
        if relay.target == self.me() {
            if relay.origin != from && relay.origin != self.me() {
                self.detection.relay_routes.add(now, relay.origin, from);
                self.dispatch(now, relay.origin, Via::Relay(from), *relay.frame);
            }
        } else if relay.origin == from && !self.detection.stall.in_backlog() {
            // The *backlog* are frames that queued up while this node did not run. They are not
            // forwarded, because the target would take them for fresh signs of life.
            self.push(To::Member(relay.target), Frame::Relay(relay));
        }
    }
}
