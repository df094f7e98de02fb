//! Sockets for the networks (*links*) that a cluster uses besides its first one.
//!
//! The protocol decides which datagram travels on which links. But it knows only one address of
//! each other node, which is that on the first link. This module translates between that address
//! and the node's address on a further link.

use cman_io::udp::{Destination, UdpConfig, UdpError, UdpSockets};
use std::net::{IpAddr, SocketAddr};

/// A further link, and who can be reached on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LinkSetup {
    /// Its number, from 1.
    pub(crate) number: u8,
    pub(crate) config: UdpConfig,
    pub(crate) peers: Vec<PeerAddresses>,
}

/// The addresses of one other node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerAddresses {
    pub(crate) on_first_link: IpAddr,
    /// The address on the further link.
    pub(crate) here: IpAddr,
}

/// A further link that is open.
#[derive(Debug)]
pub(super) struct FurtherLink {
    pub(super) setup: LinkSetup,
    pub(super) sockets: UdpSockets,
}

impl LinkSetup {
    /// Translates the source of a datagram to the sender's address on the first link, whose control
    /// port is `first_port`. Returns `None` if the address or the port is unknown.
    pub(super) fn source_on_first_link(
        &self,
        source: SocketAddr,
        first_port: u16,
    ) -> Option<SocketAddr> {
        let peer = self.peers.iter().find(|peer| peer.here == source.ip())?;
        let port = translate_port(source.port(), self.config.port, first_port)?;
        Some(SocketAddr::new(peer.on_first_link, port))
    }

    /// Translates a destination on the first link, whose control port is `first_port`, to this
    /// link. The multicast group needs no translation.
    pub(super) fn destination_here(&self, to: Destination, first_port: u16) -> Option<Destination> {
        let Destination::Node(address) = to else { return Some(to) };
        let peer = self.peers.iter().find(|peer| peer.on_first_link == address.ip())?;
        let port = translate_port(address.port(), first_port, self.config.port)?;
        Some(Destination::Node(SocketAddr::new(peer.here, port)))
    }
}

/// Each link has a control port, and a data port that is one lower. Translates either of them from
/// one link to another, given the control ports of both.
const fn translate_port(port: u16, control: u16, other_control: u16) -> Option<u16> {
    if port == control {
        Some(other_control)
    } else if port == control.saturating_sub(1) {
        Some(other_control.saturating_sub(1))
    } else {
        None
    }
}

impl FurtherLink {
    /// Whether this is the link `number`, and the node whose address on the first link is `address`
    /// can be reached on it.
    pub(super) fn reaches(&self, number: u8, address: IpAddr) -> bool {
        let LinkSetup { peers, .. } = &self.setup;
        self.setup.number == number && peers.iter().any(|peer| peer.on_first_link == address)
    }
}

/// Opens and closes sockets so that exactly these links are open, in ascending order. Returns the
/// problems, with the numbers of the links.
pub(super) fn open_exactly(
    open: &mut Vec<FurtherLink>,
    links: Vec<LinkSetup>,
) -> Vec<(u8, UdpError)> {
    let mut before = std::mem::take(open);
    // Close sockets first, because a link with new settings may need the same port again.
    before.retain(|open| links.iter().any(|setup| setup.config == open.setup.config));

    let mut problems = Vec::new();
    for setup in links {
        let opened = match before.iter().position(|open| open.setup.config == setup.config) {
            Some(at) => Ok((before.swap_remove(at).sockets, Vec::new())),
            None => UdpSockets::open(&setup.config),
        };
        match opened {
            Ok((sockets, warnings)) => {
                problems.extend(warnings.into_iter().map(|warning| (setup.number, warning)));
                open.push(FurtherLink { setup, sockets });
            }
            Err(error) => problems.push((setup.number, error)),
        }
    }
    open.sort_by_key(|link| link.setup.number);
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_io::interface::Interface;

    fn link() -> LinkSetup {
        let interface = Interface {
            name: "eth1".into(),
            index: 3,
            address: "10.1.0.1".parse().unwrap(),
            multicast: true,
            up: true,
            running: true,
        };
        let peer = PeerAddresses {
            on_first_link: "10.0.0.2".parse().unwrap(),
            here: "10.1.0.2".parse().unwrap(),
        };
        let config = UdpConfig { interface, port: 5415, group: None, ttl: 1, dscp: 0 };
        LinkSetup { number: 1, config, peers: vec![peer] }
    }

    /// The sockets of a link close before it is opened with other settings.
    #[test]
    fn the_settings_of_an_open_link_can_change() {
        let lo = |dscp| {
            let address = "127.0.0.77".parse().unwrap();
            let interface =
                Interface { name: "lo".into(), index: 1, address, ..link().config.interface };
            let config = UdpConfig { interface, port: 5433, group: None, ttl: 1, dscp };
            vec![LinkSetup { config, ..link() }]
        };
        let mut links = Vec::new();
        // The setting that changes is the priority of the datagrams (DSCP). The port stays the
        // same.
        for dscp in [0, 46] {
            let problems = open_exactly(&mut links, lo(dscp));
            assert!(problems.is_empty(), "{problems:?}");
            assert_eq!(links.len(), 1);
        }

        // The link has the number 1, and only the first of these nodes has an address on it.
        let [peer, stranger] = ["10.0.0.2", "10.0.0.3"].map(|text| text.parse().unwrap());
        assert!(links[0].reaches(1, peer));
        assert!(!links[0].reaches(1, stranger) && !links[0].reaches(2, peer));
    }

    /// Both the control port and the data port are translated.
    #[test]
    fn addresses_are_translated_in_both_directions() {
        let link = link();
        for (here, first) in
            [("10.1.0.2:5415", "10.0.0.2:5405"), ("10.1.0.2:5414", "10.0.0.2:5404")]
        {
            let [here, first]: [SocketAddr; 2] = [here, first].map(|text| text.parse().unwrap());
            assert_eq!(link.source_on_first_link(here, 5405), Some(first));
            let to = link.destination_here(Destination::Node(first), 5405);
            assert_eq!(to, Some(Destination::Node(here)));
        }
        assert_eq!(link.destination_here(Destination::Group, 5405), Some(Destination::Group));

        // An unknown address, and a known address with an unknown port.
        for unknown in ["10.1.0.3:5415", "10.1.0.2:5405"] {
            assert_eq!(link.source_on_first_link(unknown.parse().unwrap(), 5405), None);
        }
    }
}
