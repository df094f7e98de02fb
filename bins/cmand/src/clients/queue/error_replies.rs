//! Error replies to clients.

use cman_ipc::{ErrorCode, ErrorReply, Reply};
use std::fmt::Display;

/// The advice for a client that is newer than this daemon.
pub(crate) const UPDATE_ADVICE: &str = "update the daemon, or use a client of its release";

/// An error with advice on what to do.
pub(crate) fn error_reply(code: ErrorCode, text: impl Display, advice: &str) -> Reply {
    Reply::Error(ErrorReply { code, text: text.to_string(), advice: advice.to_owned() })
}

pub(crate) fn unsupported_request(kind: u16) -> Reply {
    let text = format!("this daemon does not know request {kind:#06x}");
    error_reply(ErrorCode::Unsupported, text, UPDATE_ADVICE)
}
