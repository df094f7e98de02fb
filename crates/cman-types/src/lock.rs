//! The names of cluster-wide locks, and the requests for them (`docs/spec/locks.md`).
//!
//! At most one program in the cluster holds a lock at a time, and does some *work* under it, such
//! as running a service. A node can lose its locks without notice, for example when it is cut off
//! from the network. The program that holds the lock, its *keeper*, then has to stop that work, and
//! the next holder has to wait until it has certainly stopped.

use crate::{NodeId, text::escape_control};
use core::{error::Error, fmt, str::FromStr, time::Duration};
use std::sync::Arc;

/// The time within which a keeper must have stopped its work, counted from the last moment at which
/// it knew that it held the lock (LK-03). A service can be configured with a longer time.
pub const STOP_TIME: Duration = Duration::from_secs(2);

/// The limit for [`LockTerms::note`], in bytes.
pub const NOTE_BYTES_MAX: usize = 254;

/// The limit for [`LockTerms::payload`], in bytes. Most payloads have less than a hundred. The
/// largest is the trial of a service, which lists the mounts of all other services.
pub const PAYLOAD_BYTES_MAX: usize = 256 << 10;

/// The largest number of requests that the programs of one node may have at a time.
pub const REQUESTS_MAX: usize = 4096;

/// The name of a service's lock is this prefix, followed by the name of the service.
pub const SERVICE_PREFIX: &str = "service/";

/// The prefix of the locks that cman uses for its own coordination, and hides from users. They
/// cannot collide with the lock of a service, because no service may have such a name.
pub const INTERNAL_PREFIX: &str = "service/?/";

/// The prefix of the internal locks that concern the two copies of a service's data (DR-04).
pub const COPY_PREFIX: &str = "service/?/copy/";

/// The name of a lock: printable text of 1 to [`LockName::SIZE_MAX`] bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LockName(Arc<str>);

impl LockName {
    /// The length of the longest name, in bytes.
    pub const SIZE_MAX: usize = 128;

    /// Checks the bytes, and makes a name of them.
    ///
    /// # Errors
    /// Fails if the name is empty, too long, or not printable text.
    pub fn new(bytes: impl AsRef<[u8]>) -> Result<Self, BadLockName> {
        let bytes = bytes.as_ref();
        if !(1..=Self::SIZE_MAX).contains(&bytes.len()) {
            return Err(BadLockName::Size(bytes.len()));
        }

        match str::from_utf8(bytes) {
            Ok(text) if !text.contains(char::is_control) => Ok(Self(text.into())),
            _ => Err(BadLockName::NotText),
        }
    }

    /// Returns the name of a service's lock.
    ///
    /// # Errors
    /// Fails if the name of the service is too long, or not printable text.
    pub fn of_service(service: &str) -> Result<Self, BadLockName> {
        Self::new(format!("{SERVICE_PREFIX}{service}"))
    }

    /// Returns the name of a lock that cman uses for its own coordination. The key only keeps the
    /// requests for different purposes apart: what a request means is in its payload.
    ///
    /// # Errors
    /// Fails if the key is too long, or not printable text.
    pub fn internal(key: &str) -> Result<Self, BadLockName> {
        Self::new(format!("{INTERNAL_PREFIX}{key}"))
    }

    /// Returns the name of the *copy lock* by which the node `owner` proves that its copy of a
    /// service's data has missed no write (DR-04).
    ///
    /// # Errors
    /// Fails if the name of the service is too long, or not printable text.
    pub fn of_copy(service: &str, owner: NodeId) -> Result<Self, BadLockName> {
        Self::new(format!("{COPY_PREFIX}{owner}/{service}"))
    }

    /// Returns the service and the owner, if this is a copy lock.
    #[must_use]
    pub fn copy(&self) -> Option<(&str, NodeId)> {
        let (owner, service) = self.0.strip_prefix(COPY_PREFIX)?.split_once('/')?;
        Some((service, NodeId::new(owner.parse().ok()?)?))
    }

    /// Whether cman uses this lock for its own coordination, and hides it from users.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        self.0.starts_with(INTERNAL_PREFIX)
    }

    /// Returns the name of the service that this lock belongs to, if any.
    #[must_use]
    pub fn service(&self) -> Option<&str> {
        if self.is_internal() {
            return None;
        }
        self.0.strip_prefix(SERVICE_PREFIX)
    }

    /// Whether only cman may request this lock: it is that of a service, or an internal one.
    #[must_use]
    pub fn is_reserved(&self) -> bool {
        self.0.starts_with(SERVICE_PREFIX)
    }

    /// Whether this is the lock of a service.
    #[must_use]
    pub fn is_service(&self) -> bool {
        self.service().is_some()
    }

    /// Returns the name unchanged. `Display` escapes it for terminals.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name in UTF-8.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl FromStr for LockName {
    type Err = BadLockName;

    fn from_str(text: &str) -> Result<Self, BadLockName> {
        Self::new(text)
    }
}

