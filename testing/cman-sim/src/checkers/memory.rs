//! Checks that a node's buffers for messages stay bounded, whatever the other nodes do.
//!
//! A node *holds* the messages that are in transit, or that a slow member may still need. It
//! *queues* the messages of its own clients until it may send them.

use cman_node::StreamStats;
use cman_types::NodeId;

use crate::violation::{Check, Violation};

const MIB: usize = 1 << 20;

/// The limit for held messages. It covers the buffer from which lost messages are resent (64 MiB),
/// the messages that are still in flight (32 MiB), and a margin for what arrives while that space
/// is already full.
const HELD_MAX: usize = 64 * MIB + 32 * MIB + MIB;

/// The limit for queued messages. It covers the size of the queue (8 MiB) and the largest message
/// (16 MiB), because an empty queue accepts a message of any size.
const QUEUED_MAX: usize = 8 * MIB + 16 * MIB;

/// Checks the sizes that a node reports for its buffers.
pub fn check(node: NodeId, stats: &StreamStats) -> Check {
    for (name, bytes, limit) in
        [("held", stats.held_bytes, HELD_MAX), ("waiting", stats.queued_bytes, QUEUED_MAX)]
    {
        if bytes > limit {
            let what = format!("{bytes} bytes {name}, at most {limit} expected");
            return Err(Violation::new("bounded memory", &[node], what));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_byte_over_either_limit_is_a_violation() {
        let node = NodeId::new(1).unwrap();
        let stats = |held_bytes, queued_bytes| StreamStats {
            held_bytes,
            queued_bytes,
            ..StreamStats::default()
        };

        assert!(check(node, &stats(HELD_MAX, QUEUED_MAX)).is_ok());
        assert!(check(node, &stats(HELD_MAX + 1, 0)).is_err());
        assert!(check(node, &stats(0, QUEUED_MAX + 1)).is_err());
    }
}
