//! Tests daemons that stall, for which the tests stop their process.
//!
//! A member that is silent for the token timeout is evicted. A shorter stall must have no effect.
//! After a longer one, the node must be evicted once, rejoin once, and never misinform its clients.
//! The scenarios in `cman_e2e::cases::stalls` return measurements, each with a limit.

use anyhow::{Result, ensure};
use cman_client::{
    Connection, Socket,
    ipc::{nodes::NodeState, status::State},
};
use cman_e2e::{
    cases::{Scale, WatchedCluster, stalls},
    conf::Conf,
    figure::check_all,
    timeout::TIMEOUT,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

// Which node stalls. The coordinator is the one that has proposed the current membership.
const ON_MEMBER: bool = false;
const ON_COORDINATOR: bool = true;

#[test]
fn a_stall_of_half_the_token_timeout_has_no_effect() -> Result<()> {
    // On a busy machine, the test resumes the daemon late. A long timeout leaves room for that.
    check_all(&stalls::short(&Scale { token_ms: Some(3000), ..Scale::short() })?)
}

#[test]
fn a_member_that_stalls_for_ten_seconds_is_evicted_and_rejoins() -> Result<()> {
    check_all(&stalls::long(&Scale::short(), ON_MEMBER)?)
}

#[test]
fn a_coordinator_that_stalls_for_ten_seconds_is_evicted_and_rejoins() -> Result<()> {
    check_all(&stalls::long(&Scale::short(), ON_COORDINATOR)?)
}

/// A node resumes after its eviction, and is cut off, so it searches for the others for a while.
/// Until it has a new view (membership), it must report the old one without quorum, and not an
/// empty one.
#[test]
fn resumed_node_reports_its_last_view_until_the_next() -> Result<()> {
    const TOKEN_MS: u64 = 1000;
    let mut watched = WatchedCluster::of(&Conf::new(3).token(TOKEN_MS))?;
    let paused = watched.ordinary()?.first().copied().unwrap_or(3);
    let others = watched.others(&[paused]);
    let node = watched.cluster.node(paused)?;
    let mut client = Connection::open(&node.run_dir(), Socket::Public, "watcher")?;
    let before = client.status()?.view.map(|view| view.epoch);

    node.pause()?;
    sleep(Duration::from_millis(TOKEN_MS * 3));
    watched.cluster.wait_formed(&others, TIMEOUT)?;
    watched.cluster.lab_mut().partition(&[&others, &[paused]])?;
    watched.cluster.node(paused)?.resume()?;

    // Poll the node until it has a new view, which has another epoch (number).
    let awake = Instant::now();
    let mut inquorate_answers = 0;
    loop {
        ensure!(awake.elapsed() < TIMEOUT, "there was no other view");
        let status = client.status()?;
        let nodes = client.nodes()?.nodes;
        if status.view.as_ref().is_some_and(|view| Some(view.epoch) != before) {
            break;
        }
        let members = nodes.iter().filter(|node| node.state == NodeState::Member).count();
        ensure!(status.state == State::Member && members > 0, "{status:?}, {nodes:?}");
        inquorate_answers += u32::from(!status.quorum.quorate);
    }
    ensure!(inquorate_answers > 0, "nobody saw it between the views");

    watched.cluster.lab_mut().heal()?;
    watched.cluster.wait_formed(&[1, 2, 3], TIMEOUT).map(drop)
}
