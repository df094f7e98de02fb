//! The options of the commands. Those that all command lines spell alike are declared here, too.

use clap::Args;
use cman_types::FeatureLevel;
use std::{path::PathBuf, time::Duration};

/// The configuration that a command changes; by default that of the running cluster.
#[derive(Clone, Default, Debug)]
pub(crate) struct Files {
    /// The file to read instead; `-` is standard input.
    pub(crate) input: Option<PathBuf>,
    /// The file for the result; `-` is standard output.
    pub(crate) output: Option<PathBuf>,
    /// Whether only the file of this node changes.
    pub(crate) quietly: bool,
    /// Whether the cluster gets the result although a file is given.
    pub(crate) submit: bool,
}

/// A new cluster.
#[derive(Debug)]
pub(crate) struct Create {
    pub(crate) name: String,
    /// Its nodes, with the ids 1, 2 and so on.
    pub(crate) nodes: Vec<String>,
    pub(crate) two_node: bool,
    /// Those of the nodes that only vote.
    pub(crate) votes_only: Vec<String>,
    pub(crate) feature_level: FeatureLevel,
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
