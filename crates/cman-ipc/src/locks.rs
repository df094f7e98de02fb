//! The messages with which programs request cluster-wide locks, and with which tools list them.
//!
//! A *keeper* is a program that requests a lock, and runs some *work* under it, such as a service.
//! It holds the lock only while its node has quorum, and must stop the work when it loses the lock.
//! See `docs/spec/locks.md`.

use crate::{
    body::{Field, INVALID, fields, messages},
    error::ErrorReply,
    ids,
};
use bytes::Bytes;
use cman_types::{
    NodeId,
    lock::{LockKind, LockName, LockTerms, MoveTarget, Payload},
};
use postcard::Result;
use serde::{Deserialize, Serialize};

messages! {
    /// A request of a keeper. It has no reply, so a keeper never waits for the daemon. The client
    /// chooses the numbers of its requests, and uses each once.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum KeeperRequest {
        /// Request a lock. The events of the request follow.
        Acquire {
            /// The number of the request.
            id: u64,
            /// What is requested.
            terms: LockTerms,
        } = 0x00a0 => LOCK_ACQUIRE,
        /// End a request. If it holds the lock, the work must have stopped.
        /// [`LockChange::Released`] follows.
        Release {
            /// The number of the request.
            id: u64,
        } = 0x00a1 => LOCK_RELEASE,
        /// Replace the note of a request, which is the free text that the list of locks shows with
        /// it.
        Describe {
            /// The number of the request.
            id: u64,
            /// The note. A longer one than permitted is cut.
            note: String,
        } = 0x00a2 => LOCK_DESCRIBE,
        /// Report that the services which dead keepers left running on this node have stopped, so
        /// that the daemon can release their locks. Admin socket only.
        Sweep {
            /// The locks whose services have not stopped yet.
            remaining: Vec<LockName>,
        } = 0x00a3 => LOCK_SWEEP,
        /// Like `Acquire`, for a request that has a payload.
        AcquireWithPayload {
            /// The number of the request.
            id: u64,
            /// What is requested.
            terms: LockTerms,
            /// The payload, which the encoding of the terms leaves out.
            payload: Payload,
        } = 0x00a8 => LOCK_ACQUIRE_WITH_PAYLOAD,
        /// Replace the payload of a request. One that is too large is ignored.
        Amend {
            /// The number of the request.
            id: u64,
            /// The payload.
            payload: Payload,
        } = 0x00a9 => LOCK_AMEND,
    } kinds in request_kinds
}

messages! {
    /// An event for a keeper.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum KeeperEvent {
        /// A request has changed.
        Changed {
            /// The number of the request.
            id: u64,
            /// What has happened.
            change: LockChange,
        } = 0x4060 => EVENT_LOCK,
    } kinds in event_kinds
}

/// What has happened to a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum LockChange {
    /// It holds the lock.
    Granted(Grant),
    /// The request did not want to wait, and has ended because it cannot get the lock now.
    Busy(Hindrance),
    /// The holder is asked to end its work and release, because the lock moves or the node leaves.
    /// It still holds the lock.
    Revoked,
    /// The lock is lost for good. The holder must end its work at once, and then release.
    Lost,
    /// The request has ended. All members handle any later request after this release.
    Released,
    /// It was refused, and has ended.
    Refused(ErrorReply),
}

/// The proof that a request holds its lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Grant {
    /// The fencing token: greater than that of each earlier holder of this lock, and less than 2^53
    /// (LK-02). If quorum has passed to nodes that were absent until then, the token is only
    /// certain to grow if the wall clocks of the nodes agree.
    pub token: u64,
    /// Identifies the uninterrupted stretch of quorum in which the lock was granted. The lock is
    /// held as long as the daemon's shared memory shows this tenure, and a quorum lease that has
    /// not expired (LK-03).
    pub tenure: u64,
    /// The version of the configuration in force. A keeper that follows an earlier one must not
    /// begin, because its definition of the work may be outdated.
    pub config_version: u64,
}

