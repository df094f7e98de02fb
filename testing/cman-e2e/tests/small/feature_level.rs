//! Tests feature levels, and what a node does with the files of a later release.
//!
//! The *feature level* is a number in the configuration that says which features the cluster may
//! use. A node must refuse a level that it does not know, because it could misunderstand the file.

use crate::cman::{done, fresh_machines};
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
/// uses the other, but an unknown level must not be treated as damage (CF-10).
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

/// A running cluster refuses a change to an unknown level, and keeps its configuration (CF-10).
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
            let known =
                cman_client::Connection::open_to_read(&run_dir, "test", TIMEOUT)?.releases()?;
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

#[test]
fn a_new_cluster_has_the_highest_level_and_scripts_may_still_ask_for_one() -> Result<()> {
    let cluster = fresh_machines(2)?;
    done(&cluster, 1, "init alpha n1 n2 --valid-for 1s")?;
    // The cluster already has at least these levels, so the requests change nothing, and need
    // neither n2 nor quorum.
    done(&cluster, 1, "config level 3")?;
    done(&cluster, 1, "config level 2")?;
    let answer: serde_json::Value = done(&cluster, 1, "config level --json")?.parse()?;
    ensure!(answer["feature_level"].is_u64(), "{answer}");
    ensure!(answer["feature_level"] == answer["highest"], "{answer}");
    ensure!(done(&cluster, 1, "config get /cluster/@config_version")? == "1\n");
    Ok(())
}

#[test]
fn a_new_cluster_can_start_at_a_lower_level_and_raise_it_later() -> Result<()> {
    for level in ["1", "2"] {
        let cluster = fresh_machines(1)?;
        done(&cluster, 1, &format!("init alpha n1 --feature-level {level}"))?;
        ensure!(done(&cluster, 1, "config level")?.trim() == level);
        done(&cluster, 1, "wait --quorum")?;
        done(&cluster, 1, "config level 3")?;
        ensure!(done(&cluster, 1, "config level")? == "3\n");
    }
    Ok(())
}
