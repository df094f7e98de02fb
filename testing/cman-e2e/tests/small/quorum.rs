//! Tests which nodes have quorum: with two nodes, with a tie-breaker, with unequal votes, and after
//! nodes have given up their votes.
//!
//! The options `two_node`, `wait_for_all`, `auto_tie_breaker` and `last_man_standing` are those
//! that corosync's votequorum has too. A *view* is the list of members on which a group of nodes
//! has agreed. A node with quorum needs a *lease* from a majority, which expires unless it is
//! renewed.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::{Cluster, now_ns},
    conf::Conf,
    lab::Lab,
    timeout::TIMEOUT,
};
use std::{thread::sleep, time::Duration};

const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The *token timeout*, after which a silent member counts as dead. It is short here.
const TOKEN_MS: u64 = 500;

/// How long a test waits to be sure that a node does not get quorum.
const OBSERVATION_TIME: Duration = Duration::from_secs(4);

fn quorate(cluster: &Cluster, number: usize) -> Result<bool> {
    Ok(cluster.node(number)?.status()?.quorum.quorate)
}

fn flags(cluster: &Cluster, number: usize) -> Result<String> {
    Ok(cluster.node(number)?.status()?.raw["quorum"]["flags"].to_string())
}

/// Allows for the delay before a node that was recently lost may join again.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(90);

/// Waits until these nodes form a view, and checks that none of them has quorum a while later.
fn stay_inquorate(cluster: &Cluster, numbers: &[usize]) -> Result<()> {
    let members = cman_e2e::cluster::ids(numbers);
    cluster.wait_until(&format!("a view of {numbers:?}"), TIMEOUT, |cluster| {
        let view = cluster.node(numbers.first().copied().unwrap_or(1))?.status()?.view;
        Ok(view.is_some_and(|view| view.members == members))
    })?;
    sleep(OBSERVATION_TIME);
    for &number in numbers {
        ensure!(!quorate(cluster, number)?, "node {number} claims quorum\n{}", cluster.log_tails());
    }
    Ok(())
}

#[test]
fn one_of_two_goes_on_but_does_not_begin_alone() -> Result<()> {
    let mut conf = Conf::new(2).token(TOKEN_MS);
    "two_node=\"1\" expected_votes=\"1\"".clone_into(&mut conf.cman);
    let mut cluster = binaries::cluster(&conf)?;

    // `two_node` implies `wait_for_all`, so the first node has no quorum until it has met the
    // second.
    cluster.node_mut(1)?.start()?;
    cluster.wait_until("an answer", TIMEOUT, |cluster| Ok(cluster.node(1)?.status().is_ok()))?;
    stay_inquorate(&cluster, &[1])?;
    let reported = flags(&cluster, 1)?;
    ensure!(
        reported.contains("two_node") && reported.contains("wait_for_all"),
        "its flags are {reported}"
    );
    let words = ["no quorum yet", "wait_for_all", "votes: 1 of", "must not act"];
    expect_words(&cluster.node(1)?.log(), &words)?;

    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    ensure!(!flags(&cluster, 1)?.contains("wait_for_all"), "it waits for what has come");
    let text = cluster.node(1)?.tool_prints(&["status"])?;
    ensure!(text.contains("\nFlags: 2node \n"), "the status is\n{text}");

    // From now on, one node is enough.
    cluster.node_mut(2)?.kill()?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;

    // After a restart, a node has to wait for the other one again.
    cluster.kill_together(&[1, 2])?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_until("an answer", TIMEOUT, |cluster| Ok(cluster.node(2)?.status().is_ok()))?;
    stay_inquorate(&cluster, &[2])
}

/// The tie-breaker is node 1. Of two equal halves, only the one that contains it has quorum.
#[test]
fn half_goes_on_with_the_tie_breaker() -> Result<()> {
    let mut conf = Conf::new(4).token(TOKEN_MS);
    "auto_tie_breaker=\"1\"".clone_into(&mut conf.cman);
    let mut cluster = binaries::cluster(&conf)?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;

    cluster.kill_together(&[3, 4])?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let quorum = cluster.node(2)?.status()?.quorum;
    ensure!(quorum.votes == 2 && quorum.expected_votes == 4 && quorum.needed == 2, "{quorum:?}");
    let text = cluster.node(1)?.tool_prints(&["status"])?;
    ensure!(text.contains("\nFlags: AutoTieBreaker \n"), "the status is\n{text}");

    cluster.node_mut(3)?.start()?;
    cluster.node_mut(4)?.start()?;
    cluster.wait_formed(&[1, 2, 3, 4], REJOIN_TIMEOUT)?;
    cluster.kill_together(&[1, 2])?;
    stay_inquorate(&cluster, &[3, 4])
}

/// With `last_man_standing`, the votes of a dead node are no longer expected after a while, here 2
/// s. The last step, from two nodes to one, also needs the tie-breaker.
#[test]
fn last_man_standing_lowers_the_expected_votes_down_to_one_node() -> Result<()> {
    let mut conf = Conf::new(4).token(TOKEN_MS);
    "auto_tie_breaker=\"1\" last_man_standing=\"1\" last_man_standing_window=\"2000\""
        .clone_into(&mut conf.cman);
    let mut cluster = binaries::cluster(&conf)?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;

    for (victim, rest) in [(1, &[2, 3, 4][..]), (4, &[2, 3]), (3, &[2])] {
        cluster.node_mut(victim)?.kill()?;
        cluster.wait_formed(rest, TIMEOUT)?;
        let expected = u32::try_from(rest.len())?;
        cluster.wait_until(&format!("{expected} expected votes"), TIMEOUT, |cluster| {
            Ok(cluster.node(2)?.status()?.quorum.expected_votes == expected)
        })?;
    }

    for back in [1, 3, 4] {
        cluster.node_mut(back)?.start()?;
    }
    cluster.wait_formed(&[1, 2, 3, 4], REJOIN_TIMEOUT)?;
    let quorum = cluster.node(4)?.status()?.quorum;
    ensure!(quorum.expected_votes == 4, "{quorum:?}");
    Ok(())
}

