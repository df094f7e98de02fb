//! The UDP sockets of a node.
//!
//! There are two lanes, so that data traffic neither delays heartbeats nor fills their buffer:
//! *control* on the configured port and *data* on the port below it. Each lane has a socket bound
//! to the node's own address, which sends everything, and with multicast another one bound to the
//! group address. So the socket shows whether a datagram was multicast, and the source address
//! identifies the node.

mod error;
mod offload;
mod socket_options;

pub use error::UdpError;
pub use socket_options::listen_by_other_family;

use crate::interface::Interface;
use offload::{BUFFER_BYTES, Packets};
use rustix::event::PollFd;
use socket_options::{
    open_group, open_unicast, set_multicast_interface, set_multicast_loop, set_multicast_options,
};
use std::{
    io::{self, IoSlice},
    net::{IpAddr, SocketAddr},
    os::fd::{AsFd, AsRawFd, OwnedFd, RawFd},
    sync::Arc,
};

/// Longer than any valid datagram, so that a longer one is recognised by its length.
const DATAGRAM_BYTES: usize = 2048;

/// The settings of the sockets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UdpConfig {
    /// The interface that has the own address.
    pub interface: Interface,
    /// The control port, 2..=65535. Data uses the port below it.
    pub port: u16,
    /// The multicast group of this cluster; `None` with unicast only.
    pub group: Option<IpAddr>,
    /// The multicast TTL; 1 stays on the link.
    pub ttl: u8,
    /// The class of service of all datagrams (DSCP), 0 to 63.
    pub dscp: u8,
}

/// The class "network control" (CS6): routers forward it before ordinary traffic.
pub const NETWORK_CONTROL: u8 = 48;

impl UdpConfig {
    /// Whether nodes with these two settings find each other.
    #[must_use]
    pub fn is_same_network(&self, other: &Self) -> bool {
        (self.port, self.group) == (other.port, other.group)
    }
}

/// One of the two pairs of sockets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lane {
    /// Heartbeats and view changes, on the configured port.
    Control,
    /// Messages and repairs, on the port below.
    Data,
}

impl Lane {
    /// Both lanes.
    pub const ALL: [Self; 2] = [Self::Control, Self::Data];
}

/// A received datagram.
#[derive(Debug)]
pub struct Datagram<'a> {
    /// The source address.
    pub source: SocketAddr,
    /// Whether the datagram was sent to the group.
    pub multicast: bool,
    /// The content, to be decrypted in place: at most 2048 bytes, a longer datagram is cut.
    pub bytes: &'a mut [u8],
}

/// The destination of a datagram.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Destination {
    /// All nodes of the group.
    Group,
    /// One node. The address has the port of the lane.
    Node(SocketAddr),
}

/// A socket and a destination, for a thread that has no access to the [`UdpSockets`].
#[derive(Clone, Debug)]
pub struct Route {
    socket: Arc<OwnedFd>,
    address: SocketAddr,
}

impl Route {
    /// Sends one datagram. Never blocks.
    ///
    /// # Errors
    /// Returns the error of the system.
    pub fn send(&self, datagram: &[u8]) -> io::Result<()> {
        Ok(offload::send_single(&self.socket, &self.address, datagram)?)
    }
}

/// Whether datagrams may be left after [`UdpSockets::receive`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pending {
    /// Every socket of the lane is empty.
    Nothing,
    /// The budget is used up; there may be more datagrams.
    Perhaps,
}

/// The sockets of a node, see the [module](self).
#[derive(Debug)]
pub struct UdpSockets {
    config: UdpConfig,
    control: LaneSockets,
    data: LaneSockets,
    buffer: Box<[u8]>,
}

/// Sockets that are known to be empty, so that reading them would waste a system call.
#[derive(Clone, Debug, Default)]
pub struct EmptySockets(Vec<RawFd>);

impl EmptySockets {
    /// The sockets that poll(2) did not report as ready.
    #[must_use]
    pub fn of(polled: &[PollFd<'_>]) -> Self {
        let empty = polled.iter().filter(|fd| fd.revents().is_empty());
        Self(empty.map(|fd| fd.as_fd().as_raw_fd()).collect())
    }

    /// Whether this socket is known to be empty.
    #[must_use]
    pub fn contains(&self, fd: impl AsFd) -> bool {
        self.0.contains(&fd.as_fd().as_raw_fd())
    }
}

#[derive(Debug)]
struct LaneSockets {
    own: SocketAddr,
    unicast: Arc<OwnedFd>,
    packets: Packets,
    /// The multicast group, and the socket that receives it, unless that could not be opened.
    group: Option<(SocketAddr, Option<Arc<OwnedFd>>)>,
}

impl UdpSockets {
    /// Opens all sockets. A failure of the multicast socket is only a warning: the node can still
    /// send to the group and receive unicast.
    ///
    /// # Errors
    /// Fails when a unicast socket cannot be opened, or when the group address is of another
    /// family. No socket stays open then.
    pub fn open(config: &UdpConfig) -> Result<(Self, Vec<UdpError>), UdpError> {
        Self::open_beside(config, &[])
    }

