//! The sockets of the node, also while its port or multicast group changes (CF-09), and on all
//! links.

use super::further_links::{FurtherLinks, LinkSetup};
use cman_io::{
    clock,
    interface::Interface,
    udp::{Datagram, Destination, EmptySockets, Lane, Pending, UdpConfig, UdpError, UdpSockets},
};
use cman_node::{LinkSet, Status};
use cman_types::{ConfigId, Instant};
use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::OwnedFd,
    sync::Arc,
    time::Duration,
};

/// Other sockets stay open at least for this time: members switch at slightly different moments.
const OTHERS_MIN: Duration = Duration::from_secs(60);

/// A node that was absent for more changes of the network needs the new file to find the others.
pub(crate) const NETWORK_CHANGES_MAX: usize = 4;

/// The sockets with which a node starts.
#[derive(Debug)]
pub(crate) struct Networks {
    /// These send datagrams to all.
    pub(crate) current: UdpSockets,
    /// Nodes with another configuration may use these.
    pub(crate) others: Vec<UdpSockets>,
}

#[derive(Debug)]
pub(crate) struct Network {
    /// These send all datagrams.
    current: UdpSockets,
    /// For this configuration. Members that switch to it first are received.
    next: Option<(ConfigId, UdpSockets)>,
    /// For nodes that have another configuration: those before the last changes, the newest first,
    /// and at the start those of a newer file.
    others: VecDeque<UdpSockets>,
    changed_at: Instant,
    /// Whether other nodes on this machine receive the multicasts.
    multicast_loop: bool,
    further_links: FurtherLinks,
}

impl Network {
    pub(crate) fn new(Networks { current, others }: Networks) -> Self {
        Self {
            current,
            next: None,
            others: others.into(),
            changed_at: clock::now(),
            multicast_loop: false,
            further_links: FurtherLinks::default(),
        }
    }

    /// Opens exactly these links beside the first one. Returns the problems.
    pub(crate) fn set_links(&mut self, links: Vec<LinkSetup>) -> Vec<(u8, UdpError)> {
        self.further_links.set(links)
    }

    /// Leaves out the paths to nodes without an address on their link.
    pub(crate) fn retain_paths(&self, status: &mut Status) {
        for node in &mut status.nodes {
            let Some(address) = node.address else { continue };
            node.paths.retain(|path| self.further_links.reaches(path.link, address.ip()));
        }
    }

    /// The numbers of all open links.
    pub(crate) fn links(&self) -> Vec<u8> {
        self.further_links.numbers()
    }

    /// Opens the sockets that a configuration needs, if they are others.
    ///
    /// # Errors
    /// A port is in use, for example.
    pub(crate) fn prepare(
        &mut self,
        id: ConfigId,
        config: &UdpConfig,
    ) -> Result<Vec<UdpError>, UdpError> {
        self.next = None;
        let values = |config: &UdpConfig| (config.port, config.group, config.ttl, config.dscp);
        if values(config) == values(self.current.config()) {
            return Ok(Vec::new());
        }
        let open: Vec<_> = self.others.iter().chain([&self.current]).collect();
        let (sockets, mut warnings) = UdpSockets::open_beside(config, &open)?;
        let address = sockets.own_address(Lane::Control);
        self.next = Some((id, sockets));
        if let Err(source) = self.set_multicast_loop(self.multicast_loop) {
            warnings.push(UdpError::Io { address, source });
        }
        Ok(warnings)
    }

    /// Uses the sockets that belong to the configuration in force. Closes others when all
    /// nodes have followed.
    pub(crate) fn follow(&mut self, id: ConfigId, is_complete: impl Fn() -> bool) {
        if let Some((_, sockets)) = self.next.take_if(|(next, _)| *next == id) {
            self.others.push_front(std::mem::replace(&mut self.current, sockets));
            self.others.truncate(NETWORK_CHANGES_MAX);
            self.changed_at = clock::now();
        }
        if !self.others.is_empty() && clock::now() - self.changed_at >= OTHERS_MIN && is_complete()
        {
            self.others.clear();
        }
    }

    /// The descriptors to poll for a lane.
    pub(crate) fn descriptors(&self, lane: Lane) -> impl Iterator<Item = &Arc<OwnedFd>> {
        let first = self.all().flat_map(move |sockets| sockets.descriptors(lane));
        first.chain(self.further_links.descriptors(lane))
    }

    /// Receives from all sockets of a lane; see [`UdpSockets::receive`]. Each datagram comes with
    /// the number of its link.
    pub(crate) fn receive(
        &mut self,
        lane: Lane,
        budget: usize,
        empty: &mut EmptySockets,
        mut each: impl FnMut(u8, Datagram<'_>),
    ) -> io::Result<Pending> {
        let Self { current, next, others, further_links, .. } = self;
        let others = next.as_mut().map(|(_, sockets)| sockets).into_iter().chain(others);
        let mut on_first = |datagram: Datagram<'_>| each(0, datagram);
        let mut result = current.receive(lane, budget, empty, &mut on_first);
        for sockets in others {
            let other = sockets.receive(lane, budget, empty, &mut on_first);
            if matches!(result, Ok(Pending::Nothing)) {
                result = other;
            }
        }
        let port = current.config().port;
        if further_links.receive(lane, budget, port, empty, each) == Pending::Perhaps {
            return Ok(Pending::Perhaps);
        }
        result
    }

    /// Sends on these links; see [`UdpSockets::send`]. All nodes use one port, so a datagram leaves
    /// through the sockets of the port to which it goes: the answer comes back there.
    pub(crate) fn send(
        &self,
        links: LinkSet,
        lane: Lane,
        to: Destination,
        datagrams: &[IoSlice<'_>],
    ) -> io::Result<()> {
        self.further_links.send(links, lane, to, self.current.config().port, datagrams);
        if !links.contains(0) {
            return Ok(());
        }
        let has_port = |sockets: &&UdpSockets| match to {
            Destination::Node(address) => {
                let ports = Lane::ALL.map(|lane| sockets.own_address(lane).port());
                ports.contains(&address.port())
            }
            Destination::Group => true,
        };
        self.all().find(has_port).unwrap_or(&self.current).send(lane, to, datagrams)
    }

    /// The address of another node on the first link, as any socket of this machine needs it.
    pub(crate) const fn scope(&self, address: SocketAddr) -> SocketAddr {
        self.current.config().interface.scope(address)
    }

    /// See [`UdpSockets::set_multicast_loop`].
    pub(crate) fn set_multicast_loop(&mut self, value: bool) -> io::Result<()> {
        self.multicast_loop = value;
        self.all().try_for_each(|sockets| sockets.set_multicast_loop(value))
    }

    /// See [`UdpSockets::rebind_interface`].
    pub(crate) fn rebind_interface(&mut self, interface: &Interface) -> io::Result<()> {
        let Self { current, next, others, .. } = self;
        let others = next.as_mut().map(|(_, sockets)| sockets).into_iter().chain(others);
        [current].into_iter().chain(others).try_for_each(|each| each.rebind_interface(interface))
    }

    fn all(&self) -> impl Iterator<Item = &UdpSockets> {
        let next = self.next.iter().map(|(_, sockets)| sockets);
        [&self.current].into_iter().chain(next).chain(&self.others)
    }
}