/// A node that has just started must wait before it helps to renew leases, and with this long token
/// timeout it waits for seconds. Node 1 must keep quorum even when such nodes join and become the
/// majority.
#[test]
fn members_keep_quorum_whatever_joins() -> Result<()> {
    // The number of nodes also serves as the version, which must rise with each change.
    let conf = |nodes| Conf { version: nodes as u64, ..Conf::new(nodes).token(4000) };
    let mut cluster = Cluster::in_lab(Lab::new(4)?, &conf(1).to_xml(), &binaries::programs()?)?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], TIMEOUT)?;

    // The cluster grows to two nodes, and then to four.
    for (new, all) in [(&[2][..], &[1, 2][..]), (&[3, 4], &[1, 2, 3, 4])] {
        cluster.node(1)?.configure(&conf(all.len()))?;
        cluster.node(1)?.tool_prints(&["version", "-r"])?;
        for &node in new {
            cluster.node(node)?.configure(&conf(all.len()))?;
            cluster.node_mut(node)?.start()?;
        }
        cluster.wait_formed(all, TIMEOUT)?;
    }

    // Three nodes give up their votes, and return together.
    for leaver in [4, 3, 2] {
        cluster.node(leaver)?.tool_prints(&["leave", "remove"])?;
        cluster.node_mut(leaver)?.wait_exit(EXIT_TIMEOUT)?;
    }
    (2..=4).try_for_each(|node| cluster.node_mut(node)?.start())?;
    cluster.wait_formed(&[1, 2, 3, 4], TIMEOUT)?;
    let log = cluster.node(1)?.log();
    ensure!(!log.contains("quorum lost"), "node 1 lost quorum: {log}");
    Ok(())
}

/// With this token timeout a lease lasts for 45 s, so a cluster that forms within 40 s has not
/// waited for one to expire.
#[test]
fn nodes_that_start_together_wait_for_no_lease() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(60_000))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], Duration::from_secs(40)).map(drop)
}

#[test]
fn a_node_with_three_votes_outweighs_two_others() -> Result<()> {
    let mut conf = Conf::new(3).token(TOKEN_MS);
    // Node 1 gets three votes.
    conf.votes.push((1, 3));
    let mut cluster = binaries::cluster(&conf)?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let quorum = cluster.node(2)?.status()?.quorum;
    ensure!(quorum.votes == 5 && quorum.expected_votes == 5 && quorum.needed == 3, "{quorum:?}");

    cluster.kill_together(&[2, 3])?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    cluster.node_mut(2)?.start()?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], REJOIN_TIMEOUT)?;
    cluster.node_mut(1)?.kill()?;
    stay_inquorate(&cluster, &[2, 3])
}

#[test]
fn removed_nodes_have_no_quorum_without_the_others() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(TOKEN_MS))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;

    // With `leave remove`, a node gives up its vote, so that node 1 has quorum alone in the end.
    for (leaver, stayers) in [(3, &[1, 2][..]), (2, &[1])] {
        cluster.node(leaver)?.tool_prints(&["leave", "remove"])?;
        cluster.node_mut(leaver)?.wait_exit(EXIT_TIMEOUT)?;
        cluster.wait_formed(stayers, TIMEOUT)?;
        let expected = usize::try_from(cluster.node(1)?.status()?.quorum.expected_votes)?;
        ensure!(expected == stayers.len(), "{expected} votes expected of {stayers:?}");
    }

    // Nodes 2 and 3 are a majority by the configuration, but must not get quorum beside node 1.
    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    cluster.node_mut(2)?.start()?;
    cluster.node_mut(3)?.start()?;
    stay_inquorate(&cluster, &[2, 3])?;
    ensure!(quorate(&cluster, 1)?, "node 1 lost its quorum for nothing");

    cluster.lab_mut().heal()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let expected = cluster.node(1)?.status()?.quorum.expected_votes;
    ensure!(expected == 3, "{expected} votes expected of all three");
    Ok(())
}

#[test]
fn half_of_four_is_not_enough_for_either_side() -> Result<()> {
    let scale = Scale { token_ms: Some(TOKEN_MS), ..Scale::short() };
    let mut watched = WatchedCluster::new(&scale, 4)?;
    let since = now_ns();
    watched.cluster.lab_mut().partition(&[&[1, 2], &[3, 4]])?;
    watched.watch.wait_inquorate(&watched.all, since, TIMEOUT)?;
    for side in [[1, 2], [3, 4]] {
        // A side without quorum would keep its silent members for a while, so it is told to drop
        // them.
        watched.cluster.remove_silent(&side, TIMEOUT)?;
    }
    sleep(OBSERVATION_TIME);
    for number in 1..=4 {
        ensure!(!quorate(&watched.cluster, number)?, "node {number} of a half claims quorum");
    }

    let healing = now_ns();
    watched.cluster.lab_mut().heal()?;
    watched.watch.wait_formed(&watched.all, &watched.all, healing, TIMEOUT)?;
    Ok(())
}
