//! Turns the frames that the engine sends into datagrams with addresses.
//!
//! The engine, which runs the protocol, only says whom a frame is for. [`Node::enqueue_frame`]
//! looks up the addresses, and collects the frames in [`Batches`], so that those with the same
//! route can share a datagram. [`Node::seal`] then encrypts each batch, and chooses the links
//! (networks) on which it travels.
//!
//! A node has two UDP ports, called *lanes*. The data lane carries the messages of clients, and the
//! control lane carries heartbeats and the rest of the membership protocol.

use cman_proto::To;
use cman_types::{MemberId, NodeId};
use cman_wire::Frame;
use core::net::SocketAddr;
use tracing::debug;

use crate::{input::Lane, node::Node, output::Destination};

/// What frames must have in common to share a datagram. Batches are sent in the order of this type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    lane: Lane,
    to: Destination,
    /// The only node that may accept the datagram, or `None` if any node may.
    receiver: Option<NodeId>,
}

/// Frames that wait to be sealed, sorted by route. A vector is cheaper than a map here, because
/// there is rarely more than one route.
#[derive(Default)]
pub(crate) struct Batches(Vec<(Route, Vec<Frame>)>);

impl Batches {
    fn search(&self, route: &Route) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(route))
    }

    fn push(&mut self, route: Route, frame: Frame) {
        match self.search(&route) {
            Ok(index) => {
                if let Some((_, frames)) = self.0.get_mut(index) {
                    frames.push(frame);
                }
            }
            Err(index) => self.0.insert(index, (route, vec![frame])),
        }
    }

    fn push_unless_present(&mut self, route: Route, frame: &Frame) {
        let batch = self.search(&route).ok().and_then(|index| self.0.get(index));
        let is_present = batch.is_some_and(|(_, frames)| frames.contains(frame));
        if !is_present {
            self.push(route, frame.clone());
        }
    }
}

impl Node {
    /// Adds a frame to the batch of each route that it has to take.
    pub(crate) fn enqueue_frame(&self, to: To, frame: Frame, batches: &mut Batches) {
        let lane = if frame.uses_data_lane() { Lane::Data } else { Lane::Control };
        let route = |to, receiver| Route { lane, to, receiver };

        match to {
            To::All if self.setup.config.multicast => {
                batches.push(route(Destination::Multicast, None), frame);
            }
            To::All => {
                for address in self.addresses_of_other_nodes() {
                    batches.push(route(Destination::Unicast(address), None), frame.clone());
                }
            }
            To::Member(id) => {
                let Some(address) = self.address_of(&id) else {
                    debug!("sends nothing to node {} directly: its address is unknown", id.node);
                    return;
                };
                // A probe tests whether the member's data port is open.
                let destination = if matches!(frame, Frame::DataProbe(_)) {
                    Destination::DataPort(address)
                } else {
                    Destination::Unicast(address)
                };
                batches.push(route(destination, Some(id.node)), frame);
            }
            // Unlike a member, a peer is known only by its node id. We may never have heard from
            // it, so we try all its configured addresses.
            To::Peer(node) => {
                for address in self.setup.config.addresses_of(node) {
                    let destination = Destination::Unicast(address);
                    // Without multicast, `To::All` may have put the same frame into this batch.
                    batches.push_unless_present(route(destination, None), &frame);
                    // The node may have missed a key rotation. A datagram that names it as the
                    // receiver can be sealed with an earlier key, so it gets such a copy too.
                    if self.session_layer.may_need_earlier_key(node) {
                        batches.push_unless_present(route(destination, Some(node)), &frame);
                    }
                }
            }
        }
    }

    /// Seals the batches into datagrams, chooses their links, and queues them.
    pub(crate) fn seal(&mut self, batches: Batches) {
        for (Route { lane, to, receiver }, frames) in batches.0 {
            let mut sealed = self.session_layer.seal(to, receiver, lane, &frames);

            // Datagrams travel on all links by default. Only messages may be limited to the best.
            let is_probe = matches!(to, Destination::DataPort(_));
            let is_message = lane == Lane::Data && !is_probe;
            if is_message {
                let links = self.paths.for_messages(receiver);
                for transmit in &mut sealed {
                    transmit.links = links;
                }
            }

            // Members that multicasts do not reach on some link get a unicast copy there.
            if to == Destination::Multicast {
                self.transmits.extend(self.unicast_copies(&sealed, is_message));
            }
            self.transmits.extend(sealed);
        }
    }

    /// Returns the best known control address of a member. In the order of preference, that is
    /// where its datagrams come from, what the membership protocol lists, or what is configured.
    pub(crate) fn address_of(&self, id: &MemberId) -> Option<SocketAddr> {
        let listed = || {
            let mut address = self.engine.address_of(id).filter(has_port)?;
            // The address may have been listed before the configuration changed the port.
            address.set_port(self.setup.config.port);
            Some(address)
        };
        let configured = || self.setup.config.addresses_of(id.node).next();

        self.session_layer.address_of(id).or_else(listed).or_else(configured).filter(has_port)
    }

    /// Returns the best known address of `node`, if it is a member of the current view.
    pub(crate) fn address_of_member(&self, node: NodeId) -> Option<SocketAddr> {
        let member = self.engine.view()?.member_of_node(node)?;
        self.address_of(&member.id)
    }

    /// Returns one address for each other member, and all configured addresses of absent nodes.
    fn addresses_of_other_nodes(&self) -> Vec<SocketAddr> {
        let config = &self.setup.config;
        let mut addresses = Vec::new();
        for node in config.nodes().filter(|&node| node != self.me.node) {
            match self.address_of_member(node) {
                Some(address) => addresses.push(address),
                None => addresses.extend(config.addresses_of(node)),
            }
        }
        addresses
    }
}

/// Nothing can be sent to port 0, so such an address is as good as none.
const fn has_port(address: &SocketAddr) -> bool {
    address.port() != 0
}
