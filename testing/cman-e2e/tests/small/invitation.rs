//! Tests invitations, with which a new machine joins a cluster.
//!
//! On a member, `cman_tool invite` adds the node and prints a line with a secret. On the new
//! machine, `cman_tool accept` uses that line to fetch the configuration and the cluster's
//! encryption key, and starts the daemon.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, bounded, printed, refused},
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::Cluster,
    conf::Conf,
    lab::Lab,
    node::Node,
    timeout::TIMEOUT,
};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

/// Three members in a lab of five machines. The others have neither a configuration nor a key.
fn watched(conf: &Conf) -> Result<WatchedCluster> {
    let cluster = Cluster::in_lab(Lab::new(5)?, &conf.to_xml(), &binaries::programs()?)?;
    for number in [4, 5] {
        let node = cluster.node(number)?;
        fs::remove_file(node.config())?;
        fs::remove_file(node.keyfile())?;
    }
    WatchedCluster::started(cluster, &[1, 2, 3])
}

/// The line that `cman_tool invite` prints. Like `$(...)` in a shell, this waits until no process
/// has the output open any more. So it would be slow, and fail, if the background process that
/// serves the invitation kept the output open.
fn invite(member: &Node, options: &[&str]) -> Result<String> {
    let mut command = member.tool_command();
    command.arg("invite").args(options).arg("--keyfile").arg(member.keyfile());
    let began = Instant::now();
    let output = bounded(&mut command, TIMEOUT)?;
    ensure!(output.status.success(), "invite {options:?}: {}", printed(&output));
    ensure!(began.elapsed() < Duration::from_secs(15), "it took {:?}", began.elapsed());
    let line = String::from_utf8(output.stdout)?;
    let line = line.strip_suffix('\n').context("no line end")?;
    ensure!(!line.contains(char::is_whitespace), "not one word: {line:?}");
    Ok(line.to_owned())
}

/// Prepares `cman_tool accept` for a new machine. It waits up to 30 s for quorum.
fn accept(machine: &Node, line: &str) -> Command {
    let mut command = machine.tool_command();
    command.args(["accept", line, "-q", "-t", "30", "--config"]).arg(machine.config());
    command.arg("--state-dir").arg(machine.state_dir()).arg("--keyfile").arg(machine.keyfile());
    command
}

fn expect_success(command: &mut Command) -> Result<()> {
    let output = bounded(command, TIMEOUT * 2)?;
    ensure!(output.status.success(), "accept: {}", printed(&output));
    Ok(())
}

#[test]
fn a_machine_joins_with_two_commands() -> Result<()> {
    let watched = watched(&Scale::short().conf(3))?;
    let member = watched.cluster.node(1)?;
    let four = watched.cluster.node(4)?;
    let five = watched.cluster.node(5)?;

    // A wrong argument, a mistyped line and the wrong machine are refused.
    let line = invite(member, &["n4"])?;
    refused(&mut accept(four, "n4"), EXIT_ERROR, &["not an invitation", "cman_tool invite"])?;
    let other = if line.ends_with('a') { "b" } else { "a" };
    let modified = format!("{}{other}", &line[..line.len() - 1]);
    refused(&mut accept(four, &modified), EXIT_ERROR, &["typing error", "copy the line again"])?;
    refused(
        &mut accept(five, &line),
        EXIT_ERROR,
        &["for n4 with the address 10.77.0.4", "does not have"],
    )?;
    ensure!(!five.config().exists(), "the files of another machine were stored");

    // The right machine joins, and gets the configuration and the key.
    expect_success(&mut accept(four, &line))?;
    watched.cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;
    ensure!(fs::read(four.config())? == fs::read(member.config())?, "another configuration");
    ensure!(fs::read(four.keyfile())? == fs::read(member.keyfile())?, "another key");
    let mode = four.keyfile().metadata()?.permissions().mode() & 0o777;
    ensure!(mode == 0o600, "the mode of the key is {mode:o}");

    // An invitation works only once.
    let line = invite(member, &["n5"])?;
    expect_success(accept(five, &line).arg("--no-join"))?;
    refused(&mut accept(five, &line), EXIT_ERROR, &["already been used", "cman_tool invite n5"])?;

    // The next invitation is served on the same port, but has another secret, so the old line
    // fails.
    let next = invite(member, &["n5"])?;
    fs::remove_file(five.keyfile())?;
    refused(&mut accept(five, &line), EXIT_ERROR, &["does not accept", "cman_tool invite n5"])?;
    ensure!(!five.keyfile().exists(), "a wrong line was accepted");
    expect_success(&mut accept(five, &next))?;
    watched.cluster.wait_formed(&[1, 2, 3, 4, 5], TIMEOUT)?;
    Ok(())
}

#[test]
fn an_expired_line_is_replaced_by_a_new_one() -> Result<()> {
    let conf = Conf { plain: true, ..Scale::short().conf(3) };
    let watched = watched(&conf)?;
    let member = watched.cluster.node(2)?;
    let four = watched.cluster.node(4)?;

    let line = invite(member, &["n4", "--valid-for", "1s"])?;
    sleep(Duration::from_secs(2));
    refused(&mut accept(four, &line), EXIT_ERROR, &["expired at", "cman_tool invite n4"])?;

    // The first invitation has already added n4, so the second changes no configuration.
    let config_with_n4 = fs::read(member.config())?;
    let line = invite(member, &["n4"])?;
    ensure!(fs::read(member.config())? == config_with_n4, "the node was added twice");
    expect_success(&mut accept(four, &line))?;
    watched.cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;
    ensure!(!four.keyfile().exists(), "a cluster without encryption has no key");
    Ok(())
}

/// The address that the kernel gives to `eth0` of a node.
fn link_local(node: usize) -> String {
    format!("fe80::77:ff:fe00:{node:x}%eth0")
}

/// A link-local address includes the index of its interface, which differs from machine to machine.
#[test]
fn machines_with_link_local_addresses_are_invited() -> Result<()> {
    let mut conf = Scale::short().conf(4).to_xml();
    for node in 1..=4 {
        let name = format!("name=\"n{node}\"");
        conf = conf.replace(&name, &format!("{name} address=\"{}\"", link_local(node)));
    }
    let mut cluster = Cluster::in_lab(Lab::new(5)?, &conf, &binaries::programs()?)?;
    for number in [4, 5] {
        fs::remove_file(cluster.node(number)?.config())?;
        fs::remove_file(cluster.node(number)?.keyfile())?;
    }
    for number in 1..=3 {
        cluster.node_mut(number)?.start()?;
    }
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;

    // Node 4 is already configured, and is invited by name. Node 5 is invited by its address.
    let line = invite(cluster.node(1)?, &["n4"])?;
    expect_success(&mut accept(cluster.node(4)?, &line))?;
    let line = invite(cluster.node(2)?, &[&link_local(5)])?;
    expect_success(&mut accept(cluster.node(5)?, &line))?;
    cluster.wait_formed(&[1, 2, 3, 4, 5], TIMEOUT)?;
    Ok(())
}
