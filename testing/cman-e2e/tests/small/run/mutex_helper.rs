//! Tests `cman lock ctdb`, the helper through which Samba's CTDB takes a cluster-wide lock.
//!
//! The helper prints one character, and keeps running for as long as it holds the lock.
//! `other_programs::ctdb` tests it with CTDB itself.

use super::{Background, cman, command::script, ends_with, formed, wait_for_requests};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, printed},
    timeout::TIMEOUT,
};
use rustix::process::Signal;

// The answers of the helper.
const HELD: &str = "0";
const BUSY: &[u8] = b"1";
const ERROR: &[u8] = b"3";

#[test]
fn it_answers_with_one_character_and_ends_with_its_parent_or_its_lock() -> Result<()> {
    let mut cluster = formed(3)?;
    let failed_attempt_on_n2 = |cluster: &_| -> Result<_> {
        Ok(ends_with(&mut cman(cluster, 2, "lock ctdb")?, EXIT_ERROR)?.stdout)
    };

    // A second helper finds the lock busy. The first releases it when its parent dies.
    let parent = Background::start(&cluster, script(&cluster, "cman lock ctdb & wait")?)?;
    parent.wait_for(&cluster, HELD)?;
    ensure!(failed_attempt_on_n2(&cluster)? == BUSY);
    drop(parent);
    wait_for_requests(&cluster, 0)?;

    // CTDB releases the lock by sending SIGTERM.
    let mut holder = Background::start(&cluster, cman(&cluster, 3, "lock ctdb")?)?;
    holder.wait_for(&cluster, HELD)?;
    holder.signal(Signal::TERM)?;
    holder.ends_with(&cluster, 0)?;
    ensure!(holder.output() == HELD, "{}", holder.output());

    // Without its daemon, a helper loses the lock, and a new one reports an error.
    let mut holder = Background::start(&cluster, cman(&cluster, 2, "lock ctdb")?)?;
    holder.wait_for(&cluster, HELD)?;
    cluster.node_mut(2)?.kill_daemon()?;
    holder.ends_with(&cluster, EXIT_ERROR)?;
    ensure!(failed_attempt_on_n2(&cluster)? == ERROR);

    // On a node without quorum, the lock counts as busy.
    cluster.node_mut(3)?.kill()?;
    cluster.wait_until("n1 has no quorum", TIMEOUT, |cluster| {
        Ok(!cluster.node(1)?.status()?.quorum.quorate)
    })?;
    let alone = ends_with(&mut cman(&cluster, 1, "lock ctdb")?, EXIT_ERROR)?;
    ensure!(alone.stdout == BUSY && printed(&alone).contains("no quorum"), "{}", printed(&alone));
    Ok(())
}
