//! A record of the log, and its text (W-01).

use cman_types::{Epoch, NodeId, NodeSet, witness::Question};
use core::time::Duration;

/// No record is longer, even with the most nodes and the longest ids.
pub const RECORD_BYTES_MAX: usize = 64 << 10;

/// Takes the place of the next record when the witness is removed (W-12). It is no record, so no
/// release votes or writes after it.
pub const CLOSING_MARK: &[u8] = b"cman witness closed\n";

const FIRST_LINE: &str = "cman witness record 1";

/// Orders the questions of all nodes: by their views, then by their configurations.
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

    /// Its three numbers, as a report has them.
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

/// While a record is the last one, its members have the vote.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Record {
    /// The question for which it was written.
    pub stamp: Stamp,
    /// The nodes that have the vote.
    pub members: NodeSet,
    /// For how long they may still act by it when the next record exists.
    pub hold: Duration,
    /// For how long after its creation nodes may still act by earlier records.
    pub earlier: Duration,
    /// The number of the last record that has added a node, if that is an earlier one (W-20).
    pub streak_start: Option<u64>,
    /// The nodes that its members count as fenced by their watchdogs (W-22).
    pub fenced: Option<FencedNodes>,
}

/// Absent nodes whose watchdogs must have fired, so that their work may run elsewhere.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FencedNodes {
    /// The nodes.
    pub nodes: NodeSet,
    /// The epoch of a view that has had quorum without them, and has counted them as fenced.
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
    /// The first record of a log. No node votes by it; each of these may write the second one.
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

    /// The `streak_start` of the next record, if this one has this number.
    pub(crate) fn continued_streak(&self, number: u64, next_members: &NodeSet) -> Option<u64> {
        let adds_no_node = next_members.without(&self.members).is_empty();
        adds_no_node.then_some(self.streak_start.unwrap_or(number))
    }

    /// The node that it names, if it names only one.
    #[must_use]
    pub fn sole_member(&self) -> Option<NodeId> {
        self.members.iter().next().filter(|_| self.members.len() == 1)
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
        let (hold, earlier) = (self.hold.as_nanos(), self.earlier.as_nanos());
        // These lines precede the last required one, so that a truncated record is never valid.
        let streak = self.streak_start.map(|first| format!("streak_start {first}\n"));
        let streak = streak.unwrap_or_default();
        let fenced = self.fenced.as_ref().map(|fenced| format!("fenced {}\n", fenced.text()));
        let fenced = fenced.unwrap_or_default();
        let text = format!(
            "{FIRST_LINE}\nwitness {id}\nnumber {number}\nepoch {epoch}\ncoordinator \
             {coordinator}\nconfig_version {config_version}\nmembers {}\nhold_ns {hold}\n\
             {streak}{fenced}earlier_ns {earlier}\n",
            ids_text(&self.members)
        );
        text.into_bytes()
    }

    /// `None` unless the bytes are the whole record `number` of the witness `id`. Lines that a
    /// later release adds are skipped.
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

    /// W-20
    #[test]
    fn a_streak_ends_with_a_record_that_adds_a_node() {
        let mut last = record();
        let log = [("2", Some(7)), ("2", Some(7)), ("2 5", None), ("5", Some(10)), ("2", None)];
        for (number, (members, expected)) in (8..).zip(log) {
            let members = ids_of(members).unwrap();
            let streak_start = last.continued_streak(number - 1, &members);
            let text = Record { members, streak_start, ..record() }.encode("ab12", number);
            last = Record::decode(&text, "ab12", number).unwrap();
            assert_eq!(last.streak_start, expected, "record {number}");
        }
    }

    /// W-01
    #[test]
    fn the_text_of_a_record_never_changes() {
        assert_eq!(record().encode("ab12", 7), TEXT.as_bytes());
        let later = format!("{TEXT}site north\n");
        assert_eq!(Record::decode(later.as_bytes(), "ab12", 7), Some(record()));
        assert_eq!(Record::name(7), "record-0000000007");
    }

    /// W-20
    #[test]
    fn the_record_of_release_0_5_0_is_read_and_written_alike() {
        let stored = include_bytes!("../../../testing/releases/0.5.0/witness-record");
        let record = Record { streak_start: Some(5), ..record() };
        assert_eq!(record.encode("ab12", 7), stored);
        assert_eq!(Record::decode(stored, "ab12", 7), Some(record));
    }

    /// W-01
    #[test]
    fn a_cut_or_foreign_record_is_none() {
        for length in 0..TEXT.len() {
            assert_eq!(Record::decode(&TEXT.as_bytes()[..length], "ab12", 7), None, "{length}");
        }
        assert_eq!(Record::decode(TEXT.as_bytes(), "ab13", 7), None);
        assert_eq!(Record::decode(TEXT.as_bytes(), "ab12", 8), None);
        assert_eq!(Record::decode(TEXT.replace("2 5", "2 0").as_bytes(), "ab12", 7), None);
    }
}
