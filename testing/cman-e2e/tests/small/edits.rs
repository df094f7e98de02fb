//! Tests `ccs_tool`, which edits the configuration, on members of a running cluster. The tool must
//! start from the configuration in force, even if the node's local file differs from it.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, bounded, expect_words, printed, refused},
    cases::{Scale, WatchedCluster},
    conf::Conf,
    timeout::TIMEOUT,
};
use std::{fs, process::Command};

/// Prepares a `ccs_tool` command for the daemon of a node.
fn ccs_tool(watched: &WatchedCluster, number: usize, arguments: &[&str]) -> Result<Command> {
    let node = watched.cluster.node(number)?;
    let mut command = watched.cluster.lab().command(number, node.program("ccs_tool"));
    command.args(arguments).env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
    command.env_remove("VISUAL");
    Ok(command)
}

/// The output of a command that must succeed.
fn done(command: &mut Command) -> Result<String> {
    let output = bounded(command, TIMEOUT)?;
    let printed = printed(&output);
    ensure!(output.status.success(), "{command:?}: {printed}");
    Ok(printed)
}

/// Changes a setting, the token timeout, with `sed` as the editor.
fn set_token(watched: &WatchedCluster, number: usize, token: u32) -> Result<()> {
    let mut command = ccs_tool(watched, number, &["edit"])?;
    command.env("EDITOR", format!("sed -i 's/token=\"[0-9]*\"/token=\"{token}\"/'"));
    expect_words(&done(&mut command)?, &["is in force"])
}

/// If the file of a member was edited by hand or replaced by an old one, a change that is made on
/// that member must not undo the changes of the cluster. The local file is kept as a copy.
#[test]
fn a_local_file_does_not_revert_the_cluster() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    let old = fs::read_to_string(watched.cluster.node(3)?.config())?;
    set_token(&watched, 1, 700)?;
    let file = watched.cluster.node(3)?.config();
    watched.cluster.wait_until("the file of node 3", TIMEOUT, |_| {
        Ok(fs::read_to_string(&file)?.contains("token=\"700\""))
    })?;

    // The hand-edited file has a higher version, but lacks the second change of the token.
    let edited = fs::read_to_string(&file)?
        .replace("config_version=\"2\"", "config_version=\"9\"")
        .replace("token=\"700\"", "token=\"701\"");
    fs::write(&file, &edited)?;
    set_token(&watched, 1, 800)?;

    // Node 3 has first the hand-edited file, and then the old one. Each time, a node is added
    // there.
    for (local, node) in [(&edited, "n4"), (&old, "n5")] {
        fs::write(&file, local)?;
        let listed = done(&mut ccs_tool(&watched, 3, &["lsnode"])?)?;
        expect_words(&listed, &["not the configuration in force", "ccs_tool diff"])?;
        refused(
            &mut ccs_tool(&watched, 3, &["diff", path(&file)?])?,
            EXIT_ERROR,
            &["token \"800\" -> "],
        )?;

        let added = done(&mut ccs_tool(&watched, 3, &["addnode", node])?)?;
        expect_words(&added, &["is kept as", "cluster.conf.old"])?;
        ensure!(fs::read_to_string(file.with_extension("conf.old"))? == *local, "it was lost");

        // All members have the new node, and still the token of 800.
        for number in 1..=3 {
            let query = ["query", "//totem/@token", "//clusternode[last()]/@name"];
            let found = done(&mut ccs_tool(&watched, number, &query)?)?;
            ensure!(found == format!("800\n{node}\n"), "node {number}: {found}");
        }
    }
    Ok(())
}

#[test]
fn a_file_of_another_cluster_is_refused() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 2)?;
    let file = watched.cluster.lab().directory().join("other.conf");
    let text = Conf { cluster: "beta".into(), version: 2, ..Scale::short().conf(2) }.to_xml();
    fs::write(&file, text)?;
    let words = ["names the cluster beta, expected ", "cannot change", "stays in force"];
    refused(&mut ccs_tool(&watched, 1, &["update", path(&file)?])?, EXIT_ERROR, &words)?;
    Ok(())
}

fn path(path: &std::path::Path) -> Result<&str> {
    path.to_str().context("the path is no text")
}