    /// Like [`Self::open`], while this process has other sockets `open`. An address and port can be
    /// bound only once, so where the new settings name the same ones, the socket is shared.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_beside(
        config: &UdpConfig,
        open: &[&Self],
    ) -> Result<(Self, Vec<UdpError>), UdpError> {
        let own = config.interface.address;
        if let Some(group) = config.group.filter(|group| group.is_ipv4() != own.is_ipv4()) {
            return Err(UdpError::Family { own, group });
        }
        let mut warnings = Vec::new();
        let open: Vec<_> = open.iter().flat_map(|other| [&other.control, &other.data]).collect();
        let control = LaneSockets::open(config, config.port, &open, &mut warnings)?;
        let data_port = config.port.saturating_sub(1);
        let data = LaneSockets::open(config, data_port, &open, &mut warnings)?;
        let buffer = vec![0; BUFFER_BYTES].into();
        Ok((Self { config: config.clone(), control, data, buffer }, warnings))
    }

    /// What the sockets were opened for.
    #[must_use]
    pub const fn config(&self) -> &UdpConfig {
        &self.config
    }

    /// The node's own address and port on a lane, which is the source address of its datagrams.
    #[must_use]
    pub fn own_address(&self, lane: Lane) -> SocketAddr {
        self.lane(lane).own
    }

    /// The descriptors to poll for a lane.
    pub fn descriptors(&self, lane: Lane) -> impl Iterator<Item = &Arc<OwnedFd>> {
        self.lane(lane).sockets().map(|(fd, _)| fd)
    }

    /// Sets whether other nodes on this machine or network namespace receive our multicasts. It is
    /// off at first, because the node would also receive its own.
    ///
    /// # Errors
    /// Returns the error of the system.
    pub fn set_multicast_loop(&self, value: bool) -> io::Result<()> {
        for lane in [&self.control, &self.data] {
            set_multicast_loop(&lane.unicast, lane.own.ip(), value)?;
        }
        Ok(())
    }

    /// Joins the multicast group again after the interface was recreated, because the membership
    /// was lost with the old interface.
    ///
    /// # Errors
    /// Returns the error of the system. Unicast works nevertheless.
    pub fn rebind_interface(&mut self, interface: &Interface) -> io::Result<()> {
        [&mut self.control, &mut self.data]
            .into_iter()
            .try_for_each(|lane| lane.rebind_interface(interface))
    }

