//! Checks that the cluster survives a member whose memory is corrupt.
//!
//! Such a member has the cluster's key, so its datagrams pass authentication, but their content may
//! be anything. The other nodes must neither panic nor get stuck.

use super::{Cluster, address};
use bytes::Bytes;
use cman_crypto::{Cipher, Plain};
use cman_order::Message;
use cman_types::Prng;
use cman_wire::Header;
use core::time::Duration;

const DAMAGED: u32 = 5;
const OTHERS: [u32; 4] = [1, 2, 3, 4];

/// The chance that a datagram of the damaged member is corrupted, in parts per million.
const CORRUPTION_PPM: u64 = 100_000;

/// Changes up to three bytes of a datagram's content, and gives it a valid checksum again.
fn damage(prng: &mut Prng, bytes: &mut Vec<u8>) {
    let (header, _) = Header::parse(bytes).unwrap();
    // The header is in the clear. The rest is *sealed*, which here only means checksummed.
    let mut clear = Vec::new();
    header.write(&mut clear);
    let seal = Plain::new("test").derive(None, &header.sender, header.lane);
    let mut sealed = bytes.split_off(clear.len());
    let mut plain = seal.open(header.counter, &clear, &mut sealed).unwrap().to_vec();

    let size = plain.len() as u64;
    for _ in 0..=prng.below(3) {
        let at = usize::try_from(prng.below(size.max(1))).unwrap();
        let Some(byte) = plain.get_mut(at) else { continue };
        // Prefer values that probe limits: the lowest, the highest, and off by one.
        *byte = match prng.below(4) {
            0 => 0,
            1 => u8::MAX,
            2 => byte.wrapping_add(1),
            _ => prng.next_u64().to_le_bytes()[0],
        };
    }

    seal.seal(header.counter, &clear, &plain, bytes);
}

/// Returns a random message for the replicated state, which all members have to parse.
fn random_message(prng: &mut Prng) -> Message {
    let size = prng.below(60);
    let payload: Vec<u8> = (0..size)
        .map(|at| {
            let byte = prng.next_u64().to_le_bytes()[0];
            // The first two bytes select the handler and the kind of message. Small values are
            // more likely to be valid, so that the rest gets parsed.
            if at < 2 { byte % 16 } else { byte }
        })
        .collect();
    Message { payload: Bytes::from(payload), safe: false }
}

fn run(seed: u64) {
    let node_count = DAMAGED;
    let mut cluster = Cluster::new(node_count);
    let mut prng = Prng::new(seed);
    // The nodes refuse every configuration that they receive, as a daemon does with a corrupt one.
    cluster.configs_damaged = true;
    cluster.run(Duration::from_secs(5));

    // The damaged member sends garbage for about 3 s, while node 1 sends a constant message.
    for _ in 0..400 {
        for id in [1, DAMAGED] {
            let Some(node) = cluster.nodes.get_mut(&id) else { continue };
            let harmless = Message { payload: Bytes::from_static(b"\xffmessage"), safe: true };
            let next = if id == DAMAGED { random_message(&mut prng) } else { harmless };
            // The queue may be full while a view changes.
            let _full = node.handle_message(cluster.now, next);
            cluster.drain(id);
        }
        for datagram in &mut cluster.in_flight {
            if datagram.from.ip() == address(DAMAGED).ip() && prng.chance(CORRUPTION_PPM) {
                damage(&mut prng, &mut datagram.bytes);
            }
        }
        cluster.run(Duration::from_millis(7));
    }

    // A corrupt frame may happen to be a valid order to stop, so nodes that have stopped cleanly
    // are restarted. The four healthy nodes must then form a cluster again.
    cluster.nodes.remove(&DAMAGED);
    for id in OTHERS {
        if cluster.has_stopped(id) {
            cluster.start(id);
        }
    }
    cluster.run(Duration::from_secs(90));
    cluster.assert_quorate_view(&OTHERS);
}

#[test]
fn the_others_outlive_a_damaged_member() {
    for seed in 0..40 {
        println!("seed {seed}");
        run(seed);
    }
}
