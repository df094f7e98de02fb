//! Locks: names that one program of the cluster holds at a time (`docs/spec/locks.md`).

use crate::{lock_message::DepartureNotice, text::escape_control};
use core::{error::Error, fmt, str::FromStr, time::Duration};
use std::sync::Arc;

/// The work under a lock has ended this long after its keeper last saw that it holds (LK-03).
///
/// Only the unit of a service can have a longer time, which the configuration states.
pub const STOP_TIME: Duration = Duration::from_secs(2);

/// The longest note of a request, in bytes.
pub const NOTE_BYTES_MAX: usize = 254;

/// The note of the requests of a node that is about to leave (LK-09). Other nodes compare it, so it
/// must not change.
pub const NOTE_LEAVING: &str = "the node leaves the cluster";

/// The name of the request with which a node says that its departure will end the quorum (LK-17).
pub const NOTICE_ENDS_QUORUM: &str = DepartureNotice::EndsQuorum.name();

/// The most requests that the programs of one node have at a time.
pub const REQUESTS_MAX: usize = 4096;

/// The lock of a service has this beginning, and then the name of the service.
pub const SERVICE_PREFIX: &str = "service/";

/// The locks that cman uses for its own coordination have this beginning. No service can have such
/// a name, and users do not see them.
pub const INTERNAL_PREFIX: &str = "service/?/";

/// The name of a lock: printable text of 1 to [`LockName::SIZE_MAX`] bytes. Clones share it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LockName(Arc<str>);

impl LockName {
    /// The most bytes a name has.
    pub const SIZE_MAX: usize = 128;

    /// A name of these bytes.
    ///
    /// # Errors
    /// [`BadLockName`] if there are none or too many, or if they are not printable text.
    pub fn new(bytes: impl AsRef<[u8]>) -> Result<Self, BadLockName> {
        let bytes = bytes.as_ref();
        if !(1..=Self::SIZE_MAX).contains(&bytes.len()) {
            return Err(BadLockName::Size(bytes.len()));
        }
        // The same in all releases, because all members must accept the same names.
        let text = str::from_utf8(bytes).ok().filter(|text| !text.contains(char::is_control));
        text.map(|text| Self(text.into())).ok_or(BadLockName::NotText)
    }

    /// The lock of a service.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn of_service(service: &str) -> Result<Self, BadLockName> {
        Self::new(format!("{SERVICE_PREFIX}{service}"))
    }

    /// The name of the service, if this is the lock of one.
    #[must_use]
    pub fn service(&self) -> Option<&str> {
        self.0.strip_prefix(SERVICE_PREFIX).filter(|_| !self.0.starts_with(INTERNAL_PREFIX))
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

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The bytes of the text.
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
    /// There are none, or too many.
    Size(usize),
    /// They are not UTF-8, or contain a control character.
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

/// The kind of work under a lock. It decides how long a successor waits (LK-04, LK-05).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum LockKind {
    /// An address. It carries no data, and its keeper removes it as soon as the lock is lost.
    Address,
    /// Processes that end within [`STOP_TIME`], also without their keeper.
    Process,
    /// A unit that its keeper ends within [`STOP_TIME`], and that outlives a dead keeper.
    Unit,
    /// A unit that may never end by itself, so that a successor waits for fencing.
    FencedUnit,
}

impl LockKind {
    /// Whether the work outlives its keeper, so that no time releases the lock.
    #[must_use]
    pub const fn is_unit(self) -> bool {
        matches!(self, Self::Unit | Self::FencedUnit)
    }
}

/// What a program requests.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockTerms {
    /// The lock.
    pub name: LockName,
    /// The kind of work.
    pub kind: LockKind,
    /// Of several waiting requests the one with the lowest rank wins, and then the oldest.
    pub rank: u32,
    /// Whether the request ends instead of waiting for another holder, for quorum or for fencing.
    pub is_try: bool,
    /// Whether the request can win. One that cannot only shows its note.
    pub is_candidate: bool,
    /// Whether such work runs on this node without the lock, so that no request may win.
    pub is_occupied: bool,
    /// Text for operators, of at most [`NOTE_BYTES_MAX`] bytes.
    pub note: String,
}

impl LockTerms {
    /// The request of a program that waits for its turn.
    #[must_use]
    pub fn new(name: LockName) -> Self {
        let (kind, note) = (LockKind::Process, String::new());
        Self { name, kind, rank: 0, is_try: false, is_candidate: true, is_occupied: false, note }
    }
}

/// Where a lock shall move (LK-08).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MoveTarget {
    /// To this node.
    Node(crate::NodeId),
    /// To the best waiting request of another node.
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
        assert_eq!(LockName::new("größe 1").unwrap().service(), None);
        assert_eq!(LockName::of_service("web").unwrap().service(), Some("web"));
    }

    #[test]
    fn an_internal_lock_is_reserved_but_belongs_to_no_service() {
        let name = LockName::new("service/?/copy/db/1").unwrap();
        assert_eq!((name.is_reserved(), name.service()), (true, None));
    }
}
