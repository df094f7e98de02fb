//! The options of the commands that work on the configuration. `cman` and the classic `ccs_tool`
//! both have such commands, and share the Clap definitions where their options are the same.

use clap::Args;
use std::{path::PathBuf, time::Duration};

/// Where a command reads the configuration that it changes, and where it writes the result. By
/// default it changes the configuration of the running cluster.
#[derive(Clone, Default, Debug)]
pub(crate) struct Files {
    /// Read this file instead of the configuration of the cluster; `-` is standard input.
    pub(crate) input: Option<PathBuf>,
    /// Write the result to this file instead of back to its source; `-` is standard output.
    pub(crate) output: Option<PathBuf>,
    /// Change only the file of this node, without telling the cluster.
    pub(crate) quietly: bool,
    /// Send the result to the cluster too, even though it is written to a file.
    pub(crate) submit: bool,
}

/// The settings of a new cluster.
#[derive(Debug)]
pub(crate) struct Create {
    pub(crate) name: String,
    /// Its nodes, with the ids 1, 2 and so on.
    pub(crate) nodes: Vec<String>,
    pub(crate) two_node: bool,
    /// The nodes that only vote, and run no services.
    pub(crate) votes_only: Vec<String>,
    /// How long an interruption is tolerated.
    pub(crate) tolerance: Option<Duration>,
    pub(crate) file: PathBuf,
}

#[derive(Args, Debug)]
pub(crate) struct Diff {
    /// The old configuration; with one file, that of the cluster is the old one
    #[arg(value_name = "OLD")]
    pub(crate) first: PathBuf,
    /// The new configuration
    #[arg(value_name = "NEW")]
    pub(crate) second: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct Explain {
    /// The configuration; `-` is standard input
    #[arg(value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Does the cluster survive the loss of these nodes?
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    pub(crate) without: Vec<String>,
    /// Does it survive a split into these groups? The remaining nodes form one more group
    #[arg(long, value_name = "NODE,.../NODE,...")]
    pub(crate) split: Option<String>,
}
