//! The state of the daemon that survives a restart: one small text file, replaced atomically.
//!
//! A node must never reuse the number of a membership list (its *epoch*), and must remember changes
//! of the votes, such as nodes that were removed. Otherwise it could help a second partition to
//! gain quorum after a restart.
//!
//! ```text
//! # cman state, written by cmand
//! version 2
//! cluster 9999721509958787115
//! epoch_ceiling 32
//! incarnation 1763821000123
//! votes 30/2 removed=4-5 new= majority=2:1*1-3
//! abstains no
//! boot 5b4e0c5e-4f7a-4a53-9a52-d1b6a3b0a7a1
//! checksum 5d3f0c1a
//! ```
//!
//! The checksum is the CRC-32 of all lines before it. Any change of the content needs a new
//! version, because a node must not vote by a state that it has read in part (R-208).
//!
//! Version 1 has neither `cluster` nor `abstains`. Its first files have `removed` and `raised`
//! instead of `votes`, and no `boot`.

use crate::{regular_file, replace_file};
use cman_types::{Epoch, Incarnation, VoteState};
use std::{
    fmt::Write as _,
    io::{self, Read},
    path::{Path, PathBuf},
    str::FromStr,
};

/// The name of the file in the state directory.
pub const STATE_FILE: &str = "state";

/// The version of the format that is written, and the highest that is read.
const VERSION: u32 = 2;

/// Longer than any valid file: each of 4096 nodes may have other votes.
const FILE_BYTES_MAX: u64 = 1 << 22;
const TITLE: &str = "# cman state, written by cmand";

/// The stored state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredState {
    /// The hash of the name of the cluster to which the votes belong; 0 if that is unknown.
    pub cluster: u64,
    /// This node has used no epoch above this one.
    pub epoch_ceiling: Epoch,
    /// The number of the daemon's latest start. It grows with every start.
    pub incarnation: Incarnation,
    /// The changes of the votes that this node knew of last.
    pub vote_state: VoteState,
    /// What the first release stored in place of `vote_state`. It is read, but never written.
    pub first_release: FirstReleaseVotes,
    /// Whether the node has no vote, because it may have lost a newer vote state.
    pub abstains: bool,
    /// The boot of the machine in which it was written; empty if a former release wrote it.
    pub boot_id: String,
}

/// What the first release stored about votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FirstReleaseVotes {
    /// Whether the node left with `remove` and has not been in a view with quorum since.
    pub removed: bool,
    /// The epoch of the latest known votes that exceeded the configuration; 0 if there were none.
    pub raised: Epoch,
}

/// The reason why the state cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// The file system refused.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// "read" or "write".
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The file has a format that this program does not know.
    #[error("{} has the format {version} of a later release", .path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// The version of its format.
        version: u32,
    },
    /// The file is damaged.
    #[error("{} is damaged: {what}", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The damage.
        what: &'static str,
    },
}

/// Reads the state; `None` if there is no file.
///
/// # Errors
/// Fails when the file is unreadable or invalid.
pub fn load(dir: &Path) -> Result<Option<StoredState>, StateError> {
    let path = dir.join(STATE_FILE);
    let mut text = String::new();
    let read =
        regular_file::open(&path).and_then(|f| f.take(FILE_BYTES_MAX).read_to_string(&mut text));
    match read {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            return Err(StateError::Damaged { path, what: "it is not text" });
        }
        Err(source) => return Err(StateError::Io { action: "read", path, source }),
    }

    if let Some(version) = field(&text, "version").filter(|&version| version > VERSION) {
        return Err(StateError::Newer { path, version });
    }
    match StoredState::parse(&text) {
        Ok(state) => Ok(Some(state)),
        Err(what) => Err(StateError::Damaged { path, what }),
    }
}

