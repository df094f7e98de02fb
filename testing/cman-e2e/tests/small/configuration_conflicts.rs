//! Two configurations with one version: one comes into force, and no change is lost without a word.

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

/// What `Conf` writes, with another element.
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

#[test]
fn of_two_changes_at_once_one_is_refused() -> Result<()> {
    let cluster = cluster()?;
    for round in 2..6 {
        let mut commands = Vec::new();
        for node in cluster.nodes() {
            let own = format!("<rm round=\"{round}\" from=\"{}\"/>", node.number());
            node.configure_text(&text(round, &own))?;
            commands.push((node.number(), own, node.tool_command()));
        }
        let started = commands.into_iter().map(|(number, own, mut command)| {
            Ok((number, own, command.args(["version", "-r"]).spawn()?))
        });
        let started = started.collect::<Result<Vec<_>>>()?;
        let mut done = Vec::new();
        for (_, own, mut child) in started {
            if child.wait()?.success() {
                done.push(own);
            }
        }
        let found = common_text(&cluster)?;
        ensure!(done.iter().any(|own| found.contains(own)), "{done:?} succeeded; {found}");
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
    // The daemon appends a comment.
    let found = common_text(&cluster)?;
    ensure!(found.starts_with(&text(1, "")), "the configuration has changed: {found}");
    for node in cluster.nodes() {
        let kept = fs::read_to_string(node.config().with_extension("conf.old"))?;
        ensure!(kept.contains("edited"), "{kept}");
        expect_words(&node.log(), &["/cluster/rm/@edited", "raise its config_version above 1"])?;
    }
    Ok(())
}

/// All nodes were down, and two of them got different changes.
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
    let lost = usize::from(found.contains(changes[0]));
    let node = cluster.node(lost + 1)?;
    let kept = fs::read_to_string(node.config().with_extension("conf.old"))?;
    ensure!(kept.contains(changes[lost]), "{kept}");
    expect_words(&node.log(), &["the former text is kept in", " is added"])
}

/// The state directory of a node is full, and its configuration is old.
#[test]
fn a_full_disk_keeps_no_node_out() -> Result<()> {
    let mut cluster = cluster()?;
    cluster.node_mut(3)?.stop(TIMEOUT)?;
    let node = cluster.node(1)?;
    node.configure_text(&text(2, "<rm/>"))?;
    node.tool_prints(&["version", "-r"])?;
    // A directory is in the place of the file.
    let next = cluster.node(3)?.state_dir().join("cluster.conf.next");
    fs::create_dir_all(next.join("full"))?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let version = cluster.node(3)?.status()?.config_version;
    ensure!(version == 2, "it has version {version}");
    // When there is space again, it is stored without a restart.
    let agreed = cluster.node(3)?.state_dir().join("cluster.conf");
    fs::remove_file(&agreed)?;
    fs::create_dir_all(agreed.join("full"))?;
    cluster.node(1)?.configure_text(&text(3, "<rm/>"))?;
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
    // The same for the file that other programs read.
    let file = cluster.node(3)?.config();
    cluster.wait_until("a directory in its place", TIMEOUT, |_| {
        // The daemon may just write it.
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