impl fmt::Display for LockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&escape_control(&self.0))
    }
}

/// Why bytes are not the name of a lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BadLockName {
    /// The name has this many bytes, and is empty or too long.
    Size(usize),
    /// The name is not UTF-8, or contains a control character.
    NotText,
}

impl fmt::Display for BadLockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let max = LockName::SIZE_MAX;
        match self {
            Self::Size(size) => {
                write!(f, "the name of the lock has {size} bytes, 1 to {max} are possible")
            }
            Self::NotText => {
                f.write_str("the name of a lock must be UTF-8 text without control characters")
            }
        }
    }
}

impl Error for BadLockName {}

/// The kind of work under a lock. When a holder is lost, this decides what the next holder has to
/// wait for (LK-04, LK-05).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum LockKind {
    /// An IP address. It writes no data, and its keeper removes it as soon as the lock is lost.
    Address,
    /// Processes that end within [`STOP_TIME`], even if their keeper has died.
    Process,
    /// A systemd unit. Its keeper stops it within [`STOP_TIME`], but if the keeper dies, the unit
    /// keeps running.
    Unit,
    /// A systemd unit that may be impossible to stop, such as one that writes to a shared disk. The
    /// next holder waits until the lost node has been fenced.
    FencedUnit,
}

impl LockKind {
    /// Whether the work keeps running when its keeper dies. The lock then cannot simply be released
    /// after a timeout.
    #[must_use]
    pub const fn is_unit(self) -> bool {
        matches!(self, Self::Unit | Self::FencedUnit)
    }
}

/// The contents of a request for a lock.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockTerms {
    /// The name of the requested lock.
    pub name: LockName,
    /// The kind of work that will run under the lock.
    pub kind: LockKind,
    /// The request with the lowest rank gets the lock. Among equal ranks, the oldest request does.
    pub rank: u32,
    /// Whether the request fails instead of waiting for another holder, for quorum or for fencing.
    pub is_try: bool,
    /// Whether the request may get the lock. If not, it only serves to publish its note.
    pub is_candidate: bool,
    /// Whether the work is already running on this node without the lock, for example because
    /// somebody started it by hand. No request gets the lock while that lasts.
    pub is_occupied: bool,
    /// A text of at most [`NOTE_BYTES_MAX`] bytes, which operators and all other nodes can see.
    pub note: String,
    /// What cman's own programs tell each other with this request. Other programs leave it empty.
    pub payload: Payload,
}

impl LockTerms {
    /// Returns the ordinary request of a program, which waits until the lock is free.
    #[must_use]
    pub fn new(name: LockName) -> Self {
        Self {
            name,
            kind: LockKind::Process,
            rank: 0,
            is_try: false,
            is_candidate: true,
            is_occupied: false,
            note: String::new(),
            payload: Payload::default(),
        }
    }

    /// Whether the note and the payload are within their limits. Any user may request a lock that
    /// is not reserved, so the payload of such a request is limited like its note.
    #[must_use]
    pub fn is_within_limits(&self) -> bool {
        let payload_max = if self.name.is_reserved() { PAYLOAD_BYTES_MAX } else { NOTE_BYTES_MAX };
        self.note.len() <= NOTE_BYTES_MAX && self.payload.as_bytes().len() <= payload_max
    }
}

/// Bytes that a request carries to all members. Their format is internal to cman.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Payload(Arc<[u8]>);

impl Payload {
    /// Returns the bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

/// Where a lock is to go when its holder is asked to hand it over (LK-08).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MoveTarget {
    /// To this node.
    Node(NodeId),
    /// To any other node, which is chosen by the rank of its request.
    Elsewhere,
    /// To the node that requests the move, if its rank is lower than that of the holder.
    HereIfBetter,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_printable_text_of_limited_size() {
        assert_eq!(LockName::new(""), Err(BadLockName::Size(0)));
        assert_eq!(LockName::new([b'x'; 129]), Err(BadLockName::Size(129)));
        assert_eq!(LockName::new("a\nb"), Err(BadLockName::NotText));
        assert_eq!(LockName::new(b"\xff"), Err(BadLockName::NotText));
    }

    #[test]
    fn only_a_name_with_the_prefix_belongs_to_a_service() {
        assert_eq!(LockName::new("größe 1").unwrap().service(), None);
        assert_eq!(LockName::of_service("web").unwrap().service(), Some("web"));
    }

    #[test]
    fn an_internal_lock_is_reserved_but_belongs_to_no_service() {
        let name = LockName::new("service/?/copy/db/1").unwrap();
        assert!(name.is_reserved());
        assert_eq!(name.service(), None);
    }
}