    /// Receives the waiting datagrams of a lane: at most `budget` from each socket, plus those that
    /// arrived in the same system call as the last one. Own multicasts are skipped. Never blocks.
    /// `empty` names the sockets that are not read, and afterwards also those that were drained.
    ///
    /// # Errors
    /// Returns the error of one socket; the other sockets were read nevertheless.
    pub fn receive(
        &mut self,
        lane: Lane,
        budget: usize,
        empty: &mut EmptySockets,
        mut each: impl FnMut(Datagram<'_>),
    ) -> io::Result<Pending> {
        let sockets = match lane {
            Lane::Control => &self.control,
            Lane::Data => &self.data,
        };

        let mut pending = Pending::Nothing;
        let mut failure = None;
        for (fd, multicast) in sockets.sockets() {
            if empty.contains(fd) {
                continue;
            }
            let mut left = budget;
            while left > 0 {
                let received = offload::receive(fd, &mut self.buffer, left, |source, bytes| {
                    left = left.saturating_sub(1);
                    // A link-local source includes the index of our interface. That is removed, so
                    // that the address can be compared with the configured ones.
                    let source = SocketAddr::new(source.ip(), source.port());
                    if source != sockets.own {
                        let kept = bytes.len().min(DATAGRAM_BYTES);
                        let bytes = bytes.get_mut(..kept).unwrap_or_default();
                        each(Datagram { source, multicast, bytes });
                    }
                });
                match received {
                    Ok(Pending::Perhaps) => {}
                    Ok(Pending::Nothing) => {
                        empty.0.push(fd.as_raw_fd());
                        break;
                    }
                    Err(error) => {
                        failure = Some(error);
                        break;
                    }
                }
                if left == 0 {
                    pending = Pending::Perhaps;
                }
            }
        }
        failure.map_or(Ok(pending), Err)
    }

    /// Sends datagrams in order, with as few system calls as possible. Never blocks: if the kernel
    /// has no buffer space, datagrams are lost.
    ///
    /// # Errors
    /// Returns the last error; the other datagrams were sent. [`io::ErrorKind::Unsupported`] for a
    /// multicast in a cluster without a group.
    pub fn send(&self, lane: Lane, to: Destination, datagrams: &[IoSlice<'_>]) -> io::Result<()> {
        let Route { socket, address } = self.route(lane, to)?;
        Ok(self.lane(lane).packets.send(&socket, &address, datagrams)?)
    }

    /// The socket and the address with which another thread can send to a destination.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] for a multicast in a cluster without a group.
    pub fn route(&self, lane: Lane, to: Destination) -> io::Result<Route> {
        let lane = self.lane(lane);
        let address = match (to, &lane.group) {
            (Destination::Node(address), _) | (Destination::Group, &Some((address, _))) => address,
            (Destination::Group, None) => return Err(io::ErrorKind::Unsupported.into()),
        };
        Ok(Route { socket: lane.unicast.clone(), address: self.config.interface.scope(address) })
    }

    fn lane(&self, lane: Lane) -> &LaneSockets {
        match lane {
            Lane::Control => &self.control,
            Lane::Data => &self.data,
        }
    }
}

impl LaneSockets {
    fn open(
        config: &UdpConfig,
        port: u16,
        open: &[&Self],
        warnings: &mut Vec<UdpError>,
    ) -> Result<Self, UdpError> {
        let own = SocketAddr::new(config.interface.address, port);
        let unicast = match open.iter().find(|other| other.own == own) {
            Some(other) => share_unicast(&other.unicast, own, config)
                .map_err(|source| UdpError::Io { address: own, source })?,
            None => open_unicast(own, config)?,
        };
        let packets = Packets::of(&unicast);

        let group = config.group.map(|ip| {
            let group = SocketAddr::new(ip, port);
            let shared = open.iter().find_map(|other| other.group_socket(group));
            let socket = shared
                .map_or_else(|| open_group(group, &config.interface), OwnedFd::try_clone)
                .map_err(|source| {
                    let interface = config.interface.name.clone();
                    warnings.push(UdpError::Group { group, interface, source });
                });
            (group, socket.ok().map(Arc::new))
        });
        Ok(Self { own, unicast: Arc::new(unicast), packets, group })
    }

    /// The socket that receives this group.
    fn group_socket(&self, group: SocketAddr) -> Option<&OwnedFd> {
        self.group.as_ref().filter(|(other, _)| *other == group)?.1.as_deref()
    }

    fn rebind_interface(&mut self, interface: &Interface) -> io::Result<()> {
        let Some((group, socket)) = &mut self.group else { return Ok(()) };
        set_multicast_interface(&self.unicast, self.own.ip(), interface)?;
        *socket = Some(Arc::new(open_group(*group, interface)?));
        Ok(())
    }

    /// Each socket, and whether it receives multicasts.
    fn sockets(&self) -> impl Iterator<Item = (&Arc<OwnedFd>, bool)> {
        let group = self.group.as_ref().and_then(|(_, socket)| socket.as_ref());
        std::iter::once((&self.unicast, false)).chain(group.map(|fd| (fd, true)))
    }
}

fn share_unicast(open: &OwnedFd, own: SocketAddr, config: &UdpConfig) -> io::Result<OwnedFd> {
    let shared = open.try_clone()?;
    set_multicast_options(&shared, own, config)?;
    Ok(shared)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, UdpSocket};

    /// The settings for the address 127.0.0.`last`.
    fn loopback(last: u8) -> UdpConfig {
        let address = Ipv4Addr::new(127, 0, 0, last).into();
        let lo = Interface {
            name: "lo".into(),
            index: 1,
            address,
            multicast: false,
            up: true,
            running: true,
        };
        UdpConfig { interface: lo, port: 0, group: None, ttl: 1, dscp: NETWORK_CONTROL }
    }

    /// With port 0 the kernel chooses both ports, so read the real ones.
    fn open(last: u8) -> (UdpSockets, SocketAddr) {
        let (mut sockets, warnings) = UdpSockets::open(&loopback(last)).unwrap();
        assert!(warnings.is_empty());
        let name = rustix::net::getsockname(&sockets.control.unicast).unwrap();
        let own = SocketAddr::try_from(name).unwrap();
        sockets.control.own = own;
        (sockets, own)
    }

    #[test]
    fn datagram_arrives_with_its_source() {
        let (mut a, a_address) = open(1);
        let (b, b_address) = open(2);
        b.send(Lane::Control, Destination::Node(a_address), &[IoSlice::new(b"beat")]).unwrap();
        let mut seen = Vec::new();
        let left = a
            .receive(Lane::Control, 8, &mut EmptySockets::default(), |d| {
                seen.push((d.source, d.multicast, d.bytes.to_vec()))
            })
            .unwrap();
        assert_eq!(left, Pending::Nothing);
        assert_eq!(seen, [(b_address, false, b"beat".to_vec())]);
    }

    #[test]
    fn datagrams_keep_their_order_and_their_limits() {
        let (mut a, a_address) = open(1);
        let (b, b_address) = open(2);
        let sent: Vec<Vec<u8>> =
            [9, 9, 9, 4, 0, 9, 1400, 1400, 2047, 1400, 3].map(|size| vec![b'x'; size]).into();
        let slices: Vec<_> = sent.iter().map(|datagram| IoSlice::new(datagram)).collect();
        b.send(Lane::Control, Destination::Node(a_address), &slices).unwrap();
        let mut seen = Vec::new();
        let each = |d: Datagram<'_>| {
            assert_eq!(d.source, b_address);
            seen.push(d.bytes.to_vec());
        };
        assert_eq!(
            a.receive(Lane::Control, 64, &mut EmptySockets::default(), each).unwrap(),
            Pending::Nothing
        );
        assert_eq!(seen, sent);
    }

