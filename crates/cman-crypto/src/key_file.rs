//! The file with the cluster's keys, one in each line.
//!
//! The first key seals what a node sends. The others are accepted: the next one before all members
//! use it, and earlier ones for nodes that missed their replacement.

use crate::{ClusterKey, KeyError, key::LINE_MAX};
use cman_types::hash::fnv_1a;
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// Separates the name of a key file from that of the configuration for which a new key waits.
const NEXT: &str = ".next-";

/// The content of a key file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyFile {
    current: ClusterKey,
    /// The newest first.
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
    /// A line is no key. The error contains advice, and never the content.
    pub fn parse(file: &[u8]) -> Result<Self, KeyError> {
        if let Some(key) = ClusterKey::from_corosync(file) {
            return Ok(Self::new(key));
        }
        let file = file.strip_suffix(b"\n").unwrap_or(file);
        let mut lines =
            file.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        let current = ClusterKey::parse(lines.next().unwrap_or_default())?;
        let further = |(at, line)| {
            ClusterKey::parse(line).map_err(|_| KeyError::FurtherLine { line: at + 2 })
        };
        let others = lines.enumerate().map(further).collect::<Result<_, _>>()?;
        Ok(Self { current, others })
    }

    /// Where a new key waits until the cluster switches to it together with this configuration:
    /// beside the key file with this path. No other configuration takes it along.
    #[must_use]
    pub fn next_path(path: &Path, configuration: &[u8]) -> PathBuf {
        let mut next = OsString::from(path);
        next.push(format!("{NEXT}{:016x}", fnv_1a(configuration)));
        next.into()
    }

    /// Whether a file with this name may be such a key for the key file with that name.
    #[must_use]
    pub fn is_next(name: &str, of: &str) -> bool {
        name.strip_prefix(of).is_some_and(|rest| rest.starts_with(NEXT))
    }

    /// The key that seals.
    #[must_use]
    pub const fn current(&self) -> &ClusterKey {
        &self.current
    }

    /// All keys, the current one first.
    #[must_use]
    pub fn keys(&self) -> Vec<ClusterKey> {
        [&self.current].into_iter().chain(&self.others).cloned().collect()
    }

    /// Accepts another key, too. It replaces one with its id. No other one is dropped, because a
    /// node that was absent for long may have only the oldest.
    pub fn accept(&mut self, key: ClusterKey) {
        if key != self.current {
            self.others.retain(|other| other.id() != key.id());
            self.others.insert(0, key);
        }
    }

    /// Uses a key that is accepted already.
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
        assert_eq!(KeyFile::parse(file.to_text().as_bytes()), Ok(file.clone()));
        assert_eq!(
            KeyFile::parse(file.to_text().replace('\n', "\r\n").as_bytes()),
            Ok(file.clone())
        );
        assert_eq!(KeyFile::parse(file.to_text().trim_end().as_bytes()), Ok(file.clone()));
        file.retain(&[]);
        assert_eq!(ids(&file), [1]);
    }

    #[test]
    fn a_refused_key_is_replaced_by_the_next_with_its_id() {
        let mut file = KeyFile::new(key(0));
        file.accept(key(9).with_id(1));
        file.accept(key(1));
        assert_eq!(file.keys(), [key(0), key(1)]);
        assert!((2..=255).all(|id| {
            file.accept(key(id));
            ids(&file).len() == usize::from(id) + 1
        }));
        file.accept(key(1));
        assert_eq!(ids(&file).len(), 256);
    }

    #[test]
    fn corosync_key_is_read() {
        let mut file = [0; 128];
        (file[0], file[32], file[127]) = (0x81, 0x80, 7);
        let mut folded = [0; 32];
        (folded[0], folded[31]) = (1, 7);
        assert_eq!(KeyFile::parse(&file), Ok(KeyFile::new(ClusterKey::from_random(folded))));
        assert_eq!(KeyFile::parse(&file[1..]), Err(KeyError::NotAKey));
        assert_eq!(KeyFile::parse(&[b'a'; 128]), Err(KeyError::NotAKey));
    }

    #[test]
    fn each_byte_of_a_corosync_key_counts() {
        for size in [128, 256, 1000, 4096] {
            let key_with = |at: usize| {
                let mut file = vec![0x80; size];
                file[at] = 0x81;
                KeyFile::parse(&file).unwrap()
            };
            assert_ne!(key_with(0), key_with(size - 1), "{size}");
        }
        assert_eq!(KeyFile::parse(&[0x80; 4097]), Err(KeyError::NotAKey));
        let text = "Schlüssel ".repeat(20);
        assert_eq!(KeyFile::parse(text.as_bytes()), Err(KeyError::NotAKey));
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
