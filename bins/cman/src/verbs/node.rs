//! `cman node`.

use super::{cli::Global, fence::confirm_former, service::Patience};
use crate::{
    cluster::{
        commands::{kill, node_show, nodes},
        options::{Invite, InviteOptions},
    },
    config::{change, explain, options::Files},
    recovery::{
        confirm_off::{self, Declaration, Purpose},
        replace,
    },
    service::Services,
};
use clap::{Subcommand, value_parser};
use cman_cli::Failure;
use cman_config::NODE_ID_MAX;
use cman_edit::NewNode;
use cman_submit::Cluster;
use std::{path::PathBuf, slice, time::Duration};

#[derive(Subcommand, Debug)]
pub(super) enum NodeVerb {
    /// List all configured nodes
    List,
    /// Show the details of this node
    Show,
    /// Add a node to the configuration; `cman invite` then brings the files to its machine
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
        /// It only votes: Pacemaker runs on the others alone
        #[arg(long)]
        votes_only: bool,
        /// Its name in a second network
        #[arg(long, value_name = "NAME")]
        altname: Option<String>,
    },
    /// Give the services and the fencing of a dead machine to a new one, and invite that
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
        /// End its daemon even if programs there object
        #[arg(long)]
        force: bool,
    },
    /// Move the services of a node away, wait for its jobs, and keep both away
    #[command(after_help = "Example:\n  cman node drain n2")]
    Drain {
        /// Name or id of the node
        node: String,
        #[command(flatten)]
        patience: Patience,
    },
    /// Let a drained node run services and jobs again
    Resume {
        /// Name or id of the node
        node: String,
    },
    /// Declare that machines are off, so that the cluster continues without them
    #[command(after_help = "Example, on the last node of three:\n  cman node confirm-off n2 n3")]
    ConfirmOff {
        /// Names or ids of the nodes; without quorum, all absent ones
        #[arg(value_name = "NODE", required_unless_present = "former")]
        nodes: Vec<String>,
        /// The machine that had this id before its node was removed or installed anew
        #[arg(long, value_name = "ID", conflicts_with = "nodes")]
        former: Option<String>,
    },
    /// End the daemons of nodes, even if they do not react. This is no fencing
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
            Self::Show => node_show::run(common, true),
            Self::Add { name, id, votes, votes_only, altname } => {
                let (name, altname) = (name.as_str(), altname.as_deref());
                let node = NewNode { name, id, votes, votes_only, altname, fence: None };
                if cman_edit::has_node(&global.cluster().configuration()?.config, &node) {
                    return global.print(change::unchanged());
                }
                let add = |file: &_| cman_edit::add_node(file, &node);
                global.print(change::run(&global.cluster(), &Files::default(), add)?)
            }
            Self::Replace { node, new_name, force, options, keyfile } => {
                let cluster = global.cluster();
                let old = configured_name(&cluster, &node)?;
                let node = new_name.unwrap_or_else(|| old.clone());
                let new = Invite { node, votes_only: false, options, keyfile };
                replace::run(common, &cluster, &old, &new, force, |danger| global.confirm(danger))
            }
            Self::Remove { node, force } => remove(global, &node, force),
            Self::Drain { node, patience } => {
                let node = configured_name(&global.cluster(), &node)?;
                global.print(patience.services(global).drain(&node)?)
            }
            Self::Resume { node } => {
                let node = configured_name(&global.cluster(), &node)?;
                global.print(Services::new(common, global.cluster(), Duration::ZERO).resume(&node)?)
            }
            Self::ConfirmOff { former: Some(id), .. } => confirm_former(global, &id),
            Self::ConfirmOff { nodes, .. } => confirm_off(global, &nodes),
            Self::Kill { nodes } => {
                let known = common.connect_admin()?.nodes()?;
                nodes.iter().try_for_each(|name| kill::find(&known, name).map(drop))?;
                global.confirm(&format!(
                    "This ends the daemon on {}. The programs there continue without the cluster.",
                    nodes.join(", ")
                ))?;
                kill::run(common, &nodes)
            }
        }
    }
}

fn remove(global: &Global, node: &str, force: bool) -> Result<(), Failure> {
    let cluster = global.cluster();
    let name = configured_name(&cluster, node)?;
    let removal = format!("This removes {name} from the cluster, which then no longer fences it.");
    if confirm_off::is_needed_to_remove(&global.common, &name) {
        cman_edit::remove_node(&cluster.configuration()?.config, &name)?;
        let declaration =
            Declaration::prepare(&global.common, slice::from_ref(&name), Purpose::Retire)?;
        global.confirm(&format!("{removal} {}", declaration.danger()))?;
        declaration.retire(force)?;
    } else {
        global.confirm(&format!("{removal} Make sure that it uses no shared data."))?;
    }
    let mut answer = change::remove_node(&cluster, &Files::default(), &name, force)?;
    answer
        .messages
        .push(format!("`cman reset` on {name} deletes the secrets of the cluster there."));
    global.print(answer)
}

fn confirm_off(global: &Global, nodes: &[String]) -> Result<(), Failure> {
    let cluster = global.cluster();
    let named = nodes.iter().map(|node| configured_name(&cluster, node));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    let declaration = Declaration::prepare(&global.common, &named, Purpose::Continue)?;
    if declaration.is_needed() {
        global.confirm(&declaration.danger())?;
    }
    global.print(declaration.carry_out()?)
}

/// The name that the configuration has for the node with this name or id.
pub(super) fn configured_name(cluster: &Cluster, node: &str) -> Result<String, Failure> {
    let present = cluster.configuration()?.config;
    let config = cman_config::parse(present.name(), present.bytes())?.config;
    let id = explain::node(&config, node)?;
    Ok(config.node(id).map_or(node, |found| &found.name).to_owned())
}
