//! A record in the witness's log, and its text (W-01).
//!
//! The witness breaks the tie between two halves of a cluster. Its log consists of numbered records
//! on shared storage, and the nodes that the last record names have its vote. A node writes a
//! record in answer to a [`Question`], which says for which members the node needs that vote.
//!
//! A record is a text with one `name value` pair in each line: see the tests for an example.

use cman_types::{Epoch, NodeId, NodeSet, witness::Question};
use core::time::Duration;

/// No record is longer, even with the most nodes and the longest ids.
pub const RECORD_BYTES_MAX: usize = 64 << 10;

/// This text is written in place of the next record when the witness is removed (W-12). Every
/// release finds that it is not a valid record, and so neither votes nor writes after it.
pub const CLOSING_MARK: &[u8] = b"cman witness closed\n";

const FIRST_LINE: &str = "cman witness record 1";

/// Tells how up to date a node was when it asked for the vote. Stamps are ordered by the id of the
/// node's view, and then by the version of its configuration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Stamp {
    epoch: u64,
    coordinator: u32,
    config_version: u64,
}

impl Stamp {
    /// The stamp of a question.
    #[must_use]
    pub fn of(question: &Question) -> Self {
        Self {
            epoch: question.newest.epoch.0,
            coordinator: question.newest.coordinator.get(),
            config_version: question.config.version,
        }
    }

    /// The three numbers, separated by spaces, which is how nodes send a stamp to each other.
    pub(crate) fn text(self) -> String {
        format!("{} {} {}", self.epoch, self.coordinator, self.config_version)
    }

    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Self {
            epoch: words.next()?.parse().ok()?,
            coordinator: words.next()?.parse().ok()?,
            config_version: words.next()?.parse().ok()?,
        })
    }
}

/// One entry of the log. While it is the last one, its members have the vote.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Record {
    /// The stamp of the question for which the record was written.
    pub stamp: Stamp,
    /// The nodes that have the vote.
    pub members: NodeSet,
    /// The members notice the next record only with a delay. This is how long they may keep acting
    /// on the vote after that record has been created, so its writer has to wait as long.
    pub hold: Duration,
    /// For how long after this record's creation some node may still be acting on an earlier one.
    pub earlier: Duration,
    /// A *streak* is a series of records in which no record adds a node to the previous one. It
    /// proves that a node which was left out has not had the vote since. If this record continues
    /// a streak, this is the number of the streak's first record (W-20).
    pub streak_start: Option<u64>,
    /// Tells absent nodes that the members have counted them as fenced. A machine that was paused
    /// may reach the store before it reaches any member, and learns it from here (W-22).
    pub fenced: Option<FencedNodes>,
}

/// Absent nodes whose watchdogs must have fired, so that their services may run elsewhere.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FencedNodes {
    pub nodes: NodeSet,
    /// The number of a view that has had quorum without them, and has counted them as fenced.
    pub epoch: Epoch,
    /// When the last of them was fenced, in seconds since 1970.
    pub at: u64,
}

impl FencedNodes {
    /// The epoch, the time and the ids of the nodes, separated by spaces.
    pub(crate) fn text(&self) -> String {
        format!("{} {} {}", self.epoch.0, self.at, ids_text(&self.nodes))
    }

    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let mut words = text.splitn(3, ' ');
        Some(Self {
            epoch: Epoch(words.next()?.parse().ok()?),
            at: words.next()?.parse().ok()?,
            nodes: ids_of(words.next()?)?,
        })
    }
}

impl Record {
    /// Returns the first record of a new log. It gives nobody the vote yet, and only allows any of
    /// the `members` to write the second record.
    #[must_use]
    pub fn first(members: NodeSet) -> Self {
        Self {
            stamp: Stamp::default(),
            members,
            hold: Duration::ZERO,
            earlier: Duration::ZERO,
            streak_start: None,
            fenced: None,
        }
    }

    /// Returns the `streak_start` for the next record. `number` is that of this record.
    pub(crate) fn continued_streak(&self, number: u64, next_members: &NodeSet) -> Option<u64> {
        let adds_no_node = next_members.without(&self.members).is_empty();
        if adds_no_node { Some(self.streak_start.unwrap_or(number)) } else { None }
    }

    /// The node that the record names, if it names only one.
    #[must_use]
    pub fn sole_member(&self) -> Option<NodeId> {
        if self.members.len() == 1 { self.members.iter().next() } else { None }
    }

    /// The name of the object that holds the record with this number.
    #[must_use]
    pub fn name(number: u64) -> String {
        format!("record-{number:010}")
    }

