//! Tests two dangers for locks, with real daemons: two holders that meet when partitions merge, and
//! a service that needs a long time to stop.
//!
//! A *keeper* is a program that holds the lock of a service and runs its systemd unit. Here the
//! tests request these locks themselves. A service's *stop time* is how long it may keep running
//! after its node has lost the lock.

use crate::run::{cman, formed, succeeds};
use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    Lock, LockSession, Socket,
    locks::{LockChange, LockKind, LockName, LockTerms, RequestId},
};
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    cluster::Cluster,
    timeout::TIMEOUT,
};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// Runs `cman`, and returns all that it prints, whether it succeeds or not.
pub(crate) fn answer(cluster: &Cluster, node: usize, words: &str) -> Result<String> {
    Ok(printed(&bounded(&mut cman(cluster, node, words)?, TIMEOUT)?))
}

/// Replaces a text in the configuration on node 1. Returns all that the command prints.
pub(crate) fn edit(cluster: &Cluster, old: &str, new: &str) -> Result<String> {
    let text = std::fs::read_to_string(cluster.node(1)?.config())?;
    ensure!(text.contains(old), "{text}");
    std::fs::write(cluster.lab().directory().join("next.conf"), text.replace(old, new))?;
    answer(cluster, 1, "config apply next.conf")
}

/// Adds the service `app` to a configuration without services. Unlike `cman service add`, this does
/// not wait for keepers.
pub(crate) fn configure_service(cluster: &Cluster, attributes: &str) -> Result<String> {
    let services = format!("<services><service name='app' {attributes}/></services></cluster>");
    edit(cluster, "</cluster>", &services)
}

/// Acquires the lock of the service `app` on a node, as its keeper would.
fn hold_unit(cluster: &Cluster, node: usize) -> Result<(LockSession, RequestId)> {
    let mut keeper = LockSession::open(&cluster.node(node)?.run_dir(), Socket::Admin, "test")?;
    let terms = LockTerms { kind: LockKind::Unit, ..LockTerms::new(LockName::of_service("app")?) };
    let id = keeper.request(terms)?;
    match keeper.next_event(Some(TIMEOUT))?.map(|event| event.change) {
        Some(LockChange::Granted(_)) => Ok((keeper, id)),
        other => bail!("no grant: {other:?}"),
    }
}

/// An operator can cause two quorums by wrongly declaring nodes off. When the two sides merge, only
/// the holder with the higher fencing token, the number that comes with each grant, keeps the lock
/// (LK-11).
#[test]
fn one_of_two_holders_loses_at_the_merge_and_all_nodes_warn() -> Result<()> {
    let mut cluster = formed(3)?;
    let name = LockName::new("job")?;
    let acquire = |cluster: &Cluster, node| {
        Lock::acquire_within(&cluster.node(node)?.run_dir(), &name, TIMEOUT)?.context("no grant")
    };

    // Node 1 continues alone, and takes the lock.
    cluster.kill_together(&[2, 3])?;
    let is_declared =
        |cluster: &_| Ok(succeeds(&mut cman(cluster, 1, "quorum expect 1 --yes")?).is_ok());
    cluster.wait_until("the others are declared off", TIMEOUT, is_declared)?;
    let first = acquire(&cluster, 1)?;

    // The others start again out of its reach, and take the lock too.
    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    for node in [2, 3] {
        cluster.node_mut(node)?.start()?;
    }
    cluster.wait_formed(&[2, 3], TIMEOUT)?;
    let second = acquire(&cluster, 2)?;
    ensure!(first.is_held() && second.is_held());

    cluster.lab_mut().heal()?;
    let text = "both held the lock job";
    for node in 1..=3 {
        cluster.wait_until(text, TIMEOUT, |cluster| {
            Ok(answer(cluster, node, "check")?.contains(text))
        })?;
        expect_words(&answer(&cluster, node, "status")?, &["DEGRADED", text])?;
        expect_words(&cluster.node(node)?.log(), &[text])?;
    }
    // With equal tokens, the holder on node 1 is expected to win.
    let is_first_better = first.token() >= second.token();
    ensure!((first.is_held(), second.is_held()) == (is_first_better, !is_first_better));
    Ok(())
}

/// After its holder is lost, a service may keep running for its stop time. The next holder must
/// wait that long, and no change of the configuration may shorten the wait (LK-12, LK-13).
#[test]
fn no_successor_and_no_change_cuts_a_stop_time_short() -> Result<()> {
    let mut cluster = formed(3)?;
    let added = configure_service(&cluster, "unit='app' fencing='off' stop_time='12'")?;
    expect_words(&added, &["is in force"])?;

    // While node 3 holds the lock, the stop time cannot be lowered.
    let _holder = hold_unit(&cluster, 3)?;
    expect_words(&edit(&cluster, "'12'", "'5'")?, &["run `cman service stop app` first"])?;

    // Node 3 is lost. During the stop time, neither the service nor the node can be removed.
    let began = Instant::now();
    cluster.node_mut(3)?.kill_daemon()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    for words in ["service remove app", "node remove n3 --yes"] {
        expect_words(&answer(&cluster, 1, words)?, &["may still run on n3; try again in"])?;
    }

    let (mut successor, id) = hold_unit(&cluster, 2)?;
    ensure!(began.elapsed() > Duration::from_secs(12), "after {:?}", began.elapsed());

    successor.release(id)?;
    let is_removed =
        |cluster: &_| Ok(succeeds(&mut cman(cluster, 1, "service remove app")?).is_ok());
    cluster.wait_until("the service is removed", TIMEOUT, is_removed)?;
    Ok(())
}

/// These outlast a limit of 100 s, so only `cargo xtask test --long` runs them.
mod long {
    use super::*;

    /// A daemon that is asked to leave revokes the lock of a service, and waits for its release.
    /// The leave is still clean if the keeper needs 110 s to stop the service (LK-09).
    #[test]
    fn a_node_leaves_in_order_after_a_slow_stop() -> Result<()> {
        let mut cluster = formed(3)?;
        let (mut keeper, id) = hold_unit(&cluster, 3)?;
        cluster.node(3)?.signal(Signal::TERM)?;
        let revocation = keeper.next_event(Some(TIMEOUT))?;
        ensure!(revocation.is_some_and(|event| event.change == LockChange::Revoked));

        let event = keeper.next_event(Some(Duration::from_secs(110)))?;
        ensure!(event.is_none(), "{event:?}");

        keeper.release(id)?;
        ensure!(cluster.node_mut(3)?.wait_exit(TIMEOUT)?.success());
        ensure!(!cluster.node(3)?.log().contains("counts as lost"), "{}", cluster.log_tails());
        Ok(())
    }
}
