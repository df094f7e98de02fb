//! Tests a node that loses quorum because another member falls silent.
//!
//! The silence may be a short outage, and a membership without that member would have no quorum
//! anyway. So the node reports the loss of quorum at once, but waits for 29 s before it removes the
//! member (R-260). The tests check that the wait spares programs a change of membership, and that
//! it delays nothing urgent.

use crate::run::{formed, succeeds};
use anyhow::{Result, bail, ensure};
use cman_client::{
    groups::{GroupName, Groups, Incoming},
    ipc::GroupEvent,
    locks::{Lock, LockName},
};
use cman_e2e::{
    attempt::expect_words, cases::WatchedCluster, cluster::now_ns, conf::Conf, timeout::TIMEOUT,
};
use std::time::{Duration, Instant};

/// Whatever finishes within this time has not sat out the wait of 29 s.
const WITHOUT_WAIT: Duration = Duration::from_secs(20);

/// Starts three nodes and kills the third, so that quorum depends on both of the others.
fn two_of_three() -> Result<WatchedCluster> {
    let mut watched = WatchedCluster::of(&Conf::new(3))?;
    watched.cluster.node_mut(3)?.kill()?;
    watched.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    Ok(watched)
}

/// Connects a client to a node, and lets it join a process group.
fn join(watched: &WatchedCluster, node: usize, group: &GroupName) -> Result<Groups> {
    let mut member = Groups::open(&watched.cluster.node(node)?.run_dir(), "member")?;
    member.join(group)?;
    Ok(member)
}

/// Freezes the daemon of n2, and waits until n1 shows it as silent.
fn pause_second(watched: &WatchedCluster) -> Result<()> {
    watched.cluster.node(2)?.pause()?;
    let shown = watched.cluster.wait_until("n2 is shown as silent", TIMEOUT, |cluster| {
        let status = cluster.node(1)?.cman_command().arg("status").output()?;
        let words = ["n2    silent", "1 of 3 votes"];
        expect_words(&String::from_utf8(status.stdout)?, &words).map(|()| true)
    });
    shown.map(drop)
}

/// Reads the events of a member up to the next message, and counts the changes of its group.
fn changes_before_message(member: &mut Groups) -> Result<usize> {
    let mut changes = 0;
    loop {
        match member.receive(Some(TIMEOUT))? {
            Some(Incoming::Group(GroupEvent::Message(_))) => return Ok(changes),
            Some(_) => changes += 1,
            None => bail!("no message has come"),
        }
    }
}

#[test]
fn programs_lose_quorum_but_no_member_and_no_message() -> Result<()> {
    let watched = two_of_three()?;
    let group = GroupName::new(b"dlm:controld")?;
    let mut members = [join(&watched, 1, &group)?, join(&watched, 2, &group)?];

    // A first message lets the members read past the events of their joins.
    let safe = false;
    members[0].send(&group, b"before", safe)?;
    for member in &mut members {
        changes_before_message(member)?;
    }

    // n1 loses quorum, and sends a message. Once n2 resumes, both receive it, with no change before
    // it.
    let since = now_ns();
    pause_second(&watched)?;
    watched.watch.wait_inquorate(&[1], since, TIMEOUT)?;
    members[0].send(&group, b"meanwhile", safe)?;
    members[0].flush()?;

    watched.cluster.node(2)?.resume()?;
    for member in &mut members {
        ensure!(changes_before_message(member)? == 0, "the group has changed");
    }
    watched.cluster.wait_formed(&[1, 2], TIMEOUT).map(drop)
}

#[test]
fn commands_of_the_operator_do_not_wait() -> Result<()> {
    for command in ["node confirm-off n2 n3", "quorum expect 1", "fence confirm --force n2", "stop"]
    {
        let watched = two_of_three()?;
        pause_second(&watched)?;
        let began = Instant::now();
        succeeds(watched.cluster.node(1)?.cman_command().arg("--yes").args(command.split(' ')))?;
        ensure!(began.elapsed() < WITHOUT_WAIT, "`{command}` has waited");
    }
    Ok(())
}

#[test]
fn config_explain_does_not_count_a_silent_member() -> Result<()> {
    let watched = two_of_three()?;
    pause_second(&watched)?;
    let mut command = watched.cluster.node(1)?.cman_command();
    let output = command.args(["config", "explain", "--json"]).output()?;
    let fields = [r#""losses_survived":null"#, r#""members":[1]"#];
    expect_words(&String::from_utf8(output.stdout)?, &fields)
}

/// If Pacemaker's controller runs, the daemon installs the new *view* (list of members) without the
/// wait. It recognises the controller by the process group `crmd`.
#[test]
fn pacemaker_gets_its_view_at_once() -> Result<()> {
    let watched = two_of_three()?;
    let _controller = join(&watched, 1, &GroupName::new(b"crmd\0")?)?;
    let since = now_ns();
    watched.cluster.node(2)?.pause()?;
    watched.watch.wait_view(&[1], &[1], since, WITHOUT_WAIT).map(drop)
}

/// n1 is cut off, and has lost its lock. Releasing it must not hang until the wait is over (LK-07).
#[test]
fn the_release_of_a_lost_lock_does_not_wait() -> Result<()> {
    let mut cluster = formed(3)?;
    let lock = Lock::acquire(&cluster.node(1)?.run_dir(), &LockName::new("job")?)?;
    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    cluster.wait_formed(&[2, 3], TIMEOUT)?;
    Ok(lock.release()?)
}
