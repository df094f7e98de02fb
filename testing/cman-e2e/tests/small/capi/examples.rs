//! Runs the example programs in `capi/libcman/examples` on real clusters, and checks that they
//! behave as documented.

use super::*;
use anyhow::{Context, ensure};
use std::fs;

#[test]
fn the_chat_example_delivers_lines_to_all_nodes() -> Result<()> {
    let cluster = formed(3)?;
    let chat = Program::compile(&cluster, "examples/chat", Watched::No)?;
    let mut talkers = Vec::new();
    for node in cluster.nodes() {
        talkers.push(chat.start(node, &[])?);
    }
    for (talker, number) in talkers.iter_mut().zip(1..) {
        // A program that receives its own message is connected, and so will get the lines below.
        talker.type_in(&format!("here is {number}\n"))?;
        talker.wait_for(&format!("n{number}: here is {number}"))?;
    }

    // An incomplete last line is sent when the input ends.
    talkers[1].type_in("one line\nand another\nand no end")?;
    for talker in &mut talkers {
        talker.wait_for("n2: one line")?;
        talker.wait_for("n2: and another")?;
    }
    let last = talkers.swap_remove(1);
    let printed = last.finish(BOUND)?;
    ensure!(printed.ends_with("n2: and no end\n"), "{printed}");
    Ok(())
}

#[test]
fn a_watcher_sees_nodes_come_and_go() -> Result<()> {
    let mut cluster = formed(3)?;
    let watcher = Program::compile(&cluster, "examples/node_watcher", Watched::No)?;
    let mut watching = watcher.start(cluster.node(1)?, &[])?;
    watching.wait_for("quorate: yes")?;
    watching.wait_for("nodes: n1 in n2 in n3 in")?;

    cluster.kill_together(&[3])?;
    watching.wait_for("members: all: 1 2 left: 3 joined:")?;
    watching.wait_for("nodes: n1 in n2 in n3 out")?;

    cluster.node_mut(3)?.start()?;
    watching.wait_for("members: all: 1 2 3 left: joined: 3")?;
    watching.wait_for("nodes: n1 in n2 in n3 in")?;

    cluster.kill_together(&[2, 3])?;
    watching.wait_for("quorate: no")?;

    cluster.node_mut(1)?.stop(Duration::from_secs(20))?;
    watching.wait_for("the daemon is gone")?;
    Ok(())
}

/// The example `leader` leads while it holds a cluster-wide lock, here the lock `report`.
#[test]
fn the_lead_passes_on_when_a_daemon_leaves_or_hangs() -> Result<()> {
    let mut cluster = crate::run::formed(3)?;
    let leader = Program::compile(&cluster, "examples/leader", Watched::No)?;
    let start = |cluster: &Cluster, node| leader.start(cluster.node(node)?, &["report"]);
    let mut first = start(&cluster, 1)?;
    let mut tokens = vec![first.wait_for("leading with token")?];
    let mut second = start(&cluster, 2)?;

    // The daemon of the leader leaves cleanly.
    cluster.node_mut(1)?.stop(BOUND)?;
    first.wait_for("handing over")?;
    tokens.push(second.wait_for("leading with token")?);

    // The daemon of the next leader hangs.
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1, 2, 3], BOUND)?;
    let mut third = start(&cluster, 3)?;
    cluster.node(2)?.pause()?;
    second.wait_for("lost")?;
    tokens.push(third.wait_for("leading with token")?);

    // Each leader gets a higher fencing token than the one before.
    ensure!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
    Ok(())
}

/// One of two nodes keeps quorum alone as long as its quorum device, an additional voter, votes for
/// it, which the example does while a file exists.
#[test]
fn a_device_keeps_half_a_cluster_alive() -> Result<()> {
    let mut conf = Conf::new(2);
    conf.cman = "expected_votes=\"3\"".to_owned();
    let mut cluster = formed_as(&conf)?;
    let file = cluster.lab().directory().join("alive");
    fs::write(&file, "yes")?;
    let device = Program::compile(&cluster, "examples/quorum_device", Watched::No)?;
    let path = file.to_str().context("no name")?;
    // The arguments are the file and the votes of the device.
    let running = device.start(cluster.node(1)?, &[path, "1"])?;
    cluster.wait_until("at three votes", BOUND, |cluster| {
        Ok(cluster.node(1)?.status()?.quorum.votes == 3)
    })?;

    cluster.kill_together(&[2])?;
    cluster.wait_formed(&[1], Duration::from_secs(20))?;

    fs::remove_file(&file)?;
    running.finish(BOUND)?;
    let inquorate = |cluster: &Cluster| Ok(!cluster.node(1)?.status()?.quorum.quorate);
    cluster.wait_until("inquorate", BOUND, inquorate)?;
    Ok(())
}
