//! The secret that the nodes of a cluster share, and its form as a line of the key file.
//!
//! Such a line is `cman-key-1`, a space, and 64 lower-case hexadecimal digits. Each key also has a
//! small id, by which datagrams name it. Unless the id is 0, it follows after another space.

use core::{
    fmt::{self, Write as _},
    ops::RangeInclusive,
};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// The size of a key, in bytes.
pub const KEY_SIZE: usize = 32;

/// The first word of a key file; the number is the version of its format.
const WORD: &[u8] = b"cman-key-1";

/// The position of the first digit in the line, counted from 1.
const FIRST_DIGIT_COLUMN: usize = WORD.len() + 2;

/// The length of the longest line with a key, in bytes.
pub(crate) const LINE_MAX: usize = WORD.len() + " ".len() + 2 * KEY_SIZE + " 255\n".len();

/// The sizes of the key files of corosync, which contain random bytes only.
const COROSYNC_FILE_SIZES: RangeInclusive<usize> = 128..=4096;

/// The secret that all nodes of a cluster share.
#[derive(Clone, PartialEq, Eq, Zeroize, ZeroizeOnDrop)]
pub struct ClusterKey {
    bytes: [u8; KEY_SIZE],
    id: u8,
}

/// Why a key file cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The file is empty.
    #[error(
        "the key file is empty; make a key with `cman key create` on the first node, and invite \
         the others with `cman invite`"
    )]
    Empty,
    /// The file does not begin like a key file.
    #[error(
        "this is not a cman key file: it must begin with `cman-key-1 `; make one with `cman key \
         create` on the first node, and invite the others with `cman invite`"
    )]
    NotAKey,
    /// The file has a later format.
    #[error(
        "the key file has a newer format than this program supports (`cman-key-1`); update cman on \
         this node, or make a key with its own `cman key create` for all nodes"
    )]
    NewerFormat,
    /// The key has too few or too many digits.
    #[error(
        "the key has {found} hexadecimal digits where 64 are expected; copy the file again, whole, \
         from a node where it works"
    )]
    Length {
        /// The number of digits.
        found: usize,
    },
    /// A character is not a lower-case hexadecimal digit.
    #[error(
        "character {column} of the key file is not one of 0-9 and a-f; copy the file again from a \
         node where it works"
    )]
    Digit {
        /// The position, counted from 1.
        column: usize,
    },
    /// The digits are followed by something other than an id.
    #[error(
        "the key is followed by something that is not its number; copy the file again, whole, from \
         a node where it works"
    )]
    Id,
    /// A line after the first one is not a key.
    #[error(
        "line {line} of the key file is not a key; each line must be one, and the first is in use; \
         copy the file again, whole, from a node where it works"
    )]
    FurtherLine {
        /// Its number, counted from 1.
        line: usize,
    },
}

impl ClusterKey {
    /// A key from 32 bytes that must be random and secret.
    #[must_use]
    pub const fn from_random(bytes: [u8; KEY_SIZE]) -> Self {
        Self { bytes, id: 0 }
    }

    /// The same key with another id.
    #[must_use]
    pub fn with_id(mut self, id: u8) -> Self {
        self.id = id;
        self
    }

    /// Identifies the key among those of the cluster. The first one has the id 0.
    #[must_use]
    pub const fn id(&self) -> u8 {
        self.id
    }

    /// Reads a line of a key file, without its newline.
    ///
    /// # Errors
    /// The error says what is wrong with the line, but never quotes it, because it may be secret.
    pub fn parse(line: &[u8]) -> Result<Self, KeyError> {
        if line.is_empty() {
            return Err(KeyError::Empty);
        }
        let digits_and_id = match line.strip_prefix(WORD).and_then(|rest| rest.strip_prefix(b" ")) {
            Some(rest) => rest,
            None if is_newer(line) => return Err(KeyError::NewerFormat),
            None => return Err(KeyError::NotAKey),
        };

        let mut words = digits_and_id.splitn(2, |byte| *byte == b' ');
        let digits = words.next().unwrap_or_default();
        let id = match words.next() {
            Some(word) => parse_id(word).ok_or(KeyError::Id)?,
            None => 0,
        };
        if digits.len() != 2 * KEY_SIZE {
            return Err(KeyError::Length { found: digits.len() });
        }

        // The digits are decoded straight into the key, which is wiped even if an error follows.
        let mut key = Self { bytes: [0; KEY_SIZE], id };
        for (at, digit) in digits.iter().enumerate() {
            let column = FIRST_DIGIT_COLUMN + at;
            let value = value_of(*digit).ok_or(KeyError::Digit { column })?;
            if let Some(byte) = key.bytes.get_mut(at / 2) {
                *byte = *byte << 4 | value;
            }
        }
        Ok(key)
    }