    /// The text of this record, as the record `number` of the witness `id`.
    #[must_use]
    pub fn encode(&self, id: &str, number: u64) -> Vec<u8> {
        let Stamp { epoch, coordinator, config_version } = self.stamp;
        let mut lines = vec![
            FIRST_LINE.to_owned(),
            format!("witness {id}"),
            format!("number {number}"),
            format!("epoch {epoch}"),
            format!("coordinator {coordinator}"),
            format!("config_version {config_version}"),
            format!("members {}", ids_text(&self.members)),
            format!("hold_ns {}", self.hold.as_nanos()),
        ];
        if let Some(first) = self.streak_start {
            lines.push(format!("streak_start {first}"));
        }
        if let Some(fenced) = &self.fenced {
            lines.push(format!("fenced {}", fenced.text()));
        }
        // A required line comes last, so that a truncated record is never valid.
        lines.push(format!("earlier_ns {}", self.earlier.as_nanos()));

        (lines.join("\n") + "\n").into_bytes()
    }

    /// Reads a record. Returns `None` unless the bytes are the complete record `number` of the
    /// witness `id`. Unknown lines are skipped, because a later release may add some.
    #[must_use]
    pub fn decode(bytes: &[u8], id: &str, number: u64) -> Option<Self> {
        let text = core::str::from_utf8(bytes).ok()?;
        let is_whole = text.lines().next() == Some(FIRST_LINE) && text.ends_with('\n');
        let integer = |name| field(text, name)?.parse::<u64>().ok();
        if !is_whole || field(text, "witness")? != id || integer("number")? != number {
            return None;
        }

        let stamp = Stamp {
            epoch: integer("epoch")?,
            coordinator: field(text, "coordinator")?.parse().ok()?,
            config_version: integer("config_version")?,
        };
        Some(Self {
            stamp,
            members: ids_of(field(text, "members")?)?,
            hold: Duration::from_nanos(integer("hold_ns")?),
            earlier: Duration::from_nanos(integer("earlier_ns")?),
            streak_start: integer("streak_start"),
            fenced: field(text, "fenced").and_then(FencedNodes::from_text),
        })
    }
}

/// The rest of the first line that begins with this word.
pub(crate) fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
}

pub(crate) fn ids_text(nodes: &NodeSet) -> String {
    nodes.iter().map(|node| node.get().to_string()).collect::<Vec<_>>().join(" ")
}

pub(crate) fn ids_of(text: &str) -> Option<NodeSet> {
    text.split_whitespace().map(|id| NodeId::new(id.parse().ok()?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores keep their records over upgrades, so this text never changes.
    const TEXT: &str = "cman witness record 1\nwitness ab12\nnumber 7\nepoch 900\ncoordinator 2\n\
                        config_version 4\nmembers 2 5\nhold_ns 3000000000\nearlier_ns 17\n";

    fn record() -> Record {
        Record {
            stamp: Stamp { epoch: 900, coordinator: 2, config_version: 4 },
            members: ids_of("2 5").unwrap(),
            hold: Duration::from_secs(3),
            earlier: Duration::from_nanos(17),
            streak_start: None,
            fenced: None,
        }
    }

    /// The log continues after record 7, which names the nodes 2 and 5 (W-20).
    #[test]
    fn a_streak_ends_with_a_record_that_adds_a_node() {
        let mut last = record();
        for (number, members, expected) in [
            // These records add no node, so they continue the streak that began at 7.
            (8, "2", Some(7)),
            (9, "2", Some(7)),
            // Node 5 is added, which begins a new streak.
            (10, "2 5", None),
            (11, "5", Some(10)),
            // Node 2 is added.
            (12, "2", None),
        ] {
            let members = ids_of(members).unwrap();
            let streak_start = last.continued_streak(number - 1, &members);
            let text = Record { members, streak_start, ..record() }.encode("ab12", number);
            last = Record::decode(&text, "ab12", number).unwrap();
            assert_eq!(last.streak_start, expected, "record {number}");
        }
    }

    /// Nodes of different releases share one log (W-01).
    #[test]
    fn the_text_of_a_record_never_changes() {
        assert_eq!(record().encode("ab12", 7), TEXT.as_bytes());
        // An unknown line, as a later release might add it, is skipped.
        let later = format!("{TEXT}site north\n");
        assert_eq!(Record::decode(later.as_bytes(), "ab12", 7), Some(record()));
        assert_eq!(Record::name(7), "record-0000000007");
    }

    /// Release 0.5.0 added the line `streak_start` (W-20).
    #[test]
    fn the_record_of_release_0_5_0_is_read_and_written_alike() {
        let stored = include_bytes!("../../../testing/releases/0.5.0/witness-record");
        let record = Record { streak_start: Some(5), ..record() };
        assert_eq!(record.encode("ab12", 7), stored);
        assert_eq!(Record::decode(stored, "ab12", 7), Some(record));
    }

    /// A record with another witness's id, another number, or the node id 0 is not valid either
    /// (W-01).
    #[test]
    fn a_truncated_record_is_not_valid() {
        for length in 0..TEXT.len() {
            assert_eq!(Record::decode(&TEXT.as_bytes()[..length], "ab12", 7), None, "{length}");
        }
        assert_eq!(Record::decode(TEXT.as_bytes(), "ab13", 7), None);
        assert_eq!(Record::decode(TEXT.as_bytes(), "ab12", 8), None);
        assert_eq!(Record::decode(TEXT.replace("2 5", "2 0").as_bytes(), "ab12", 7), None);
    }
}
