//! The problems that a node can have with the witness.
//!
//! The witness is a log on shared storage, the *store*. It breaks the tie when a cluster splits in
//! half, by giving a vote to the nodes that its last record names.

use core::fmt;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProblemKind {
    /// The store does not answer, or answers with an error.
    Unreachable,
    /// The store refuses the node's access keys.
    Denied,
    /// The certificate of the store is not accepted.
    Untrusted,
    /// The settings cannot be used, or the store has failed the test for new witnesses.
    Unusable,
    /// The store can be read, but refuses new records.
    NoWrites,
    /// Both halves could get the vote: the store overwrites an existing object when asked to create
    /// it, or the nodes do not really use the same disk.
    NotExclusive,
    /// A record is missing or damaged.
    Lost,
    /// The witness was removed, and this node has an older configuration.
    Closed,
    /// The last record shows that other nodes have continued without this one, or in a newer view.
    Behind,
    /// The members are not a majority, even with the witness.
    TooFew,
    /// The store is too slow for the configured poll interval.
    Slow,
    /// The store is a mounted directory on which a dead node can block the others for a while.
    MayBlock,
    /// The access keys expire soon.
    KeysExpire,
    /// This node uses access keys that are not in the configuration yet.
    LocalKeys,
    /// The address with which the node tests its own network (the setting `ping`) does not answer.
    NoPing,
    /// Another release has reported a problem without a known code.
    Other,
}

impl ProblemKind {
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

    /// Whether this problem would keep the node from continuing if the other half failed. The
    /// remaining kinds are warnings, or would only delay it.
    #[must_use]
    pub const fn prevents_takeover(self) -> bool {
        !matches!(
            self,
            Self::Slow | Self::MayBlock | Self::KeysExpire | Self::LocalKeys | Self::NoPing
        )
    }

    /// Returns a problem of this kind, with `text` as its description.
    pub fn with(self, text: impl Into<String>) -> Problem {
        Problem { kind: self, text: text.into() }
    }
}

/// A problem of the witness on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    pub kind: ProblemKind,
    /// Tells the operator what is wrong, and what to do. It contains no credentials.
    pub text: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl core::error::Error for Problem {}
