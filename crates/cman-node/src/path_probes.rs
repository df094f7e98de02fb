//! Sends and answers the probes with which a node measures its paths.
//!
//! A *link* is one of the networks that connect the nodes, and a *path* is the way to one node over
//! one link. [`crate::paths`] decides which probes are due, and evaluates the replies. This module
//! turns the probes into datagrams.

use crate::{
    input::Lane,
    link_set::LinkSet,
    node::Node,
    output::{Destination, Transmit},
    paths::{NO_PADDING, PathProbe},
};
use cman_types::{Instant, MemberId, NodeId};
use cman_wire::{Frame, frame::DataProbe};
use core::net::SocketAddr;

impl Node {
    /// Sends the probes that are due.
    pub(crate) fn probe_paths(&mut self, now: Instant) {
        // *Blocked* nodes cannot join, because their heartbeats arrive but messages do not. Probing
        // them may show the operator why.
        let blocked: Vec<MemberId> = self.engine.without_data_path(now).collect();
        if now < self.paths.due() && blocked.is_empty() {
            return;
        }

        let view = self.engine.view();
        let members: Vec<MemberId> =
            view.iter().flat_map(|view| view.ids()).filter(|id| *id != self.me).collect();
        let blocked_nodes: Vec<NodeId> = blocked.iter().map(|id| id.node).collect();
        let probes = self.paths.tick(now, members.iter().map(|id| id.node), &blocked_nodes);
        if probes.is_empty() {
            // Multicast probes only accompany a round of unicast probes.
            return;
        }

        for PathProbe { node, link, probe } in probes {
            let target = members.iter().chain(&blocked).find(|id| id.node == node);
            if let Some(address) = target.and_then(|id| self.address_of(id)) {
                self.send_on_link(link, Destination::DataPort(address), Some(node), probe);
            }
        }

        if self.setup.config.multicast {
            for (link, number) in self.paths.multicast_probes() {
                let probe = DataProbe::new(number, NO_PADDING);
                self.send_on_link(link, Destination::Multicast, None, probe);
            }
        }
    }

    /// Returns unicast copies of `multicasts` for each member that, according to the probes, does
    /// not receive multicasts on some links. `is_message` says whether the datagrams carry
    /// messages of clients, which may use fewer links than other datagrams.
    pub(crate) fn unicast_copies(
        &self,
        multicasts: &[Transmit],
        is_message: bool,
    ) -> Vec<Transmit> {
        let mut copies = Vec::new();
        for (node, links) in self.paths.without_multicast(is_message) {
            let Some(address) = self.address_of_member(node) else { continue };
            let to = Destination::Unicast(address);
            for multicast in multicasts {
                copies.push(Transmit { to, links, ..multicast.clone() });
            }
        }
        copies
    }

    /// Handles the reply to one of our probes, or answers the probe of another node. The answer
    /// uses the link on which the probe came, so that the round trip measures just that link.
    pub(crate) fn on_data_probe(
        &mut self,
        now: Instant,
        link: u8,
        from: MemberId,
        address: SocketAddr,
        probe: DataProbe,
    ) {
        if probe.is_reply {
            self.paths.on_reply(now, from.node, link, probe);
        } else {
            for reply in probe.replies() {
                self.send_on_link(link, Destination::DataPort(address), Some(from.node), reply);
            }
        }
    }

    /// Sends a probe on one link only. If `node` is given, no other node accepts the datagram.
    fn send_on_link(&mut self, link: u8, to: Destination, node: Option<NodeId>, probe: DataProbe) {
        let sealed = self.session_layer.seal(to, node, Lane::Data, &[Frame::DataProbe(probe)]);
        let links = LinkSet::only(link);
        self.transmits.extend(sealed.into_iter().map(|transmit| Transmit { links, ..transmit }));
    }
}
