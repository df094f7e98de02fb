//! Tests that scripts and tools for the original cman can still start the daemon.
//!
//! The `cman_tool join` of 2009 had options and environment variables that override the
//! configuration file. It also passed the daemon a pipe, named by `CMAN_PIPE`, on which it waited
//! for the result of the start.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, refused},
    binaries,
    cluster::Cluster,
    conf::Conf,
    poll::{self, Interval},
    timeout::TIMEOUT,
};
use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

fn single_node_cluster() -> Result<Cluster> {
    binaries::cluster(&Conf::new(1).token(500))
}

/// Returns a `cman_tool join` command for node 1, which waits until the node has joined.
fn join(cluster: &Cluster) -> Result<Command> {
    let node = cluster.node(1)?;
    let mut command = node.tool_command();
    command.args(["join", "-w", "-t", "20", "-n", "n1", "--config"]).arg(node.config());
    command.arg("--state-dir").arg(node.state_dir()).arg("-k").arg(node.keyfile());
    Ok(command)
}

#[test]
fn options_and_environment_override_the_configuration() -> Result<()> {
    let cluster = single_node_cluster()?;
    let node = cluster.node(1)?;
    let mut command = join(&cluster)?;
    // The options set the name of the cluster, the multicast address and the node id.
    command.args(["-c", "beta", "-m", "239.9.9.9", "-N", "7", "-P"]).env("CMAN_IP_PORT", "6809");
    // Scripts pass empty values for unset options.
    command.env("CMAN_VOTES", "").env("CMAN_2NODE", "");
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let status = node.tool_prints(&["status"])?;
    for line in ["Cluster Name: beta", "Node ID: 7", "Multicast addresses: 239.9.9.9"] {
        ensure!(status.contains(line), "{line} is not in {status}");
    }
    let json = node.tool_prints(&["status", "--json"])?;
    ensure!(json.contains("\"port\": 6809") || json.contains("\"port\":6809"), "{json}");
    node.tool_prints(&["leave", "-w"])?;
    Ok(())
}

#[test]
fn overridden_votes_take_effect_on_all_members() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(2).token(500))?;
    cluster.node_mut(2)?.start()?;

    // Node 1 joins with two votes, and three expected votes.
    let output = join(&cluster)?.args(["-q", "-v", "2", "-e", "3"]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    for number in [1, 2] {
        let node = cluster.node(number)?;
        let wanted = ["Total votes: 3", "Expected votes: 3"];
        let mut status = String::new();
        let has_votes = poll::until(TIMEOUT, Interval::fixed_ms(50), || {
            status = node.tool_prints(&["status"])?;
            Ok(wanted.iter().all(|line| status.contains(line)))
        })?;
        ensure!(has_votes, "node {number}: {status}");
    }
    cluster.node(1)?.tool_prints(&["leave", "-w"])?;
    Ok(())
}

#[test]
fn invalid_overrides_are_refused() -> Result<()> {
    let cluster = single_node_cluster()?;
    // `-2` needs a cluster of two nodes. `-X` and `CMAN_NOCONFIG` ask for a start without
    // `cluster.conf`, which is not supported. The lowest port is 2.
    refused(join(&cluster)?.arg("-2"), EXIT_ERROR, &["two nodes", "1 nodes"])?;
    refused(join(&cluster)?.arg("-X"), EXIT_ERROR, &["-X", "cluster.conf"])?;
    refused(
        join(&cluster)?.env("CMAN_NOCONFIG", "true"),
        EXIT_ERROR,
        &["CMAN_NOCONFIG", "cluster.conf"],
    )?;
    refused(join(&cluster)?.args(["-p", "1"]), EXIT_ERROR, &["--port", "2.."])?;
    Ok(())
}

/// Returns a command that starts the daemon as the `cman_tool` of 2009 did. The command's standard
/// output is the pipe for the result.
fn started_with_pipe(cluster: &Cluster, config: &str) -> Result<Command> {
    let node = cluster.node(1)?;
    let mut command = cluster.lab().command(1, "sh");
    let script = "CMAN_PIPE=3 exec \"$@\" 3>&1 >/dev/null 2>&1";
    command.args(["-c", script, "sh"]).arg(&binaries::programs()?.cmand);
    command.args(["-f", "--name", "n1", "--config", config]).arg("--keyfile").arg(node.keyfile());
    command.arg("--run-dir").arg(node.run_dir()).arg("--state-dir").arg(node.state_dir());
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    Ok(command)
}

#[test]
fn waiting_program_receives_the_result_on_a_pipe() -> Result<()> {
    let cluster = single_node_cluster()?;
    let node = cluster.node(1)?;
    let config = node.config().display().to_string();
    let mut daemon = started_with_pipe(&cluster, &config)?.spawn()?;
    let mut line = String::new();
    BufReader::new(daemon.stdout.take().context("piped")?).read_line(&mut line)?;
    ensure!(line == format!("SUCCESS: {}\n", daemon.id()), "{line}");
    node.tool_prints(&["wait", "-t", &TIMEOUT.as_secs().to_string()])?;
    node.tool_prints(&["leave", "-w"])?;
    ensure!(daemon.wait()?.success());

    // A failed start writes its error to the pipe instead.
    let printed = started_with_pipe(&cluster, "/nonexistent")?.output()?.stdout;
    let printed = String::from_utf8_lossy(&printed).into_owned();
    ensure!(printed.contains("cannot read the configuration /nonexistent"), "{printed}");
    ensure!(!printed.contains("SUCCESS"), "{printed}");
    Ok(())
}

#[test]
fn program_of_2007_receives_failures_only() -> Result<()> {
    let cluster = single_node_cluster()?;
    let node = cluster.node(1)?;

    // The daemon recognises the `cman_tool` of 2007 by this variable, which that tool sets.
    let start = |config: &str| {
        let mut command = started_with_pipe(&cluster, config)?;
        command.env("OPENAIS_DEFAULT_CONFIG_IFACE", "cmanconfig");
        anyhow::Ok(command)
    };

    let daemon = start(&node.config().display().to_string())?.spawn()?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    node.tool_prints(&["leave", "-w"])?;
    let output = daemon.wait_with_output()?;
    ensure!(output.status.success() && output.stdout.is_empty(), "{output:?}");

    let printed = start("/nonexistent")?.output()?.stdout;
    let printed = String::from_utf8_lossy(&printed).into_owned();
    ensure!(printed.contains("cannot read the configuration /nonexistent"), "{printed}");
    Ok(())
}
