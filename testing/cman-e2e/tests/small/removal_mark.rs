//! Tests the marker file with which a daemon tells `cman-services`, the program that runs the
//! node's services, that its node has been removed from the cluster.
//!
//! The daemon creates the file in its run directory before it exits. It must not do so if it exits
//! for any other reason, and the next daemon must delete the file.

use crate::run::{cman, formed, succeeds};
use anyhow::{Result, ensure};
use cman_client::ipc::paths::REMOVED_FILE;
use cman_e2e::{cluster::Cluster, timeout::TIMEOUT};

/// Waits until the daemon of a node has exited, and returns whether the marker file exists.
fn ends_with_mark(cluster: &mut Cluster, node: usize) -> Result<bool> {
    cluster.node_mut(node)?.wait_exit(TIMEOUT)?;
    Ok(cluster.node(node)?.run_dir().join(REMOVED_FILE).exists())
}

#[test]
fn only_a_removed_node_has_the_mark() -> Result<()> {
    let mut cluster = formed(5)?;
    succeeds(&mut cman(&cluster, 1, "node remove n5 --yes")?)?;
    ensure!(ends_with_mark(&mut cluster, 5)?, "after its removal");
    cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;

    // `cman_tool kill` ends the daemon of n4, but leaves n4 in the configuration. If n4 is removed
    // later, it learns so at its next start.
    cluster.node(1)?.tool_prints(&["kill", "-n", "n4"])?;
    ensure!(!ends_with_mark(&mut cluster, 4)?, "after a kill");
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    succeeds(&mut cman(&cluster, 1, "node remove n4 --yes")?)?;
    cluster.node_mut(4)?.start()?;
    ensure!(ends_with_mark(&mut cluster, 4)?, "after a removal in its absence");

    // A file from an earlier daemon does not survive a start.
    cluster.node_mut(3)?.kill()?;
    std::fs::write(cluster.node(3)?.run_dir().join(REMOVED_FILE), "")?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    cluster.node(3)?.tool_prints(&["leave"])?;
    ensure!(!ends_with_mark(&mut cluster, 3)?, "after a start and a stop");
    Ok(())
}