/// Why a request does not get its lock now.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Hindrance {
    /// A request of this node holds the lock, or comes first.
    Held(#[serde(with = "ids::node")] NodeId),
    /// The node has no quorum.
    NoQuorum,
    /// A former holder may still be stopping, because quorum began or a node was lost just now.
    Waiting,
    /// These nodes have to be fenced first.
    Fencing(#[serde(with = "ids::nodes")] Vec<NodeId>),
    /// The lock needs fencing, and the configuration has none.
    NoFencing,
    /// The node leaves the cluster.
    Leaving,
}

impl Hindrance {
    /// Describes the reason in a clause for people. `name` returns the name of a node.
    pub fn describe(&self, name: impl Fn(NodeId) -> String) -> String {
        match self {
            Self::Held(node) => format!("{} holds the lock", name(*node)),
            Self::NoQuorum => "this part of the cluster has no quorum".to_owned(),
            Self::Waiting => "the previous holder may still be stopping".to_owned(),
            Self::Fencing(nodes) => {
                let nodes: Vec<String> = nodes.iter().copied().map(name).collect();
                format!("{} must be fenced first", nodes.join(" and "))
            }
            Self::NoFencing => "it needs fencing, and the configuration has none".to_owned(),
            Self::Leaving => "this node is leaving the cluster".to_owned(),
        }
    }

    /// Like [`describe`](Self::describe), followed by the command that ends the wait, if there is
    /// one.
    pub fn with_advice(&self, name: impl Fn(NodeId) -> String) -> String {
        let clause = self.describe(&name);
        let Self::Fencing(nodes) = self else { return clause };
        let names: Vec<String> = nodes.iter().copied().map(name).collect();
        let subject = if names.len() == 1 { "it is" } else { "they are" };
        format!(
            "{clause}; if {subject} certainly off, run `{}`",
            crate::problems::confirm_off(&names)
        )
    }
}

impl core::fmt::Display for Hindrance {
    /// A clause with node ids.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&self.describe(|node| format!("node {node}")))
    }
}

/// One request in the list of locks. For each lock the list has the holder first, then the waiting
/// requests in the order in which they would get it, and last those that are not candidates for it.
/// After a split has healed, a lock can have several holders. The one that will remain is first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedLock {
    /// The node of the program.
    pub node: NodeId,
    /// What it has requested, with its present note.
    pub terms: LockTerms,
    /// Its token, if it holds the lock.
    pub token: Option<u64>,
    /// What a candidate waits for, as far as the replying node can tell.
    pub hindrance: Option<Hindrance>,
}

fields!(ListedLock { node, terms, token, hindrance });

/// A part of the list of requests, in ascending order of the names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LockListChunk {
    /// The requests.
    pub requests: Vec<ListedLock>,
    /// Whether this is the last part.
    pub last: bool,
}

/// The payloads follow the other fields, so that a client which has no use for them ignores them.
impl Field for LockListChunk {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        let to = self.last.write(self.requests.write(to)?)?;
        self.requests.iter().try_fold(to, |to, request| request.terms.payload.write(to))
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        let mut chunk = Self { requests: Field::read(body)?, last: Field::read(body)? };
        for request in &mut chunk.requests {
            request.terms.payload = Field::read(body)?;
        }
        Ok(chunk)
    }
}

/// The terms without their payload, which the messages that have one carry in a field of its own.
impl Field for LockTerms {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        let to = self.kind.write(self.name.write(to)?)?;
        let flags = (self.is_try, self.is_candidate, self.is_occupied);
        postcard::to_extend(&(self.rank, flags, &self.note), to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        Ok(Self {
            name: Field::read(body)?,
            kind: Field::read(body)?,
            rank: Field::read(body)?,
            is_try: Field::read(body)?,
            is_candidate: Field::read(body)?,
            is_occupied: Field::read(body)?,
            note: Field::read(body)?,
            payload: Payload::default(),
        })
    }
}

impl Field for Payload {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        postcard::to_extend(self.as_bytes(), to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        Bytes::read(body).map(|bytes| Vec::from(bytes).into())
    }
}

impl Field for LockName {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        postcard::to_extend(self.as_str(), to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        Self::new(String::read(body)?).map_err(|_| INVALID)
    }
}

impl Field for LockKind {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        let number: u8 = match self {
            Self::Address => 0,
            Self::Process => 1,
            Self::Unit => 2,
            Self::FencedUnit => 3,
        };
        number.write(to)
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        let kinds = [Self::Address, Self::Process, Self::Unit, Self::FencedUnit];
        kinds.get(usize::from(u8::read(body)?)).copied().ok_or(INVALID)
    }
}

impl Field for MoveTarget {
    fn write(&self, to: Vec<u8>) -> Result<Vec<u8>> {
        match *self {
            Self::Node(node) => (0_u8, node).write(to),
            Self::Elsewhere => 1_u8.write(to),
            Self::HereIfBetter => 2_u8.write(to),
        }
    }

    fn read(body: &mut &[u8]) -> Result<Self> {
        match u8::read(body)? {
            0 => NodeId::read(body).map(Self::Node),
            1 => Ok(Self::Elsewhere),
            2 => Ok(Self::HereIfBetter),
            _ => Err(INVALID),
        }
    }
}
