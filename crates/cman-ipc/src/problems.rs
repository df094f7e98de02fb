//! Problems that need an operator. Programs decide by the code, and people read the text.

use crate::ids;
use cman_types::NodeId;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How urgent a problem is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Severity {
    /// The cluster does its work.
    Warning,
    /// Work is not done, or is about to end.
    Critical,
}

impl Severity {
    /// The word in JSON and in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Whether a problem will end by itself, provided that no new fault occurs. A worse outlook is
/// greater, so the maximum of several waits is the outlook for all of them together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum Outlook {
    /// It ends by itself within this time.
    EndsWithin(Duration),
    /// It ends by itself, but cman cannot tell when.
    Ends,
    /// It may last until an operator acts.
    #[default]
    NeedsAttention,
}

impl Outlook {
    /// Whether the problem needs no operator.
    #[must_use]
    pub const fn ends_by_itself(self) -> bool {
        !matches!(self, Self::NeedsAttention)
    }

    /// The longest time that is left, if that is known.
    #[must_use]
    pub fn ends_in_ms(self) -> Option<u64> {
        let Self::EndsWithin(left) = self else { return None };
        left.as_millis().try_into().ok()
    }
}

/// Declares [`ProblemCode`], with the name and the severity of each code.
macro_rules! codes {
    ($($code:ident = $name:literal, $severity:ident;)*) => {
        /// The kind of a problem. It travels as its name, so a later release may add kinds.
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
        #[serde(from = "String", into = "&'static str")]
        #[non_exhaustive]
        pub enum ProblemCode {
            $(#[doc = concat!("`", $name, "` in the manual's list of alarms.")] $code,)*
        }

        impl ProblemCode {
            /// All codes of this release.
            pub const ALL: &[Self] = &[$(Self::$code),*];

            /// The word in JSON, in metrics and in the manual. It never changes.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }

            /// The severity of problems of this kind.
            #[must_use]
            pub const fn severity(self) -> Severity {
                match self { $(Self::$code => Severity::$severity,)* }
            }
        }
    };
}

// Each code is a heading in docs/manual/alarms.md. Add new codes at the end: a program can cast a
// code to a number, so its position is part of the API.
codes! {
    LinkDown = "link-down", Warning;
    MulticastBlocked = "multicast-blocked", Warning;
    PathImpaired = "path-impaired", Warning;
    AddressFamily = "address-family", Warning;
    WrongKey = "wrong-key", Warning;
    RejoinDelayed = "rejoin-delayed", Warning;
    NodeAbsent = "node-absent", Warning;
    NodeSilent = "node-silent", Warning;
    NodeLate = "node-late", Warning;
    VoteDelayed = "vote-delayed", Warning;
    ViewChangeWaits = "view-change-waits", Warning;
    NoQuorum = "no-quorum", Critical;
    NoVote = "no-vote", Warning;
    Declaration = "declaration", Warning;
    VoteChangeIncomplete = "vote-change-incomplete", Warning;
    WaitsForPartner = "waits-for-partner", Warning;
    DeviceFailing = "device-failing", Warning;
    WitnessTrial = "witness-trial", Warning;
    WitnessNotAsked = "witness-not-asked", Warning;
    WitnessVoteNew = "witness-vote-new", Warning;
    WitnessUnreachable = "witness-unreachable", Warning;
    WitnessDenied = "witness-denied", Warning;
    WitnessBehind = "witness-behind", Warning;
    WitnessAtRisk = "witness-at-risk", Warning;
    WitnessFailing = "witness-failing", Warning;
    ConfigNotStored = "config-not-stored", Warning;
    ConfigNeedsRestart = "config-needs-restart", Warning;
    ConfigOverruled = "config-overruled", Warning;
    StateNotStored = "state-not-stored", Warning;
    KeyFileChanged = "key-file-changed", Warning;
    ClientLimit = "client-limit", Warning;
    NoRealtime = "no-realtime", Warning;
    MemoryNotLocked = "memory-not-locked", Warning;
    EncryptionOff = "encryption-off", Warning;
    Resetting = "resetting", Critical;
    FencingOpen = "fencing-open", Warning;
    FencingFailed = "fencing-failed", Warning;
    FencingSurvived = "fencing-survived", Warning;
    GuardMissing = "guard-missing", Warning;
    FencerFailing = "fencer-failing", Warning;
    PairUnfenced = "pair-unfenced", Warning;
    NotFenceable = "not-fenceable", Warning;
    FormerMachine = "former-machine", Warning;
    DiskAwaited = "disk-awaited", Warning;
    ServiceDown = "service-down", Critical;
    ServiceChanging = "service-changing", Warning;
    ServiceUnhealthy = "service-unhealthy", Warning;
    ServiceObstacle = "service-obstacle", Warning;
    NoStandby = "no-standby", Warning;
    LockConflict = "lock-conflict", Warning;
    Maintenance = "maintenance", Warning;
    MaintenanceOverdue = "maintenance-overdue", Warning;
    SlowTimes = "slow-times", Warning;
    Other = "other", Warning;
    AlertFailing = "alert-failing", Warning;
    CopyOutOfDate = "copy-out-of-date", Warning;
    CopyDiskFailed = "copy-disk-failed", Warning;
    CopyDiscarded = "copy-discarded", Warning;
    ServiceAtRisk = "service-at-risk", Warning;
    SlowReceiver = "slow-receiver", Warning;
    NodeWithdrew = "node-withdrew", Warning;
    Gfs2Unusable = "gfs2-unusable", Warning;
    ServiceOverlap = "service-overlap", Critical;
    AddressOutdated = "address-outdated", Warning;
    WireVersion = "wire-version", Warning;
    WatchdogUnproven = "watchdog-unproven", Warning;
    WrongInstance = "wrong-instance", Critical;
    JobLost = "job-lost", Warning;
}

impl ProblemCode {
    /// Whether the only good data of the service may be on its present node, so that a move would
    /// lose it.
    #[must_use]
    pub const fn ties_service_to_its_node(self) -> bool {
        matches!(self, Self::ServiceOverlap | Self::WrongInstance)
    }

    /// Whether an operator has asked for this state, which ends by itself.
    #[must_use]
    pub const fn is_planned(self) -> bool {
        matches!(self, Self::Maintenance | Self::SlowTimes)
    }

    /// Whether such a problem may keep a node from getting the vote of its quorum device. That
    /// includes the *witness*, cman's own quorum device on shared storage.
    #[must_use]
    pub const fn concerns_arbiter(self) -> bool {
        matches!(
            self,
            Self::DeviceFailing
                | Self::WitnessTrial
                | Self::WitnessNotAsked
                | Self::WitnessVoteNew
                | Self::WitnessUnreachable
                | Self::WitnessDenied
                | Self::WitnessBehind
                | Self::WitnessFailing
        )
    }
}

/// An unknown name becomes [`ProblemCode::Other`].
impl From<String> for ProblemCode {
    fn from(name: String) -> Self {
        Self::ALL.iter().copied().find(|code| code.name() == name).unwrap_or(Self::Other)
    }
}

impl From<ProblemCode> for &'static str {
    fn from(code: ProblemCode) -> Self {
        code.name()
    }
}

