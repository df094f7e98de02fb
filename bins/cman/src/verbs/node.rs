//! The subcommands of `cman node`, which list, add, replace, drain and remove nodes. This file
//! defines their arguments, asks for confirmation before dangerous steps, and calls the
//! implementations.

use super::{cli::Global, fence::confirm_former, service::WaitOptions};
use crate::{
    cluster::{
        commands::{kill, node_show, nodes},
        options::{Invite, InviteOptions},
    },
    config::{change, node_addresses, node_names, options::Files},
    recovery::{
        confirm_off::{self, Declaration, Purpose},
        replace,
    },
    service::{Services, outages},
    submit::Cluster,
};
use clap::{Subcommand, value_parser};
use cman_config::NODE_ID_MAX;
use cman_edit::NewNode;
use cman_tool_support::Failure;
use std::{path::PathBuf, slice, time::Duration};

#[derive(Subcommand, Debug)]
pub(super) enum NodeVerb {
    /// List all configured nodes
    List,
    /// Show the details of this node
    Show,
    /// Add a node to the configuration only; use `cman invite` to join its machine
    #[command(after_help = "Example:\n  cman node add n4 --votes 2 --altname n4-b")]
    Add {
        /// The host name or the address of the node
        name: String,
        /// Its id; by default the next free one
        #[arg(long, value_parser = value_parser!(u32).range(1..=i64::from(NODE_ID_MAX)))]
        id: Option<u32>,
        /// Its votes; by default one
        #[arg(long)]
        votes: Option<u32>,
        /// The node only votes, and runs neither services nor Pacemaker
        #[arg(long)]
        votes_only: bool,
        /// Its name in a second network
        #[arg(long, value_name = "NAME")]
        altname: Option<String>,
    },
    /// Replace a dead machine with a new one, which inherits its services and fence methods
    #[command(after_help = "Examples:\n  cman node replace n1\n  cman node replace n1 n5")]
    Replace {
        /// Name or id of the node
        node: String,
        /// The host name or the address of the new machine; by default that of the old one
        new_name: Option<String>,
        /// Do not wait until the witness has recorded the loss; the old disk must never boot again
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: InviteOptions,
        /// The cluster key file
        #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
        keyfile: Option<PathBuf>,
    },
    /// Remove a node from the configuration
    #[command(after_help = "Example:\n  cman node remove n4")]
    Remove {
        /// Name or id of the node
        node: String,
        /// Stop its daemon even if programs there are still using the cluster
        #[arg(long)]
        force: bool,
    },
    /// Move all services off a node, wait for its jobs, and start nothing there until `resume`
    #[command(after_help = "Example:\n  cman node drain n2")]
    Drain {
        /// Name or id of the node
        node: String,
        #[command(flatten)]
        wait: WaitOptions,
    },
    /// Let a drained node run services and jobs again
    Resume {
        /// Name or id of the node
        node: String,
    },
    /// Confirm that machines are powered off, so that the cluster continues without them
    #[command(after_help = "Example, on the last node of three:\n  cman node confirm-off n2 n3")]
    ConfirmOff {
        /// Names or ids of the nodes; without quorum, all absent ones
        #[arg(value_name = "NODE", required_unless_present = "former")]
        nodes: Vec<String>,
        /// The machine that had this id before its node was removed or reinstalled
        #[arg(long, value_name = "ID", conflicts_with = "nodes")]
        former: Option<String>,
    },
    /// Expel nodes and stop their daemons, even if they do not respond. This is not fencing
    Kill {
        /// Names or ids of the nodes
        #[arg(value_name = "NODE", required = true)]
        nodes: Vec<String>,
    },
}

