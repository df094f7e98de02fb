//! A program that is told to end while it installs its signal handlers does end. systemd stops
//! units right after their start when the daemon keeps failing, and would wait for minutes.

use anyhow::{Context, Result, ensure};
use cman_e2e::{binaries, cluster::Cluster, conf::Conf};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    process::{Child, Command},
    thread::sleep,
    time::{Duration, Instant},
};

const SOON: Duration = Duration::from_secs(20);

/// Whether the kernel has a handler for SIGTERM in a process.
fn catches_sigterm(process: &Child) -> Result<bool> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = u64::from_str_radix(caught.context("no SigCgt")?.trim(), 16)?;
    let is_strace = status.starts_with("Name:\tstrace\n");
    Ok(!is_strace && caught & (1 << (Signal::TERM.as_raw() - 1)) != 0)
}

fn wait_for(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + SOON;
    while !is_done()? {
        ensure!(Instant::now() < deadline, "the program {what}");
        sleep(Duration::from_millis(5));
    }
    Ok(())
}

/// Runs a program of the node, which `strace` holds up after each installation of a handler.
fn slowed_down(cluster: &Cluster, program: &str) -> Result<Command> {
    let node = cluster.node(1)?;
    let mut command = cluster.lab().command(1, "strace");
    // With `-D`, the process that is started becomes the program, and not the tracer.
    command.args(["-D", "-o", "/dev/null", "-e", "trace=rt_sigaction"]);
    command.args(["-e", "inject=rt_sigaction:delay_exit=100000"]).arg(node.program(program));
    command.env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
    command.env("CMAN_STATE_DIR", node.state_dir()).env("CMAN_KEYFILE", node.keyfile());
    Ok(command)
}

fn expect_end_after_one_signal(command: &mut Command) -> Result<()> {
    let mut process = command.spawn()?;
    let result = wait_for("has installed no handler", || catches_sigterm(&process))
        .and_then(|()| Ok(kill_process(Pid::from_child(&process), Signal::TERM)?))
        .and_then(|()| wait_for("has missed the signal", || Ok(process.try_wait()?.is_some())));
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
    expect_end_after_one_signal(command.arg("--state-dir").arg(node.state_dir()))
}

#[test]
fn the_keeper_ends() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let mut command = slowed_down(&cluster, "cman-services")?;
    expect_end_after_one_signal(command.arg("--guard-dir").arg(cluster.node(1)?.state_dir()))
}

#[test]
fn automatic_fencing_ends() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    expect_end_after_one_signal(slowed_down(&cluster, "cman")?.args(["fence", "automatic"]))
}

/// The configuration has no `guard`, so no watchdog is opened.
#[test]
fn the_guard_ends() -> Result<()> {
    let cluster = binaries::cluster(&Conf::new(1))?;
    let mut command = slowed_down(&cluster, "cman-guard")?;
    command.args(["--service", "--state-dir"]).arg(cluster.node(1)?.state_dir());
    expect_end_after_one_signal(&mut command)
}
