//! The protocol of `cman lock ctdb`. `other_programs` runs it with CTDB.

use super::{Background, cman, command::script, ends_with, wait_for_requests, with_locks};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::printed, timeout::TIMEOUT};
use rustix::process::Signal;

#[test]
fn it_answers_with_one_character_and_ends_with_its_parent_or_its_lock() -> Result<()> {
    let mut cluster = with_locks(3)?;
    let answer = |cluster: &_| -> Result<_> {
        Ok(ends_with(&mut cman(cluster, 2, "lock ctdb")?, 1)?.stdout)
    };
    let parent = Background::start(&cluster, script(&cluster, "cman lock ctdb & wait")?)?;
    parent.wait_for(&cluster, "0")?;
    ensure!(answer(&cluster)? == b"1");
    drop(parent);
    wait_for_requests(&cluster, 0)?;

    let mut holder = Background::start(&cluster, cman(&cluster, 3, "lock ctdb")?)?;
    holder.wait_for(&cluster, "0")?;
    holder.signal(Signal::TERM)?;
    holder.ends_with(&cluster, 0)?;
    ensure!(holder.output() == "0", "{}", holder.output());

    let mut holder = Background::start(&cluster, cman(&cluster, 2, "lock ctdb")?)?;
    holder.wait_for(&cluster, "0")?;
    cluster.node_mut(2)?.kill_daemon()?;
    holder.ends_with(&cluster, 1)?;
    ensure!(answer(&cluster)? == b"3");

    cluster.node_mut(3)?.kill()?;
    cluster
        .wait_until("n1 has no quorum", TIMEOUT, |it| Ok(!it.node(1)?.status()?.quorum.quorate))?;
    let alone = ends_with(&mut cman(&cluster, 1, "lock ctdb")?, 1)?;
    ensure!(alone.stdout == b"1" && printed(&alone).contains("no quorum"), "{}", printed(&alone));
    Ok(())
}
