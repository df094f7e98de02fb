//! Fingerprints of what a simulated cluster did. Two builds that behave alike print the same ones:
//! `cman-sim run --digest` before and after a change shows whether the change altered behaviour.

use cman_node::{Deliver, Event};
use core::{
    fmt,
    hash::{Hash, Hasher},
};

use crate::clock::Real;

/// Three fingerprints of one run. None of them depends on the names of types or on texts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Digest {
    /// Views, quorum and delivered messages of all nodes, with their times.
    nodes: Fingerprint,
    /// Events that clients received: groups, ports, barriers, fencing.
    clients: Fingerprint,
    /// All datagrams, byte for byte.
    datagrams: Fingerprint,
}

impl Digest {
    /// Adds an event of the node on a host.
    pub fn event(&mut self, now: Real, host: usize, event: &Event) {
        match event {
            Event::View(view) => {
                (now, host, 'v', view.view.id).hash(&mut self.nodes);
                view.view.members.iter().for_each(|member| member.id.hash(&mut self.nodes));
            }
            Event::Quorum { quorate, votes, expected, needed, .. } => {
                (now, host, 'q', quorate, votes, expected, needed).hash(&mut self.nodes);
            }
            Event::Deliver(Deliver { view, sender, number, safe, payload }) => {
                (now, host, 'd', view, sender, number, safe, payload).hash(&mut self.nodes);
            }
            Event::Left => (now, host, 'l').hash(&mut self.nodes),
            Event::Fatal { .. } => (now, host, 'f').hash(&mut self.nodes),
            Event::Client { session, event } => {
                (now, host, session, event).hash(&mut self.clients);
            }
            Event::Group { listeners, event } => {
                (now, host, listeners, event).hash(&mut self.clients);
            }
            _ => {}
        }
    }

    /// Adds a datagram that the node on a host sends.
    pub fn datagram(&mut self, now: Real, host: usize, bytes: &[u8]) {
        (now, host, bytes).hash(&mut self.datagrams);
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, clients, datagrams } = self;
        write!(f, "{:016x} {:016x} {:016x}", nodes.0, clients.0, datagrams.0)
    }
}

/// A fast hash that stays the same between releases of the compiler. Not against attackers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Fingerprint(u64);

impl Fingerprint {
    fn mix(&mut self, word: u64) {
        let mixed = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ (mixed >> 32);
    }
}

impl Hasher for Fingerprint {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.mix(u64::from_le_bytes(*word)));
        if !rest.is_empty() {
            self.mix(rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
