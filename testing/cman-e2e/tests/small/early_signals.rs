//! Tests that each long-running program ends on a SIGTERM that arrives while it is still installing
//! its signal handlers. When the daemon keeps failing, systemd stops the other units right after
//! their start, and would wait for minutes if one of them missed the signal.

use anyhow::{Context, Result, ensure};
use cman_e2e::{binaries, cluster::Cluster, conf::Conf, timeout::TIMEOUT};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    process::{Child, Command},
};

/// Whether the kernel has a handler for SIGTERM in a process.
fn catches_sigterm(process: &Child) -> Result<bool> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
    // `SigCgt` is a hexadecimal mask of the caught signals, in which bit 0 stands for signal 1.
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = u64::from_str_radix(caught.context("no SigCgt")?.trim(), 16)?;
    // The process is `strace` until it has executed the program.
    let is_strace = status.starts_with("Name:\tstrace\n");
    Ok(!is_strace && caught & (1 << (Signal::TERM.as_raw() - 1)) != 0)
}

/// Prepares a program of the node to run under `strace`, which delays it after each installation of
/// a signal handler.
fn slowed_down(cluster: &Cluster, program: &str) -> Result<Command> {
    let node = cluster.node(1)?;
    let mut command = cluster.lab().command(1, "strace");
    // With `-D`, the process that is started becomes the program, and not the tracer.
    command.args(["-D", "-o", "/dev/null", "-e", "trace=rt_sigaction"]);
    // The delay, in microseconds, is longer than the longest pause of `wait_until`, so the test can
    // send its signal before the program continues.
    command.args(["-e", "inject=rt_sigaction:delay_exit=300000"]).arg(node.program(program));
    command.env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
    command.env("CMAN_STATE_DIR", node.state_dir()).env("CMAN_KEYFILE", node.keyfile());
    Ok(command)
}

fn signal_early_and_wait(cluster: &Cluster, process: &mut Child) -> Result<()> {
    cluster.wait_until("ready to catch SIGTERM", TIMEOUT, |_| catches_sigterm(process))?;
    kill_process(Pid::from_child(process), Signal::TERM)?;
    cluster.wait_until("ended by one SIGTERM", TIMEOUT, |_| Ok(process.try_wait()?.is_some()))?;
    Ok(())
}

fn expect_end_after_one_signal(cluster: &Cluster, command: &mut Command) -> Result<()> {
    let mut process = command.spawn()?;
    let result = signal_early_and_wait(cluster, &mut process);
    process.kill()?;
    let status = process.wait()?;
    result?;
    ensure!(status.success(), "the program has ended with {status}");
    Ok(())
}

#[test]
fn the_daemon_ends() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let node = cluster.node(1)?;
    let mut command = slowed_down(&cluster, "cmand")?;
    command.args(["--foreground", "--name", "n1", "--config"]).arg(node.config());
    command.arg("--keyfile").arg(node.keyfile()).arg("--run-dir").arg(node.run_dir());
    command.arg("--state-dir").arg(node.state_dir());
    expect_end_after_one_signal(&cluster, &mut command)
}

/// The keeper, `cman-services`, is the program that runs the services of a node.
#[test]
fn the_keeper_ends() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let mut command = slowed_down(&cluster, "cman-services")?;
    command.arg("--guard-dir").arg(cluster.node(1)?.state_dir());
    expect_end_after_one_signal(&cluster, &mut command)
}

#[test]
fn automatic_fencing_ends() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let mut command = slowed_down(&cluster, "cman")?;
    command.args(["fence", "automatic"]);
    expect_end_after_one_signal(&cluster, &mut command)
}

/// The guard is the program that renews a machine's watchdog. The configuration has no `<guard>`,
/// so no real watchdog is opened.
#[test]
fn the_guard_ends() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let mut command = slowed_down(&cluster, "cman-guard")?;
    command.args(["--service", "--state-dir"]).arg(cluster.node(1)?.state_dir());
    expect_end_after_one_signal(&cluster, &mut command)
}
