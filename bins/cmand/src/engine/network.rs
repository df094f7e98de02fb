//! Owns all UDP sockets of the cluster protocol.
//!
//! A cluster may use several networks, called *links*. Link 0, the *first link*, always exists, and
//! the others are *further links*. Each link has sockets for two *lanes*: control traffic and data.
//!
//! A new configuration may change the port or the multicast group of the first link. Members switch
//! to it at slightly different moments, and absent nodes even later. So the first link may have
//! several sets of sockets open at once, all of which receive (CF-09).

use super::further_links::{self, FurtherLink, LinkSetup};
use cman_io::{
    clock,
    interface::Interface,
    udp::{
        Datagram, Destination, EmptySockets, Lane, Pending, Route, UdpConfig, UdpError, UdpSockets,
    },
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

const FIRST_LINK: u8 = 0;

/// After a switch, the previous sockets stay open for at least this time.
const OTHERS_OPEN_MIN: Duration = Duration::from_secs(60);

/// How many sets of sockets are kept for other configurations. A node that has missed more changes
/// of the network needs the new configuration file to find the cluster.
const NETWORK_CHANGES_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Network {
    /// The sockets of the configuration in force.
    current: UdpSockets,
    /// The sockets of the configuration that is about to take effect. They receive from members
    /// that have switched before this node.
    next: Option<(ConfigId, UdpSockets)>,
    /// Sockets for nodes that have another configuration: those of earlier configurations, the
    /// newest first, and, if the daemon was started with a newer file that is not in force yet,
    /// those of that file.
    others: VecDeque<UdpSockets>,
    /// When `current` was opened or last replaced.
    changed_at: Instant,
    /// Whether other nodes on this machine receive the multicasts.
    multicast_loop: bool,
    further_links: Vec<FurtherLink>,
}

impl Network {
    pub(crate) fn new(current: UdpSockets) -> Self {
        Self {
            current,
            next: None,
            others: VecDeque::new(),
            changed_at: clock::now(),
            multicast_loop: false,
            further_links: Vec::new(),
        }
    }

    /// Opens sockets for nodes with another configuration, unless they are open already, or the
    /// limit is reached.
    pub(crate) fn open_other(&mut self, config: &UdpConfig) -> Result<(), UdpError> {
        let open: Vec<_> = self.first_link().collect();
        let is_open = open.iter().any(|sockets| sockets.config().is_same_network(config));
        if !is_open && self.others.len() < NETWORK_CHANGES_MAX {
            let (sockets, _warnings) = UdpSockets::open_beside(config, &open)?;
            self.others.push_back(sockets);
        }
        Ok(())
    }

    /// Opens exactly these links beside the first one. Returns the problems.
    pub(crate) fn set_links(&mut self, links: Vec<LinkSetup>) -> Vec<(u8, UdpError)> {
        further_links::open_exactly(&mut self.further_links, links)
    }

    /// The status has a *path* to each member over each link. Removes the paths for which the
    /// member has no address on the link.
    pub(crate) fn retain_paths(&self, status: &mut Status) {
        for node in &mut status.nodes {
            let Some(address) = node.address else { continue };
            let reaches =
                |number| self.further_links.iter().any(|link| link.reaches(number, address.ip()));
            node.paths.retain(|path| path.link == FIRST_LINK || reaches(path.link));
        }
    }

    /// The numbers of all open links, ascending.
    pub(crate) fn links(&self) -> Vec<u8> {
        [FIRST_LINK]
            .into_iter()
            .chain(self.further_links.iter().map(|link| link.setup.number))
            .collect()
    }

    /// Opens the sockets of a coming configuration, if they differ from the current ones. Returns
    /// warnings.
    pub(crate) fn prepare(
        &mut self,
        id: ConfigId,
        config: &UdpConfig,
    ) -> Result<Vec<UdpError>, UdpError> {
        self.next = None;
        if config == self.current.config() {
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

    /// Switches to the prepared sockets once their configuration `id` is in force. Closes the other
    /// sockets when all configured nodes are members, so that nobody needs them any more.
    pub(crate) fn follow(&mut self, id: ConfigId, has_all_members: impl Fn() -> bool) {
        if let Some((_, sockets)) = self.next.take_if(|(next, _)| *next == id) {
            self.others.push_front(std::mem::replace(&mut self.current, sockets));
            self.others.truncate(NETWORK_CHANGES_MAX);
            self.changed_at = clock::now();
        }
        if !self.others.is_empty()
            && clock::now() - self.changed_at >= OTHERS_OPEN_MIN
            && has_all_members()
        {
            self.others.clear();
        }
    }

    /// The descriptors to poll for a lane.
    pub(crate) fn descriptors(&self, lane: Lane) -> impl Iterator<Item = &Arc<OwnedFd>> {
        let further = self.further_links.iter().map(|link| &link.sockets);
        self.first_link().chain(further).flat_map(move |sockets| sockets.descriptors(lane))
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
        // `Pending` says whether more datagrams may be waiting. All sockets are read in any case.
        // Among those of the first link, the first that fails or has more determines the result,
        // unless a further link has more.
        let mut result = Ok(Pending::Nothing);
        for sockets in self.first_link_mut() {
            let received =
                sockets.receive(lane, budget, empty, |datagram| each(FIRST_LINK, datagram));
            if matches!(result, Ok(Pending::Nothing)) {
                result = received;
            }
        }

        let first_port = self.current.config().port;
        for FurtherLink { setup, sockets } in &mut self.further_links {
            let received = sockets.receive(lane, budget, empty, |datagram| {
                if let Some(source) = setup.source_on_first_link(datagram.source, first_port) {
                    each(setup.number, Datagram { source, ..datagram });
                }
            });
            // The error of a further link is ignored here. It is reported when the interface or the
            // paths of that link are checked.
            if let Ok(Pending::Perhaps) = received {
                result = received;
            }
        }
        result
    }

    /// Sends on these links; see [`UdpSockets::send`].
    pub(crate) fn send(
        &self,
        links: LinkSet,
        lane: Lane,
        to: Destination,
        datagrams: &[IoSlice<'_>],
    ) -> io::Result<()> {
        for (sockets, to) in self.on_further_links(links, to) {
            // What cannot be sent on one link is lost there.
            let _lost = sockets.send(lane, to, datagrams);
        }
        self.on_first_link(links, to).map_or(Ok(()), |sockets| sockets.send(lane, to, datagrams))
    }

    /// The socket and the address that [`Self::send`] would use, so that the caller can send later.
    /// Returns `None` if a further link would be used. A route keeps its socket open while it
    /// exists. That is not acceptable for a further link, which may be closed and opened again on
    /// the same port at any time.
    pub(crate) fn only_route(&self, links: LinkSet, lane: Lane, to: Destination) -> Option<Route> {
        let uses_only_first_link = self.on_further_links(links, to).next().is_none();
        self.on_first_link(links, to).filter(|_| uses_only_first_link)?.route(lane, to).ok()
    }

    fn on_further_links(
        &self,
        links: LinkSet,
        to: Destination,
    ) -> impl Iterator<Item = (&UdpSockets, Destination)> {
        let used = self.further_links.iter().filter(move |link| links.contains(link.setup.number));
        let port = self.current.config().port;
        used.filter_map(move |link| Some((&link.sockets, link.setup.destination_here(to, port)?)))
    }

    /// Chooses the sockets of the first link for a datagram, or `None` if `links` excludes that
    /// link. A node that still has an earlier configuration listens on the earlier port, and
    /// expects this node on that port too. So the datagram is sent from the sockets that have the
    /// port of its destination.
    fn on_first_link(&self, links: LinkSet, to: Destination) -> Option<&UdpSockets> {
        let has_port = |sockets: &&UdpSockets| match to {
            Destination::Node(address) => {
                let ports = Lane::ALL.map(|lane| sockets.own_address(lane).port());
                ports.contains(&address.port())
            }
            Destination::Group => true,
        };
        links
            .contains(FIRST_LINK)
            .then(|| self.first_link().find(has_port).unwrap_or(&self.current))
    }

    /// Adds the scope of the first link's interface to a link-local address, so that any socket of
    /// this machine can send to it.
    pub(crate) const fn scope(&self, address: SocketAddr) -> SocketAddr {
        self.current.config().interface.scope(address)
    }

    /// See [`UdpSockets::set_multicast_loop`].
    pub(crate) fn set_multicast_loop(&mut self, value: bool) -> io::Result<()> {
        self.multicast_loop = value;
        self.first_link().try_for_each(|sockets| sockets.set_multicast_loop(value))
    }

    /// See [`UdpSockets::rebind_interface`].
    pub(crate) fn rebind_interface(&mut self, interface: &Interface) -> io::Result<()> {
        self.first_link_mut().try_for_each(|sockets| sockets.rebind_interface(interface))
    }

    /// All sockets of the first link, the current ones first.
    fn first_link(&self) -> impl Iterator<Item = &UdpSockets> {
        let next = self.next.iter().map(|(_, sockets)| sockets);
        [&self.current].into_iter().chain(next).chain(&self.others)
    }

    fn first_link_mut(&mut self) -> impl Iterator<Item = &mut UdpSockets> {
        let next = self.next.iter_mut().map(|(_, sockets)| sockets);
        [&mut self.current].into_iter().chain(next).chain(&mut self.others)
    }
}
