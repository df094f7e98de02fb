//! Tests what happens when different configurations have the same version, or a node cannot store
//! one. Exactly one must come into force, and a change that loses must be reported.
//!
//! The daemon overwrites the operator's file with the configuration in force, and keeps the
//! replaced text in `cluster.conf.old`. `cman_tool version -r` proposes the file of a node to the
//! cluster.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{expect_words, printed},
    binaries,
    cases::Scale,
    cluster::Cluster,
    conf::Conf,
    timeout::TIMEOUT,
};
use std::fs;

/// Returns a configuration of three nodes with this version and an additional XML element.
fn text(version: u64, element: &str) -> String {
    let conf = Conf { version, ..Scale::short().conf(3) };
    conf.to_xml().replace("</cluster>", &format!("{element}</cluster>"))
}

fn cluster() -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Scale::short().conf(3))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    Ok(cluster)
}

/// Waits until the file of each node has the same text, and returns it.
fn common_text(cluster: &Cluster) -> Result<String> {
    let read = |cluster: &Cluster| -> Result<Vec<String>> {
        cluster.nodes().map(|node| Ok(fs::read_to_string(node.config())?)).collect()
    };
    cluster.wait_until("one text everywhere", TIMEOUT, |cluster| {
        let texts = read(cluster)?;
        Ok(texts.iter().all(|text| *text == texts[0]))
    })?;
    read(cluster)?.pop().context("no nodes")
}

/// All nodes ask for their own text with the same new version at the same time. One text comes into
/// force. Each other node keeps a copy of its text, and its proposal is refused (CF-02).
#[test]
fn of_two_changes_at_once_one_is_refused() -> Result<()> {
    let cluster = cluster()?;
    // The outcome is a race, so there are several rounds. The daemon does not use the element
    // `<rm>`, which only makes the texts differ.
    for version in 2..6 {
        let mut commands = Vec::new();
        for node in cluster.nodes() {
            let element = format!("<rm round=\"{version}\" from=\"{}\"/>", node.number());
            node.configure_text(&text(version, &element))?;
            commands.push((node, element, node.tool_command()));
        }

        let mut started = Vec::new();
        for (node, element, mut command) in commands {
            started.push((node, element, command.args(["version", "-r"]).spawn()?));
        }
        let mut results = Vec::new();
        for (node, element, mut child) in started {
            results.push((node, element, child.wait()?.success()));
        }

        let found = common_text(&cluster)?;
        let (winners, losers): (Vec<_>, Vec<_>) =
            results.into_iter().partition(|(_, element, _)| found.contains(element));
        ensure!(matches!(winners[..], [(_, _, true)]), "no successful command has set {found}");

        for (node, element, has_succeeded) in losers {
            let kept = fs::read_to_string(node.config().with_extension("conf.old"))?;
            ensure!(kept.contains(&element), "{element} is not kept: {kept}");

            // A command may come so late that the daemon has already replaced the file with the
            // winner's text. It then succeeds, because there is nothing left to propose.
            let has_proposed =
                node.log().contains(&format!("a client requested version {version} of"));
            ensure!(!(has_proposed && has_succeeded), "{element} has lost, but was not refused");
        }
    }
    Ok(())
}

/// The file is edited without a new version, and the nodes restart one after the other. Nothing
/// changes in the cluster, and the edited files are kept.
#[test]
fn an_edit_without_a_new_version_changes_nothing() -> Result<()> {
    let mut cluster = cluster()?;
    for number in 1..=3 {
        let node = cluster.node_mut(number)?;
        node.stop(TIMEOUT)?;
        node.configure_text(&text(1, &format!("<rm edited=\"{number}\"/>")))?;
        node.start()?;
        cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    }

    // Only the start is compared, because the daemon appends a comment.
    let found = common_text(&cluster)?;
    ensure!(found.starts_with(&text(1, "")), "the configuration has changed: {found}");
    for node in cluster.nodes() {
        let kept = fs::read_to_string(node.config().with_extension("conf.old"))?;
        ensure!(kept.contains("edited"), "{kept}");
        expect_words(&node.log(), &["/cluster/rm/@edited", "raise its config_version above 1"])?;
    }
    Ok(())
}

