//! Checks that a node does not overestimate how recently it has heard from another node.
//!
//! A node records for each peer the time of the last *evidence* that the peer was alive. That time
//! must not be later than the moment at which a datagram of the peer really reached the socket. In
//! particular, datagrams that waited in the socket while the node was stalled count as old, and a
//! duplicate or a replay is no evidence.
//!
//! A node cannot notice a stall of about one heartbeat. It then takes the waiting datagrams for new
//! ones. To allow that, the simulator's record of arrivals (`Host::last_evidence`) has the time at
//! which the node read such datagrams.

use core::time::Duration;

use crate::{
    host::Host,
    violation::{Check, Violation},
};
use cman_node::Status;
use cman_types::Instant;

/// Allows for rounding errors. Reading a datagram takes no time in the simulator.
const SLACK: Duration = Duration::from_micros(10);

/// Compares the times of evidence in the status of `host` with the arrival of datagrams.
pub fn check(host: &Host, status: &Status) -> Check {
    for peer in status.nodes.iter().filter(|peer| peer.id != host.node) {
        let Some(claimed) = peer.last_evidence else { continue };
        let arrived = host.last_evidence.get(&peer.id).copied().unwrap_or(Instant::ZERO);
        if claimed.since(arrived) > SLACK {
            return Err(Violation::new(
                "freshness",
                &[host.node, peer.id],
                format!(
                    "dates the last datagram of {:?} at {claimed:?}, it arrived at {arrived:?}",
                    peer.id
                ),
            ));
        }
    }
    Ok(())
}
