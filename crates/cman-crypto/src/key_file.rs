//! The file with the cluster's keys, one in each line.
//!
//! A node encrypts what it sends with the first key, and accepts datagrams with any of them. There
//! are several keys while the operator *rotates* the key, which takes three steps. Every member
//! first accepts the new key, and then all switch to it. The old key is dropped last, once no
//! absent node needs it any more to come back.

use crate::{ClusterKey, KeyError, key::LINE_MAX};
use cman_types::hash::fnv_1a;
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// Part of the name of a file with a proposed key: see [`KeyFile::next_path`].
const NEXT: &str = ".next-";

/// The content of a key file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyFile {
    current: ClusterKey,
    /// The keys that are only accepted, the newest first.
    others: Vec<ClusterKey>,
}

impl KeyFile {
    /// A file with one key.
    #[must_use]
    pub const fn new(key: ClusterKey) -> Self {
        Self { current: key, others: Vec::new() }
    }

    /// Reads the content of a file. Lines may end with a carriage return, and the last newline may
    /// be missing. The 128 to 4096 random bytes of a file that `corosync-keygen` made are also a
    /// key.
    ///
    /// # Errors
    /// The error says which line is not a key, but never quotes it, because it may be secret.
    pub fn parse(file: &[u8]) -> Result<Self, KeyError> {
        if let Some(key) = ClusterKey::from_corosync(file) {
            return Ok(Self::new(key));
        }

        let file = file.strip_suffix(b"\n").unwrap_or(file);
        let mut lines =
            file.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let current = ClusterKey::parse(lines.next().unwrap_or_default())?;

        let mut others = Vec::new();
        for (number, line) in (2..).zip(lines) {
            let key =
                ClusterKey::parse(line).map_err(|_| KeyError::FurtherLine { line: number })?;
            others.push(key);
        }
        Ok(Self { current, others })
    }

    /// Returns the file in which a command leaves a new key for the daemon, beside the key file at
    /// `path`.
    ///
    /// A new key is distributed together with a new `configuration`. The name includes a hash of
    /// that configuration, so that an unrelated change cannot pick the key up by accident.
    #[must_use]
    pub fn next_path(path: &Path, configuration: &[u8]) -> PathBuf {
        let mut next = OsString::from(path);
        next.push(format!("{NEXT}{:016x}", fnv_1a(configuration)));
        next.into()
    }

    /// Whether `name` is a file name that [`KeyFile::next_path`] gives for the key file named `of`.
    #[must_use]
    pub fn is_next(name: &str, of: &str) -> bool {
        name.strip_prefix(of).is_some_and(|rest| rest.starts_with(NEXT))
    }

    /// Returns the key with which this node encrypts.
    #[must_use]
    pub const fn current(&self) -> &ClusterKey {
        &self.current
    }

    /// All keys, the current one first.
    #[must_use]
    pub fn keys(&self) -> Vec<ClusterKey> {
        [&self.current].into_iter().chain(&self.others).cloned().collect()
    }

    /// Adds a key to the accepted ones.
    ///
    /// A rotation that failed may have left another key with the same id, which is replaced. All
    /// others stay, because a node that has been absent for long may have only the oldest.
    pub fn accept(&mut self, key: ClusterKey) {
        if key != self.current {
            self.others.retain(|other| other.id() != key.id());
            self.others.insert(0, key);
        }
    }

    /// Makes one of the accepted keys the current one. The previous one is still accepted.
    pub fn switch_to(&mut self, id: u8) {
        if let Some(at) = self.others.iter().position(|key| key.id() == id) {
            let key = self.others.remove(at);
            self.others.insert(0, core::mem::replace(&mut self.current, key));
        }
    }

    /// Drops all keys but the current one and these.
    pub fn retain(&mut self, keys: &[ClusterKey]) {
        self.others.retain(|other| keys.contains(other));
    }

