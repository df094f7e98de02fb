//! Tools change the cluster by `corosync.conf`.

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

#[test]
fn a_node_is_added_by_corosync_conf() -> Result<()> {
    let conf = Conf::new(2);
    let mut cluster = Cluster::in_lab(Lab::new(3)?, &conf.to_xml(), &binaries::programs()?)?;
    for number in 1..=3 {
        let path = path(&cluster, number)?.display().to_string();
        cluster.node_mut(number)?.arguments = vec!["--corosync-conf".to_owned(), path];
    }
    cluster.node_mut(1)?.start()?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], BOUND)?;
    let refused = change(&cluster, "    token: ", "    consensus: 9000\n    token: ")?;
    let reason = "totem.consensus is not needed: it follows from the token";
    ensure!(printed(&refused).contains(reason), "{}", printed(&refused));
    let name = Lab::name(3);
    let node = format!(
        "nodelist {{\n    node {{\n        ring0_addr: {name}\n        nodeid: 3\n    }}\n"
    );
    let added = change(&cluster, "nodelist {\n", &node)?;
    ensure!(added.status.success(), "{}", printed(&added));
    // A tool sends the file to the new node, which has no other configuration.
    fs::copy(path(&cluster, 1)?, path(&cluster, 3)?)?;
    fs::remove_file(cluster.node(3)?.config())?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], BOUND)?;
    Ok(())
}
