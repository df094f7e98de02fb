//! Remembers that a service has run on two nodes at once, until an operator clears the alarm
//! (OU-07).
//!
//! Such an *overlap* can destroy the data on a shared disk, and nothing else shows that: the
//! successor works from its memory, and may seem healthy for days. Only the *old node*, which the
//! others had counted as fenced, can find the overlap, and its watchdog resets it a few seconds
//! later. So every node stores all overlaps, and the nodes show each other what they have.
//!
//! A cleared overlap is kept too. Otherwise a node that was off at the time would bring it back.

mod evidence;
#[cfg(test)]
mod tests;

pub use evidence::{Evidence, Findings};

use cman_config::Config;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_types::NodeId;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::{cmp::min_by_key, collections::BTreeMap};

/// The log keeps the overlaps of this many services and programs.
const RECORDS_MAX: usize = 512;
/// A node sends its records to the others in its *announcement*, one page of this many at a time.
const PAGE_RECORDS: usize = 8;

/// One service or protected program has kept running on a node that counted as fenced.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Overlap {
    /// The name of the service or of the program.
    pub name: String,
    /// Orders the overlaps of one service. Fencing tokens grow with each change of the members.
    /// This is the first token of the membership from which the old node has learnt of its fencing,
    /// so a later overlap has a greater one.
    pub token: u64,
    /// Whether an operator has cleared the alarm.
    pub is_cleared: bool,
    /// When the old node was counted as fenced, in seconds since 1970.
    pub at: u64,
    /// The id of the old node.
    pub old_node: u32,
    /// The id of the node that has taken the service over, if the old node knows it.
    pub successor: Option<u32>,
}

/// What a node announces to the other members.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SharedOverlaps {
    /// A checksum of all its records.
    pub digest: u32,
    /// Some of them, or none while all members have the same digest.
    pub page: Vec<Overlap>,
}

impl SharedOverlaps {
    /// The bytes in an announcement.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        crate::encode(self)
    }

    /// `None` if the bytes are damaged.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

/// The latest overlap of each service and program, as one node knows it.
#[derive(Clone, Debug, Default)]
pub struct OverlapLog {
    records: BTreeMap<String, Overlap>,
    /// The records are announced to the other members in pages. This is the number of the next
    /// page.
    next_page: usize,
}

impl OverlapLog {
    /// Continues the log of an earlier daemon. `None` if the bytes are damaged.
    #[must_use]
    pub fn restore(bytes: &[u8]) -> Option<Self> {
        let mut log = Self::default();
        log.merge(postcard::from_bytes::<Vec<Overlap>>(bytes).ok()?);
        Some(log)
    }

    /// The bytes for [`Self::restore`].
    #[must_use]
    pub fn stored(&self) -> Vec<u8> {
        crate::encode(&Vec::from_iter(self.records.values()))
    }

    /// The latest overlap of a service or program, even if it has been cleared.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Overlap> {
        self.records.get(name)
    }

    /// Adds overlaps that this node or another one has found. Returns those that have changed the
    /// log.
    pub fn merge(&mut self, overlaps: impl IntoIterator<Item = Overlap>) -> Vec<Overlap> {
        let mut news = Vec::new();
        for overlap in overlaps {
            let known = self.get(&overlap.name).cloned();
            let merged = match known.clone() {
                Some(known) => overlap.merged_with(known),
                None => overlap,
            };
            if known.as_ref() != Some(&merged) {
                self.records.insert(merged.name.clone(), merged.clone());
                news.push(merged);
            }
        }

        while self.records.len() > RECORDS_MAX {
            let oldest = self.records.values().map(|record| record.token).min();
            self.records.retain(|_, record| Some(record.token) != oldest);
        }
        if !news.is_empty() {
            self.next_page = 0;
        }
        news
    }

    /// Ends the alarm about a service or program. Returns false if there is none.
    pub fn clear(&mut self, name: &str) -> bool {
        let cleared = self.get(name).map(|known| Overlap { is_cleared: true, ..known.clone() });
        !self.merge(cleared).is_empty()
    }

    /// What this node announces next, or `None` if it knows of no overlap. `other_digests` has the
    /// digest of each other member. While any of them differs, each call gives another page.
    pub fn share(&mut self, other_digests: &[Option<u32>]) -> Option<SharedOverlaps> {
        if self.records.is_empty() {
            return None;
        }
        let digest = crc32fast::hash(&self.stored());
        if other_digests.iter().all(|other| *other == Some(digest)) {
            return Some(SharedOverlaps { digest, page: Vec::new() });
        }

        let mut records: Vec<_> = self.records.values().cloned().collect();
        // The overlaps that still raise an alarm are sent first.
        records.sort_by_key(|record| record.is_cleared);
        let page_number = self.next_page % records.len().div_ceil(PAGE_RECORDS);
        self.next_page += 1;
        let page = records.chunks(PAGE_RECORDS).nth(page_number)?.to_vec();
        Some(SharedOverlaps { digest, page })
    }

    /// One alarm for each overlap that has not been cleared.
    #[must_use]
    pub fn alarms(&self, config: &Config) -> Vec<Problem> {
        let open = self.records.values().filter(|overlap| !overlap.is_cleared);
        open.map(|overlap| overlap.alarm(config)).collect()
    }
}

impl Overlap {
    /// Combines two records about one service. The result does not depend on their order, so all
    /// nodes end up with the same log.
    fn merged_with(self, other: Self) -> Self {
        if self.is_cleared || other.is_cleared {
            // By the order of the fields, a later overlap replaces an earlier one, and the cleared
            // version of an overlap replaces the open one.
            return self.max(other);
        }
        // The alarm keeps its first time, because the operator needs a backup from before that.
        let token = self.token.max(other.token);
        // The fields after `at` only break ties, in favour of a record that names the successor.
        let first = min_by_key(self, other, |record| {
            (record.at, record.old_node, record.successor.is_none(), record.successor)
        });
        Self { token, ..first }
    }

    /// Tells the operator what has happened, and how the data can still be saved.
    #[must_use]
    pub fn alarm(&self, config: &Config) -> Problem {
        let name = &self.name;
        let node_name = |id| NodeId::new(id).map(|node| config.node_name(node)).unwrap_or_default();
        let old_node = node_name(self.old_node);
        let successor = self.successor.map_or_else(|| "another node".to_owned(), node_name);
        let seconds = i64::try_from(self.at).unwrap_or_default();
        let time = Timestamp::from_second(seconds).unwrap_or_default().strftime("%F %T UTC");

        let text = format!(
            "{name} may have run on {old_node} and {successor} at the same time, which can destroy \
             its data: {old_node} was counted as fenced at {time}, but kept running it, as a \
             paused virtual machine does. First copy the data out of the running successor, and do \
             not stop or move it before that. Then stop it, and check its file system. To end \
             this alarm, run"
        );
        let problem = Problem::new(ProblemCode::ServiceOverlap, text).of_service(name);
        problem.advising("", format!("cman service clear {name}"))
    }
}
