//! A hash of the *history* that a member of a process group has received: its messages and
//! membership changes, in order. The cluster promises all members the same history, and comparing
//! their hashes checks that. The hash is fast, and not cryptographic.
//!
//! The history begins with the first change at which the group has as many members as the benchmark
//! waits for, and ends with the last message. Later changes do not count, because members end at
//! different times.

use cman_client::{
    groups::{Process, Reason},
    ipc::{GroupConfig, GroupMessage},
};

/// A multiplier with well distributed bits: 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// The tags that are hashed before a message and before a change.
const MESSAGE: u64 = 1;
const CHANGE: u64 = 2;

/// The hash of all events so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct OrderHash {
    state: u64,
    /// The value of `state` after the last message. This is the result.
    at_message: u64,
}

impl OrderHash {
    /// Adds a message.
    pub(crate) fn message(&mut self, message: &GroupMessage) {
        self.word(MESSAGE);
        self.word(message.sender.node.get().into());
        self.word(message.incarnation.0);
        self.word(message.number);
        self.word(of_bytes(&message.payload));
        self.at_message = self.state;
    }

    /// Adds a membership change.
    pub(crate) fn change(&mut self, config: &GroupConfig) {
        self.word(CHANGE);
        self.count(config.members.len());
        for member in &config.members {
            self.process(*member);
        }
        for changes in [&config.left, &config.joined] {
            self.count(changes.len());
            for (process, reason) in changes {
                self.process(*process);
                self.word(match reason {
                    Reason::Join => 1,
                    Reason::Leave => 2,
                    Reason::NodeDown => 3,
                    Reason::NodeUp => 4,
                    Reason::ProcessDown => 5,
                });
            }
        }
    }

    pub(crate) fn text(self) -> String {
        format!("{:016x}", self.at_message)
    }

    fn process(&mut self, process: Process) {
        self.word(process.node.get().into());
        self.word(process.pid.into());
    }

    fn count(&mut self, count: usize) {
        self.word(u64::try_from(count).unwrap_or(u64::MAX));
    }

    const fn word(&mut self, word: u64) {
        self.state = mix(self.state, word);
    }
}

/// Hashes bytes. It uses four independent chains, so that the processor can work on them in
/// parallel and hashing does not disturb the measurement.
pub(crate) fn of_bytes(bytes: &[u8]) -> u64 {
    let (words, tail_bytes) = bytes.as_chunks::<8>();
    let (rows, tail_words) = words.as_chunks::<4>();
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);

    // Each row of four words feeds one word into each chain.
    let chains = rows.iter().fold([1, 2, 3, 4], |[a, b, c, d], [e, f, g, h]| {
        [mix_word(a, e), mix_word(b, f), mix_word(c, g), mix_word(d, h)]
    });

    // Then the chains are merged, and what did not fill a row is added, padded with zeros.
    let state = chains.into_iter().fold(length, mix);
    let state = tail_words.iter().fold(state, mix_word);
    let mut last = [0; 8];
    for (to, from) in last.iter_mut().zip(tail_bytes) {
        *to = *from;
    }
    mix_word(state, &last)
}

const fn mix_word(state: u64, word: &[u8; 8]) -> u64 {
    mix(state, u64::from_le_bytes(*word))
}

/// Every bit of both inputs changes about half of the result's bits, and their order matters.
const fn mix(state: u64, word: u64) -> u64 {
    let mixed = (state.rotate_left(23) ^ word).wrapping_mul(MULTIPLIER);
    mixed ^ (mixed >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::groups::GroupName;
    use cman_types::{Incarnation, NodeId};

    /// An entry of a history.
    enum Entry {
        Message(GroupMessage),
        Change(GroupConfig),
    }

    fn message(node: u32, incarnation: u64, number: u64, payload: &'static str) -> Entry {
        Entry::Message(GroupMessage {
            group: GroupName::new(b"g").unwrap(),
            sender: Process { node: NodeId::new(node).unwrap(), pid: 9 },
            incarnation: Incarnation(incarnation),
            number,
            payload: payload.into(),
        })
    }

    fn change(pid: u32, reason: Reason) -> Entry {
        let process = Process { node: NodeId::new(1).unwrap(), pid };
        Entry::Change(GroupConfig {
            group: GroupName::new(b"g").unwrap(),
            members: vec![process],
            left: vec![],
            joined: vec![(process, reason)],
        })
    }

    fn hash_of(history: &[Entry]) -> String {
        let mut hash = OrderHash::default();
        for entry in history {
            match entry {
                Entry::Message(message) => hash.message(message),
                Entry::Change(config) => hash.change(config),
            }
        }
        hash.text()
    }

    #[test]
    fn every_part_of_a_history_and_its_order_count() {
        // Each history differs from an earlier one in one field, one entry, or the order. The
        // arguments of `message` are the node, its incarnation, the number and the payload.
        let histories = [
            vec![],
            vec![message(1, 1, 1, "a")],
            vec![message(2, 1, 1, "a")],
            vec![message(1, 2, 1, "a")],
            vec![message(1, 1, 2, "a")],
            vec![message(1, 1, 1, "b")],
            vec![message(1, 1, 1, "a\0")],
            vec![message(1, 1, 1, "a"), message(2, 1, 1, "b")],
            vec![message(2, 1, 1, "b"), message(1, 1, 1, "a")],
            vec![change(1, Reason::Join), message(1, 1, 1, "a")],
            vec![change(2, Reason::Join), message(1, 1, 1, "a")],
            vec![change(1, Reason::NodeUp), message(1, 1, 1, "a")],
            vec![message(1, 1, 1, "a"), change(1, Reason::Join), message(1, 1, 2, "a")],
            vec![change(1, Reason::Join), message(1, 1, 1, "a"), message(1, 1, 2, "a")],
        ];
        let hashes: std::collections::BTreeSet<_> =
            histories.iter().map(|history| hash_of(history)).collect();
        assert_eq!(hashes.len(), histories.len());
    }

    #[test]
    fn changes_after_the_last_message_do_not_count() {
        let with_change = hash_of(&[message(1, 1, 1, "a"), change(1, Reason::Join)]);
        assert_eq!(hash_of(&[message(1, 1, 1, "a")]), with_change);
    }
}
