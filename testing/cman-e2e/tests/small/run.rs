//! Tests `cman run` and `cman lock` with real daemons. This file has the helpers that the tests
//! share.
//!
//! `cman run NAME -- COMMAND` takes the cluster-wide lock `NAME`, and runs the command, which is
//! called a *job*, while it holds the lock. If the lock is lost, the job is ended before another
//! node can get it.

mod command;
mod control_group;
mod drain;
mod exclusion;
mod mutex_helper;
mod options;
mod terminal;

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{bounded, printed},
    binaries,
    cases::Scale,
    cluster::Cluster,
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::{
    fs::{self, File},
    io::Write,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Output, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
};

/// The exit status of `cman run` if it has not got the lock.
const NOT_OBTAINED: i32 = 75;
/// The exit status of `cman run` if it has lost the lock while the job was running.
const LOST: i32 = 76;

/// Starts a cluster, and waits until all its nodes are members.
pub(crate) fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Scale::short().conf(nodes))?;
    cluster.start_all()?;
    cluster.wait_formed(&(1..=nodes).collect::<Vec<_>>(), TIMEOUT)?;
    Ok(cluster)
}

/// Returns a `cman` command for a node, which runs in the test's directory. `words` are split at
/// spaces.
pub(crate) fn cman(cluster: &Cluster, node: usize, words: &str) -> Result<Command> {
    let mut command = cluster.node(node)?.cman_command();
    command.args(words.split_whitespace()).current_dir(cluster.lab().directory());
    Ok(command)
}

/// Returns a `cman run` command for a shell script. `options` include the name of the lock.
fn run(cluster: &Cluster, node: usize, options: &str, script: &str) -> Result<Command> {
    let mut command = cman(cluster, node, &format!("run {options} -- sh -c"))?;
    command.arg(script);
    Ok(command)
}

/// Runs a command, which must exit with this status.
fn ends_with(command: &mut Command, status: i32) -> Result<Output> {
    let output = bounded(command, TIMEOUT)?;
    ensure!(output.status.code() == Some(status), "{}: {}", output.status, printed(&output));
    Ok(output)
}

/// Runs a command, which must succeed, and returns its standard output.
pub(crate) fn succeeds(command: &mut Command) -> Result<String> {
    Ok(String::from_utf8(ends_with(command, 0)?.stdout)?)
}

/// Returns the lock requests of holders and waiters, as `cman lock list --json` shows them on a
/// node.
pub(crate) fn requests(cluster: &Cluster, node: usize) -> Result<Vec<Value>> {
    let list: Value =
        serde_json::from_str(&succeeds(&mut cman(cluster, node, "lock list --json")?)?)?;
    list["requests"].as_array().cloned().context("no requests")
}

fn wait_for_requests(cluster: &Cluster, count: usize) -> Result<()> {
    let are_listed = |cluster: &Cluster| Ok(requests(cluster, 1)?.len() == count);
    cluster.wait_until(&format!("{count} requests are listed"), TIMEOUT, are_listed).map(drop)
}

/// A program that runs in the background, with its standard output and error in one file. It is
/// killed when this is dropped.
struct Background {
    child: Child,
    file: PathBuf,
}

impl Background {
    fn start(cluster: &Cluster, mut command: Command) -> Result<Self> {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("output-{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let file = cluster.lab().directory().join(name);
        let output = File::options().create(true).append(true).open(&file)?;
        command.stdin(Stdio::piped()).stdout(output.try_clone()?).stderr(output);
        Ok(Self { child: command.spawn()?, file })
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.file).unwrap_or_default()).into_owned()
    }

    fn wait_for(&self, cluster: &Cluster, text: &str) -> Result<()> {
        let waited = cluster.wait_until(text, TIMEOUT, |_| Ok(self.output().contains(text)));
        waited.map(drop).with_context(|| format!("it has printed: {}", self.output()))
    }

    fn type_in(&mut self, text: &str) -> Result<()> {
        Ok(self.child.stdin.as_mut().context("no input")?.write_all(text.as_bytes())?)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Returns the newest child of the program. For `cman run`, that is the supervisor, which is
    /// the parent of the job.
    fn supervisor(&self) -> Result<Pid> {
        let pid = self.child.id();
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
        Pid::from_raw(children.split_whitespace().last().context("no child")?.parse()?)
            .context("no child")
    }

    /// Waits until the program has exited.
    fn end(&mut self, cluster: &Cluster) -> Result<ExitStatus> {
        cluster
            .wait_until("the program ends", TIMEOUT, |_| Ok(self.child.try_wait()?.is_some()))?;
        Ok(self.child.wait()?)
    }

    fn ends_with(&mut self, cluster: &Cluster, status: i32) -> Result<()> {
        let ended = self.end(cluster)?;
        ensure!(ended.code() == Some(status), "{ended}: {}", self.output());
        Ok(())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ended = (self.child.kill(), self.child.wait());
    }
}
