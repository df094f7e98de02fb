//! Nodes that cannot know how votes count do not act beside those that do.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    binaries,
    cluster::{Cluster, ids},
    conf::Conf,
    faults::Faults,
    timeout::TIMEOUT,
};
use std::{fs, thread::sleep, time::Duration};

const TOKEN_MS: u64 = 500;

fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(nodes).token(TOKEN_MS))?;
    cluster.start_all()?;
    cluster.wait_formed(&(1..=nodes).collect::<Vec<_>>(), TIMEOUT)?;
    Ok(cluster)
}

fn start(cluster: &mut Cluster, numbers: &[usize]) -> Result<()> {
    numbers.iter().try_for_each(|&number| cluster.node_mut(number)?.start())
}

fn partition(cluster: &mut Cluster, sides: &[&[usize]]) -> Result<()> {
    cluster.lab_mut().change(|faults| faults.partition(sides))
}

fn wait_for_view(cluster: &Cluster, numbers: &[usize]) -> Result<()> {
    cluster.wait_until("a view of these nodes", TIMEOUT, |cluster| {
        let view = cluster.node(numbers[0])?.status()?.view;
        Ok(view.is_some_and(|view| view.members == ids(numbers)))
    })?;
    Ok(())
}

/// These nodes form a view, which has no quorum for longer than any start waits.
fn expect_view_without_quorum(cluster: &Cluster, numbers: &[usize]) -> Result<()> {
    wait_for_view(cluster, numbers)?;
    for _ in 0..20 {
        let acts = cluster.node(numbers[0])?.status()?.quorum.quorate;
        ensure!(!acts, "{numbers:?} have quorum\n{}", cluster.log_tails());
        sleep(Duration::from_millis(TOKEN_MS / 5));
    }
    Ok(())
}

fn alarms(cluster: &Cluster, number: usize) -> Result<String> {
    Ok(cluster.node(number)?.status()?.raw["alarms"].to_string())
}

/// node 3 has never run, so 3, 4 and 5 are a majority by the file alone.
#[test]
fn new_nodes_do_not_found_a_second_cluster_with_the_file_of_the_first() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(5).token(TOKEN_MS))?;
    for number in [1, 2] {
        cluster.node(number)?.configure(&Conf::new(3).token(TOKEN_MS))?;
    }
    start(&mut cluster, &[1, 2])?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let first = cluster.node(1)?;
    for name in ["n4", "n5"] {
        let mut command = cluster.lab().command(1, first.program("ccs_tool"));
        command.env("CMAN_CONFIG", first.config()).env("CMAN_RUN_DIR", first.run_dir());
        let output = bounded(command.args(["addnode", name]), TIMEOUT)?;
        let printed = printed(&output);
        ensure!(output.status.success() && !printed.contains("is not the conf"), "{printed}");
    }
    for number in [3, 4, 5] {
        fs::copy(first.config(), cluster.node(number)?.config())?;
    }
    partition(&mut cluster, &[&[1, 2], &[3, 4, 5]])?;
    start(&mut cluster, &[3, 4, 5])?;
    expect_view_without_quorum(&cluster, &[3, 4, 5])?;
    expect_words(&alarms(&cluster, 4)?, &["has no vote"])?;

    cluster.lab_mut().change(Faults::heal)?;
    cluster.wait_formed(&[1, 2, 3, 4, 5], TIMEOUT)?;
    cluster.kill_together(&[1, 2])?;
    cluster.wait_formed(&[3, 4, 5], TIMEOUT)?;
    ensure!(!alarms(&cluster, 4)?.contains("has no vote"), "it was admitted");
    Ok(())
}

