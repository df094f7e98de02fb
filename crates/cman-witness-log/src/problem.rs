//! What is wrong with the witness on one node.

use core::fmt;

/// The kinds of problems.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProblemKind {
    /// The store does not answer, or answers with an error.
    Unreachable,
    /// The store refuses the keys.
    Denied,
    /// The certificate of the store is not accepted.
    Untrusted,
    /// The settings cannot be used, or the store has failed its trial.
    Unusable,
    /// The store takes no records.
    NoWrites,
    /// The store creates an object that exists, or the nodes do not share their disk.
    NotExclusive,
    /// A record is missing or damaged.
    Lost,
    /// The witness was removed, and this node has an older configuration.
    Closed,
    /// Other nodes went on without this one.
    Behind,
    /// The members are no majority, even with the witness.
    TooFew,
    /// The store is too slow for the period.
    Slow,
    /// On this mount a dead node can block the others for a while.
    MayBlock,
    /// The keys expire soon.
    KeysExpire,
    /// This node uses keys that are not in the configuration yet.
    LocalKeys,
    /// The address in the setting `ping` does not answer.
    NoPing,
    /// Another release has reported a problem without a known code.
    Other,
}

impl ProblemKind {
    /// All kinds.
    pub const ALL: [Self; 16] = [
        Self::Unreachable,
        Self::Denied,
        Self::Untrusted,
        Self::Unusable,
        Self::NoWrites,
        Self::NotExclusive,
        Self::Lost,
        Self::Closed,
        Self::Behind,
        Self::TooFew,
        Self::Slow,
        Self::MayBlock,
        Self::KeysExpire,
        Self::LocalKeys,
        Self::NoPing,
        Self::Other,
    ];

    /// Its name in reports and in JSON, which never changes.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Denied => "denied",
            Self::Untrusted => "untrusted",
            Self::Unusable => "unusable",
            Self::NoWrites => "no-writes",
            Self::NotExclusive => "not-exclusive",
            Self::Lost => "lost",
            Self::Closed => "closed",
            Self::Behind => "behind",
            Self::TooFew => "too-few",
            Self::Slow => "slow",
            Self::MayBlock => "may-block",
            Self::KeysExpire => "keys-expire",
            Self::LocalKeys => "local-keys",
            Self::NoPing => "no-ping",
            Self::Other => "other",
        }
    }

    pub(crate) fn from_code(code: &str) -> Self {
        Self::ALL.into_iter().find(|kind| kind.code() == code).unwrap_or(Self::Other)
    }

    /// Whether the node could not go on without the other half, not even after a pause.
    #[must_use]
    pub const fn prevents_takeover(self) -> bool {
        !matches!(
            self,
            Self::Slow | Self::MayBlock | Self::KeysExpire | Self::LocalKeys | Self::NoPing
        )
    }

    /// A problem of this kind.
    pub fn with(self, text: impl Into<String>) -> Problem {
        Problem { kind: self, text: text.into() }
    }
}

/// A problem of the witness on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// Its kind.
    pub kind: ProblemKind,
    /// What is wrong, as a clause, and what to do. It contains no credentials.
    pub text: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl core::error::Error for Problem {}
