//! Requests, events and the list of locks, as clients see them.

use crate::clients::queue::chunks;
use cman_ipc::{
    ErrorCode, ErrorReply, Message, Reply,
    locks::{KeeperEvent, KeeperRequest, ListedLock, LockChange, LockListChunk},
    reply::CHUNK_MAX,
};
use cman_replicated::{LockError, LockEvent, LockOutcome, LockRequest};

/// Approximate encoded size of a request without its texts.
const REQUEST_BYTES: usize = 32;

/// The error is a request of a later release.
pub(super) fn node_request(request: KeeperRequest) -> Result<LockRequest, KeeperRequest> {
    Ok(match request {
        KeeperRequest::Acquire { id, terms } => LockRequest::Acquire { id, terms },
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
            let (text, advice) = (error.to_string(), advice.to_owned());
            LockChange::Refused(ErrorReply { code, text, advice })
        }
    };
    Message::Keeper(KeeperEvent::Changed { id, change })
}

pub(super) const fn code_and_advice(error: LockError) -> (ErrorCode, &'static str) {
    match error {
        LockError::Level => (ErrorCode::Unsupported, "raise it with `cman config level 2`"),
        LockError::NoFencing => (ErrorCode::Refused, "set up fencing: see `cman fence --help`"),
        LockError::TooMany => (ErrorCode::Refused, "release locks that are not needed any more"),
        LockError::NumberInUse => (ErrorCode::Exists, "use each number once"),
        LockError::NotWaiting(_) | LockError::NoSuccessor => {
            (ErrorCode::NotFound, "see `cman lock list`")
        }
    }
}

/// The reply that contains all requests.
pub(crate) const fn list_reply(requests: Vec<ListedLock>) -> Reply {
    Reply::LockList(LockListChunk { requests, last: true })
}

/// KP-36: a question to the keepers may carry the parameters of agents.
pub(crate) fn without_questions(mut whole: LockListChunk) -> LockListChunk {
    whole.requests.retain(|it| !it.terms.name.as_str().starts_with(cman_service::inquiry::PREFIX));
    whole
}

/// Splits a long list into several replies.
pub(crate) fn split_list(whole: LockListChunk) -> Vec<Reply> {
    let bytes =
        |it: &ListedLock| REQUEST_BYTES + it.terms.name.as_bytes().len() + it.terms.note.len();
    let chunks = chunks::split(whole.requests, bytes, CHUNK_MAX).into_iter();
    chunks.map(|(requests, last)| Reply::LockList(LockListChunk { requests, last })).collect()
}
