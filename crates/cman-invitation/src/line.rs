//! The text form of an invitation, which the operator copies from a member of the cluster to a new
//! machine.
//!
//! The line is a single word. It begins with `cman-invite-1-`, followed by the base32 encoding of
//! the [`Invitation`] (serialized with postcard) and of a CRC-32 that detects typing errors.

use data_encoding::{BASE32_NOPAD, Encoding, Specification};
use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddr, sync::LazyLock};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// The prefix of an invitation, in every version of the format.
pub const WORD: &str = "cman-invite-";
/// The version of the format, with the dash that follows.
const VERSION: &str = "1-";
/// The most characters that are decoded.
pub const LINE_BYTES_MAX: usize = 1024;

/// Why an invitation cannot be read or created. A message may have advice in a second line.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LineError {
    /// The text does not contain the prefix of an invitation.
    #[error("This is not an invitation.")]
    OtherText,
    /// A character is missing, extra or wrong.
    #[error("This invitation is incomplete or has a typing error.\nCopy the line again, whole.")]
    Damaged,
    /// The format has another version.
    #[error(
        "This invitation is of another release of cman, or has a typing error.\nCopy the line \
         again; if that does not help, install the same release here as on the member."
    )]
    OtherRelease,
    /// No secret could be generated for a new invitation.
    #[error("The system provides no random numbers: {0}.")]
    NotRandom(getrandom::Error),
}

/// Everything that a new machine needs to fetch its files from a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invitation {
    /// Where the member waits for the machine.
    pub address: SocketAddr,
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the new node.
    pub node: String,
    /// When the invitation expires, in seconds since 1970 by the member's clock. The new machine
    /// uses this only in messages, because the member enforces the expiry.
    pub expires: u64,
    /// The secret that both sides prove to have.
    pub secret: Secret,
}

/// The random secret of an invitation, which is good for one join.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct Secret(pub [u8; 32]);

impl Secret {
    pub fn random() -> Result<Self, LineError> {
        let mut secret = Self([0; 32]);
        getrandom::fill(&mut secret.0).map_err(LineError::NotRandom)?;
        Ok(secret)
    }
}

/// Hides the secret.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Invitation {
    /// Encodes the invitation as a line of text.
    #[must_use]
    pub fn to_line(&self) -> String {
        // Strings and numbers can always be encoded.
        let mut bytes = postcard::to_stdvec(self).unwrap_or_default();
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        let line = format!("{WORD}{VERSION}{}", DIGITS.encode(&bytes));
        bytes.zeroize();
        line
    }

    /// Decodes a line as an operator pastes it. It may follow a command, be in quotes, or have been
    /// wrapped by a terminal or a mail program.
    pub fn parse(line: &str) -> Result<Self, LineError> {
        let is_added = |c: char| c.is_whitespace() || ['"', '\'', '`', '\\', '>'].contains(&c);
        let line = Zeroizing::new(line.replace(is_added, ""));
        let (_command, rest) = line.split_once(WORD).ok_or(LineError::OtherText)?;
        // The whole command may have been passed, which goes on with `| cman join -`.
        let rest = rest.split('|').next().unwrap_or_default();
        let digits = rest.strip_prefix(VERSION).ok_or(LineError::OtherRelease)?;
        decode(digits).ok_or(LineError::Damaged)
    }
}

fn decode(digits: &str) -> Option<Invitation> {
    if digits.len() > LINE_BYTES_MAX {
        return None;
    }
    let bytes = DIGITS.decode(digits.as_bytes()).ok()?;
    let (content, checksum) = bytes.split_last_chunk()?;
    if crc32fast::hash(content) != u32::from_be_bytes(*checksum) {
        return None;
    }
    postcard::from_bytes(content).ok()
}

/// Lowercase base32 without padding. It lacks 0, 1 and 8, which look like letters.
static DIGITS: LazyLock<Encoding> = LazyLock::new(|| {
    let mut digits = Specification::new();
    digits.symbols.push_str("abcdefghijklmnopqrstuvwxyz234567");
    // The fallback is never used, because 32 different symbols are always a valid encoding.
    digits.encoding().unwrap_or(BASE32_NOPAD)
});

#[cfg(test)]
mod tests {
    use super::*;

    fn invitation() -> Invitation {
        Invitation {
            address: "10.0.0.1:5405".parse().unwrap(),
            cluster: "alpha".into(),
            node: "n4".into(),
            expires: 1_795_359_845,
            secret: Secret([7; 32]),
        }
    }

    fn refusal(line: &str) -> String {
        Invitation::parse(line).unwrap_err().to_string()
    }

    #[test]
    fn a_line_is_one_short_word_that_parses_to_the_same_invitation() {
        let v6 = Invitation { address: "[2001:db8::1]:5405".parse().unwrap(), ..invitation() };
        for invitation in [invitation(), v6] {
            let line = invitation.to_line();
            assert!(line.len() < 130, "{line}");
            assert!(line.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-'));
            assert_eq!(Invitation::parse(&format!(" {line}\n")).unwrap(), invitation);
        }
    }

    #[test]
    fn a_line_may_be_pasted_with_its_command_in_quotes_and_wrapped_anywhere() {
        let line = invitation().to_line();
        for (start, end) in (0..line.len()).map(|at| line.split_at(at)) {
            for wrap in ["\n", " \\\n  ", "\r\n> "] {
                let pasted = format!("\"echo {start}{wrap}{end} | sudo cman join -\"");
                assert_eq!(Invitation::parse(&pasted), Ok(invitation()), "{pasted}");
            }
        }
    }

    #[test]
    fn every_changed_missing_or_additional_character_is_noticed() {
        let line = invitation().to_line();
        let start = WORD.len() + VERSION.len();
        for at in start..line.len() {
            let before = &line[..at];
            let after = &line[at + 1..];
            for other in "abcdefghijklmnopqrstuvwxyz234567A-\u{e9}".chars() {
                let changed = format!("{before}{other}{after}");
                assert!(changed == line || refusal(&changed).contains("typing error"), "{changed}");
            }
            assert!(refusal(before).contains("typing error"), "{before}");
        }
        assert!(refusal(&format!("{line}a")).contains("typing error"));
        assert!(refusal(&line.repeat(20)).contains("typing error"));
    }

    #[test]
    fn other_text_and_other_versions_are_refused() {
        for text in ["", "hello", "cman-key-1 00", "CMAN-INVITE-1-a"] {
            assert!(refusal(text).starts_with("This is not an invitation."), "{text}");
        }
        assert!(refusal("cman-invite-2-abc").contains("another release"));
    }

    #[test]
    fn debug_output_does_not_show_the_secret() {
        assert!(format!("{:?}", invitation()).contains("secret: Secret(..)"));
    }
}
