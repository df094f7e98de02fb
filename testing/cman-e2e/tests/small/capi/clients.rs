//! Tests `libcman` and the daemon with demanding C clients: many handles at once, clients that are
//! killed, and clients that stop reading. The programs are in `capi/libcman/tests`.
//!
//! `at_first` compiles a program and runs it on node 1. `Watched::No` means without a sanitizer.

use super::*;
use anyhow::{Context, ensure};
use cman_e2e::poll::{self, Interval};
use rustix::process::{Signal, kill_process};
use std::thread::sleep;

/// A number of messages of 1492 bytes that exceeds the 64 MiB which the daemon queues for one
/// client (PT-14).
const FLOOD: &str = "50000";

/// The programs cancel threads or end them in callbacks, use small stacks, and load the library
/// twice in one process.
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
    let barriers = Program::compile(&cluster, "tests/barriers", Watched::No)?;

    for round in 0..20_u64 {
        let mut talker = chat.start(node, &[])?;
        // This client waits at the barrier `left` for two nodes, so it never passes.
        let mut waiter = barriers.start(node, &["left", "2"])?;
        // Early rounds kill the clients while they start. The last five wait until both are
        // connected.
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

        // Only the tool that asks is connected, and only message port 0, which is always bound, is
        // left.
        let is_clean = || Ok(clients_and_ports(node)? == (1, vec![0]));
        ensure!(
            poll::until(BOUND, Interval::fixed_ms(20), is_clean)?,
            "left behind: {:?}",
            clients_and_ports(node)?
        );
    }

    // The barrier of a crashed client can be created again, for another number of nodes.
    // The program ends by printing the result of its wait, where 0 means success.
    let made = barriers.succeeds(node, &["left", "1"], BOUND)?;
    ensure!(made.ends_with("0 \n"), "the barrier: {made}");
    Ok(())
}

/// Returns the daemon's number of clients, including the one that asks, and the bound message
/// ports.
fn clients_and_ports(node: &cman_e2e::node::Node) -> Result<(u64, Vec<u64>)> {
    let status = node.tool_prints(&["status", "--json"])?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    let ports = status["ports_bound"].as_array().context("no ports")?;
    let ports = ports.iter().filter_map(serde_json::Value::as_u64).collect();
    Ok((status["active_subsystems"].as_u64().context("no clients")?, ports))
}

/// The `deaf` program binds port 200 and reads nothing until it gets SIGCONT. It then checks that
/// it was disconnected. The `data` program checks that other clients are not affected.
#[test]
fn a_client_that_does_not_read_is_disconnected() -> Result<()> {
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let deaf = Program::compile(&cluster, "tests/deaf", Watched::No)?;
    let mut deaf = deaf.start(node, &["200"])?;
    deaf.wait_for("ready")?;

    let flood = Program::compile(&cluster, "tests/flood", Watched::No)?;
    flood.succeeds(node, &["200", FLOOD], BOUND)?;
    at_first(&cluster, Watched::No, "data", &[])?;
    kill_process(deaf.pid().context("no such process")?, Signal::CONT)?;
    deaf.finish(BOUND)?;
    Ok(())
}
