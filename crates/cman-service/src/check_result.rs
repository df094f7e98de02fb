//! The result of one run of a health check or a readiness check of a service (KP-43).
//!
//! A check is a command of the operator. With its exit status, it can say whether a failover would
//! help.

/// The exit status with which a check says that this node is at fault. It and [`STATUS_BUSY`] lie
/// above the statuses that stand for signals and below those of systemd. Common programs use
/// neither, so a check that was written without them in mind keeps its meaning.
pub const STATUS_NODE_FAULT: i32 = 198;
/// The exit status with which a check says that a failover would not help: the program is busy or
/// recovering, or needs an administrator.
pub const STATUS_BUSY: i32 = 199;

/// The exit status with which a check says that clients reach another instance of the program than
/// the service's. Any other node would start the service's own instance, with old data.
pub const STATUS_WRONG_INSTANCE: i32 = 197;

/// The result of one run of a check. If the node cannot even start the command, there is no result.
pub type CheckResult = Result<(), CheckFailure>;

/// A run that has not passed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckFailure {
    /// What the run shows about the cause.
    pub kind: FailureKind,
    /// The description that operators see, such as `status 127, command not found`.
    pub text: String,
}

/// What a failed run shows about the cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureKind {
    /// The cause is unknown.
    Unexplained,
    /// The check did not answer in time.
    TimedOut,
    /// The program is busy or recovering, as it would be on any other node.
    Busy,
    /// The program has ended on this node, or is set up wrongly here.
    NodeFault,
    /// Another instance of the program is serving the clients.
    WrongInstance,
}

impl FailureKind {
    /// Whether the check has said that the service has to stay where it is.
    #[must_use]
    pub const fn forbids_failover(self) -> bool {
        matches!(self, Self::Busy | Self::WrongInstance)
    }
}

impl CheckFailure {
    pub fn new(kind: FailureKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }
}

/// Interprets the exit status of a check's command. Any status other than 0 is a failure. `words`
/// are the check's own explanation, which may be empty.
pub fn of_status(status: i32, words: &str) -> CheckResult {
    let (kind, meaning) = match status {
        0 => return Ok(()),
        126 => (FailureKind::Unexplained, ", command not executable"),
        127 => (FailureKind::Unexplained, ", command not found"),
        STATUS_NODE_FAULT => (FailureKind::NodeFault, ""),
        STATUS_WRONG_INSTANCE => (FailureKind::WrongInstance, ", the wrong instance is serving"),
        STATUS_BUSY => (FailureKind::Busy, ", busy or recovering, or needs an administrator"),
        _ => (FailureKind::Unexplained, ""),
    };
    let text = match words.trim_end_matches('.') {
        "" => format!("status {status}{meaning}"),
        words => format!("{words} (status {status})"),
    };
    Err(CheckFailure::new(kind, text))
}
