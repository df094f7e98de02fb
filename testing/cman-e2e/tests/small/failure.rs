//! Tests how fast a cluster notices a failure.
//!
//! A dead machine is noticed after the *token*, the timeout for a silent member. All survivors must
//! then change their list of members exactly once, and keep quorum if they are a majority.
//! `failure::kill_once` measures this, and `check_all` compares the results with their limits. The
//! *coordinator* is the node that proposed the current list of members.

use anyhow::Result;
use cman_e2e::{
    cases::{Scale, WatchedCluster, failure, failure::Victims},
    cluster::now_ns,
    figure::check_all,
};

/// Kills these nodes in a cluster of three.
fn one_of_three(who: Victims) -> Result<()> {
    check_all(&failure::kill_once(&Scale::short(), 3, who)?)
}

/// If only the daemon dies, a small process on its machine tells the other nodes at once.
#[test]
fn a_killed_daemon_is_noticed_long_before_the_token() -> Result<()> {
    let scale = Scale { token_ms: Some(10_000), ..Scale::short() };
    let mut watched = WatchedCluster::new(&scale, 3)?;
    for who in [Victims::Member, Victims::Coordinator] {
        let killed = who.choose(&watched)?;
        let others = watched.others(&killed);
        let since = now_ns();
        for &number in &killed {
            watched.cluster.node_mut(number)?.kill_daemon()?;
        }
        watched.watch.wait_view(&others, &others, since, scale.tokens(0.5))?;
        watched.restore(&killed)?;
    }
    Ok(())
}

#[test]
fn a_member_of_three() -> Result<()> {
    one_of_three(Victims::Member)
}

#[test]
fn the_coordinator_of_three() -> Result<()> {
    one_of_three(Victims::Coordinator)
}

/// The successor is the node that would become the next coordinator. The one survivor has no
/// quorum.
#[test]
fn coordinator_and_successor_of_three() -> Result<()> {
    one_of_three(Victims::CoordinatorAndSuccessor)
}

#[test]
fn the_coordinator_of_five_with_the_shortest_token() -> Result<()> {
    let scale = Scale { token_ms: Some(200), ..Scale::short() };
    check_all(&failure::kill_once(&scale, 5, Victims::Coordinator)?)
}