/// Writes the state so that a crash at any moment leaves the old or the new file. Waits for the
/// disk. A file that cannot be read is kept with the ending `.unreadable`.
///
/// # Errors
/// Fails when the file system refuses. The old state remains, or in rare cases the new one, and no
/// other file.
pub fn store(dir: &Path, state: &StoredState) -> Result<(), StateError> {
    let path = dir.join(STATE_FILE);
    let write = || {
        if load(dir).is_err() && path.is_file() {
            replace_file::keep_unreadable(&path)?;
        }
        replace_file::write(&path, state.to_text().as_bytes(), 0o600)
    };
    write().map_err(|source| StateError::Io { action: "write", path, source })
}

impl StoredState {
    fn to_text(&self) -> String {
        let Self { cluster, epoch_ceiling, incarnation, vote_state, abstains, boot_id, .. } = self;
        let abstains = if *abstains { "yes" } else { "no" };
        let mut text = format!(
            "{TITLE}\nversion {VERSION}\ncluster {cluster}\nepoch_ceiling {epoch_ceiling}\n\
             incarnation {incarnation}\nvotes {vote_state}\nabstains {abstains}\nboot {boot_id}\n"
        );
        let checksum = crc32fast::hash(text.as_bytes());
        // Writing to a string cannot fail.
        let _never = writeln!(text, "checksum {checksum:08x}");
        text
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        let (body, checksum) = text.rsplit_once("checksum ").ok_or("it has no checksum")?;
        let expected = u32::from_str_radix(checksum.trim_end(), 16);
        if expected != Ok(crc32fast::hash(body.as_bytes())) {
            return Err("the checksum does not match");
        }

        let (removed, abstains) = match field(body, "version") {
            Some(1) => (flag(body, "removed").ok_or("`removed` is neither yes nor no")?, false),
            Some(VERSION) => {
                (false, flag(body, "abstains").ok_or("`abstains` is neither yes nor no")?)
            }
            _ => return Err("it has no `version` that is possible"),
        };
        Ok(Self {
            cluster: field(body, "cluster").unwrap_or_default(),
            epoch_ceiling: epoch(body, "epoch_ceiling")
                .ok_or("it has no `epoch_ceiling` that is possible")?,
            incarnation: Incarnation(field(body, "incarnation").ok_or("it has no `incarnation`")?),
            vote_state: vote_state(body)?,
            first_release: FirstReleaseVotes {
                removed,
                raised: epoch(body, "raised").unwrap_or_default(),
            },
            abstains,
            boot_id: field(body, "boot").unwrap_or_default(),
        })
    }
}

/// Parses the line `votes`. Files of the first release lack it, which means no changes of the
/// votes.
fn vote_state(body: &str) -> Result<VoteState, &'static str> {
    let line = body.lines().find_map(|line| line.strip_prefix("votes "));
    line.map_or(Ok(VoteState::default()), str::parse).map_err(|_| "`votes` cannot be read")
}

fn flag(body: &str, name: &str) -> Option<bool> {
    match field::<String>(body, name)?.as_str() {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    }
}

/// Parses an epoch, and refuses one that is higher than any node can reach.
fn epoch(body: &str, name: &str) -> Option<Epoch> {
    field(body, name).map(Epoch).filter(|epoch| *epoch <= Epoch::MAX)
}

