//! Tests the messages, ports and barriers of `libcman` with C programs that run on several nodes at
//! once. The programs are in `capi/libcman/tests`.

use super::*;
use anyhow::ensure;

/// Runs the same program on all nodes at once. Returns the output of each.
fn on_all(cluster: &Cluster, program: &str, arguments: &[&str]) -> Result<Vec<String>> {
    let program = Program::compile(cluster, &format!("tests/{program}"), Watched::No)?;
    let started: Result<Vec<_>> =
        cluster.nodes().map(|node| program.start(node, arguments)).collect();
    started?.into_iter().map(|running| running.finish(BOUND)).collect()
}

/// Checks that all programs printed the same, which shows that they received one order of messages.
fn expect_same_output(printed: &[String]) -> Result<()> {
    let same = printed.windows(2).all(|pair| pair[0] == pair[1]);
    ensure!(same && printed.iter().all(|text| !text.is_empty()), "not in one order: {printed:?}");
    Ok(())
}

/// The arguments of `peers` are the number of nodes, and how many messages each one sends.
#[test]
fn messages_come_in_one_order_everywhere() -> Result<()> {
    expect_same_output(&on_all(&formed(3)?, "peers", &["3", "2000"])?)
}

#[test]
fn messages_come_in_one_order_over_bad_paths() -> Result<()> {
    let mut cluster = formed(3)?;
    let loss_percent = 5.0;
    cluster.lab_mut().loss_all(loss_percent)?;
    expect_same_output(&on_all(&cluster, "peers", &["3", "500"])?)
}

/// A client that has bound a message port is told when other nodes bind or release it. The loss of
/// a whole node causes no such event.
#[test]
fn events_of_ports_reach_their_binders() -> Result<()> {
    let mut cluster = formed(3)?;
    let ports = Program::compile(&cluster, "tests/ports", Watched::No)?;
    let mut watching = ports.start(cluster.node(1)?, &["watch"])?;
    watching.wait_for("ready")?;
    let mut binding = Vec::new();
    for number in [2, 3] {
        let mut running = ports.start(cluster.node(number)?, &["bind"])?;
        running.wait_for("ready")?;
        watching.wait_for(&format!("opened {number}"))?;
        binding.push(running);
    }

    binding.remove(0).finish(BOUND)?;
    watching.wait_for("closed 2")?;

    cluster.kill_together(&[3])?;
    cluster.wait_formed(&[1, 2], Duration::from_secs(20))?;
    let mut again = ports.start(cluster.node(2)?, &["bind"])?;
    again.wait_for("ready")?;
    // An empty pattern matches the next line, so this shows that there was no event for node 3.
    let next = watching.wait_for("")?;
    ensure!(next == "opened 2\n", "{next}");

    // A killed client releases its port, too.
    drop(again);
    watching.wait_for("closed 2")?;
    Ok(())
}

#[test]
fn all_nodes_pass_a_barrier_when_the_last_has_come() -> Result<()> {
    let mut cluster = formed(3)?;
    // The program waits at the named barrier for three nodes, and prints the result, 0 for success.
    let printed = on_all(&cluster, "barriers", &["all", "3"])?;
    ensure!(printed.iter().all(|text| text == "registered\n0 \n"), "{printed:?}");

    // If a node is lost before it arrives, the wait of the others returns a special value, 3.
    let program = Program::compile(&cluster, "tests/barriers", Watched::No)?;
    let mut waiting = Vec::new();
    for number in [1, 2] {
        let mut running = program.start(cluster.node(number)?, &["lost", "3"])?;
        running.wait_for("registered")?;
        waiting.push(running);
    }
    cluster.kill_together(&[3])?;
    for running in waiting {
        let printed = running.finish(BOUND)?;
        ensure!(printed == "3 \n", "{printed:?}");
    }
    Ok(())
}
