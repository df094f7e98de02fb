//! Decides whether an invitation has ended before its time.
//!
//! For each invited node, the run directory has a *mark*: a file that names the process of the
//! latest invitation. So a second invitation replaces the first by writing that file. `cman reset`
//! deletes the marks, so that no old line fetches the key of the next cluster.

use crate::{config::files, ui::Common};
use cman_client::ipc::nodes::NodeState;
use cman_io::replace_file;
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::{fs, path::PathBuf, process, sync::OnceLock};

/// The names of all marks begin with this.
pub(crate) const MARK_PREFIX: &str = "invitation";
const MARK_MODE: u32 = 0o600;
/// The name of a node may be too long for that of a file.
const NAME_CHARS_MAX: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Open,
    /// The daemon does not answer, so the node may have joined unnoticed.
    Unknown,
    /// It has ended for good, for this reason.
    Ended(&'static str),
}

/// The invitation of this process.
pub(crate) struct Validity<'a> {
    common: &'a Common,
    node: &'a str,
    mark: PathBuf,
    /// The id that the node had at first. A new node is added only after this process has begun.
    id: OnceLock<NodeId>,
    end: OnceLock<&'static str>,
}

impl<'a> Validity<'a> {
    /// Ends any earlier invitation that this machine has made for the node.
    pub(crate) fn begin(common: &'a Common, node: &'a str) -> Result<Self, Failure> {
        let name: String = node.to_ascii_lowercase().chars().take(NAME_CHARS_MAX).collect();
        let mark = common.run_dir.join(format!("{MARK_PREFIX}-{name}"));
        replace_file::write(&mark, process::id().to_string().as_bytes(), MARK_MODE)
            .map_err(|error| files::cannot_write(&mark, &error))?;
        Ok(Self { common, node, mark, id: OnceLock::new(), end: OnceLock::new() })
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
        if !self.has_mark() {
            return State::Ended("it was replaced or withdrawn");
        }
        let Ok(reply) = self.common.connect().and_then(|mut daemon| daemon.nodes()) else {
            return State::Unknown;
        };

        let node = reply.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(self.node));
        match node {
            Some(node) if node.state == NodeState::Member => State::Ended("the node has joined"),
            Some(node) if *self.id.get_or_init(|| node.id) != node.id => {
                State::Ended("the node was replaced")
            }
            None if self.id.get().is_some() => State::Ended("the node was removed"),
            _ => State::Open,
        }
    }

    fn has_mark(&self) -> bool {
        fs::read_to_string(&self.mark).is_ok_and(|owner| owner == process::id().to_string())
    }
}

impl Drop for Validity<'_> {
    fn drop(&mut self) {
        if self.has_mark() {
            let _gone = fs::remove_file(&self.mark);
        }
    }
}
