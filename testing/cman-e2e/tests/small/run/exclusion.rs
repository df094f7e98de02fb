//! Checks that all processes of a job have ended before the next holder of its lock starts,
//! whatever fails (LK-03, LK-04, LK-07).
//!
//! A *job* is a command that `cman run` runs under a cluster-wide lock. The `cman run` process is
//! also called the *keeper*. Its child, the *supervisor*, is the parent of the job. The test nodes
//! have no control groups, so the jobs get a PID namespace.
//!
//! Most tests are named after the fault that they cause. All nodes share one kernel, so a file lock
//! reveals whether two jobs overlap.

use super::{Background, LOST, cman, formed, run, succeeds, wait_for_requests};
use anyhow::{Context, Result, ensure};
use cman_e2e::{attempt::expect_words, cluster::Cluster, timeout::TIMEOUT};
use rustix::process::{Signal, kill_process};
use std::os::unix::process::ExitStatusExt;

/// A job that is hard to end: it ignores SIGTERM, and detaches a process. All its processes share a
/// lock on the file `witness`. It prints `OVERLAP` if a process of another job still has that lock.
pub(super) const STUBBORN: &str = r#"
    exec 9>> witness
    flock --nonblock 9 || echo OVERLAP
    trap '' TERM
    setsid sh -c 'setsid sleep 120 &'
    echo "token $CMAN_LOCK_TOKEN started"
    sleep 120"#;

/// Returns the *fencing token* that a job has printed, a number that comes with the lock. It must
/// be greater for each new holder.
fn token(holder: &Background) -> Result<u64> {
    let output = holder.output();
    let (_, rest) = output.split_once("token ").context("no token")?;
    Ok(rest.split(' ').next().unwrap_or_default().parse()?)
}

/// Lets node 1 run a job while node 2 waits for the lock, and causes the fault. The job of node 2
/// must then start without an overlap. `options` are the name of the lock and any options of `cman
/// run`. Returns the cluster, and the `cman run` of node 1.
fn expect_lock_passes_on(
    options: &str,
    fault: impl FnOnce(&mut Cluster, &Background) -> Result<()>,
) -> Result<(Cluster, Background)> {
    let mut cluster = formed(3)?;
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

/// Checks that the lock passes on, and that the first `cman run` reports the loss with these words.
fn expect_loss_reported(words: &str, fault: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
    let (cluster, mut first) = expect_lock_passes_on("job", |cluster, _| fault(cluster))?;
    first.ends_with(&cluster, LOST)?;
    expect_words(&first.output(), &[words])
}

/// Checks that the lock passes on, and that the first `cman run` has died of SIGKILL. A frozen one
/// is killed by a timer.
fn expect_keeper_killed(
    options: &str,
    fault: impl FnOnce(&Cluster, &Background) -> Result<()>,
) -> Result<()> {
    let (cluster, mut first) =
        expect_lock_passes_on(options, |cluster, first| fault(cluster, first))?;
    let ended = first.end(&cluster)?;
    ensure!(ended.signal() == Some(Signal::KILL.as_raw()), "{ended}: {}", first.output());
    Ok(())
}

fn freeze_with_supervisor(holder: &Background) -> Result<()> {
    kill_process(holder.supervisor()?, Signal::STOP)?;
    holder.signal(Signal::STOP)
}

/// Tests the detection itself, with two jobs whose different locks let them run at the same time.
#[test]
fn the_file_lock_detects_an_overlap() -> Result<()> {
    let cluster = formed(1)?;
    let first = Background::start(&cluster, run(&cluster, 1, "one", STUBBORN)?)?;
    first.wait_for(&cluster, "started")?;
    Background::start(&cluster, run(&cluster, 1, "other", STUBBORN)?)?.wait_for(&cluster, "OVERLAP")
}

#[test]
fn the_daemon_is_killed() -> Result<()> {
    expect_loss_reported("job was lost", |cluster| cluster.node_mut(1)?.kill_daemon())
}

#[test]
fn the_daemon_is_frozen() -> Result<()> {
    expect_loss_reported("job was lost", |cluster| cluster.node(1)?.pause())
}

#[test]
fn the_node_is_cut_off() -> Result<()> {
    expect_loss_reported("job was lost", |cluster| cluster.lab_mut().partition(&[&[1], &[2, 3]]))
}

#[test]
fn the_node_leaves() -> Result<()> {
    expect_loss_reported("job was handed over", |cluster| {
        succeeds(&mut cman(cluster, 1, "stop")?).map(drop)
    })
}

#[test]
fn the_keeper_is_killed() -> Result<()> {
    expect_keeper_killed("job", |_, first| first.signal(Signal::KILL))
}

#[test]
fn the_keeper_is_frozen() -> Result<()> {
    expect_keeper_killed("job", |_, first| first.signal(Signal::STOP))
}

#[test]
fn daemon_keeper_and_supervisor_are_frozen() -> Result<()> {
    expect_keeper_killed("job", |cluster, first| {
        freeze_with_supervisor(first).and(cluster.node(1)?.pause())
    })
}

#[test]
fn without_a_namespace_keeper_and_supervisor_are_frozen() -> Result<()> {
    expect_keeper_killed("job --no-namespace", |_, first| freeze_with_supervisor(first))
}

#[test]
fn without_a_namespace_the_daemon_is_killed() -> Result<()> {
    let kill = |cluster: &mut Cluster, _: &Background| cluster.node_mut(1)?.kill_daemon();
    let (cluster, mut first) = expect_lock_passes_on("job --no-namespace", kill)?;
    first.ends_with(&cluster, LOST)
}

#[test]
fn the_supervisor_is_killed() -> Result<()> {
    let kill = |_: &mut Cluster, holder: &Background| {
        Ok(kill_process(holder.supervisor()?, Signal::KILL)?)
    };
    let (cluster, mut first) = expect_lock_passes_on("job", kill)?;
    first.ends_with(&cluster, 128 + Signal::KILL.as_raw())
}

/// `cman run` forwards the signal, which kills the job's shell but not the shell's children.
#[test]
fn the_command_ends_before_its_children() -> Result<()> {
    let (cluster, mut first) = expect_lock_passes_on("job", |_, first| first.signal(Signal::USR1))?;
    first.ends_with(&cluster, 128 + Signal::USR1.as_raw())
}

#[test]
fn a_frozen_waiter_does_not_keep_the_lock() -> Result<()> {
    let cluster = formed(2)?;
    let mut holder = Background::start(&cluster, run(&cluster, 1, "job", "echo holds; read x")?)?;
    holder.wait_for(&cluster, "holds")?;
    let frozen = Background::start(&cluster, run(&cluster, 2, "job", "echo ran")?)?;
    wait_for_requests(&cluster, 2)?;

    // The holder ends while the next waiter is frozen. A later request must still get the lock.
    frozen.signal(Signal::STOP)?;
    holder.type_in("\n")?;
    succeeds(&mut run(&cluster, 1, "job", "true")?)?;
    ensure!(frozen.output().is_empty(), "{}", frozen.output());
    Ok(())
}

/// A resource can refuse a former holder only if fencing tokens never go back (LK-02).
#[test]
fn tokens_grow_also_over_a_restart_of_all_nodes() -> Result<()> {
    let mut cluster = formed(3)?;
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

    // All tokens must also be below 2^53, so that a JSON parser reads them exactly.
    tokens.push(1 << 53);
    ensure!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
    Ok(())
}
