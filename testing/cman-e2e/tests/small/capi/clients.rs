//! Many clients, crashed ones, and ones that do not read.

use super::*;
use anyhow::{Context, ensure};
use cman_e2e::poll::{self, Interval};
use rustix::process::{Signal, kill_process};
use std::thread::sleep;

/// Messages of 1492 bytes that are more than may wait for a client (PT-14).
const FLOOD: &str = "50000";

/// Threads that are cancelled or end in callbacks, small stacks, the library twice in one process.
#[test]
fn programs_may_cancel_their_threads() -> Result<()> {
    let cluster = formed(1)?;
    for program in ["ends", "small_stacks", "both"] {
        at_first(&cluster, Watched::No, program, &[])?;
    }
    Ok(())
}

#[test]
fn a_thousand_handles_are_open_at_once() -> Result<()> {
    at_first(&formed(1)?, Watched::No, "many", &["handles", "1000"])
}

#[test]
fn many_dispatches_take_no_memory() -> Result<()> {
    at_first(&formed(1)?, Watched::No, "many", &["dispatches", "200000"])
}

/// A killed client leaves nothing behind: its ports and names are available at once.
#[test]
fn a_killed_client_leaves_nothing_behind() -> Result<()> {
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let chat = Program::compile(&cluster, "examples/chat", Watched::No)?;
    let waits = Program::compile(&cluster, "tests/barriers", Watched::No)?;
    for round in 0..20_u64 {
        let mut talker = chat.start(node, &[])?;
        let mut waiter = waits.start(node, &["left", "2"])?;
        // At any point: before it has connected, in the middle, and long after.
        if round >= 15 {
            waiter.wait_for("registered")?;
            talker.type_in("hello\n")?;
            talker.wait_for("n1: hello")?;
        } else {
            sleep(Duration::from_millis(round));
        }
        for running in [&talker, &waiter] {
            kill_process(running.pid().context("no such process")?, Signal::KILL)?;
        }
        drop((talker, waiter));
        let is_clean = || Ok(status_of(node)? == (1, vec![0]));
        ensure!(
            poll::until(BOUND, Interval::fixed_ms(20), is_clean)?,
            "left behind: {:?}",
            status_of(node)?
        );
    }
    // The barrier of a crashed client can be created again, for another number of nodes.
    let made = waits.succeeds(node, &["left", "1"], BOUND)?;
    ensure!(made.ends_with("0 \n"), "the barrier: {made}");
    Ok(())
}

/// The number of clients that the daemon counts, with this one, and the bound ports.
fn status_of(node: &cman_e2e::node::Node) -> Result<(u64, Vec<u64>)> {
    let status = node.tool_prints(&["status", "--json"])?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    let ports = status["ports_bound"].as_array().context("no ports")?;
    let ports = ports.iter().filter_map(serde_json::Value::as_u64).collect();
    Ok((status["active_subsystems"].as_u64().context("no clients")?, ports))
}

/// A client that does not read is disconnected, and no other client is affected.
#[test]
fn a_deaf_client_is_cut_off_alone() -> Result<()> {
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let deaf = Program::compile(&cluster, "tests/deaf", Watched::No)?;
    let mut deaf = deaf.start(node, &["200"])?;
    deaf.wait_for("ready")?;
    let flood = Program::compile(&cluster, "tests/flood", Watched::No)?;
    flood.succeeds(node, &["200", FLOOD], BOUND)?;
    at_first(&cluster, Watched::No, "data", &[])?;
    kill_process(deaf.pid().context("no such process")?, Signal::CONT)?;
    deaf.finish(BOUND).map(drop)
}
