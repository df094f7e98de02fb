//! Makes sure that a service starts only on the data that it last wrote (KP-48, INV-DATA).
//!
//! The name of a device does not prove that: on another node it may lead to another disk, or to a
//! clone with the same label and UUID. So the node that runs a service writes a [`Mark`] into each
//! of its file systems, and renews it as the data changes. It then tells the other nodes, which
//! keep the latest mark of each mount in their [`Book`]. Before a service starts, the mark on its
//! disk is compared with the one in the book.
//!
//! The disk is always written first. So the right disk is never behind any book, and a book that
//! has missed some news can only make the comparison less strict.

use cman_reports::{Content, Topic};
use core::{fmt, str::FromStr};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Stands for all removed services in a [`Book`]. No service can have this name.
const RETIRED: &str = "(removed)";
/// How many of their generations are kept.
const RETIRED_MAX: usize = 64;

/// What is written into a file system. The order is that of `number`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Mark {
    /// Grows with each start, and with each renewal.
    pub number: u64,
    /// Identifies the data. It is chosen when a disk is used for the first time.
    pub identity: u64,
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.identity, self.number)
    }
}

impl FromStr for Mark {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (identity, number) = text.split_once(' ').ok_or(())?;
        Ok(Self {
            number: number.parse().map_err(drop)?,
            identity: identity.parse().map_err(drop)?,
        })
    }
}

/// Why a disk does not have the data of a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WrongDisk {
    /// The service has never used this file system.
    Other,
    /// It is a copy, or was rolled back.
    Older,
}

impl WrongDisk {
    /// The refusal for operators. It has to fit into a report together with the name of its step.
    #[must_use]
    pub fn advice(self, service: &str) -> String {
        let what = match self {
            Self::Other => "this is not the disk that the service last wrote",
            Self::Older => "this is an older copy of the data",
        };
        format!(
            "{what}; if that is intended, run `cman service start {service} --accept-disk NODE`"
        )
    }
}

/// What a node knows when it is about to start a service on a file system.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// The mark in the node's book.
    pub known: Option<Mark>,
    /// The mark on the disk.
    pub found: Option<Mark>,
    /// Whether the operator has declared this disk to be the right one.
    pub is_accepted: bool,
    /// The fencing token of the service's lock, which is greater for each new holder.
    pub token: u64,
    /// The identity for a disk that has none, or whose history has to be cut off.
    pub new_identity: u64,
}

impl Start {
    /// The mark to write before the service may use the disk.
    pub fn next_mark(self) -> Result<Mark, WrongDisk> {
        let identity = match (self.known, self.found) {
            _ if self.is_accepted => self.new_identity,
            (None, found) => found.map_or(self.new_identity, |found| found.identity),
            (Some(known), Some(found)) if known.identity == found.identity => {
                if found.number < known.number {
                    return Err(WrongDisk::Older);
                }
                found.identity
            }
            (Some(_), _) => return Err(WrongDisk::Other),
        };

        // The token puts the new mark above those that this node has not heard of.
        let latest = self.known.max(self.found).map_or(0, |mark| mark.number);
        Ok(Mark { number: latest.saturating_add(1).max(self.token), identity })
    }
}

/// The latest state of the data on one mount.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Generation {
    pub mark: Mark,
    /// The UUID of the file system, if it is known. Unlike the mark, a standby can read it without
    /// mounting the disk.
    pub uuid: Option<String>,
}

/// A node's message about a generation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GenerationReport {
    pub service: String,
    pub directory: String,
    pub generation: Generation,
    /// Whether it comes from the short-lived process that has written the mark.
    pub is_from_writer: bool,
}

impl Content for GenerationReport {
    const TOPIC: Topic = Topic::Generation;
}

/// The latest generations that a node has heard of, by service and directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Book(BTreeMap<String, BTreeMap<String, Generation>>);

impl Book {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn get(&self, service: &str, directory: &str) -> Option<&Generation> {
        self.0.get(service)?.get(directory)
    }