    /// Reads a key file of corosync, or returns `None` if this is not one.
    ///
    /// Such a file consists of more random bytes than a key has. They are folded to the size of a
    /// key with XOR, which keeps the result as random as each of the parts.
    pub(crate) fn from_corosync(file: &[u8]) -> Option<Self> {
        // That many random bytes are practically never valid UTF-8, so a text is some other file.
        if !COROSYNC_FILE_SIZES.contains(&file.len()) || core::str::from_utf8(file).is_ok() {
            return None;
        }

        let mut key = Self { bytes: [0; KEY_SIZE], id: 0 };
        for part in file.chunks(KEY_SIZE) {
            for (byte, random) in key.bytes.iter_mut().zip(part) {
                *byte ^= random;
            }
        }
        Some(key)
    }

    /// The line of a key file with this key, and a newline.
    #[must_use]
    pub fn to_file_text(&self) -> Zeroizing<String> {
        // Allocated at once: growing would leave parts of the key in freed memory.
        let mut text = Zeroizing::new(String::with_capacity(LINE_MAX));
        text.extend(WORD.iter().map(|byte| char::from(*byte)));
        text.push(' ');
        for byte in self.bytes {
            text.extend([byte >> 4, byte & 15].map(digit_of));
        }
        if self.id != 0 {
            // Writing to a string cannot fail.
            let _never = write!(text, " {}", self.id);
        }
        text.push('\n');
        text
    }

    /// Returns a SHA-256 fingerprint, with which nodes can compare keys without revealing them.
    #[cfg(feature = "aws-lc")]
    #[must_use]
    pub fn check_text(&self) -> String {
        let mut hash = aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA256);
        hash.update(b"cman key check 1");
        hash.update(&self.bytes);
        let digest = hash.finish();
        let digits = digest.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
        digits.map(digit_of).collect()
    }

    #[cfg_attr(not(feature = "aws-lc"), expect(dead_code, reason = "only ciphers use it"))]
    pub(crate) const fn bytes(&self) -> &[u8; KEY_SIZE] {
        &self.bytes
    }
}

/// Hides the key, so that it cannot end up in a log.
impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(..)")
    }
}

/// Whether this is the first line of a later format: `cman-key-` and another number.
fn is_newer(line: &[u8]) -> bool {
    line.strip_prefix(b"cman-key-").is_some_and(|rest| {
        let number = rest.split(|byte| *byte == b' ').next().unwrap_or_default();
        number != b"1" && !number.is_empty() && number.iter().all(u8::is_ascii_digit)
    })
}

fn parse_id(word: &[u8]) -> Option<u8> {
    core::str::from_utf8(word).ok()?.trim_end().parse().ok()
}

const fn value_of(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    }
}

const fn digit_of(value: u8) -> char {
    match value {
        0..=9 => (b'0' + value) as char,
        _ => (b'a' + value - 10) as char,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str =
        "cman-key-1 000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1eff\n";

    fn key() -> ClusterKey {
        let mut bytes = core::array::from_fn(|at| u8::try_from(at).unwrap());
        bytes[31] = 0xff;
        ClusterKey::from_random(bytes)
    }

    #[test]
    fn written_key_is_read() {
        assert_eq!(key().to_file_text().as_str(), TEXT);
        assert_eq!(ClusterKey::parse(TEXT.trim_end().as_bytes()), Ok(key()));

        let rotated = key().with_id(3);
        let text = rotated.to_file_text();
        assert_eq!(text.as_str(), TEXT.replace('\n', " 3\n"));
        assert_eq!(ClusterKey::parse(text.trim_end().as_bytes()), Ok(rotated));
    }

    #[test]
    fn other_content_is_refused() {
        let line = TEXT.trim_end();
        let cases: [(&str, KeyError); 9] = [
            ("", KeyError::Empty),
            ("-----BEGIN PRIVATE KEY-----", KeyError::NotAKey),
            ("cman-key-1", KeyError::NotAKey),
            ("cman-key-2 00", KeyError::NewerFormat),
            ("cman-key-1 00", KeyError::Length { found: 2 }),
            // An id is a single number that fits into a byte.
            (&format!("{line} 256"), KeyError::Id),
            (&format!("{line} a b"), KeyError::Id),
            // The digits are in columns 12 to 75. The accented letter takes two bytes, so the
            // length stays right.
            (&line.replace("1eff", "1eFf"), KeyError::Digit { column: 74 }),
            (&line.replace("00010", "\u{e9}010"), KeyError::Digit { column: 12 }),
        ];
        for (text, error) in cases {
            assert_eq!(ClusterKey::parse(text.as_bytes()), Err(error), "{text:?}");
        }
        assert_eq!(ClusterKey::parse(&[0xff; 4096]), Err(KeyError::NotAKey));
    }

    #[test]
    fn debug_output_does_not_show_the_key() {
        assert_eq!(format!("{:?}", key()), "ClusterKey(..)");
    }
}
