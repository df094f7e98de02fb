//! A stopped daemon is evicted once and rejoins once, and never misinforms its clients.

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

#[test]
fn half_a_token_is_nothing() -> Result<()> {
    // On a busy machine the test resumes the daemon late. It has the other half token for that.
    check_all(&stalls::short(&Scale { token_ms: Some(3000), ..Scale::short() })?)
}

#[test]
fn a_member_sleeps_for_ten_seconds() -> Result<()> {
    check_all(&stalls::long(&Scale::short(), false)?)
}

#[test]
fn the_coordinator_sleeps_for_ten_seconds() -> Result<()> {
    check_all(&stalls::long(&Scale::short(), true)?)
}

/// No node receives its datagrams when it resumes, so it searches for the others for a while.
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
    let (awake, mut seen) = (Instant::now(), 0);
    loop {
        ensure!(awake.elapsed() < TIMEOUT, "there was no other view");
        let (status, nodes) = (client.status()?, client.nodes()?.nodes);
        if status.view.as_ref().is_some_and(|view| Some(view.epoch) != before) {
            break;
        }
        let members = nodes.iter().filter(|node| node.state == NodeState::Member).count();
        ensure!(status.state == State::Member && members > 0, "{status:?}, {nodes:?}");
        seen += u32::from(!status.quorum.quorate);
    }
    ensure!(seen > 0, "nobody saw it between the views");
    watched.cluster.lab_mut().heal()?;
    watched.cluster.wait_formed(&[1, 2, 3], TIMEOUT).map(drop)
}