    /// Each service, directory and generation.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str, &Generation)> {
        self.0.iter().flat_map(|(service, mounts)| {
            mounts.iter().map(move |(directory, generation)| (&**service, &**directory, generation))
        })
    }

    /// Takes a generation over, unless a later one is known.
    pub fn note(&mut self, service: &str, directory: &str, generation: &Generation) {
        if self.get(service, directory).is_none_or(|known| known < generation) {
            let mounts = self.0.entry(service.to_owned()).or_default();
            mounts.insert(directory.to_owned(), generation.clone());
        }
    }

    /// The mark with which to compare the one that was `found` on a mount. The mount may be new, as
    /// after a change of its directory or of the service's name, and yet have data that is known.
    #[must_use]
    pub fn expected(&self, service: &str, directory: &str, found: Option<Mark>) -> Option<Mark> {
        let of_mount = self.get(service, directory).map(|known| known.mark);
        let identity = of_mount.or(found)?.identity;
        // A copy that another service has taken over goes its own way from then on.
        let related = self.entries().filter(|(other, ..)| of_mount.is_none() || *other == service);
        related.map(|(.., known)| known.mark).filter(|mark| mark.identity == identity).max()
    }

    /// Frees the names of the services that have been removed. Their latest generations stay, so
    /// that an old copy is still refused when the data comes back under any name.
    pub fn retire(&mut self, exists: impl Fn(&str) -> bool) {
        let gone = self.entries().filter(|(service, ..)| !exists(service));
        let mut retired: Vec<_> = gone.map(|(.., generation)| generation.clone()).collect();
        self.0.retain(|service, _| exists(service));

        retired.sort();
        for generation in retired.iter().rev().take(RETIRED_MAX) {
            self.note(RETIRED, &generation.mark.identity.to_string(), generation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: u64 = 9;

    const fn mark(identity: u64, number: u64) -> Option<Mark> {
        Some(Mark { number, identity })
    }

    const fn start(known: Option<Mark>, found: Option<Mark>) -> Start {
        Start { known, found, is_accepted: false, token: 100, new_identity: NEW }
    }

    /// KP-48
    #[test]
    fn another_disk_or_an_older_copy_is_refused_until_it_is_accepted() {
        for (found, refusal) in [
            (None, WrongDisk::Other),
            (mark(2, 500), WrongDisk::Other),
            (mark(1, 49), WrongDisk::Older),
        ] {
            let start = start(mark(1, 50), found);
            assert_eq!(start.next_mark(), Err(refusal));

            let accepted = Start { is_accepted: true, ..start }.next_mark().unwrap();
            assert_eq!(accepted.identity, NEW);
            assert!(Some(accepted) > start.known);
        }
    }

    /// KP-48
    #[test]
    fn the_right_disk_starts_even_if_the_book_is_behind_or_empty() {
        assert_eq!(start(mark(1, 50), mark(1, 50)).next_mark().ok(), mark(1, 100));
        assert_eq!(start(mark(1, 50), mark(1, 200)).next_mark().ok(), mark(1, 201));
        assert_eq!(start(None, mark(1, 50)).next_mark().ok(), mark(1, 100));
        assert_eq!(start(None, None).next_mark().ok(), mark(NEW, 100));
    }

    /// KP-48
    #[test]
    fn data_is_recognised_in_another_directory_and_after_the_removal_of_its_service() {
        let mut book = Book::default();
        book.note("db", "/old", &Generation { mark: Mark { number: 50, identity: 1 }, uuid: None });
        assert_eq!(book.expected("db", "/new", mark(1, 49)), mark(1, 50));

        for _ in 0..2 {
            book.retire(|_| false);
            assert_eq!(book.expected("db", "/old", mark(1, 49)), mark(1, 50));
            assert_eq!(book.expected("db", "/old", None), None, "a new file system starts");
        }
    }

    #[test]
    fn a_book_keeps_the_latest_generation() {
        let generation = |number| Generation { mark: Mark { number, identity: 1 }, uuid: None };
        let mut book = Book::default();
        for number in [2, 3, 1] {
            book.note("db", "/srv", &generation(number));
        }
        assert_eq!(book.get("db", "/srv"), Some(&generation(3)));
        assert_eq!(generation(3).mark.to_string().parse(), Ok(generation(3).mark));
    }
}
