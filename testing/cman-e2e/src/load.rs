//! Runs the load generator `cman_bench` on the nodes of a test cluster.
//!
//! `cman_bench` joins a process group through the daemon of its node, sends or receives messages,
//! and prints its results as JSON.

use crate::{
    command::system_path,
    node::Node,
    poll::{self, Interval},
};
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::{
    process::{Child, Command, Stdio},
    time::Duration,
};

/// The output of `cman_bench`.
#[derive(Clone, Deserialize, Debug)]
pub struct Load {
    /// Messages that it sent.
    pub sent: Option<u64>,
    /// Messages that it received.
    pub delivered: u64,
    /// Messages per second.
    pub per_second: f64,
    /// Equal at all members that received the same messages in the same order.
    pub order_hash: String,
    /// Changes of the group's membership that it saw, including the one that started the run.
    pub changes: u64,
    /// The median latency, in microseconds.
    pub p50_us: Option<f64>,
    /// The 99th percentile of the latency, in microseconds.
    pub p99_us: Option<f64>,
}

/// A running `cman_bench`. It is killed when this is dropped.
#[derive(Debug)]
pub struct Running {
    node: usize,
    arguments: String,
    process: Option<Child>,
}

/// Starts `cman_bench` as a client of the daemon of `node`. The `arguments` are separated by
/// spaces.
pub fn start(node: &Node, arguments: &str) -> Result<Running> {
    let program = node.program("cman_bench");
    let process = Command::new(&program)
        .env_clear()
        .env("PATH", system_path())
        .arg("--run-dir")
        .arg(node.run_dir())
        .args(arguments.split(' '))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {}", program.display()))?;
    Ok(Running { node: node.number(), arguments: arguments.to_owned(), process: Some(process) })
}

impl Running {
    /// The process.
    #[must_use]
    pub fn process(&self) -> Option<&Child> {
        self.process.as_ref()
    }

    /// Kills it, to simulate a crash.
    pub fn kill(mut self) -> Result<()> {
        let mut process = self.process.take().context("it has ended")?;
        process.kill()?;
        process.wait()?;
        Ok(())
    }

    /// Waits for it to exit, and returns its results. Fails if that takes longer than `bound`.
    pub fn finish(mut self, bound: Duration) -> Result<Load> {
        let mut process = self.process.take().context("it has ended")?;
        // Its output fits into the buffer of a pipe, so it can exit before that is read.
        let exit = poll::until_some(bound, Interval::fixed_ms(5), || Ok(process.try_wait()?))?;
        let timed_out = exit.is_none();
        if timed_out {
            process.kill()?;
        }

        let output = process.wait_with_output()?;
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        let Self { node, arguments, .. } = &self;
        ensure!(
            !timed_out,
            "node {node}: `cman_bench {arguments}` has not ended within {bound:?}: {printed}"
        );
        ensure!(output.status.success(), "node {node}: `cman_bench {arguments}` failed: {printed}");
        serde_json::from_slice(&output.stdout).context("cman_bench printed something else")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ended = process.kill();
            let _ended = process.wait();
        }
    }
}

/// Sends messages from `sender`, and checks that the `others` receive exactly those. Returns the
/// results of all, with the sender's first.
///
/// All programs get `arguments`, and the sender gets `sender_arguments` in addition.
pub fn send_and_receive(
    sender: &Node,
    others: &[&Node],
    arguments: &str,
    sender_arguments: &str,
) -> Result<Vec<Load>> {
    let receive = |node: &&Node| start(node, &format!("receive {arguments}"));
    let receivers: Vec<_> = others.iter().map(receive).collect::<Result<_>>()?;
    let sent = start(sender, &format!("send {arguments} {sender_arguments}"))?
        .finish(Duration::from_secs(60))?;

    let mut loads = vec![sent.clone()];
    for receiver in receivers {
        let load = receiver.finish(Duration::from_secs(10))?;
        ensure!(load.order_hash == sent.order_hash, "{load:?} of {sent:?}");
        loads.push(load);
    }
    Ok(loads)
}

/// Waits for all programs to exit, and fails unless they received the same messages in the same
/// order.
pub fn finish_alike(running: Vec<Running>, bound: Duration) -> Result<Vec<Load>> {
    let loads: Vec<_> = running.into_iter().map(|one| one.finish(bound)).collect::<Result<_>>()?;
    let alike = loads.windows(2).all(|two| match two {
        [one, other] => one.order_hash == other.order_hash,
        _ => true,
    });
    ensure!(alike, "not the same history: {loads:?}");
    Ok(loads)
}
