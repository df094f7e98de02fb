//! Runs Debian's unmodified tools for corosync with cman's replacement libraries, and compares
//! their output with what they print with corosync.

use anyhow::{Result, ensure};
use cman_e2e::{attempt::bounded, c_programs, cluster::Cluster, corosync::Corosync};
use std::process::Command;

use super::{BOUND, difference, formed};

const CALLS: [&str; 12] = [
    "corosync-quorumtool -s",
    "corosync-quorumtool -l",
    "corosync-quorumtool -i",
    "corosync-quorumtool -e 0",
    "corosync-cfgtool -s",
    "corosync-cfgtool -a 1",
    "corosync-cpgtool -e",
    "corosync-cpgtool -n",
    "corosync-cmapctl -g nodelist.node.0.nodeid",
    "corosync-cmapctl -g quorum.provider",
    "corosync-cmapctl -g no.such.key",
    "timeout 2 corosync-notifyd -f -o",
];

/// Removes from a line what is expected to differ: the time, the ring id, the name of the
/// transport, process ids in the names of connections, and debug messages of corosync's library.
/// `docs/manual/corosync-programs.md` explains why the ring id and the transport differ.
fn comparable(line: &str) -> Option<&str> {
    let differs = ["Date:", "Ring ID:", "[debug]"].iter().any(|label| line.starts_with(label));
    if differs || line.ends_with("connected to corosync") || line.ends_with("from corosync") {
        return None;
    }
    let line = line.split(", transport").next().unwrap_or(line);
    Some(line.strip_suffix("udp").unwrap_or(line))
}

/// Runs a tool, and returns its exit status and the comparable part of its output.
fn result(mut command: Command, arguments: &[&str]) -> Result<String> {
    let output = command.args(arguments).output()?;
    ensure!(output.status.code() != Some(127), "{arguments:?}: the program is not installed");
    let mut text = format!("status {:?}\n", output.status.code());
    for printed in [&output.stdout, &output.stderr] {
        for line in String::from_utf8_lossy(printed).lines().filter_map(comparable) {
            text.push_str(line);
            text.push('\n');
        }
    }
    Ok(text)
}

/// Returns a command that runs a tool on node 1, with cman's libraries.
pub(super) fn on_cman(cluster: &Cluster, program: &str) -> Result<Command> {
    let mut command = cluster.lab().command(1, program);
    command.env("CMAN_RUN_DIR", cluster.node(1)?.run_dir());
    command.env("LD_LIBRARY_PATH", c_programs::libraries()?.join("lib"));
    Ok(command)
}

#[test]
fn tools_print_the_same() -> Result<()> {
    let cluster = formed(1)?;
    let mut original = Corosync::new(1)?;
    original.start(1)?;
    cluster.wait_until("in a cluster of corosync", BOUND, |_| {
        // Whether node 1 has reported itself as the only member, at any time.
        Ok(original.when(1, &[1], 0).is_some())
    })?;

    let mut differences = String::new();
    for call in CALLS {
        let words: Vec<&str> = call.split(' ').collect();
        let program = words[0];
        let arguments = &words[1..];
        let ours = result(on_cman(&cluster, program)?, arguments)?;
        let theirs = result(original.client(1, program.as_ref())?, arguments)?;
        if ours != theirs {
            differences += &format!("\n{call}: {}", difference(&ours, &theirs));
        }
    }
    ensure!(differences.is_empty(), "cman prints (+) and corosync (-):{differences}");
    Ok(())
}

/// The others delay the rejoin of a node that keeps failing. After this many restarts, the delay is
/// several seconds.
const RESTARTS: usize = 6;

/// A node that is waiting to rejoin must still list itself, because programs such as Pacemaker exit
/// if they do not find their own node.
#[test]
fn a_node_whose_rejoin_is_delayed_shows_itself() -> Result<()> {
    let mut cluster = formed(3)?;

    // `on_cman` builds the libraries. After the restarts, that would outlast the delay of the
    // rejoin.
    let mut tool = on_cman(&cluster, "corosync-quorumtool")?;
    for restart in 1..=RESTARTS {
        if restart > 1 {
            cluster.wait_formed(&[1, 2, 3], BOUND)?;
        }
        cluster.node_mut(1)?.kill()?;
        cluster.node_mut(1)?.start()?;
    }

    cluster.wait_until("started", BOUND, |cluster| Ok(cluster.node(1)?.status().is_ok()))?;
    let output = bounded(tool.arg("-s"), BOUND)?;
    let shown = String::from_utf8_lossy(&output.stdout);
    ensure!(cluster.node(1)?.status()?.view.is_none(), "the rejoin was not delayed:\n{shown}");
    let is_shown = |line: &str| shown.lines().any(|shown| shown.trim() == line);
    ensure!(is_shown("Nodes:            1") && is_shown("Quorate:          No"), "{shown}");
    ensure!(is_shown("1          1 n1 (local)"), "{shown}");
    Ok(())
}