/// nodes 2 and 3 cannot read that they have given up their votes.
#[test]
fn a_state_of_a_later_release_is_kept_and_gives_no_vote() -> Result<()> {
    const LATER: &str = "# cman state, written by cmand\nversion 99\nchecksum 00000000\n";
    let mut cluster = formed(3)?;
    for number in [3, 2] {
        cluster.node(number)?.tool_prints(&["leave", "remove"])?;
        cluster.node_mut(number)?.wait_exit(TIMEOUT)?;
        fs::write(cluster.node(number)?.state_dir().join("state"), LATER)?;
    }
    cluster.wait_formed(&[1], TIMEOUT)?;
    partition(&mut cluster, &[&[1], &[2, 3]])?;
    // The second start finds a state that it can read.
    for _ in 0..2 {
        start(&mut cluster, &[2, 3])?;
        expect_view_without_quorum(&cluster, &[2, 3])?;
        expect_words(&alarms(&cluster, 2)?, &["has no vote", "certainly off"])?;
        cluster.kill_together(&[2, 3])?;
    }
    let node = cluster.node(2)?;
    ensure!(fs::read_to_string(node.state_dir().join("state.unreadable"))? == LATER);
    expect_words(&node.log(), &["format 99 of a later release", ".unreadable"])?;

    // The operator knows better.
    cluster.kill_together(&[1])?;
    start(&mut cluster, &[2, 3])?;
    wait_for_view(&cluster, &[2, 3])?;
    cluster.node(2)?.tool_prints(&["expected", "-e", "2"])?;
    cluster.wait_formed(&[2, 3], TIMEOUT).map(drop)
}

/// the start with another file has replaced the state that knew of the removal.
#[test]
fn a_start_in_another_cluster_does_not_bring_back_a_vote() -> Result<()> {
    let mut cluster = formed(3)?;
    let ours = Conf::new(3).token(TOKEN_MS);
    for number in [3, 2] {
        let node = cluster.node_mut(number)?;
        node.tool_prints(&["leave", "remove"])?;
        node.wait_exit(TIMEOUT)?;
        node.configure(&Conf { cluster: "beta".into(), ..ours.clone() })?;
        node.start()?;
        wait_for_view(&cluster, &[number])?;
        cluster.node_mut(number)?.stop(TIMEOUT)?;
        cluster.node(number)?.configure(&ours)?;
    }
    partition(&mut cluster, &[&[1], &[2, 3]])?;
    // A request that lowers nothing declares nothing.
    cluster.node_mut(2)?.arguments.extend(["--expected-votes".into(), "3".into()]);
    start(&mut cluster, &[2, 3])?;
    expect_view_without_quorum(&cluster, &[2, 3])
}

/// the files that founded the cluster are still in force.
#[test]
fn reinstalled_nodes_do_not_found_their_cluster_again() -> Result<()> {
    let mut cluster = formed(3)?;
    for number in [3, 2] {
        let node = cluster.node_mut(number)?;
        node.tool_prints(&["leave", "remove"])?;
        node.wait_exit(TIMEOUT)?;
        fs::remove_dir_all(node.state_dir())?;
    }
    partition(&mut cluster, &[&[1], &[2, 3]])?;
    start(&mut cluster, &[2, 3])?;
    expect_view_without_quorum(&cluster, &[2, 3])
}

///
#[test]
fn a_declaration_is_an_alarm_and_ends_with_the_daemon_that_made_it() -> Result<()> {
    let mut cluster = formed(3)?;
    cluster.kill_together(&[2, 3])?;
    wait_for_view(&cluster, &[1])?;
    cluster.node(1)?.tool_prints(&["expected", "-e", "1"])?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    let declared = alarms(&cluster, 1)?;

    cluster.node_mut(1)?.stop(TIMEOUT)?;
    partition(&mut cluster, &[&[1], &[2, 3]])?;
    start(&mut cluster, &[2, 3])?;
    cluster.wait_formed(&[2, 3], TIMEOUT)?;
    start(&mut cluster, &[1])?;
    expect_view_without_quorum(&cluster, &[1])?;
    expect_words(&declared, &["declaration", "n2, n3"])?;

    // Its earlier vote counts again.
    cluster.kill_together(&[3])?;
    cluster.lab_mut().change(Faults::heal)?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    ensure!(!alarms(&cluster, 1)?.contains("declaration"), "it has ended");
    Ok(())
}
