//! Tests configuration changes that one node of a pair makes without the other (CF-13 to CF-15).
//!
//! A node can have quorum alone in two ways: with the vote of the *witness*, which is a tie-breaker
//! on shared storage, or by a *declaration*, the operator's statement that the other node is off.
//! If both nodes change the configuration while they are apart, one version is *overruled* when
//! they meet.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    conf::Conf,
    witness::{BOUND, Kind, WitnessCluster},
};
use std::fs;

/// Waits until a node is the only member, and has quorum.
fn wait_alone(fixture: &WitnessCluster, node: usize) -> Result<()> {
    let is_alone = |_: &_| {
        let view = fixture.cluster.node(node)?.status()?.view;
        Ok(view.is_some_and(|view| view.members.len() == 1) && fixture.acts(node)?)
    };
    fixture.cluster.wait_until("it acts alone", BOUND, is_alone).map(drop)
}

/// Writes a copy of a node's configuration with `old` replaced by `new`, and returns the command
/// line that applies it.
fn replacing(fixture: &WitnessCluster, node: usize, old: &str, new: &str) -> Result<String> {
    let node = fixture.cluster.node(node)?;
    let path = node.run_dir().join("new.conf");
    fs::write(&path, fs::read_to_string(node.config())?.replace(old, new))?;
    Ok(format!("config apply --yes {}", path.display()))
}

/// A node that has quorum by the witness can change the configuration (CF-13), and rotate the
/// cluster's key. Its partner adopts both when it returns.
#[test]
fn a_survivor_operates_and_its_partner_follows() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    fixture.run(1, "node drain n2")?;
    fixture.power_off(1)?;
    wait_alone(&fixture, 2)?;

    // n2 can make changes without losing quorum, but cannot remove the witness that it depends on.
    let losses = |fixture: &WitnessCluster| {
        fixture.cluster.node(2).map(|node| node.log().matches("quorum lost").count())
    };
    let before = losses(&fixture)?;
    for command in ["node resume n2", "key rotate", "key rotate", "node drain n1"] {
        fixture.run(2, command)?;
    }
    refused(&mut fixture.cman(2, "witness remove --yes")?, EXIT_ERROR, &["cman quorum expect 1"])?;
    ensure!(losses(&fixture)? == before, "a change has interrupted quorum");

    // The same holds after a reboot.
    fixture.power_off(2)?;
    fixture.start(2)?;
    wait_alone(&fixture, 2)?;
    fixture.run(2, "key rotate")?;
    let changed = fixture.run(2, "config show")?;

    // n1 returns with an outdated key, adopts the changes, and can take over in turn.
    fixture.recover()?;
    ensure!(fixture.run(1, "config show")? == changed, "n1 has another configuration");
    ensure!(!fixture.cluster.node(1)?.log().contains("overruled"), "n1 has lost no change");
    fixture.power_off(2)?;
    wait_alone(&fixture, 1)
}

/// Cuts a pair apart, and falsely declares on each node that the other is off. Each then adds an
/// element with its number to the configuration, and rotates the key. n2 makes one more change, so
/// that it has the higher version.
fn rivals() -> Result<WitnessCluster> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    fixture.cluster.lab_mut().cut(1, 2)?;

    for node in [1, 2] {
        let declares =
            |_: &_| Ok(!fixture.acts(node)? && fixture.run(node, "quorum expect 1 --yes").is_ok());
        fixture.cluster.wait_until("the declaration", BOUND, declares)?;
        wait_alone(&fixture, node)?;
        let element = format!("<rm side=\"{node}\"/></cluster>");
        fixture.run(node, &replacing(&fixture, node, "</cluster>", &element)?)?;
        fixture.run(node, "key rotate")?;
    }

    fixture.run(2, "node drain n1")?;
    Ok(fixture)
}

/// Reconnects the pair, and checks that the configuration of `loser` gives way to the other.
fn expect_overruled(fixture: &mut WitnessCluster, loser: usize) -> Result<()> {
    fixture.cluster.lab_mut().heal()?;
    fixture.cluster.wait_formed(&[1, 2], BOUND)?;

    // The loser keeps its version in a file, and has an alarm until the operator deletes the file.
    let node = fixture.cluster.node(loser)?;
    let has_alarm =
        || -> Result<bool> { Ok(node.tool_prints(&["overview"])?.contains("was overruled")) };
    fixture.cluster.wait_until("the alarm", BOUND, |_| has_alarm())?;
    let kept = node.state_dir().join("cluster.conf.overruled");
    expect_words(&fs::read_to_string(&kept)?, &[&format!("side=\"{loser}\"")])?;
    fs::remove_file(kept)?;
    fixture.cluster.wait_until("the end of the alarm", BOUND, |_| Ok(!has_alarm()?))?;

    let winner = format!("side=\"{}\"", 3 - loser);
    fixture
        .cluster
        .nodes()
        .take(2)
        .try_for_each(|node| expect_words(&fs::read_to_string(node.config())?, &[&winner]))
}

/// Both nodes have quorum when they meet, so n1, whose version is lower, gives way (CF-15, R-193
/// and R-198).
#[test]
fn of_two_declared_sides_the_higher_version_wins() -> Result<()> {
    expect_overruled(&mut rivals()?, 1)
}

/// The restart ends n2's declaration. n1 has quorum and cannot switch to n2's version, so n2 has to
/// give way although its version is higher (CF-14, CF-15).
#[test]
fn a_node_without_quorum_gives_up_a_version_that_the_quorum_refuses() -> Result<()> {
    let mut fixture = rivals()?;
    fixture.power_off(2)?;
    fixture.start(2)?;
    expect_overruled(&mut fixture, 2)
}