fn field<T: FromStr>(text: &str, name: &str) -> Option<T> {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(key, _)| *key == name)
        .and_then(|(_, value)| value.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state() -> StoredState {
        StoredState {
            cluster: 5,
            epoch_ceiling: Epoch(48),
            incarnation: Incarnation(1_763_821_000_123),
            vote_state: "30/2 removed=4-5 majority=2:1*1-3".parse().unwrap(),
            first_release: FirstReleaseVotes::default(),
            abstains: true,
            boot_id: "5b4e0c5e".to_owned(),
        }
    }

    fn with_checksum(lines: &str) -> String {
        let body = format!("{TITLE}\n{lines}");
        format!("{body}checksum {:08x}\n", crc32fast::hash(body.as_bytes()))
    }

    #[test]
    fn the_files_of_all_releases_are_read() {
        let parsed = |lines: &str| StoredState::parse(&with_checksum(lines)).unwrap();
        let first = "version 1\nepoch_ceiling 32\nincarnation 7\nremoved yes\nraised 9\n";
        let plain = StoredState {
            epoch_ceiling: Epoch(32),
            incarnation: Incarnation(7),
            ..StoredState::default()
        };
        let first_release = FirstReleaseVotes { removed: true, raised: Epoch(9) };
        assert_eq!(parsed(first), StoredState { first_release, ..plain.clone() });

        let votes = "30/2 removed=4-5 new= votes=1:3 expected=5/7 majority=3:1*2-3:3*1-1";
        let vote_state = votes.parse().unwrap();
        let with_votes = StoredState { vote_state, boot_id: "b".to_owned(), ..plain };
        let numbers = "epoch_ceiling 32\nincarnation 7";
        let grown = format!("version 1\n{numbers}\nremoved no\nraised 0\nvotes {votes}\nboot b\n");
        assert_eq!(parsed(&grown), with_votes);

        let second =
            format!("version 2\ncluster 5\n{numbers}\nvotes {votes}\nabstains no\nboot b\n");
        let with_votes = StoredState { cluster: 5, ..with_votes };
        assert_eq!(parsed(&second), with_votes);
        assert_eq!(with_votes.to_text(), with_checksum(&second));
    }

    /// R-208.
    #[test]
    fn a_file_of_a_later_release_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let later = with_checksum("version 99\nvotes as they are written then\n");
        std::fs::write(dir.path().join(STATE_FILE), &later).unwrap();
        assert!(matches!(load(dir.path()), Err(StateError::Newer { version: 99, .. })));
        store(dir.path(), &state()).unwrap();
        store(dir.path(), &state()).unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join("state.unreadable")).unwrap(), later);
    }

    #[test]
    fn stored_state_is_loaded() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(load(dir.path()).unwrap(), None);
        store(dir.path(), &state()).unwrap();
        assert_eq!(load(dir.path()).unwrap(), Some(state()));
        let vote_state = VoteState::default();
        let next = StoredState { vote_state, epoch_ceiling: Epoch::MAX, ..state() };
        store(dir.path(), &next).unwrap();
        assert_eq!(load(dir.path()).unwrap(), Some(next));
        let names: Vec<_> =
            std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
        assert_eq!(names, [STATE_FILE], "nothing temporary stays");
    }

    #[test]
    fn every_changed_byte_is_noticed() {
        let good = state().to_text();
        for at in 0..good.trim_end().len() {
            let mut bytes = good.clone().into_bytes();
            bytes[at] ^= 1;
            let text = String::from_utf8(bytes).unwrap();
            assert_ne!(StoredState::parse(&text), Ok(state()), "byte {at} changed unnoticed");
        }
    }

    #[test]
    fn damaged_and_missing_files_are_distinguished() {
        let dir = tempfile::tempdir().unwrap();
        let truncated = state().to_text().split_off(40);
        let beyond = StoredState { epoch_ceiling: Epoch::MAX.next(), ..state() }.to_text();
        let contents = [
            b"".as_slice(),
            b"\xff\xfe\x00",
            b"checksum zz",
            truncated.as_bytes(),
            beyond.as_bytes(),
        ];
        for content in contents {
            std::fs::write(dir.path().join(STATE_FILE), content).unwrap();
            let error = load(dir.path()).unwrap_err();
            assert!(matches!(error, StateError::Damaged { .. }), "{error:?}");
        }
    }

    #[test]
    fn nothing_temporary_stays_after_a_failure() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join(STATE_FILE)).unwrap();
        store(dir.path(), &state()).unwrap_err();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "a temporary file is left");
    }

    #[test]
    fn an_unwritable_directory_is_an_error_with_the_path() {
        let error = store(Path::new("/proc/nonexistent"), &state()).unwrap_err();
        assert!(error.to_string().contains("/proc/nonexistent/state"), "{error}");
    }
}
