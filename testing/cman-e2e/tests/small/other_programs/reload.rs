//! Tests how tools for corosync, such as pcs, change the configuration of a cman cluster.
//!
//! The daemon can keep a `corosync.conf` that mirrors its configuration. Such a tool edits that
//! file or replaces the key file, and then runs `corosync-cfgtool -R` to ask for a reload.

use anyhow::{Result, ensure};
use cman_e2e::{attempt::printed, binaries, cluster::Cluster, conf::Conf, lab::Lab};
use std::{fs, path::PathBuf, process::Output};

use super::{BOUND, tools::on_cman};

/// The `corosync.conf` of a node.
fn path(cluster: &Cluster, number: usize) -> Result<PathBuf> {
    Ok(cluster.node(number)?.state_dir().with_file_name("corosync.conf"))
}

/// Replaces a piece of the file on node 1, as pcs does, and asks for a reload.
fn change(cluster: &Cluster, old: &str, new: &str) -> Result<Output> {
    let path = path(cluster, 1)?;
    let text = fs::read_to_string(&path)?;
    ensure!(text.contains(old), "{text}");
    fs::write(&path, text.replacen(old, new, 1))?;
    Ok(on_cman(cluster, "corosync-cfgtool")?.arg("-R").output()?)
}

/// Returns why the last reload has failed, from corosync's map of keys and values. Later releases
/// of `corosync-cfgtool -R` read this entry, and fail if it exists.
fn reload_error(cluster: &Cluster) -> Result<String> {
    let key = ["-g", "config.reload_error_message"];
    Ok(printed(&on_cman(cluster, "corosync-cmapctl")?.args(key).output()?))
}

/// Starts two nodes that keep a `corosync.conf`. A third machine is ready, but is not yet
/// configured as a node.
fn pair() -> Result<Cluster> {
    let conf = Conf::new(2);
    let mut cluster = Cluster::in_lab(Lab::new(3)?, &conf.to_xml(), &binaries::programs()?)?;
    for number in 1..=3 {
        let path = path(&cluster, number)?.display().to_string();
        cluster.node_mut(number)?.arguments = vec!["--corosync-conf".to_owned(), path];
    }
    cluster.node_mut(1)?.start()?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], BOUND)?;
    Ok(cluster)
}

#[test]
fn a_node_is_added_by_corosync_conf() -> Result<()> {
    let mut cluster = pair()?;

    // A setting that cman does not support is refused, with the reason.
    let refused = change(&cluster, "    token: ", "    consensus: 9000\n    token: ")?;
    let reason = "totem.consensus is not needed: it follows from the token";
    ensure!(printed(&refused).contains(reason), "{}", printed(&refused));
    ensure!(reload_error(&cluster)?.contains(reason), "{}", reload_error(&cluster)?);

    // A new node is accepted, and that clears the error.
    let name = Lab::name(3);
    let node = format!(
        "nodelist {{\n    node {{\n        ring0_addr: {name}\n        nodeid: 3\n    }}\n"
    );
    let added = change(&cluster, "nodelist {\n", &node)?;
    ensure!(added.status.success(), "{}", printed(&added));
    ensure!(reload_error(&cluster)?.contains("CS_ERR_NOT_EXIST"), "{}", reload_error(&cluster)?);

    // A tool sends the file to the new node, which has no other configuration.
    fs::copy(path(&cluster, 1)?, path(&cluster, 3)?)?;
    fs::remove_file(cluster.node(3)?.config())?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], BOUND)?;
    Ok(())
}

/// Writes the key file of both nodes, as pcs does, and asks node 1 for a reload.
fn send_key(cluster: &Cluster, key: &[u8]) -> Result<Output> {
    for number in [1, 2] {
        fs::write(cluster.node(number)?.keyfile(), key)?;
    }
    Ok(on_cman(cluster, "corosync-cfgtool")?.arg("-R").output()?)
}

fn restart(cluster: &mut Cluster, number: usize) -> Result<()> {
    cluster.node_mut(number)?.stop(BOUND)?;
    cluster.node_mut(number)?.start()?;
    cluster.wait_formed(&[1, 2], BOUND).map(drop)
}

#[test]
fn a_key_of_a_tool_comes_into_force() -> Result<()> {
    let mut cluster = pair()?;
    // A playbook sends the same file at each run, so sending it again must work too. A key of
    // corosync consists of raw bytes.
    for _ in 0..2 {
        let sent = send_key(&cluster, &[0x80; 160])?;
        ensure!(sent.status.success(), "{}", printed(&sent));

        // The daemon rewrites the file in its own format, with the first 32 bytes as the key.
        let in_force = fs::read_to_string(cluster.node(1)?.keyfile())?;
        ensure!(in_force.starts_with(&format!("cman-key-1 {} ", "80".repeat(32))), "{in_force}");
        // The restart shows that the key file of node 2 fits the key in use.
        restart(&mut cluster, 2)?;
    }
    Ok(())
}

#[test]
fn a_refused_key_is_replaced_by_the_one_in_use() -> Result<()> {
    let mut cluster = pair()?;
    let keyfile = cluster.node(1)?.keyfile();
    let in_use = fs::read(&keyfile)?;
    cluster.node_mut(2)?.stop(BOUND)?;

    // The first key is refused because node 2 is absent, and the second because it is malformed.
    let absent = format!("{} is not", Lab::name(2));
    for (key, reason) in [([0x80; 160], &*absent), ([b'a'; 160], "not a cman key file")] {
        let sent = send_key(&cluster, &key)?;
        ensure!(!sent.status.success() && printed(&sent).contains(reason), "{}", printed(&sent));
        ensure!(fs::read(&keyfile)? == in_use, "the key file is not restored");
    }

    // With the restored key, both nodes can start again.
    cluster.node(1)?.give_key(cluster.node(2)?)?;
    cluster.node_mut(2)?.start()?;
    restart(&mut cluster, 1)
}
