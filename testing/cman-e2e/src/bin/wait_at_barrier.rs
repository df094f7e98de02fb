//! A client that waits at a barrier of the daemon. It is a process of its own, so that a test can
//! kill it while it waits.
//!
//! `wait_at_barrier RUN_DIR NAME NODES` registers the barrier for that number of nodes, and prints
//! `waiting`. It prints `passed` when all of them have arrived.

use anyhow::{Context, Result, bail};
use cman_client::{
    Socket,
    ipc::{ClassicRequest, Request},
    split_connection::RequestConnection,
};
use cman_types::BarrierName;
use std::path::Path;

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [run_dir, name, nodes] = arguments.as_slice() else {
        bail!("usage: wait_at_barrier RUN_DIR NAME NODES");
    };
    let name = BarrierName::new(name.as_bytes())?;
    let nodes = nodes.parse().context("NODES is no number")?;

    let connection =
        RequestConnection::open(Path::new(run_dir), Socket::Public, "wait_at_barrier")?;
    let register = ClassicRequest::BarrierRegister { name: name.clone(), flags: 0, nodes };
    connection.request(Request::Classic(register))?;
    println!("waiting");

    connection.request(Request::Classic(ClassicRequest::BarrierWait { name }))?;
    println!("passed");
    Ok(())
}
