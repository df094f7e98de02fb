//! a node never dates the last evidence of another node later than its datagrams arrived.
//! Datagrams that were queued in a socket during a stall count as old, and a replayed or second
//! copy is no evidence. A delay of about a heartbeat is no stall: then the time of reading counts
//! as that of arrival.

use core::time::Duration;

use crate::{
    host::Host,
    violation::{Check, Violation},
};
use cman_node::Status;
use cman_types::Instant;

/// Reading takes no time in the simulator; this is for rounding.
const SLACK: Duration = Duration::from_micros(10);

/// Compares the times of evidence in the status of `host` with the arrival of datagrams.
pub fn check(host: &Host, status: &Status) -> Check {
    for peer in status.nodes.iter().filter(|peer| peer.id != host.node) {
        let Some(dated) = peer.last_evidence else { continue };
        let arrived = host.last_evidence.get(&peer.id).copied().unwrap_or(Instant::ZERO);
        if dated.since(arrived) > SLACK {
            return Err(Violation::new(
                "freshness",
                &[host.node, peer.id],
                format!(
                    "dates the last datagram of {:?} at {dated:?}, it arrived at {arrived:?}",
                    peer.id
                ),
            ));
        }
    }
    Ok(())
}