/// While all nodes are down, two of them get different files with the same new version. The node
/// whose file loses keeps a copy, and logs the difference.
#[test]
fn a_replaced_file_is_kept() -> Result<()> {
    let mut cluster = cluster()?;
    for node in cluster.nodes_mut() {
        node.stop(TIMEOUT)?;
    }
    let changes = ["<fencedevices/>", "<rm/>"];
    for (number, change) in [1, 2].into_iter().zip(changes) {
        cluster.node(number)?.configure_text(&text(2, change))?;
    }

    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    cluster.wait_until("the new version", TIMEOUT, |cluster| {
        Ok(fs::read_to_string(cluster.node(3)?.config())?.contains("config_version=\"2\""))
    })?;

    let found = common_text(&cluster)?;
    let (loser, lost_change) =
        if found.contains(changes[0]) { (2, changes[1]) } else { (1, changes[0]) };
    let node = cluster.node(loser)?;
    let kept = fs::read_to_string(node.config().with_extension("conf.old"))?;
    ensure!(kept.contains(lost_change), "{kept}");
    expect_words(&node.log(), &["the former text is kept in", " is added"])
}

/// A node that cannot write the configuration still joins and uses it, and writes it as soon as it
/// can. The test makes writes fail by putting a directory in the place of a file.
#[test]
fn a_full_disk_keeps_no_node_out() -> Result<()> {
    let mut cluster = cluster()?;
    cluster.node_mut(3)?.stop(TIMEOUT)?;
    let node = cluster.node(1)?;
    node.configure_text(&text(2, "<rm/>"))?;
    node.tool_prints(&["version", "-r"])?;

    // Node 3 has missed version 2, and cannot store it when it returns.
    let next = cluster.node(3)?.state_dir().join("cluster.conf.next");
    fs::create_dir_all(next.join("full"))?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let version = cluster.node(3)?.status()?.config_version;
    ensure!(version == 2, "it has version {version}");

    // Node 3 switches to version 3, but cannot store it as the agreed configuration. It raises an
    // alarm, and stores it without a restart once that is possible.
    let agreed = cluster.node(3)?.state_dir().join("cluster.conf");
    fs::remove_file(&agreed)?;
    fs::create_dir_all(agreed.join("full"))?;
    cluster.node(1)?.configure_text(&text(3, "<rm/>"))?;
    // The result of the first attempt is ignored, because node 3 cannot store a proposal until
    // `next` is writable again.
    cluster.node(1)?.tool(&["version", "-r"])?;
    fs::remove_dir_all(&next)?;
    cluster.node(1)?.tool_prints(&["version", "-r"])?;
    cluster.wait_until("an alarm", TIMEOUT, |cluster| {
        Ok(cluster.node(3)?.log().contains("version 3 of the configuration is in force, but"))
    })?;
    fs::remove_dir_all(&agreed)?;
    cluster.wait_until("the stored version", TIMEOUT, |_| {
        Ok(fs::read_to_string(&agreed).is_ok_and(|text| text.contains("config_version=\"3\"")))
    })?;

    // The same holds for the operator's file, which other programs read.
    let file = cluster.node(3)?.config();
    cluster.wait_until("a directory in its place", TIMEOUT, |_| {
        // This is retried, because the daemon may write the file between the two calls.
        fs::remove_file(&file)?;
        Ok(fs::create_dir_all(file.join("full")).is_ok())
    })?;
    cluster.node(1)?.configure_text(&text(4, "<rm/>"))?;
    cluster.node(1)?.tool_prints(&["version", "-r"])?;
    cluster.wait_until("an alarm", TIMEOUT, |cluster| {
        let status = printed(&cluster.node(3)?.tool(&["status"])?);
        Ok(status.contains("cannot be written to"))
    })?;
    fs::remove_dir_all(&file)?;
    cluster.wait_until("the file", TIMEOUT, |_| {
        Ok(fs::read_to_string(&file).is_ok_and(|text| text.contains("config_version=\"4\"")))
    })?;
    Ok(())
}