impl NodeVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let common = &global.common;
        match self {
            Self::List => nodes::list(common),
            Self::Show => {
                let is_long = true;
                node_show::run(common, is_long)
            }
            Self::Add { name, id, votes, votes_only, altname } => {
                let name = name.as_str();
                let altname = altname.as_deref();
                let current = global.cluster().configuration()?.config;
                // If the configuration has the IP addresses of its nodes, store one for this node
                // too.
                let parsed = cman_config::parse(current.name(), current.bytes()).ok();
                let address =
                    parsed.and_then(|parsed| node_addresses::of_new_node(&parsed.config, name));
                let node = NewNode { name, address, id, votes, votes_only, altname, fence: None };

                // Repeating the command is not an error.
                if cman_edit::has_node(&current, &node) {
                    return global.print(change::unchanged_in(&global.cluster()));
                }
                let add = |file: &_| cman_edit::add_node(file, &node);
                global.print(change::run(&global.cluster(), &Files::default(), add)?)
            }
            Self::Replace { node, new_name, force, options, keyfile } => {
                let cluster = global.cluster();
                let old = configured_name(&cluster, &node)?;
                let new_name = new_name.unwrap_or_else(|| old.clone());
                let new = Invite { node: new_name, votes_only: false, options, keyfile };
                replace::run(common, &cluster, &old, &new, force, |danger| global.confirm(danger))
            }
            Self::Remove { node, force } => remove(global, &node, force),
            Self::Drain { node, wait } => {
                let node = configured_name(&global.cluster(), &node)?;
                outages::refuse_drain(common, &node)?;
                // `wait.services` starts the timeout, so ask for confirmation before that.
                global.confirm_outage(|| outages::of_drain(common, &node))?;
                global.print(wait.services(global).drain(&node)?)
            }
            Self::Resume { node } => {
                let node = configured_name(&global.cluster(), &node)?;
                let no_time_limit = Duration::ZERO;
                global.print(Services::new(common, global.cluster(), no_time_limit).resume(&node)?)
            }
            Self::ConfirmOff { former: Some(id), .. } => confirm_former(global, &id),
            Self::ConfirmOff { nodes, .. } => confirm_off(global, &nodes),
            Self::Kill { nodes } => kill_nodes(global, &nodes),
        }
    }
}

fn kill_nodes(global: &Global, nodes: &[String]) -> Result<(), Failure> {
    // A wrong name is reported before the operator has to confirm.
    let known = global.common.connect_admin()?.nodes()?;
    for name in nodes {
        kill::find(&known, name)?;
    }

    global.confirm(&format!(
        "This stops the daemon on {}. Programs there keep running without the cluster.",
        nodes.join(", ")
    ))?;
    kill::run(&global.common, nodes)
}

fn remove(global: &Global, node: &str, force: bool) -> Result<(), Failure> {
    let cluster = global.cluster();
    let name = configured_name(&cluster, node)?;
    let removal = format!("This removes {name} from the cluster, which will no longer fence it.");

    // If `name` is the only absent node, and the others have quorum only with the vote of the
    // witness (the tie-breaker on shared storage), the operator must first declare that the node is
    // powered off.
    if confirm_off::is_needed_to_remove(&global.common, &name) {
        // Try the edit on a copy, so that a mistake is reported before the declaration.
        cman_edit::remove_node(&cluster.configuration()?.config, &name)?;
        let declaration =
            Declaration::prepare(&global.common, slice::from_ref(&name), Purpose::Retire)?;
        global.confirm(&format!("{removal} {}", declaration.danger()))?;
        declaration.retire(force)?;
    } else {
        global.confirm(&format!("{removal} Make sure that it is not using any shared data."))?;
    }

    let mut answer = change::remove_node(&cluster, &Files::default(), &name, force)?;
    answer.messages.push(format!(
        "Run `cman reset` on {name} to delete the cluster's secrets from that machine."
    ));
    global.print(answer)
}

/// Records the operator's declaration that `nodes` are powered off, so that the cluster continues
/// without them.
fn confirm_off(global: &Global, nodes: &[String]) -> Result<(), Failure> {
    let cluster = global.cluster();
    let names = nodes.iter().map(|node| configured_name(&cluster, node));
    let names = names.collect::<Result<Vec<_>, _>>()?;
    let declaration = Declaration::prepare(&global.common, &names, Purpose::Continue)?;
    if declaration.is_needed() {
        global.confirm(&declaration.danger())?;
    }
    global.print(declaration.carry_out()?)
}

/// Looks up a node by its name or id, and returns the name that it has in the configuration.
pub(super) fn configured_name(cluster: &Cluster, node: &str) -> Result<String, Failure> {
    let current = cluster.configuration()?.config;
    let config = cman_config::parse(current.name(), current.bytes())?.config;
    let id = node_names::node(&config, node)?;
    Ok(config.node(id).map_or(node, |found| &found.name).to_owned())
}
