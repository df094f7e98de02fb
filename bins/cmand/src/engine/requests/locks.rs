//! Converts the requests, events and lists of cluster-wide locks between the types of the client
//! protocol and those of the cluster protocol. A client that uses locks is called a *keeper*.

use crate::clients::queue::chunks;
use cman_ipc::{
    ErrorCode, ErrorReply, Message, Reply,
    locks::{KeeperEvent, KeeperRequest, ListedLock, LockChange, LockListChunk},
    reply::CHUNK_MAX,
};
use cman_replicated::{LockError, LockEvent, LockOutcome, LockRequest};
use cman_types::lock::LockTerms;

/// Approximate encoded size of a lock request in a list, without its name, note and payload.
const REQUEST_BYTES: usize = 32;

/// Returns the request as the error if this release does not know it.
pub(super) fn node_request(request: KeeperRequest) -> Result<LockRequest, KeeperRequest> {
    Ok(match request {
        KeeperRequest::Acquire { id, terms } => LockRequest::Acquire { id, terms },
        KeeperRequest::AcquireWithPayload { id, terms, payload } => {
            LockRequest::Acquire { id, terms: LockTerms { payload, ..terms } }
        }
        KeeperRequest::Amend { id, payload } => LockRequest::Amend { id, payload },
        KeeperRequest::Release { id } => LockRequest::Release { id },
        KeeperRequest::Describe { id, note } => LockRequest::Describe { id, note },
        KeeperRequest::Sweep { remaining } => LockRequest::Sweep { remaining },
        other => return Err(other),
    })
}

pub(super) fn event(LockEvent { id, outcome }: LockEvent) -> Message {
    let change = match outcome {
        LockOutcome::Granted(grant) => LockChange::Granted(grant),
        LockOutcome::Busy(hindrance) => LockChange::Busy(hindrance),
        LockOutcome::Revoked => LockChange::Revoked,
        LockOutcome::Lost => LockChange::Lost,
        LockOutcome::Released => LockChange::Released,
        LockOutcome::Refused(error) => {
            let (code, advice) = code_and_advice(error);
            LockChange::Refused(ErrorReply {
                code,
                text: error.to_string(),
                advice: advice.to_owned(),
            })
        }
    };
    Message::Keeper(KeeperEvent::Changed { id, change })
}

pub(super) const fn code_and_advice(error: LockError) -> (ErrorCode, &'static str) {
    match error {
        LockError::NoFencing => (ErrorCode::Refused, "set up fencing: see `cman fence --help`"),
        LockError::TooMany => (ErrorCode::Refused, "release locks that are not needed any more"),
        LockError::TooLarge => (ErrorCode::Refused, "use fewer or shorter parameters"),
        LockError::NumberInUse => (ErrorCode::Exists, "use each number once"),
        LockError::NotWaiting(_) | LockError::NoSuccessor => {
            (ErrorCode::NotFound, "see `cman lock list`")
        }
    }
}

/// The reply that lists all lock requests in one chunk. [`split_list`] splits it later.
pub(crate) const fn list_reply(requests: Vec<ListedLock>) -> Reply {
    Reply::LockList(LockListChunk { requests, last: true })
}

/// Removes cman's internal messages from a list. They may contain the parameters of resource agents
/// or the log of a unit, which not every client may see (KP-36).
pub(crate) fn without_internal(mut list: LockListChunk) -> LockListChunk {
    list.requests.retain(|request| !request.terms.name.is_internal());
    list
}

/// Splits a long list into several replies.
pub(crate) fn split_list(list: LockListChunk) -> Vec<Reply> {
    let bytes = |ListedLock { terms, .. }: &ListedLock| {
        REQUEST_BYTES
            + terms.name.as_bytes().len()
            + terms.note.len()
            + terms.payload.as_bytes().len()
    };
    let chunks = chunks::split(list.requests, bytes, CHUNK_MAX).into_iter();
    chunks.map(|(requests, last)| Reply::LockList(LockListChunk { requests, last })).collect()
}
