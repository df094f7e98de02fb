//! Checks that the first use of a lock raises the cluster's feature level (CF-10).
//!
//! The *feature level* in the configuration says which features the cluster may use, and locks need
//! level 2. It can be raised only while all nodes are present, because each must support it.

use super::{Background, NOT_OBTAINED, cman, ends_with, formed, run, succeeds};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, printed},
    timeout::TIMEOUT,
};

/// With `--try`, a job does not wait for its lock. The winner keeps the lock for 8 s, so that a
/// slower node cannot get it afterwards.
#[test]
fn three_nodes_raise_the_level_at_once_and_one_runs_the_job() -> Result<()> {
    let cluster = formed(3)?;
    let start = |node| {
        Background::start(&cluster, run(&cluster, node, "job --try --hold-for 8", "echo ran")?)
    };
    let mut all = [start(1)?, start(2)?, start(3)?];

    let ended = all.iter_mut().map(|job| Ok(job.end(&cluster)?.code()));
    let mut statuses = ended.collect::<Result<Vec<_>>>()?;
    statuses.sort_unstable();
    let outputs = all.map(|job| job.output()).concat();
    ensure!(
        statuses == [Some(0), Some(NOT_OBTAINED), Some(NOT_OBTAINED)],
        "{statuses:?}: {outputs}"
    );
    expect_words(&outputs, &["The feature level rises to 2"])?;
    ensure!(cluster.node(2)?.status()?.config_version == 2, "it was raised more than once");
    Ok(())
}

#[test]
fn an_absent_node_is_named_and_nothing_changes() -> Result<()> {
    let mut cluster = formed(3)?;
    cluster.node_mut(3)?.stop(TIMEOUT)?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;

    for mut command in [run(&cluster, 1, "job", "echo ran")?, cman(&cluster, 1, "config level 2")?]
    {
        let output = ends_with(&mut command, EXIT_ERROR)?;
        ensure!(output.stdout.is_empty(), "{}", printed(&output));
        expect_words(&printed(&output), &["feature level 2", "n3"])?;
    }

    ensure!(succeeds(&mut cman(&cluster, 1, "config level")?)? == "1\n");
    ensure!(cluster.node(2)?.status()?.config_version == 1);
    ends_with(&mut cman(&cluster, 1, "config level 999")?, EXIT_ERROR).map(drop)
}
