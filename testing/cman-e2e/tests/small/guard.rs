//! `cman-guard` and `fence_cman` beside real daemons. The watchdog is a file that grows with each
//! renewal; `strace` lets its timeout be set.

use anyhow::{Context, Result, ensure};
use cman_e2e::{attempt::expect_words, binaries, cluster::Cluster, conf::Conf};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    os::unix::{fs::symlink, process::CommandExt},
    path::PathBuf,
    process::{Child, Command, Output},
    time::{Duration, SystemTime},
};
use tempfile::TempDir;

const SOON: Duration = Duration::from_secs(30);
const WATCHDOG: Duration = Duration::from_secs(2);
const UNGUARDED: &str = "nothing resets this machine";

/// Three nodes, the last of which may have a guard.
struct Guarded {
    cluster: Cluster,
    directory: TempDir,
    guard: Option<Child>,
}

impl Guarded {
    fn new() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let mut conf = Conf::new(3).token(1000);
        let watchdog = directory.path().join("watchdog");
        conf.more = format!(
            "<guard watchdog=\"{}\" timeout=\"2\" stop_time=\"1\" programs=\"\"/>",
            watchdog.display()
        );
        let mut cluster = binaries::cluster(&conf)?;
        cluster.start_all()?;
        cluster.wait_formed(&[1, 2, 3], SOON)?;
        Ok(Self { cluster, directory, guard: None })
    }

    /// With a guard, and a protected program if `has_program`.
    fn protected(has_program: bool) -> Result<Self> {
        let mut guarded = Self::new()?;
        fs::write(guarded.path("watchdog"), "")?;
        guarded.guard = Some(guarded.guard_command()?.spawn()?);
        guarded.wait_for_status("Fencing: this machine is reset by")?;
        if has_program {
            fs::write(guarded.path("programs/test"), "")?;
        }
        Ok(guarded)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn guard_command(&self) -> Result<Command> {
        let node = self.cluster.node(3)?;
        let mut command = Command::new("strace");
        // With `-D` the guard is the child.
        command.args(["-D", "-o", "/dev/null", "-e", "inject=ioctl:retval=0", "-P"]);
        command.arg(self.path("watchdog")).arg(node.program("cman-guard"));
        command.env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
        command.arg("--state-dir").arg(self.directory.path()).process_group(0);
        Ok(command)
    }

    fn signal_guard(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(self.guard.as_ref().context("no guard")?), signal)?)
    }

    fn wait_for_status(&self, text: &str) -> Result<()> {
        let shows = |cluster: &Cluster| {
            let Output { stdout, stderr, .. } = cluster.node(3)?.tool(&["status"])?;
            Ok(String::from_utf8_lossy(&[stdout, stderr].concat()).contains(text))
        };
        self.cluster.wait_until(text, SOON, shows).map(drop)
    }

    fn cut_off(&mut self) -> Result<()> {
        self.cluster.lab_mut().partition(&[&[1, 2], &[3]])
    }

    /// The first node fences the last one, when that is no member.
    fn fence(&self) -> Result<Output> {
        let node = self.cluster.node(1)?;
        self.cluster.wait_formed(&[1, 2], SOON)?;
        symlink(node.program("cman-guard"), self.path("fence_cman"))?;
        let mut agent = Command::new(self.path("fence_cman"));
        Ok(agent.env("CMAN_RUN_DIR", node.run_dir()).args(["-o", "off", "-n", "n3"]).output()?)
    }

    /// The agent succeeds, and only after the watchdog has run out.
    fn expect_reset(&self) -> Result<()> {
        let output = self.fence()?;
        let fenced_at = SystemTime::now();
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let renewed_at = fs::metadata(self.path("watchdog"))?.modified()?;
        ensure!(renewed_at + WATCHDOG <= fenced_at, "the machine still runs");
        ensure!(!fs::read(self.path("watchdog"))?.ends_with(b"V"), "the watchdog was stopped");
        Ok(())
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        if let Some(guard) = &mut self.guard {
            let _ended = (guard.kill(), guard.wait());
        }
    }
}

/// FR-09. Without quorum the others do not learn that the guard is asked to end.
#[test]
fn a_machine_that_is_cut_off_is_reset_before_it_counts_as_fenced() -> Result<()> {
    let mut guarded = Guarded::protected(true)?;
    guarded.cut_off()?;
    guarded.signal_guard(Signal::TERM)?;
    guarded.expect_reset()
}

#[test]
fn a_machine_whose_daemon_is_stopped_is_reset() -> Result<()> {
    let guarded = Guarded::protected(true)?;
    guarded.cluster.node(3)?.pause()?;
    guarded.expect_reset()?;
    guarded.cluster.node(3)?.resume()
}

#[test]
fn a_new_guard_does_not_renew_the_watchdog_of_a_killed_one() -> Result<()> {
    let mut guarded = Guarded::protected(true)?;
    guarded.signal_guard(Signal::KILL)?;
    guarded.cut_off()?;
    let second = guarded.guard_command()?.output()?;
    expect_words(&String::from_utf8_lossy(&second.stderr), &["did not end in order"])?;
    guarded.expect_reset()
}

#[test]
fn a_guard_that_ends_without_quorum_does_not_count_afterwards() -> Result<()> {
    let mut guarded = Guarded::protected(false)?;
    guarded.cut_off()?;
    guarded.cluster.wait_formed(&[1, 2], SOON)?;
    guarded.signal_guard(Signal::TERM)?;
    let status = guarded.guard.take().context("no guard")?.wait()?;
    ensure!(status.success() && fs::read(guarded.path("watchdog"))?.ends_with(b"V"));
    guarded.cluster.lab_mut().heal()?;
    guarded.cluster.wait_formed(&[1, 2, 3], SOON)?;
    guarded.wait_for_status(UNGUARDED)?;
    guarded.cut_off()?;
    expect_words(&String::from_utf8_lossy(&guarded.fence()?.stderr), &["had no cman-guard"])
}

#[test]
fn without_a_watchdog_the_status_says_that_nothing_protects_the_machine() -> Result<()> {
    let guarded = Guarded::new()?;
    for _ in 0..2 {
        let output = guarded.guard_command()?.output()?;
        expect_words(&String::from_utf8_lossy(&output.stderr), &["cannot use", UNGUARDED])?;
    }
    guarded.wait_for_status(UNGUARDED)
}
