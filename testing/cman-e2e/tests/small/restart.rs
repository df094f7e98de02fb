//! Tests restarts of daemons: one after the other, all at once, and with the state file of an older
//! release.
//!
//! Two numbers must keep growing across restarts. The *epoch* numbers the *views*, which are the
//! successive memberships of the cluster. The *incarnation* numbers the starts of one daemon.

use anyhow::{Result, ensure};
use cman_e2e::{
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::now_ns,
    watch::Changes,
};
use std::{fs, time::Duration};

/// How long a daemon may take to stop, or a cluster to form.
const RESTART_TIME_MAX: Duration = Duration::from_secs(10);

#[test]
fn rolling_restart_keeps_quorum() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    for number in 1..=3 {
        let others = watched.others(&[number]);
        let since = now_ns();
        watched.cluster.node_mut(number)?.stop(RESTART_TIME_MAX)?;
        watched.restore(&[number])?;

        // The others see one view for the departure and one for the return, and never lose quorum.
        let changes = watched.watch.most_changes(&others, since)?;
        ensure!(changes == Changes { views: 2, quorum: 0 }, "node {number} restarted: {changes:?}");
    }
    Ok(())
}

#[test]
fn the_epoch_grows_across_a_power_cut_of_all_nodes() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let epoch = |watched: &WatchedCluster| -> Result<Option<u64>> {
        Ok(watched.cluster.node(1)?.status()?.view.map(|view| view.epoch))
    };
    let before = epoch(&watched)?;

    let all = watched.all.clone();
    watched.cluster.kill_together(&all)?;
    watched.restore(&all)?;
    ensure!(epoch(&watched)? > before, "the epoch went from {before:?} to {:?}", epoch(&watched)?);
    Ok(())
}

/// A state file of the first release. Its numbers are so high that a daemon can have got them only
/// from this file, and not from the clock.
const STATE_OF_FIRST_RELEASE: &str = "# cman state, written by cmand
version 1
epoch_ceiling 4000000000
incarnation 1999999999999
removed no
raised 0
checksum c342ea16
";

#[test]
fn the_state_of_the_first_release_is_taken_over() -> Result<()> {
    let mut cluster = binaries::cluster(&Scale::short().conf(3))?;
    for node in cluster.nodes() {
        fs::write(node.state_dir().join("state"), STATE_OF_FIRST_RELEASE)?;
    }

    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], RESTART_TIME_MAX)?;

    let status = cluster.node(1)?.status()?;
    // The incarnation is one above the stored one, and the epoch is above the stored ceiling.
    let incarnation = status.raw["incarnation"].as_u64();
    ensure!(incarnation == Some(2_000_000_000_000), "it has incarnation {incarnation:?}");
    let epoch = status.view.map(|view| view.epoch);
    ensure!(epoch > Some(4_000_000_000), "the view has epoch {epoch:?}");
    Ok(())
}
