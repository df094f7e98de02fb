//! `cman init`, which creates a cluster and starts its first node on this machine.
//!
//! It also prints an *invitation* for each other node. That is a `cman join` command with which the
//! other machine fetches the configuration and the cluster key.

use super::{
    earlier_cluster,
    invite::{self, Invited},
    keygen::{self, directory_of},
    own_node::{self, OWN_NAME_TIMEOUT},
    start, unit,
};
use crate::{
    cluster::{
        invitation::server::PORTS_MAX,
        options::{Invite, InviteOptions, Start},
    },
    config::{check, create, files, node_addresses, options::Create},
    ui::{Common, output},
};
use cman_config::{Config, KEY_FILE, NodeConfig, OwnNode, Parsed, Severity};
use cman_io::{replace_file, resolve::own_interface};
use cman_tool_support::Failure;
use serde::Serialize;
use std::{collections::BTreeMap, fs, path::Path};

/// Creates a cluster with this machine as its first member.
pub(crate) fn run(
    common: &Common,
    cluster: &Create,
    start: &Start,
    options: InviteOptions,
) -> Result<(), Failure> {
    // All checks come before the first file is written. Otherwise, when the operator repeats the
    // command with a correction, it would fail because a configuration exists.
    refuse_present(&cluster.file)?;
    start::refuse_second(common)?;
    // Any stored configuration of a cluster with this name is a conflict.
    earlier_cluster::refuse(&start.files, &cluster.name, |_| true)?;

    // The configuration is generated twice. The first version has no addresses, and serves to find
    // out which node this machine is.
    let by_name = parse(cluster, &create::text(cluster, &BTreeMap::new()))?.config;
    let own = find_own(&by_name, start.name.as_ref())?;
    let mut addresses = node_addresses::of_new_cluster(&cluster.nodes);
    if let Some(address) = addresses.get_mut(&own.name) {
        // The name may resolve to several addresses, of which this machine has only some. So take
        // one that it has, if possible of the same family.
        let interface = own_interface(&own.name, Some(*address), OWN_NAME_TIMEOUT, |_| ());
        *address = interface.map_or(*address, |interface| interface.address);
    }

    let own = &own.name;
    let text = create::text(cluster, &addresses);
    let Parsed { config, warnings, .. } = parse(cluster, &text)?;

    let keyfile = &start.files.keyfile;
    store(common, &cluster.file, &text, keyfile.as_deref().unwrap_or(KEY_FILE.as_ref()))?;
    let warnings = warnings.iter().filter(|problem| problem.severity == Severity::Warning);
    for warning in warnings {
        output::message(&check::problem_text(warning));
    }
    // Without two-node mode, one node of two is not a majority.
    if config.nodes.len() == 2 && !config.two_node {
        output::message(&format!(
            "With only two nodes, the cluster stops when either of them fails. {}",
            create::TWO_NODES
        ));
    }

    unit::enable(common, start);
    start::start_and_wait(common, start).map_err(|failure| {
        failure
            .then("The files have been written. Continue with `cman start` and `cman invite NODE`.")
    })?;
    common.tell(&format!("Created the cluster {}, and started {own}.", config.cluster_name));

    invite_others(common, &cluster.nodes, &config, own, keyfile.as_deref(), options)
}

/// Opens and prints an invitation for each of the `nodes` except `own`.
fn invite_others(
    common: &Common,
    nodes: &[String],
    config: &Config,
    own: &str,
    keyfile: Option<&Path>,
    options: InviteOptions,
) -> Result<(), Failure> {
    // Each open invitation needs a TCP port, and their number is limited.
    let others: Vec<&String> = nodes.iter().filter(|name| *name != own).collect();
    let (invited_now, left_for_later) = others.split_at(others.len().min(PORTS_MAX.into()));

    let mut invitations = Vec::new();
    let mut result = Ok(());
    for &node in invited_now {
        let keyfile = keyfile.map(Path::to_owned);
        let args = Invite { node: node.clone(), votes_only: false, options, keyfile };
        match invite::open(common, &args) {
            Ok(invited) => invitations.push((node.as_str(), invited)),
            Err(failure) => {
                result = Err(failure);
                break;
            }
        }
    }

    // Even after a failure, the earlier invitations are valid, so they are printed. But JSON output
    // is a single object, which after a failure must be the error.
    if result.is_ok() || !common.json {
        print(common, config, own, &invitations)?;
    }
    if let Some(next) = left_for_later.first() {
        output::message(&format!(
            "At most {PORTS_MAX} invitations can be open at a time. Once these have been used, \
             run `cman invite NODE` for {next} and the remaining nodes."
        ));
    }
    result.map_err(|failure| {
        failure.then("The cluster is running. Continue with `cman invite NODE`.")
    })
}

