//! Sends the datagrams of the cluster protocol, in batches that save system calls.
//!
//! Each node has two UDP ports, called *lanes*: one for control traffic and one for data. The
//! protocol identifies a peer by its control address, from which the data address is derived.

use crate::{engine::network::Network, log::rate_limit::RateLimitedLog};
use cman_io::{clock, udp};
use cman_node::{Destination, Lane, Transmit};
use cman_types::Instant;
use std::io::{self, IoSlice};

/// Datagrams that cannot be sent are dropped, like datagrams that the network loses.
#[derive(Debug, Default)]
pub(crate) struct Transmitter {
    /// Datagrams for the same destination that are not sent yet.
    pending: Vec<Transmit>,
    failures: RateLimitedLog,
}

/// A single datagram that is sent after the lock on the protocol's state has been released.
///
/// The thread that serves the clients sometimes runs the protocol itself. The answer to its
/// datagram may arrive before that thread is scheduled again. If that thread still held the lock,
/// the real-time thread that handles the answer would have to wait for it.
#[derive(Debug)]
#[must_use]
pub(crate) struct Deferred {
    route: udp::Route,
    transmit: Transmit,
}

impl Deferred {
    pub(crate) fn send(self) {
        // A failure counts as a lost datagram. If the problem lasts, it is logged when the datagram
        // is retransmitted.
        let _lost = self.route.send(&self.transmit.bytes);
    }
}

impl Transmitter {
    /// Queues a datagram. Datagrams for the same destination are sent together, when one for
    /// another destination follows or [`Self::flush`] is called.
    pub(crate) fn send(&mut self, network: &Network, transmit: Transmit) {
        let last = self.pending.last();
        if last.is_some_and(|last| {
            (last.lane, last.to, last.links) != (transmit.lane, transmit.to, transmit.links)
        }) {
            self.flush(network);
        }
        self.pending.push(transmit);
    }

    /// Takes the queued datagram for sending later, if there is exactly one, and it is on the data
    /// lane and needs only one socket.
    pub(crate) fn defer(&mut self, network: &Network) -> Option<Deferred> {
        let [Transmit { lane: Lane::Data, to, links, .. }] = self.pending[..] else { return None };
        let (socket, destination) = socket_and_destination(Lane::Data, to);
        let route = network.only_route(links, socket, destination)?;
        Some(Deferred { route, transmit: self.pending.pop()? })
    }

    /// Sends all queued datagrams.
    pub(crate) fn flush(&mut self, network: &Network) {
        let Some(&Transmit { to, lane, links, .. }) = self.pending.first() else { return };
        let (socket, destination) = socket_and_destination(lane, to);
        let datagrams: Vec<_> =
            self.pending.iter().map(|transmit| IoSlice::new(&transmit.bytes)).collect();
        let result = network.send(links, socket, destination, &datagrams);
        self.pending.clear();

        match result {
            Ok(()) => {}
            // The buffer of the kernel is full. This counts as loss.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => {
                let receiver = match to {
                    Destination::Multicast => "the multicast group".to_owned(),
                    Destination::Unicast(address) | Destination::DataPort(address) => {
                        address.to_string()
                    }
                };
                self.warn(clock::now(), &format!("cannot send to {receiver}"), &error);
            }
        }
    }

    /// Logs a failure, with a limited rate.
    pub(crate) fn warn(&mut self, now: Instant, what: &str, error: &io::Error) {
        self.failures.warn(now, || format!("{what}: {error}"));
    }
}

/// Returns the lane whose socket sends the datagram, and where it goes.
fn socket_and_destination(lane: Lane, to: Destination) -> (udp::Lane, udp::Destination) {
    let (socket, destination) = match to {
        Destination::Multicast => (lane, udp::Destination::Group),
        Destination::Unicast(control) => (lane, udp::Destination::Node(lane.address_of(control))),
        // This one goes from the own control port to the peer's data port.
        Destination::DataPort(control) => {
            (Lane::Control, udp::Destination::Node(Lane::Data.address_of(control)))
        }
    };
    (io_lane(socket), destination)
}

pub(crate) fn io_lane(lane: Lane) -> udp::Lane {
    match lane {
        Lane::Control => udp::Lane::Control,
        Lane::Data => udp::Lane::Data,
    }
}
