//! Tests ordered group messages under faults.
//!
//! A test client on each node joins one process group, sends all the time, and records what it
//! receives. A *session* is the record of one connection of such a client. `check` compares the
//! sessions: all clients must receive each message once and in the same order, unless they were
//! told of a loss.

use anyhow::{Context, Result, ensure};
use cman_client::groups::Reason;
use cman_e2e::{
    binaries,
    cases::{Scale, one_bad_path, soak},
    cluster::Cluster,
    conf::Conf,
    figure::check_all,
    load::start,
    ordered::{Load, Members, Session, check},
};
use std::{env, thread::sleep, time::Duration};

/// How long the cluster and the group may take to come together after a fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// How soon the death of a process must be reported. It takes milliseconds on an idle machine.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(2);
/// The seed of the clients' random numbers.
const SEED: u64 = 0;
/// Small messages from all members, all the time.
const LOAD: Load = Load { rate: 100, size: Some(64) };

fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(nodes).token(1000))?;
    cluster.start_all()?;
    let all: Vec<_> = (1..=nodes).collect();
    cluster.wait_formed(&all, RECOVERY_TIMEOUT)?;
    Ok(cluster)
}

/// Returns the reasons for which other members left, and those for which they joined, as seen by
/// the session on `node` that was never disconnected.
fn reasons_on(sessions: &[Session], node: u32) -> Result<(Vec<Reason>, Vec<Reason>)> {
    let mut lasting = sessions.iter().filter(|session| session.ended.is_none());
    let session = lasting.find(|session| session.me.node.get() == node).context("nobody lasted")?;
    let left = session.left().map(|(_, reason)| reason).collect();
    Ok((left, session.joined().map(|(_, reason)| reason).collect()))
}

#[test]
fn group_reports_dead_members_with_the_reason() -> Result<()> {
    let mut cluster = formed(3)?;
    let members = Members::start(&cluster, LOAD, SEED, RECOVERY_TIMEOUT)?;

    // A fourth process joins the group, and is killed.
    let arguments = "receive --group ordered --count 1000000 --members 4";
    let killed = start(cluster.node(2)?, arguments)?;
    cluster.wait_until("four in the group", RECOVERY_TIMEOUT, |_| {
        Ok(members.on(1)?.group_size() == 4)
    })?;
    killed.kill()?;
    let noticed = members.wait_together(&cluster, RECOVERY_TIMEOUT)?;
    ensure!(noticed < NOTICE_TIMEOUT, "the death of a process was reported after {noticed:?}");

    // The daemon of node 3 is killed, and restarted.
    cluster.node_mut(3)?.kill()?;
    cluster.wait_until("two in the group", RECOVERY_TIMEOUT, |_| {
        Ok(members.on(1)?.group_size() == 2)
    })?;
    cluster.node_mut(3)?.start()?;
    members.wait_together(&cluster, RECOVERY_TIMEOUT)?;

    let sessions = members.settle(&cluster, RECOVERY_TIMEOUT)?;
    check(&sessions)?;
    let (left, _) = reasons_on(&sessions, 1)?;
    ensure!(left == [Reason::ProcessDown, Reason::NodeDown], "{left:?}");
    ensure!(reasons_on(&sessions, 2)?.0 == left, "node 2 saw something else");
    Ok(())
}

#[test]
fn both_sides_of_a_partition_merge_their_groups() -> Result<()> {
    let mut cluster = formed(3)?;
    let members = Members::start(&cluster, LOAD, SEED, RECOVERY_TIMEOUT)?;

    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    cluster.remove_silent(&[1], RECOVERY_TIMEOUT)?;
    cluster.wait_until("two groups", RECOVERY_TIMEOUT, |_| {
        Ok(members.on(1)?.group_size() == 1 && members.on(2)?.group_size() == 2)
    })?;
    sleep(Duration::from_secs(1));

    cluster.lab_mut().heal()?;
    members.wait_together(&cluster, RECOVERY_TIMEOUT)?;

    // Each client has seen the members of the other side leave and return. `others` is their
    // number.
    let sessions = members.settle(&cluster, RECOVERY_TIMEOUT)?;
    ensure!(sessions.len() == 3, "a member was disconnected: {} sessions", sessions.len());
    check(&sessions)?;
    for (node, others) in [(1, 2), (2, 1), (3, 1)] {
        let (left, joined) = reasons_on(&sessions, node)?;
        ensure!(left == vec![Reason::NodeDown; others], "node {node} saw {left:?}");
        let came = joined.iter().filter(|reason| **reason == Reason::NodeUp).count();
        ensure!(came == others, "node {node} saw {joined:?}");
    }
    Ok(())
}

/// Two members cannot reach each other directly, so the others have to relay their messages.
#[test]
fn one_bad_path_does_not_stop_the_work() -> Result<()> {
    // No node may lose its quorum here, so the timeout for a silent member has to outlast a pause
    // of the virtual machine that runs the test.
    let scale = Scale { token_ms: Some(3000), fault: Duration::from_secs(8), ..Scale::short() };
    let figures = one_bad_path::one_bad_path(&scale)?;

    // The measured delays may exceed their limits by this factor. That allows for a busy machine,
    // but not for messages that wait for seconds until the path is repaired.
    let generosity = 20.0;
    figures.iter().try_for_each(|figure| figure.check(generosity))
}

/// Injects random faults. `CMAN_SOAK_SEED=7` chooses other faults, and `CMAN_SOAK_SECONDS=600` a
/// longer run.
#[test]
fn everything_breaks_and_nothing_is_lost() -> Result<()> {
    let number = |name: &str, otherwise: u64| {
        env::var(name).map_or(Ok(otherwise), |text| text.parse().with_context(|| name.to_owned()))
    };
    let seed = number("CMAN_SOAK_SEED", 1)?;
    let seconds = number("CMAN_SOAK_SECONDS", 25)?;

    let length = Duration::from_secs(seconds);
    let figures = soak::soak(&Scale::short(), seed, length).with_context(|| {
        format!(
            "seed {seed}; again with\nCMAN_SOAK_SEED={seed} CMAN_SOAK_SECONDS={seconds} \
             cargo test -p cman-e2e --test small everything_breaks"
        )
    })?;
    check_all(&figures)
}
