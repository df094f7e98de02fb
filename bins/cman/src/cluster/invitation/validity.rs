//! An *invitation* lets one new machine fetch the cluster's key and configuration. This file
//! decides whether an invitation has ended before its expiry, for example because the node has
//! joined, or because a newer invitation has replaced it.
//!
//! Each invitation is served by its own process. For each invited node, a *pid file* in the run
//! directory names the process of the latest invitation. So a second invitation replaces the first
//! by overwriting that file. `cman reset` deletes the pid files, so that an old invitation cannot
//! fetch the key of the next cluster.

use crate::{config::files, ui::Common};
use cman_client::ipc::nodes::NodeState;
use cman_io::replace_file;
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::{fs, path::PathBuf, process, sync::OnceLock};

/// The names of all pid files begin with this.
pub(crate) const PID_FILE_PREFIX: &str = "invitation";
const PID_FILE_MODE: u32 = 0o600;
/// A node's name is truncated to this length, so that it fits into a file name.
const NAME_CHARS_MAX: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Open,
    /// The daemon does not answer, so the node may have joined unnoticed.
    Unknown,
    /// It has ended for good, for this reason.
    Ended(&'static str),
}

/// Tracks whether the invitation of this process is still valid.
pub(crate) struct Validity<'a> {
    common: &'a Common,
    node: &'a str,
    pid_file: PathBuf,
    /// The node's id when it was first seen in the configuration. It is unknown at the start,
    /// because a new node is added only after this process has started.
    id: OnceLock<NodeId>,
    /// Why the invitation has ended. Once this is set, it never becomes valid again.
    end: OnceLock<&'static str>,
}

impl<'a> Validity<'a> {
    /// Ends any earlier invitation that this machine has made for the node.
    pub(crate) fn begin(common: &'a Common, node: &'a str) -> Result<Self, Failure> {
        let name: String = node.to_ascii_lowercase().chars().take(NAME_CHARS_MAX).collect();
        let pid_file = common.run_dir.join(format!("{PID_FILE_PREFIX}-{name}"));
        replace_file::write(&pid_file, process::id().to_string().as_bytes(), PID_FILE_MODE)
            .map_err(|error| files::cannot_write(&pid_file, &error))?;
        Ok(Self { common, node, pid_file, id: OnceLock::new(), end: OnceLock::new() })
    }

    pub(crate) fn state(&self) -> State {
        if let Some(reason) = self.end.get() {
            return State::Ended(reason);
        }
        match self.examine() {
            State::Ended(reason) => State::Ended(self.end.get_or_init(|| reason)),
            state => state,
        }
    }

    fn examine(&self) -> State {
        if !self.owns_pid_file() {
            return State::Ended("it was replaced or withdrawn");
        }
        let Ok(reply) = self.common.connect().and_then(|mut daemon| daemon.nodes()) else {
            return State::Unknown;
        };

        let node = reply.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(self.node));
        match node {
            Some(node) if node.state == NodeState::Member => State::Ended("the node has joined"),
            // The first sight of the node records its id. Another id later means another node with
            // the same name.
            Some(node) if *self.id.get_or_init(|| node.id) != node.id => {
                State::Ended("the node was replaced")
            }
            None if self.id.get().is_some() => State::Ended("the node was removed"),
            // The node is waiting to join, or has not been added yet.
            _ => State::Open,
        }
    }

    fn owns_pid_file(&self) -> bool {
        fs::read_to_string(&self.pid_file).is_ok_and(|owner| owner == process::id().to_string())
    }
}

impl Drop for Validity<'_> {
    fn drop(&mut self) {
        if self.owns_pid_file() {
            let _gone = fs::remove_file(&self.pid_file);
        }
    }
}
