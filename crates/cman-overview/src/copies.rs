//! A service that uses DRBD has a copy of its data on each of two nodes. This module describes the
//! state of such a copy, for text and as JSON.

use crate::time;
use cman_client::ipc::{
    NodeStatus,
    copies::{CopyLink, CopyState, DataCopy},
};
use cman_verdict::words::name;
use serde::Serialize;

/// The copy on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct CopyRow {
    /// The name of the node.
    pub node: String,
    /// The name of its [`CopyState`], for programs.
    pub state: &'static str,
    /// The same state for people. It completes the sentence "the data is ...".
    pub text: String,
    /// Whether it is connected to the other copy.
    pub connected: bool,
    /// While it is being resynchronized: how much of the device is in sync.
    pub synced_percent: Option<u8>,
    /// When its replication was interrupted, if its node knows that.
    pub interrupted_at: Option<String>,
}

impl CopyRow {
    pub(crate) fn new(copy: &DataCopy, nodes: &[NodeStatus]) -> Self {
        let text = match (copy.state, copy.synced_percent) {
            (CopyState::Current, _) => "current".to_owned(),
            (CopyState::Unconfirmed, _) => "current but not yet confirmed".to_owned(),
            (CopyState::Resynchronizing, Some(percent)) => format!("resynchronizing ({percent} %)"),
            (CopyState::Resynchronizing, None) => "resynchronizing".to_owned(),
            (CopyState::OutOfDate, _) => "possibly out of date".to_owned(),
            (CopyState::Incomplete, _) => "incomplete".to_owned(),
            (CopyState::DiskFailed, _) => "unreadable".to_owned(),
            (CopyState::Unknown, _) => "offline".to_owned(),
        };
        Self {
            node: name(copy.node, nodes),
            state: copy.state.name(),
            text,
            connected: copy.link == CopyLink::Connected,
            synced_percent: copy.synced_percent,
            interrupted_at: copy.interrupted_at_ns().map(time::rfc3339_ms),
        }
    }
}
