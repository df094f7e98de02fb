//! Tests what a node does with files that it cannot use.
//!
//! A `feature_level` above 5 marks a configuration in an unknown format. A node must refuse it,
//! because it could misunderstand the file. A lower level has no effect.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    binaries,
    cases::Scale,
    cluster::Cluster,
    conf::Conf,
    timeout::TIMEOUT,
};
use std::fs;

/// The exit status after which the service manager does not start the daemon again.
const REFUSED: i32 = 3;

/// A feature level that no release knows.
const UNKNOWN_LEVEL: u16 = 999;

/// Returns a configuration for two nodes, with version 2 and this feature level.
fn with_level(level: u16) -> String {
    let text = Conf { version: 2, ..Scale::short().conf(2) }.to_xml();
    text.replace("<cluster ", &format!("<cluster feature_level=\"{level}\" "))
}

/// Starts two nodes, and waits until node 2 has stored the configuration that they agreed on.
fn formed() -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Scale::short().conf(2))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let agreed = cluster.node(2)?.state_dir().join("cluster.conf");
    cluster.wait_until("the agreed file is stored", TIMEOUT, |_| Ok(agreed.exists()))?;
    Ok(cluster)
}

/// A node has two files: the stored agreed configuration, and the operator's. If one is damaged it
/// uses the other, but an unknown level must not be treated as damage (CF-07).
#[test]
fn a_node_does_not_start_while_one_of_its_files_has_an_unknown_level() -> Result<()> {
    let mut cluster = formed()?;
    let node = cluster.node_mut(2)?;
    node.stop(TIMEOUT)?;

    for file in [node.state_dir().join("cluster.conf"), node.config()] {
        let before = fs::read(&file)?;
        let logged = node.log().len();
        fs::write(&file, with_level(UNKNOWN_LEVEL))?;
        node.start()?;
        let status = node.wait_exit(TIMEOUT)?;
        ensure!(status.code() == Some(REFUSED), "{status}: {}", node.log());
        let words = [&*file.to_string_lossy(), "feature level 999", "upgrade cman"];
        expect_words(&node.log().split_off(logged), &words)?;
        ensure!(fs::read_to_string(&file)? == with_level(UNKNOWN_LEVEL), "the file was replaced");
        fs::write(&file, before)?;
    }

    node.start()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    Ok(())
}

/// A stored file with a low level may have an invalid setting that used to be ignored. The node
/// must name it and keep its state, so that it votes as before once the file is corrected (CF-07).
#[test]
fn a_node_does_not_start_while_its_stored_file_has_an_invalid_setting() -> Result<()> {
    let mut cluster = formed()?;
    let node = cluster.node_mut(2)?;
    node.stop(TIMEOUT)?;
    let stored = node.state_dir().join("cluster.conf");
    let valid = fs::read_to_string(&stored)?;
    let invalid = valid.replace("<cluster ", "<cluster tolerance=\"soon\" ");
    fs::write(&stored, &invalid)?;
    fs::write(node.config(), &invalid)?;

    let logged = node.log().len();
    node.start()?;
    let status = node.wait_exit(TIMEOUT)?;
    ensure!(status.code() == Some(REFUSED), "{status}: {}", node.log());
    let remedy = format!("Correct or remove the setting in {}", stored.display());
    expect_words(&node.log().split_off(logged), &["`tolerance` is \"soon\"", &remedy])?;
    ensure!(fs::read_to_string(&stored)? == invalid, "the file was replaced");

    // It is enough to correct the file that the message names.
    fs::write(&stored, valid)?;
    node.start()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let log = cluster.node(2)?.log();
    ensure!(!log.contains("no stored state"), "{log}");
    Ok(())
}

/// A running cluster refuses a change to an unknown level, and keeps its configuration (CF-07).
#[test]
fn only_a_known_level_is_proposed() -> Result<()> {
    let cluster = formed()?;
    let node = cluster.node(1)?;
    node.configure_text(&with_level(UNKNOWN_LEVEL))?;
    let refused = bounded(node.tool_command().args(["version", "-r"]), TIMEOUT)?;
    ensure!(!refused.status.success(), "{}", printed(&refused));
    expect_words(&printed(&refused), &["version 1 stays", "feature level 999", "upgrade cman"])?;

    // An unknown element is only a warning, and has no effect.
    node.configure_text(&with_level(1).replace("</cluster>", "<later votes=\"2\"/></cluster>"))?;
    node.tool_prints(&["version", "-r"])?;
    let status = node.status()?;
    ensure!((status.config_version, status.quorum.expected_votes) == (2, 2), "{status:?}");
    Ok(())
}

/// After a downgrade, state files have a format that the daemon cannot read. It moves them aside.
#[test]
fn a_node_that_goes_back_keeps_the_files_of_the_later_release() -> Result<()> {
    let mut cluster = formed()?;
    let node = cluster.node_mut(2)?;
    node.stop(TIMEOUT)?;
    let directory = node.state_dir();
    let names = ["history", "token"];
    // The first line of each file names its format, here a future version 99.
    let later = |name| format!("cman-{name}-99\nlater\n");
    for name in &names {
        fs::write(directory.join(name), later(name))?;
    }

    node.start()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    cluster.node_mut(2)?.stop(TIMEOUT)?;

    for name in &names {
        let kept = directory.join(format!("{name}.unreadable"));
        ensure!(fs::read_to_string(&kept)? == later(name), "{name} was not kept");
        expect_words(&cluster.node(2)?.log(), &[&kept.to_string_lossy()])?;
    }
    Ok(())
}

/// The daemons tell each other their release, and forget that of a member that leaves (AN-02).
#[test]
fn a_node_knows_the_releases_of_the_members() -> Result<()> {
    let mut cluster = formed()?;
    let knows_releases = |count: usize| {
        move |cluster: &Cluster| {
            let run_dir = cluster.node(1)?.run_dir();
            let known = cman_client::Connection::open_to_read(&run_dir, "test", TIMEOUT)?
                .cluster_state(false)?
                .releases;
            Ok(known
                .iter()
                .map(|member| &*member.release)
                .eq(vec![env!("CARGO_PKG_VERSION"); count]))
        }
    };
    cluster.wait_until("both releases are known", TIMEOUT, knows_releases(2))?;
    cluster.node_mut(2)?.stop(TIMEOUT)?;
    cluster.wait_until("only the own release is known", TIMEOUT, knows_releases(1))?;
    Ok(())
}
