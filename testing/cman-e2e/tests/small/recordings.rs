//! Checks that the simulator can replay what real daemons have recorded.
//!
//! `cmand --record` writes the inputs and outputs of its protocol logic to a file. `cman-sim
//! replay` feeds the same inputs to the logic, and must get the same outputs.

use anyhow::{Context, Result, ensure};
use cman_e2e::{binaries, cluster::Cluster, command::system_path, conf::Conf, load, node::Node};
use serde::Deserialize;
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
    time::Duration,
};

const FORMED_MAX: Duration = Duration::from_secs(30);
const LOAD_MAX: Duration = Duration::from_secs(60);
const LEAVE_MAX: Duration = Duration::from_secs(10);

/// The output of `cman-sim replay --json`.
#[derive(Deserialize, Debug)]
struct Replayed {
    node: u32,
    inputs: u64,
    /// How many outputs were compared.
    compared: u64,
    /// Whether the recording goes up to a clean end of the daemon.
    ended: bool,
    equal: bool,
    error: Option<String>,
}

/// Starts the daemon of a node, and returns the path of its recording. `incarnation` tells the
/// recordings of several starts apart.
fn start(node: &mut Node, incarnation: u32) -> Result<PathBuf> {
    let path = node.state_dir().join(format!("life{incarnation}.rec"));
    node.arguments = vec!["--record".to_owned(), path.display().to_string()];
    node.start()?;
    Ok(path)
}

fn run_replay(node: &Node, recording: &Path) -> Result<Output> {
    let program = node.program("cman-sim");
    let mut command = Command::new(&program);
    command.env_clear().env("PATH", system_path());
    command.arg("replay").arg(recording).arg("--json");
    command.output().with_context(|| format!("cannot run {}", program.display()))
}

/// Replays a recording, which must be undamaged, give the same outputs, and not be trivially short.
fn replay(node: &Node, recording: &Path) -> Result<Replayed> {
    let output = run_replay(node, recording)?;
    let replayed: Replayed = serde_json::from_slice(&output.stdout)
        .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    ensure!(output.status.success() && replayed.equal, "{}: {replayed:?}", recording.display());
    ensure!(replayed.compared > 500 && replayed.inputs > 500, "nothing happened: {replayed:?}");
    Ok(replayed)
}

/// Lets each of these nodes send messages to one group, and waits until all have received them.
fn exchange_messages(cluster: &Cluster, nodes: &[usize]) -> Result<()> {
    let arguments = "send --group recorded --size 3000 --rate 200 --count 300 --members";
    let arguments = format!("{arguments} {}", nodes.len());
    let running: Result<Vec<_>> =
        nodes.iter().map(|&node| load::start(cluster.node(node)?, &arguments)).collect();
    running?.into_iter().try_for_each(|load| load.finish(LOAD_MAX).map(drop))
}

#[test]
fn recorded_daemons_are_replayed_to_the_same_outputs() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(1000))?;
    let mut recordings = Vec::new();
    for number in 1..=3 {
        recordings.push((number, start(cluster.node_mut(number)?, 1)?));
    }
    cluster.wait_formed(&[1, 2, 3], FORMED_MAX)?;

    // The recordings cover retransmissions, a crash, a rejoin and clean stops.
    let loss_percent = 20.0;
    cluster.lab_mut().loss(1, 2, loss_percent)?;
    exchange_messages(&cluster, &[1, 2, 3])?;
    cluster.lab_mut().heal()?;

    cluster.node_mut(3)?.kill()?;
    cluster.wait_formed(&[1, 2], FORMED_MAX)?;
    exchange_messages(&cluster, &[1, 2])?;
    recordings.push((3, start(cluster.node_mut(3)?, 2)?));
    cluster.wait_formed(&[1, 2, 3], FORMED_MAX)?;
    exchange_messages(&cluster, &[1, 2, 3])?;
    for number in [3, 2, 1] {
        cluster.node_mut(number)?.stop(LEAVE_MAX)?;
    }

    let key = fs::read(cluster.node(1)?.keyfile())?;
    for (index, (number, recording)) in recordings.iter().enumerate() {
        let node = cluster.node(*number)?;
        let replayed = replay(node, recording)?;
        ensure!(u32::try_from(*number)? == replayed.node, "{replayed:?}");
        // Index 2 is the first run of node 3, which was killed. All other runs ended cleanly.
        ensure!(replayed.ended == (index != 2), "recording {index}: {replayed:?}");
        println!("node {number}: {} inputs, {} outputs", replayed.inputs, replayed.compared);

        // A recording must not contain any 16-byte piece of the file with the cluster's encryption
        // key.
        let bytes = fs::read(recording)?;
        let holds_key =
            key.chunks_exact(16).any(|part| bytes.windows(16).any(|window| window == part));
        ensure!(!holds_key, "recording {index} holds the key");
    }
    expect_damage_detected(cluster.node(1)?, &recordings[0].1)
}

#[test]
fn a_node_that_leaves_alone_is_replayed_to_its_end() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(1))?;
    let recording = start(cluster.node_mut(1)?, 1)?;
    cluster.wait_formed(&[1], FORMED_MAX)?;
    exchange_messages(&cluster, &[1])?;
    cluster.node_mut(1)?.stop(LEAVE_MAX)?;
    let replayed = replay(cluster.node(1)?, &recording)?;
    ensure!(replayed.ended, "{replayed:?}");
    Ok(())
}

/// Flips one bit at several places of a recording, and checks that the replay reports the damage.
fn expect_damage_detected(node: &Node, recording: &Path) -> Result<()> {
    let good = fs::read(recording)?;
    let copy = recording.with_extension("bad");
    for offset in [good.len() / 3, good.len() / 2, good.len() - 1] {
        let mut bad = good.clone();
        bad[offset] ^= 1;
        fs::write(&copy, &bad)?;

        let output = run_replay(node, &copy)?;
        ensure!(output.status.code() == Some(1), "byte {offset}: {output:?}");
        let replayed: Replayed = serde_json::from_slice(&output.stdout)?;
        let error = replayed.error.context("an error")?;
        // A damaged length of a chunk may point beyond the end of the file.
        let is_named = error.contains("damaged") || error.contains("cut off");
        ensure!(!replayed.equal && is_named, "byte {offset}: {error}");
    }
    Ok(())
}
