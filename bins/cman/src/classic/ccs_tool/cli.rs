//! The command line of `ccs_tool`, which edits `cluster.conf`. It accepts the options of the
//! original tool of that name. The doc comments are the help text.

use crate::config::options::{self, Diff, Explain};
use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;
use cman_client::ipc::paths;
use cman_config::{CONFIG_ENV, CONFIG_FILE, NODE_ID_MAX};
use std::{net::IpAddr, path::PathBuf};

/// Works on the configuration of a cluster.
#[derive(Parser, Debug)]
#[command(name = "ccs_tool", version, subcommand_required = true)]
// As in the original, the last value of an option counts.
#[command(args_override_self = true)]
#[command(after_help = "Commands work on the running cluster unless a file is given.\n\
                        Exit: 0 done; 1 refused, failed or wrong usage. See ccs_tool(8).")]
pub(super) struct Cli {
    #[command(subcommand)]
    pub(super) command: Command,
    /// The directory with the daemon's sockets
    #[arg(long, global = true, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    pub(super) run_dir: PathBuf,
    /// Print one JSON object instead of text, also for errors
    #[arg(long, global = true)]
    pub(super) json: bool,
}

#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// Validate a configuration without a daemon: prints all problems, exits 0 if it can be used
    Check {
        /// The configuration; `-` is standard input
        #[arg(value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
        #[arg(default_value = CONFIG_FILE)]
        file: PathBuf,
    },
    /// Make a new configuration, and refuse to overwrite one
    Create(Create),
    /// Add a node
    Addnode(AddNode),
    /// Remove a node
    Delnode {
        /// End its daemon first, without asking the programs there
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        node: Named,
    },
    /// Give an id to each node that has none, as in old files
    Addnodeids(AddNodeIds),
    /// List the nodes
    Lsnode(List),
    /// Add a fence device
    Addfence(AddFence),
    /// Remove a fence device, also if nodes still use it
    Delfence(Named),
    /// List the fence devices
    Lsfence(List),
    /// Change the configuration in an editor
    Edit {
        #[command(flatten)]
        files: Files,
    },
    /// Make a file the configuration of the cluster
    Update {
        /// The new configuration
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// List what is different in two configurations; exits 0 if they mean the same
    Diff(Diff),
    /// Print what an XPath expression selects
    Query(Query),
    /// Convert a cluster.conf to a corosync.conf, or the other way round
    Convert(Convert),
    /// State which losses and partitions the cluster survives; exits 0 if it survives those asked
    /// for
    Explain(Explain),
    /// Print the completion script of a shell
    Completions {
        /// The shell
        #[arg(value_enum)]
        shell: Shell,
    },
}

/// The configuration that a command reads.
#[derive(Args, Clone, Default, Debug)]
pub(super) struct Input {
    /// Work on this file instead of the running cluster; `-` is standard input
    #[arg(short = 'c', long = "configfile", value_name = "FILE")]
    pub(super) file: Option<PathBuf>,
}

/// The configuration that a command changes.
#[derive(Args, Clone, Default, Debug)]
pub(super) struct Files {
    #[command(flatten)]
    pub(super) input: Input,
    /// Write the result to this file; `-` is standard output
    #[arg(short = 'o', long = "outputfile", value_name = "FILE")]
    pub(super) output: Option<PathBuf>,
    /// Change the file of this node only, and do not tell the cluster
    #[arg(short = 'C', long = "no_ccs", alias = "no-ccs")]
    pub(super) quietly: bool,
    /// Tell the cluster although a file is given
    #[arg(short = 'F', long = "force_ccs", alias = "force-ccs", conflicts_with = "quietly")]
    pub(super) submit: bool,
}

impl From<Files> for options::Files {
    fn from(Files { input, output, quietly, submit }: Files) -> Self {
        Self { input: input.file, output, quietly, submit }
    }
}