/// Fails if this machine already has a configuration file.
pub(super) fn refuse_present(file: &Path) -> Result<(), Failure> {
    if file.symlink_metadata().is_err() {
        return Ok(());
    }
    Err(Failure::new(
        format!("This machine already has a configuration: {}.", file.display()),
        "`cman start` starts this node, and `cman invite NODE` adds another one. To create a new \
         cluster, run `cman reset` first.",
    ))
}

fn parse(cluster: &Create, text: &str) -> Result<Parsed, Failure> {
    if let Some(unknown) = cluster.votes_only.iter().find(|name| !cluster.nodes.contains(name)) {
        return Err(Failure::new(
            format!("--votes-only names {unknown}, which is not among the nodes."),
            format!("The nodes are {}.", cluster.nodes.join(", ")),
        ));
    }
    // The operator has not written this text, so the errors are shown without line numbers.
    cman_config::parse("", text.as_bytes()).map_err(|problems| {
        let errors = problems.iter().filter(|problem| problem.severity == Severity::Error);
        let errors: Vec<String> = errors.map(check::problem_text).collect();
        Failure::new("These names and options do not make a valid cluster.", errors.join("\n"))
    })
}

/// Finds the node that this machine is: the one called `name`, or else the one that the daemon
/// would choose. Fails if this machine does not have that node's address.
pub(super) fn find_own<'c>(
    config: &'c Config,
    name: Option<&String>,
) -> Result<&'c NodeConfig, Failure> {
    let own = match name.map(|name| config.node_of_host(name)) {
        Some(OwnNode::Is(node)) => Some(node),
        Some(_) => None,
        None => own_node::find(config),
    };
    let own = own.ok_or_else(|| {
        let name = name.cloned().unwrap_or_else(own_node::host_name);
        Failure::new(
            format!("This machine, {name}, is not among the nodes."),
            "Run this on one of them, or use --name to say which node this machine is.",
        )
    })?;
    own_interface(own.host(), None, OWN_NAME_TIMEOUT, |_| ()).map_err(|error| {
        Failure::new(format!("This machine cannot be {}: {error}.", own.name), "")
    })?;
    Ok(own)
}

/// Writes the key and the configuration. The configuration comes last, because systemd may start
/// the daemon as soon as that file exists.
fn store(common: &Common, file: &Path, text: &str, key: &Path) -> Result<(), Failure> {
    fs::create_dir_all(directory_of(file)).map_err(|error| files::cannot_write(file, &error))?;
    if key.exists() {
        common.tell(&format!("Using the existing key in {}.", key.display()));
    } else {
        keygen::create(key)?;
    }
    replace_file::create(file, text.as_bytes()).map_err(|error| files::cannot_write(file, &error))
}

#[derive(Serialize)]
struct Created<'a> {
    cluster: &'a str,
    node_name: &'a str,
    invitations: Vec<invite::InvitedJson<'a>>,
}

fn print(
    common: &Common,
    config: &Config,
    own: &str,
    invitations: &[(&str, Invited)],
) -> Result<(), Failure> {
    if common.json {
        return output::json_line(&Created {
            cluster: &config.cluster_name,
            node_name: own,
            invitations: invitations.iter().map(|(_, invited)| invited.json()).collect(),
        });
    }
    if let Some((_, Invited { until, .. })) = invitations.first() {
        common.tell(&format!(
            "Run these commands on the other machines. Each works once, until {until}."
        ));
    }
    let lines =
        invitations.iter().map(|(node, invited)| format!("On {node}:\n  {}\n", invited.command()));
    output::text(&lines.collect::<String>())
}