    /// The text of the file.
    #[must_use]
    pub fn to_text(&self) -> Zeroizing<String> {
        // Allocated at once: growing would leave parts of the keys in freed memory.
        let mut text = Zeroizing::new(String::with_capacity(LINE_MAX * (1 + self.others.len())));
        for key in [&self.current].into_iter().chain(&self.others) {
            text.push_str(&key.to_file_text());
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No character in UTF-8 begins with this byte.
    const NOT_TEXT: u8 = 0x80;

    fn key(id: u8) -> ClusterKey {
        ClusterKey::from_random([id; 32]).with_id(id)
    }

    fn ids(file: &KeyFile) -> Vec<u8> {
        file.keys().iter().map(ClusterKey::id).collect()
    }

    #[test]
    fn a_rotation_keeps_the_earlier_key_until_it_is_retired() {
        let mut file = KeyFile::new(key(0));
        file.accept(key(1));
        assert_eq!(ids(&file), [0, 1], "the next key does not seal yet");
        file.switch_to(1);
        assert_eq!(ids(&file), [1, 0]);
        let still_needed = [];
        file.retain(&still_needed);
        assert_eq!(ids(&file), [1]);
    }

    #[test]
    fn a_file_is_read_whatever_its_line_endings_are() {
        let mut file = KeyFile::new(key(0));
        file.accept(key(1));
        file.switch_to(1);
        let text = file.to_text();

        for variant in [text.as_str(), &text.replace('\n', "\r\n"), text.trim_end()] {
            assert_eq!(KeyFile::parse(variant.as_bytes()), Ok(file.clone()));
        }
    }

    #[test]
    fn a_new_key_replaces_an_accepted_key_with_the_same_id() {
        let mut file = KeyFile::new(key(0));
        let left_by_failed_rotation = key(9).with_id(1);
        file.accept(left_by_failed_rotation);

        file.accept(key(1));

        assert_eq!(file.keys(), [key(0), key(1)]);
    }

    #[test]
    fn a_file_keeps_one_key_for_every_id() {
        let mut file = KeyFile::new(key(0));
        for id in 1..=255 {
            file.accept(key(id));
            assert_eq!(file.keys().len(), usize::from(id) + 1);
        }

        file.accept(key(1));
        assert_eq!(file.keys().len(), 256);
    }

    #[test]
    fn a_corosync_key_is_folded_to_32_bytes() {
        // The parts of 32 bytes are combined with XOR, so byte 32 lands on 0, and byte 127 on 31.
        let mut file = [0; 128];
        file[0] = 0x81;
        file[32] = 0x80;
        file[127] = 7;
        let mut folded = [0; 32];
        folded[0] = 0x81 ^ 0x80;
        folded[31] = 7;

        assert_eq!(KeyFile::parse(&file), Ok(KeyFile::new(ClusterKey::from_random(folded))));
    }

    #[test]
    fn a_text_or_a_file_of_another_size_is_not_a_corosync_key() {
        let text = "Schlüssel ".repeat(20);
        for file in [&[NOT_TEXT; 127][..], &[NOT_TEXT; 4097], &[b'a'; 128], text.as_bytes()] {
            assert_eq!(KeyFile::parse(file), Err(KeyError::NotAKey));
        }
    }

    #[test]
    fn the_first_and_the_last_byte_of_a_corosync_key_count() {
        for size in [128, 256, 1000, 4096] {
            let key_with_change_at = |at: usize| {
                let mut file = vec![NOT_TEXT; size];
                file[at] += 1;
                KeyFile::parse(&file).unwrap()
            };
            assert_ne!(key_with_change_at(0), key_with_change_at(size - 1), "{size}");
        }
    }

    #[test]
    fn the_line_of_an_error_is_named() {
        let text = KeyFile::new(key(0)).to_text();
        let parse = |text: &str| KeyFile::parse(text.as_bytes()).unwrap_err();
        assert_eq!(parse(&format!("{}\n", text.as_str())), KeyError::FurtherLine { line: 2 });
        assert_eq!(parse("\n"), KeyError::Empty);
        assert_eq!(parse(""), KeyError::Empty);
    }
}