/// One problem. It lasts as long as its cause.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    /// Its kind.
    pub code: ProblemCode,
    /// The severity of its code. It is sent too, because an older client may not know the code.
    pub severity: Severity,
    /// The node that it concerns.
    #[serde(with = "ids::maybe_node")]
    pub node: Option<NodeId>,
    /// The service or the job that it concerns.
    pub service: Option<String>,
    /// What is wrong and what to do, with the names of nodes, and without a final full stop.
    pub text: String,
    /// The command that helps. The text states when it is safe.
    pub command: Option<String>,
    /// Whether it ends by itself, and when.
    pub outlook: Outlook,
}

impl Problem {
    /// A problem of the whole cluster.
    #[must_use]
    pub fn new(code: ProblemCode, text: impl Into<String>) -> Self {
        Self {
            code,
            severity: code.severity(),
            node: None,
            service: None,
            text: text.into(),
            command: None,
            outlook: Outlook::NeedsAttention,
        }
    }

    /// Sets the node.
    #[must_use]
    pub fn on(self, node: impl Into<Option<NodeId>>) -> Self {
        Self { node: node.into(), ..self }
    }

    /// Sets the service.
    #[must_use]
    pub fn of_service(self, name: &str) -> Self {
        Self { service: Some(name.to_owned()), ..self }
    }

    /// Sets the outlook.
    #[must_use]
    pub fn with_outlook(self, outlook: Outlook) -> Self {
        Self { outlook, ..self }
    }

    /// Sets the command, and leaves the text as it is.
    #[must_use]
    pub fn with_command(self, command: impl Into<String>) -> Self {
        Self { command: Some(command.into()), ..self }
    }

    /// Sets the command, and appends it to the text after `lead`, such as `"; see"`.
    #[must_use]
    pub fn advising(self, lead: &str, command: impl Into<String>) -> Self {
        let command = command.into();
        Self { text: format!("{}{lead} `{command}`", self.text), ..self }.with_command(command)
    }
}

/// The command by which an operator states that these nodes are off.
#[must_use]
pub fn confirm_off(names: &[String]) -> String {
    format!("cman node confirm-off {}", names.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_of_a_later_release_is_read() {
        let read = |name: &str| postcard::from_bytes(&postcard::to_allocvec(name).unwrap());
        assert_eq!(read("no-standby"), Ok(ProblemCode::NoStandby));
        assert_eq!(read("invented-later"), Ok(ProblemCode::Other));
    }

    /// A program can cast a code to a number.
    #[test]
    fn codes_keep_their_numbers() {
        assert_eq!(ProblemCode::Other as usize, 53);
        assert_eq!(ProblemCode::ServiceAtRisk as usize, 58);
    }
}
