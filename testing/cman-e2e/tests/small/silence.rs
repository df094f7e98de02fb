//! One of three nodes is dead, and a second one falls silent: the last one waits for it (R-260).

use crate::run::{succeeds, with_locks};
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

/// Well below the wait of 29 s.
const WITHOUT_WAIT: Duration = Duration::from_secs(20);

fn two_of_three() -> Result<WatchedCluster> {
    let mut watched = WatchedCluster::of(&Conf::new(3))?;
    watched.cluster.node_mut(3)?.kill()?;
    watched.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    Ok(watched)
}

fn join(watched: &WatchedCluster, node: usize, group: &GroupName) -> Result<Groups> {
    let mut member = Groups::open(&watched.cluster.node(node)?.run_dir(), "member")?;
    member.join(group)?;
    Ok(member)
}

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
    let (watched, group) = (two_of_three()?, GroupName::new(b"dlm:controld")?);
    let mut members = [join(&watched, 1, &group)?, join(&watched, 2, &group)?];
    members[0].send(&group, b"before", false)?;
    members.iter_mut().try_for_each(|member| changes_before_message(member).map(drop))?;
    let since = now_ns();
    pause_second(&watched)?;
    watched.watch.wait_inquorate(&[1], since, TIMEOUT)?;
    members[0].send(&group, b"meanwhile", false)?;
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

#[test]
fn pacemaker_gets_its_view_at_once() -> Result<()> {
    let watched = two_of_three()?;
    let _controller = join(&watched, 1, &GroupName::new(b"crmd\0")?)?;
    let since = now_ns();
    watched.cluster.node(2)?.pause()?;
    watched.watch.wait_view(&[1], &[1], since, WITHOUT_WAIT).map(drop)
}

/// LK-07
#[test]
fn the_release_of_a_lost_lock_does_not_wait() -> Result<()> {
    let mut cluster = with_locks(3)?;
    let lock = Lock::acquire(&cluster.node(1)?.run_dir(), &LockName::new("job")?)?;
    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    cluster.wait_formed(&[2, 3], TIMEOUT)?;
    Ok(lock.release()?)
}
