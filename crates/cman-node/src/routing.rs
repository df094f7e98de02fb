//! Where a frame goes: its addresses, its port and its links.

use cman_proto::To;
use cman_types::{MemberId, NodeId};
use cman_wire::Frame;
use core::net::SocketAddr;
use tracing::debug;

use crate::{input::Lane, node::Node, output::Destination};

/// The lane, the destination, the only node that may open the datagram, and its wire version.
type Route = (Lane, Destination, Option<NodeId>, u8);

/// Frames by route, sorted. Usually there are none, or all have the same route.
#[derive(Default)]
pub(crate) struct Batches(Vec<(Route, Vec<Frame>)>);

impl Batches {
    fn search(&self, route: &Route) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(route))
    }

    fn put(&mut self, route: Route, frame: Frame) {
        match self.search(&route).map(|at| self.0.get_mut(at)) {
            Ok(Some((_, frames))) => frames.push(frame),
            Ok(None) => {}
            Err(at) => self.0.insert(at, (route, vec![frame])),
        }
    }

    fn put_once(&mut self, route: Route, frame: &Frame) {
        let batch = self.search(&route).ok().and_then(|at| self.0.get(at));
        if batch.is_none_or(|(_, frames)| !frames.contains(frame)) {
            self.put(route, frame.clone());
        }
    }
}

impl Node {
    /// Puts a frame into the datagrams for its destination and lane.
    pub(crate) fn enqueue_frame(&self, to: To, frame: Frame, batches: &mut Batches) {
        let receiver = match to {
            To::Member(id) => Some(id.node),
            // The incarnation at a configured address is unknown before it has sent anything.
            To::All | To::Peer(_) => None,
        };
        let lane = if frame.uses_data_lane() { Lane::Data } else { Lane::Control };
        let version = self.engine.wire_version_for(to);
        let mut put = |to, frame| batches.put((lane, to, receiver, version), frame);
        match to {
            To::All if self.setup.config.multicast => put(Destination::Multicast, frame),
            To::All => {
                for address in self.all_addresses() {
                    put(Destination::Unicast(address), frame.clone());
                }
            }
            To::Member(id) => {
                if let Some(address) = self.address_of(&id) {
                    let probe = matches!(frame, Frame::DataProbe(_));
                    let to = if probe { Destination::DataPort } else { Destination::Unicast };
                    put(to(address), frame);
                } else {
                    debug!("sends nothing to node {} directly: its address is unknown", id.node);
                }
            }
            To::Peer(node) => {
                // Without multicast, the same frame for all already goes to these addresses.
                for address in self.setup.config.addresses_of(node) {
                    let route = (lane, Destination::Unicast(address), receiver, version);
                    batches.put_once(route, &frame);
                    if self.session_layer.may_need_earlier_key(node) {
                        let route = (lane, Destination::Unicast(address), Some(node), version);
                        batches.put_once(route, &frame);
                    }
                }
            }
        }
    }

    /// Seals the frames into datagrams, and chooses their links.
    pub(crate) fn seal(&mut self, batches: Batches) {
        for ((lane, to, receiver, version), frames) in batches.0 {
            let mut sealed = self.session_layer.seal_in(version, to, receiver, lane, &frames);
            // Probes of the data port travel on all links, like everything on the control port.
            let is_message = lane == Lane::Data && !matches!(to, Destination::DataPort(_));
            if is_message {
                let links = self.paths.for_messages(receiver);
                sealed.iter_mut().for_each(|transmit| transmit.links = links);
            }
            if to == Destination::Multicast {
                self.transmits.extend(self.copies_of(&sealed, is_message));
            }
            self.transmits.extend(sealed);
        }
    }

    pub(crate) fn address_of(&self, id: &MemberId) -> Option<SocketAddr> {
        let listed = || {
            // Other members may have listed it before the port changed.
            let mut address = self.engine.address_of(id).filter(|address| address.port() != 0)?;
            address.set_port(self.setup.config.port);
            Some(address)
        };
        self.session_layer
            .address_of(id)
            .or_else(listed)
            .or_else(|| self.setup.config.addresses_of(id.node).next())
            .filter(|address| address.port() != 0)
    }

    /// The addresses of all other nodes: the learnt ones of members, the configured ones of others.
    fn all_addresses(&self) -> Vec<SocketAddr> {
        let member = |node: NodeId| {
            let view = self.engine.view()?;
            self.address_of(&view.member_of_node(node)?.id)
        };
        let config = &self.setup.config;
        let addresses = |node| {
            let known = member(node);
            let configured = config.addresses_of(node).filter(move |_| known.is_none());
            known.into_iter().chain(configured)
        };
        config.nodes().filter(|&node| node != self.me.node).flat_map(addresses).collect()
    }
}
