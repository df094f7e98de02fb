//! A request to fence, unfence or query a node, with the options of the command that has made it.

use std::{path::PathBuf, time::Duration};

/// What is to be done with a node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Action {
    /// Asks the devices for its state.
    #[default]
    Status,
    Fence,
    /// Records the operator's word that the node is off, without using a device.
    Confirm,
    /// Gives a fenced node its access back.
    Unfence,
}

/// Where a request comes from.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Origin {
    /// `cman fence`. It refuses a dangerous request without `force`, whether a person or a script
    /// runs it.
    #[default]
    Cman,
    /// `fence_node`, run as a command or as the fence agent of another program.
    Classic,
    /// The daemon that fences lost nodes.
    Automatic,
}

#[derive(Clone, Default, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(crate) struct Request {
    pub(crate) action: Action,
    pub(crate) origin: Origin,
    /// Name or id of the node. [`Action::Unfence`] means this node by default.
    pub(crate) node: Option<String>,
    /// Whether to act without quorum, and to unfence a node that has not returned.
    pub(crate) force: bool,
    /// Whether the steps are only shown.
    pub(crate) dry_run: bool,
    /// The time limit of an agent, instead of the one that follows from its options.
    pub(crate) timeout: Option<Duration>,
    /// Whether steps that succeed are reported, too.
    pub(crate) verbose: bool,
    pub(crate) json: bool,
    /// The configuration, instead of the one in force.
    pub(crate) config: Option<PathBuf>,
    /// The directory with the daemon's sockets.
    pub(crate) run_dir: PathBuf,
}
