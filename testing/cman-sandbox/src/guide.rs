//! The scripts with which a user of the sandbox talks to its nodes and causes faults, and the text
//! that explains them. They are written into the sandbox's directory, so that each is short to
//! type.

use anyhow::{Context, Result};
use cman_lab::namespaces;
use cman_lab::{cluster::Cluster, command::run_with_input, lab::Lab, node::Node};
use std::{ffi::OsStr, fs, os::unix::fs::PermissionsExt, path::Path};

/// Creates an empty nftables chain, to which the scripts add their rules.
const CHAIN: &str = "add table bridge faults
add chain bridge faults c { type filter hook forward priority 1; policy accept; }
";

/// Frames that `lose` drops, in percent.
const LOSS_PERCENT: u32 = 30;

/// Tells the user what does not work in a sandbox without network namespaces.
pub(crate) const ON_LOOPBACK: &str =
    "The nodes run on loopback addresses, where they cannot be cut off, and have no service.";

/// The beginning of a script whose argument is a node, as `2` or `n2`. It sets `n` to the number.
const NODE: &str = r#"cd "$(dirname "$0")"
n=${1#n}
if [ $# != 1 ] || [ ! -f "n$n" ]; then echo "$0: name one of the nodes:" n[0-9]* >&2; exit 2; fi"#;

/// Kills the daemon of a node.
const KILL: &str = r#"kill -9 "$(cat "node$n/run/cmand.pid")""#;

/// Refuses the commands of `cman` that would start a second daemon on a node.
const NO_START: &str = r#"case $1 in init|join|start)
    echo "the sandbox starts its daemons itself" >&2; exit 2;;
esac"#;

/// Prepares the bridge, and writes the scripts.
pub(crate) fn prepare(cluster: &Cluster) -> Result<()> {
    let lab = cluster.lab();
    for node in cluster.nodes() {
        let script = format!("{NO_START}\nexec {}{} \"$@\"", namespaces::entry(), tool(node));
        write(lab.directory(), &Lab::name(node.number()), &script)?;
    }
    if lab.has_namespaces() {
        run_with_input("ip", &["netns", "exec", &lab.bridge(), "nft", "-f", "-"], CHAIN)?;
        for (name, script) in faults(&lab.bridge()) {
            write(lab.directory(), name, &script)?;
        }
    }
    write(lab.directory(), "kill", &format!("{NODE}\n{KILL}"))
}

/// `cman` with the files of this node, in the syntax of a shell.
fn tool(node: &Node) -> String {
    let command = node.cman_command();
    let quoted = |word: &OsStr| format!("'{}'", word.to_string_lossy().replace('\'', "'\\''"));
    let variables = command
        .get_envs()
        .filter_map(|(name, value)| Some(format!("{}={}", name.to_string_lossy(), quoted(value?))));
    let words = std::iter::once(command.get_program()).chain(command.get_args()).map(quoted);
    std::iter::once("env".to_owned()).chain(variables).chain(words).collect::<Vec<_>>().join(" ")
}

/// The scripts that cause and end network faults.
fn faults(bridge: &str) -> [(&'static str, String); 3] {
    let nft = format!("{}ip netns exec {bridge} nft", namespaces::entry());
    let drop = |condition: &str| {
        let rule = format!("{nft} add rule bridge faults c");
        format!(
            "{NODE}\n{rule} iifname \"v$n\" {condition} drop\n\
             {rule} oifname \"v$n\" {condition} drop"
        )
    };
    [
        ("cut", drop("")),
        ("lose", drop(&format!("numgen random mod 100 '<' {LOSS_PERCENT}"))),
        ("heal", format!("{nft} flush chain bridge faults c")),
    ]
}

fn write(directory: &Path, name: &str, script: &str) -> Result<()> {
    let file = directory.join(name);
    fs::write(&file, format!("#!/bin/sh -e\nPATH=$PATH:/usr/sbin:/sbin\n{script}\n"))
        .and_then(|()| fs::set_permissions(&file, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("cannot write {}", file.display()))
}

/// Lists the scripts, with an example of each. The examples hit different nodes, because a node
/// that fails repeatedly has to wait before it may rejoin.
pub(crate) fn text(cluster: &Cluster) -> String {
    let nodes = cluster.nodes().count();
    let second = nodes.min(2);
    let third = nodes.min(3);
    let network_faults = if cluster.lab().has_namespaces() {
        format!(
            "  ./n{third} why {service}      where the service runs, and why\n  \
             ./cut {second}           cut node {second} off\n  \
             ./lose {third}          lose {LOSS_PERCENT} % of the frames of node {third}\n  \
             ./heal            end these faults",
            service = super::service::NAME,
        )
    } else {
        ON_LOOPBACK.to_owned()
    };
    format!(
        "In another terminal, as the same user:  cd {directory}\n  \
         ./n1 why n2       cman on node 1, such as status or log; the other nodes likewise\n  \
         tail node1/log    the log of its daemon\n  \
         ./kill 1          kill its daemon; one that has ended starts again after {restart} s\n\
         {network_faults}\n\
         Ctrl-C ends the sandbox and leaves nothing behind.",
        directory = cluster.lab().directory().display(),
        restart = super::RESTART_AFTER.as_secs(),
    )
}
