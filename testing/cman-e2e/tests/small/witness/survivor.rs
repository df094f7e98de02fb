//! One of two nodes changes the configuration without the other one (CF-13 to CF-15).

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{expect_words, refused},
    conf::Conf,
    witness::{BOUND, Kind, Site},
};
use std::fs;

fn wait_alone(site: &Site, node: usize) -> Result<()> {
    let is_alone = |_: &_| {
        let view = site.cluster.node(node)?.status()?.view;
        Ok(view.is_some_and(|view| view.members.len() == 1) && site.acts(node)?)
    };
    site.cluster.wait_until("it acts alone", BOUND, is_alone).map(drop)
}

/// The command that replaces a piece of the configuration.
fn replacing(site: &Site, node: usize, old: &str, new: &str) -> Result<String> {
    let node = site.cluster.node(node)?;
    let path = node.run_dir().join("new.conf");
    fs::write(&path, fs::read_to_string(node.config())?.replace(old, new))?;
    Ok(format!("config apply --yes {}", path.display()))
}

/// CF-13, R-198
#[test]
fn a_survivor_operates_and_its_partner_follows() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Directory)?;
    site.run(1, "config level 3")?;
    site.run(1, "node drain n2")?;
    site.power_off(1)?;
    wait_alone(&site, 2)?;
    let losses =
        |site: &Site| site.cluster.node(2).map(|it| it.log().matches("quorum lost").count());
    let before = losses(&site)?;
    for command in ["node resume n2", "key rotate", "key rotate", "node drain n1"] {
        site.run(2, command)?;
    }
    refused(&mut site.cman(2, "witness remove --yes")?, 1, &["cman quorum expect 1"])?;
    ensure!(losses(&site)? == before, "a change has interrupted quorum");
    site.power_off(2)?;
    site.start(2)?;
    wait_alone(&site, 2)?;
    site.run(2, "key rotate")?;
    let changed = site.run(2, "config show")?;
    site.recover()?;
    ensure!(site.run(1, "config show")? == changed, "n1 has another configuration");
    ensure!(!site.cluster.node(1)?.log().contains("overruled"), "n1 has lost no change");
    site.power_off(2)?;
    wait_alone(&site, 1)
}

/// Both nodes get a false declaration, a change and new keys. n2 has the higher version.
fn rivals() -> Result<Site> {
    let mut site = Site::new(&Conf::new(2), Kind::Directory)?;
    site.run(1, "config level 3")?;
    site.cluster.lab_mut().cut(1, 2)?;
    for node in [1, 2] {
        let declares =
            |_: &_| Ok(!site.acts(node)? && site.run(node, "quorum expect 1 --yes").is_ok());
        site.cluster.wait_until("the declaration", BOUND, declares)?;
        wait_alone(&site, node)?;
        let element = format!("<rm side=\"{node}\"/></cluster>");
        site.run(node, &replacing(&site, node, "</cluster>", &element)?)?;
        site.run(node, "key rotate")?;
    }
    site.run(2, "node drain n1")?;
    Ok(site)
}

fn expect_overruled(site: &mut Site, loser: usize) -> Result<()> {
    site.cluster.lab_mut().heal()?;
    site.cluster.wait_formed(&[1, 2], BOUND)?;
    let node = site.cluster.node(loser)?;
    let has_alarm =
        || -> Result<bool> { Ok(node.tool_prints(&["overview"])?.contains("was overruled")) };
    site.cluster.wait_until("the alarm", BOUND, |_| has_alarm())?;
    let kept = node.state_dir().join("cluster.conf.overruled");
    expect_words(&fs::read_to_string(&kept)?, &[&format!("side=\"{loser}\"")])?;
    fs::remove_file(kept)?;
    site.cluster.wait_until("the end of the alarm", BOUND, |_| Ok(!has_alarm()?))?;
    let winner = format!("side=\"{}\"", 3 - loser);
    site.cluster
        .nodes()
        .take(2)
        .try_for_each(|it| expect_words(&fs::read_to_string(it.config())?, &[&winner]))
}

/// CF-15, R-193, R-198
#[test]
fn of_two_declared_sides_the_higher_version_wins() -> Result<()> {
    expect_overruled(&mut rivals()?, 1)
}

/// CF-14, CF-15
#[test]
fn a_node_without_quorum_gives_up_a_version_that_the_quorum_refuses() -> Result<()> {
    let mut site = rivals()?;
    site.power_off(2)?;
    site.start(2)?;
    expect_overruled(&mut site, 2)
}