#[derive(Args, Debug)]
pub(super) struct Create {
    /// The name of the cluster
    #[arg(value_name = "NAME")]
    pub(super) name: String,
    /// Its nodes, with the ids 1, 2 and so on; `addnode` adds others
    #[arg(value_name = "NODE")]
    pub(super) nodes: Vec<String>,
    /// Let one of two nodes continue alone
    #[arg(short = '2')]
    pub(super) two_node: bool,
    /// The new file
    #[arg(short = 'c', long = "configfile", value_name = "FILE")]
    #[arg(env = CONFIG_ENV, hide_env_values = true, default_value = CONFIG_FILE)]
    pub(super) file: PathBuf,
}

#[derive(Args, Debug)]
pub(super) struct AddNode {
    /// The host name or the address of the node
    #[arg(value_name = "NAME")]
    pub(super) name: String,
    /// Options of its fence device for this node
    #[arg(value_name = "OPTION=VALUE", requires = "fence")]
    pub(super) options: Vec<String>,
    /// Its id; by default the next free one
    #[arg(short, long, value_name = "ID")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(NODE_ID_MAX)))]
    pub(super) nodeid: Option<u32>,
    /// Its votes; by default one
    #[arg(short, long, value_name = "VOTES")]
    pub(super) votes: Option<u32>,
    /// It only votes: Pacemaker and other programs of corosync run on the others alone
    #[arg(long)]
    pub(super) votes_only: bool,
    /// Its name in a second network
    #[arg(short, long, value_name = "NAME")]
    pub(super) altname: Option<String>,
    /// The fence device that stops it
    #[arg(short, long = "fence_type", alias = "fence-type", value_name = "DEVICE")]
    pub(super) fence: Option<String>,
    #[command(flatten)]
    pub(super) files: Files,
}

#[derive(Args, Debug)]
pub(super) struct Named {
    /// The name
    #[arg(value_name = "NAME")]
    pub(super) name: String,
    /// Ignored
    #[arg(short, hide = true)]
    pub(super) verbose: bool,
    #[command(flatten)]
    pub(super) files: Files,
}

#[derive(Args, Debug)]
pub(super) struct AddNodeIds {
    /// The first id
    #[arg(short, long, value_name = "ID", default_value_t = 1)]
    pub(super) nodeid: u32,
    /// Also set the multicast address
    #[arg(short, long, value_name = "ADDRESS")]
    pub(super) multicast: Option<IpAddr>,
    /// Ignored: the new ids are printed anyway
    #[arg(short, long, hide = true)]
    pub(super) verbose: bool,
    #[command(flatten)]
    pub(super) files: Files,
}

#[derive(Args, Debug)]
pub(super) struct AddFence {
    /// The name by which nodes refer to it
    #[arg(value_name = "NAME")]
    pub(super) name: String,
    /// The program that controls it, such as fence_ipmilan
    #[arg(value_name = "AGENT")]
    pub(super) agent: String,
    /// Options of the agent
    #[arg(value_name = "OPTION=VALUE")]
    pub(super) options: Vec<String>,
    #[command(flatten)]
    pub(super) files: Files,
}

#[derive(Args, Debug)]
pub(super) struct List {
    /// Print all properties
    #[arg(short, long)]
    pub(super) verbose: bool,
    #[command(flatten)]
    pub(super) input: Input,
}

#[derive(Args, Debug)]
pub(super) struct Query {
    /// What to print, such as /cluster/@config_version
    #[arg(value_name = "XPATH", required = true)]
    pub(super) expressions: Vec<String>,
    #[command(flatten)]
    pub(super) input: Input,
}

#[derive(Args, Debug)]
pub(super) struct Convert {
    /// The configuration; `-` is standard input
    #[arg(value_name = "FILE")]
    pub(super) file: Option<PathBuf>,
    /// Write the result to this file instead of standard output
    #[arg(short = 'o', long = "outputfile", value_name = "FILE")]
    pub(super) output: Option<PathBuf>,
}

/// The file that holds the configuration on this node.
pub(super) fn configuration() -> PathBuf {
    let named = std::env::var_os(CONFIG_ENV).filter(|name| !name.is_empty());
    named.map_or_else(|| CONFIG_FILE.into(), PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_accepts_the_definition_of_the_command_line() {
        Cli::command().debug_assert();
    }
}
