//! All processes of a holder have ended before its successor starts (LK-03, LK-04, LK-07).
//!
//! The nodes of a lab have no control groups, so these jobs get a PID namespace.

use super::{Background, LOST, cman, run, succeeds, wait_for_requests, with_locks};
use anyhow::{Context, Result, ensure};
use cman_e2e::{attempt::expect_words, cluster::Cluster, timeout::TIMEOUT};
use rustix::process::{Signal, kill_process};
use std::os::unix::process::ExitStatusExt;

/// Each of its processes ignores SIGTERM, and keeps a lock of this machine's kernel until it ends.
pub(super) const STUBBORN: &str = r#"
    exec 9>> witness
    flock --nonblock 9 || echo OVERLAP
    trap '' TERM
    setsid sh -c 'setsid sleep 120 &'
    echo "token $CMAN_LOCK_TOKEN started"
    sleep 120"#;

fn token(holder: &Background) -> Result<u64> {
    let output = holder.output();
    let (_, rest) = output.split_once("token ").context("no token")?;
    Ok(rest.split(' ').next().unwrap_or_default().parse()?)
}

/// Node 1 holds and node 2 waits, until the fault. Returns the first holder.
fn passes_on(
    options: &str,
    fault: impl FnOnce(&mut Cluster, &Background) -> Result<()>,
) -> Result<(Cluster, Background)> {
    let mut cluster = with_locks(3)?;
    let first = Background::start(&cluster, run(&cluster, 1, options, STUBBORN)?)?;
    first.wait_for(&cluster, "started")?;
    let second = Background::start(&cluster, run(&cluster, 2, options, STUBBORN)?)?;
    wait_for_requests(&cluster, 2)?;
    ensure!(second.output().is_empty(), "{}", second.output());
    fault(&mut cluster, &first)?;
    second.wait_for(&cluster, "started")?;
    ensure!(!second.output().contains("OVERLAP"), "processes of the first holder were left");
    ensure!(token(&first)? < token(&second)?, "{}{}", first.output(), second.output());
    Ok((cluster, first))
}

fn is_lost(words: &str, fault: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
    let (cluster, mut first) = passes_on("job", |cluster, _| fault(cluster))?;
    first.ends_with(&cluster, LOST)?;
    expect_words(&first.output(), &[words])
}

fn is_killed(options: &str, fault: impl FnOnce(&Cluster, &Background) -> Result<()>) -> Result<()> {
    let (cluster, mut first) = passes_on(options, |cluster, first| fault(cluster, first))?;
    let ended = first.end(&cluster)?;
    ensure!(ended.signal() == Some(Signal::KILL.as_raw()), "{ended}: {}", first.output());
    Ok(())
}

fn freeze_with_supervisor(holder: &Background) -> Result<()> {
    kill_process(holder.supervisor()?, Signal::STOP)?;
    holder.signal(Signal::STOP)
}

#[test]
fn the_witness_shows_an_overlap() -> Result<()> {
    let cluster = with_locks(1)?;
    let first = Background::start(&cluster, run(&cluster, 1, "one", STUBBORN)?)?;
    first.wait_for(&cluster, "started")?;
    Background::start(&cluster, run(&cluster, 1, "other", STUBBORN)?)?.wait_for(&cluster, "OVERLAP")
}

#[test]
fn the_daemon_is_killed() -> Result<()> {
    is_lost("job was lost", |cluster| cluster.node_mut(1)?.kill_daemon())
}

#[test]
fn the_daemon_is_frozen() -> Result<()> {
    is_lost("job was lost", |cluster| cluster.node(1)?.pause())
}

#[test]
fn the_node_is_cut_off() -> Result<()> {
    is_lost("job was lost", |cluster| cluster.lab_mut().partition(&[&[1], &[2, 3]]))
}

#[test]
fn the_node_leaves() -> Result<()> {
    is_lost("job was handed over", |cluster| succeeds(&mut cman(cluster, 1, "stop")?).map(drop))
}

#[test]
fn the_keeper_is_killed() -> Result<()> {
    is_killed("job", |_, first| first.signal(Signal::KILL))
}

#[test]
fn the_keeper_is_frozen() -> Result<()> {
    is_killed("job", |_, first| first.signal(Signal::STOP))
}

#[test]
fn daemon_keeper_and_supervisor_are_frozen() -> Result<()> {
    is_killed("job", |cluster, first| freeze_with_supervisor(first).and(cluster.node(1)?.pause()))
}

#[test]
fn without_a_namespace_keeper_and_supervisor_are_frozen() -> Result<()> {
    is_killed("job --no-namespace", |_, first| freeze_with_supervisor(first))
}

#[test]
fn without_a_namespace_the_daemon_is_killed() -> Result<()> {
    let kill = |cluster: &mut Cluster, _: &Background| cluster.node_mut(1)?.kill_daemon();
    let (cluster, mut first) = passes_on("job --no-namespace", kill)?;
    first.ends_with(&cluster, LOST)
}

#[test]
fn the_supervisor_is_killed() -> Result<()> {
    let kill = |_: &mut Cluster, it: &Background| Ok(kill_process(it.supervisor()?, Signal::KILL)?);
    let (cluster, mut first) = passes_on("job", kill)?;
    first.ends_with(&cluster, 137)
}

#[test]
fn the_command_ends_before_its_children() -> Result<()> {
    let (cluster, mut first) = passes_on("job", |_, first| first.signal(Signal::USR1))?;
    first.ends_with(&cluster, 128 + Signal::USR1.as_raw())
}

#[test]
fn a_frozen_waiter_does_not_keep_the_lock() -> Result<()> {
    let cluster = with_locks(2)?;
    let mut holder = Background::start(&cluster, run(&cluster, 1, "job", "echo holds; read x")?)?;
    holder.wait_for(&cluster, "holds")?;
    let frozen = Background::start(&cluster, run(&cluster, 2, "job", "echo ran")?)?;
    wait_for_requests(&cluster, 2)?;
    frozen.signal(Signal::STOP)?;
    holder.type_in("\n")?;
    succeeds(&mut run(&cluster, 1, "job", "true")?)?;
    ensure!(frozen.output().is_empty(), "{}", frozen.output());
    Ok(())
}

/// LK-02
#[test]
fn tokens_grow_also_over_a_restart_of_all_nodes() -> Result<()> {
    let mut cluster = with_locks(3)?;
    let mut tokens = Vec::new();
    for is_last in [false, true] {
        for node in [1, 2, 3, 1] {
            let printed = succeeds(&mut run(&cluster, node, "job", "echo $CMAN_LOCK_TOKEN")?)?;
            tokens.push(printed.trim().parse::<u64>()?);
        }
        if !is_last {
            cluster.kill_together(&[1, 2, 3])?;
            cluster.start_all()?;
            cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
        }
    }
    tokens.push(1 << 53);
    ensure!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
    Ok(())
}