    #[test]
    fn the_work_of_one_call_is_bounded() {
        let (mut a, a_address) = open(1);
        let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
        for _ in 0..5 {
            sender.send_to(b"x", a_address).unwrap();
        }
        let mut count = 0;
        assert_eq!(
            a.receive(Lane::Control, 3, &mut EmptySockets::default(), |_| count += 1).unwrap(),
            Pending::Perhaps
        );
        assert_eq!(count, 3);
        assert_eq!(
            a.receive(Lane::Control, 3, &mut EmptySockets::default(), |_| count += 1).unwrap(),
            Pending::Nothing
        );
        assert_eq!(count, 5);
    }

    #[test]
    fn a_port_in_use_is_named() {
        let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = UdpSockets::open(&UdpConfig { port, ..loopback(1) }).unwrap_err();
        assert!(matches!(error, UdpError::PortInUse { .. }), "{error:?}");
        assert!(error.to_string().contains(&port.to_string()), "{error}");
    }

    #[test]
    fn sockets_for_the_same_port_are_shared() {
        let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        drop(taken);
        let config = UdpConfig { port, ..loopback(1) };
        let (first, _) = UdpSockets::open(&config).unwrap();
        assert!(UdpSockets::open(&config).is_err());
        let (mut second, _) = UdpSockets::open_beside(&config, &[&first]).unwrap();
        let (mut other, address) = open(2);

        // `first` sends two datagrams of 100 bytes with segmentation offload. That segment size
        // must not stick to the shared socket, and cut the longer datagram of `second`.
        let two = [[0; 100], [0; 100]];
        let two = two.each_ref().map(|datagram| IoSlice::new(datagram));
        first.send(Lane::Control, Destination::Node(address), &two).unwrap();
        second.send(Lane::Control, Destination::Node(address), &[IoSlice::new(&[0; 250])]).unwrap();
        let mut sizes = Vec::new();
        other
            .receive(Lane::Control, 9, &mut EmptySockets::default(), |datagram| {
                sizes.push(datagram.bytes.len())
            })
            .unwrap();
        assert_eq!(sizes, [100, 100, 250]);

        // The socket stays open when one of its two owners is dropped.
        drop(first);
        let to = Destination::Node(second.own_address(Lane::Control));
        other.send(Lane::Control, to, &[IoSlice::new(b"x")]).unwrap();
        let mut count = 0;
        second.receive(Lane::Control, 3, &mut EmptySockets::default(), |_| count += 1).unwrap();
        assert_eq!(count, 1);
    }

    #[test]
    fn a_listener_of_the_other_family_yields_its_port_to_one_daemon() {
        let own = std::net::Ipv6Addr::LOCALHOST.into();
        let listener = listen_by_other_family(own, 0).unwrap();
        let port = listener.local_addr().unwrap().port();
        let (daemon, _) = UdpSockets::open(&UdpConfig { port, ..loopback(1) }).unwrap();
        let second = UdpSockets::open(&UdpConfig { port, ..loopback(1) }).unwrap_err();
        assert!(matches!(second, UdpError::PortInUse { .. }), "{second:?}");
        assert!(listen_by_other_family(own, port).is_err(), "the daemon does not share its port");
        drop(daemon);
        listen_by_other_family(own, port).unwrap();
    }

    #[test]
    fn a_group_of_another_family_is_refused() {
        let group = Some("ff05::1".parse().unwrap());
        let error = UdpSockets::open(&UdpConfig { group, ..loopback(1) }).unwrap_err();
        assert!(matches!(error, UdpError::Family { .. }), "{error:?}");
    }

    #[test]
    fn multicast_without_a_group_is_not_sent() {
        let (a, _) = open(1);
        let error = a.send(Lane::Data, Destination::Group, &[IoSlice::new(b"x")]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    }
}
