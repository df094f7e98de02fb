//! Tests fencing by watchdog, with real daemons.
//!
//! The *guard*, `cman-guard`, renews the watchdog of its machine. When the node has no quorum, the
//! guard ends the *protected programs*, or else lets the watchdog reset the machine. It promises
//! the other nodes a time within which that happens, and their fence agent, `fence_cman`, only
//! waits for that time.
//!
//! Here the watchdog is a file that grows with each renewal, and a final `V` means that it was
//! disarmed. `strace` makes its `ioctl` calls succeed, and makes the second renewal fail, which the
//! guard must survive.

use anyhow::{Context, Result, ensure};
use cman_client::{Connection, Socket};
use cman_e2e::{
    attempt::{EXIT_CRITICAL, EXIT_ERROR, expect_words, printed, refused},
    binaries,
    cluster::Cluster,
    conf::Conf,
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::{
    fs,
    io::Write,
    os::unix::{fs::symlink, process::CommandExt},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    time::{Duration, SystemTime},
};
use tempfile::TempDir;

const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(2);
/// What the guard and the status say of a machine without a working guard.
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
            "<guard watchdog=\"{}\" timeout=\"2\" stop_time=\"1\" risk_data_loss=\"1\" \
             programs=\"\"/>",
            watchdog.display()
        );
        let mut cluster = binaries::cluster(&conf)?;
        cluster.start_all()?;
        cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
        Ok(Self { cluster, directory, guard: None })
    }

    /// Starts the cluster and a guard on node 3, with no protected program.
    fn with_guard() -> Result<Self> {
        let mut guarded = Self::new()?;
        fs::write(guarded.path("watchdog"), "")?;
        guarded.guard = Some(guarded.guard_command()?.spawn()?);
        guarded.wait_for_status("Fencing: this machine is reset by")?;
        guarded.wait_for_promise()?;
        Ok(guarded)
    }

    /// Like `with_guard`, but also registers a protected program, by a file in `programs`. It has
    /// no process that the guard could kill, so only a reset can end it.
    fn with_protected_program() -> Result<Self> {
        let guarded = Self::with_guard()?;
        fs::write(guarded.path("programs/test"), "")?;
        Ok(guarded)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn guard_command(&self) -> Result<Command> {
        let node = self.cluster.node(3)?;
        let mut command = Command::new("strace");
        // With `-D`, the child process is the guard, and not the tracer.
        command.args(["-D", "-o", "/dev/null", "-e", "inject=ioctl:retval=0"]);
        // If each system call stopped the guard, its search through /proc would take seconds on a
        // busy machine, and it would give up on the programs before it has killed them.
        command.args(["-f", "--seccomp-bpf", "-e", "trace=ioctl,write"]);
        command.args(["-e", "inject=write:error=EBUSY:when=2", "-P"]);
        command.arg(self.path("watchdog")).arg(node.program("cman-guard"));
        command.env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
        command.arg("--state-dir").arg(self.directory.path()).process_group(0);
        Ok(command)
    }

    fn signal_guard(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(self.guard.as_ref().context("no guard")?), signal)?)
    }

    /// Waits until `cman_tool status` on node 3 prints this text.
    fn wait_for_status(&self, text: &str) -> Result<()> {
        let shows = |cluster: &Cluster| {
            let Output { stdout, stderr, .. } = cluster.node(3)?.tool(&["status"])?;
            Ok(String::from_utf8_lossy(&[stdout, stderr].concat()).contains(text))
        };
        self.cluster.wait_until(text, TIMEOUT, shows)?;
        Ok(())
    }

    /// Waits until node 1 knows the guard's promise, which can be later than node 3 shows its
    /// guard.
    fn wait_for_promise(&self) -> Result<()> {
        let is_known = |cluster: &Cluster| {
            let mut daemon = Connection::open(&cluster.node(1)?.run_dir(), Socket::Admin, "test")?;
            Ok(daemon.fencing_status()?.nodes.iter().any(|node| node.guard_ms.is_some()))
        };
        self.cluster.wait_until("n1 knows the guard", TIMEOUT, is_known)?;
        Ok(())
    }

    fn cut_off(&mut self) -> Result<()> {
        self.cluster.lab_mut().partition(&[&[1, 2], &[3]])
    }

    /// Waits until node 3 is no longer a member, and runs `fence_cman` against it on node 1.
    fn fence(&self) -> Result<Output> {
        let node = self.cluster.node(1)?;
        self.cluster.wait_formed(&[1, 2], TIMEOUT)?;
        symlink(node.program("cman-guard"), self.path("fence_cman"))?;
        let mut agent = Command::new(self.path("fence_cman"));
        Ok(agent.env("CMAN_RUN_DIR", node.run_dir()).args(["-o", "off", "-n", "n3"]).output()?)
    }

    /// Checks that the fence agent succeeds, and only after the watchdog would have reset node 3.
    fn expect_reset(&self) -> Result<()> {
        let output = self.fence()?;
        let fenced_at = SystemTime::now();
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let renewed_at = fs::metadata(self.path("watchdog"))?.modified()?;
        ensure!(renewed_at + WATCHDOG_TIMEOUT <= fenced_at, "the machine still runs");
        ensure!(!fs::read(self.path("watchdog"))?.ends_with(b"V"), "the watchdog was stopped");
        Ok(())
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        if let Some(guard) = &mut self.guard {
            // The group includes the process that keeps the device open.
            let _ended = (kill_process_group(Pid::from_child(guard), Signal::KILL), guard.wait());
        }
    }
}

/// A node that is cut off cannot withdraw its promise. So its guard must let the watchdog reset the
/// machine, even though it is asked to end (FR-09).
#[test]
fn a_machine_that_is_cut_off_is_reset_before_it_counts_as_fenced() -> Result<()> {
    let mut guarded = Guarded::with_protected_program()?;
    guarded.cut_off()?;
    guarded.signal_guard(Signal::TERM)?;
    guarded.expect_reset()
}

#[test]
fn a_machine_whose_daemon_is_stopped_is_reset() -> Result<()> {
    let guarded = Guarded::with_protected_program()?;
    guarded.cluster.node(3)?.pause()?;
    guarded.expect_reset()?;
    guarded.cluster.node(3)?.resume()
}

#[test]
fn a_new_guard_does_not_renew_the_watchdog_of_a_killed_one() -> Result<()> {
    let mut guarded = Guarded::with_protected_program()?;
    guarded.signal_guard(Signal::KILL)?;
    guarded.cut_off()?;
    let second = guarded.guard_command()?.output()?;
    expect_words(&String::from_utf8_lossy(&second.stderr), &["did not end in order"])?;
    guarded.expect_reset()
}

/// The kernel renews a watchdog when its device is closed, which would delay the reset (FR-09).
#[test]
fn the_device_stays_open_if_the_guard_is_killed_while_a_reset_is_due() -> Result<()> {
    let mut guarded = Guarded::with_protected_program()?;
    guarded.cut_off()?;
    guarded.expect_reset()?;
    guarded.signal_guard(Signal::KILL)?;
    guarded.guard.as_mut().context("no guard")?.wait()?;

    let device = guarded.path("watchdog");
    let has_device = |process: &fs::DirEntry| {
        fs::read_link(process.path().join("fd/1")).is_ok_and(|file| file == device)
    };
    ensure!(fs::read_dir("/proc")?.flatten().any(|process| has_device(&process)), "it is closed");
    Ok(())
}

/// With no protected program, a guard may disarm the watchdog and end even without quorum. Once its
/// node has rejoined, the others must no longer rely on its promise.
#[test]
fn a_guard_that_ends_without_quorum_does_not_count_afterwards() -> Result<()> {
    let mut guarded = Guarded::with_guard()?;
    guarded.cut_off()?;
    guarded.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    guarded.signal_guard(Signal::TERM)?;
    let status = guarded.guard.take().context("no guard")?.wait()?;
    ensure!(status.success() && fs::read(guarded.path("watchdog"))?.ends_with(b"V"));

    guarded.cluster.lab_mut().heal()?;
    guarded.cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    guarded.wait_for_status(UNGUARDED)?;
    guarded.cut_off()?;
    expect_words(&String::from_utf8_lossy(&guarded.fence()?.stderr), &["had no cman-guard"])
}

#[test]
fn without_a_watchdog_the_status_says_that_nothing_protects_the_machine() -> Result<()> {
    let guarded = Guarded::new()?;
    // The watchdog file does not exist. A second start must report the same as the first.
    for _ in 0..2 {
        let output = guarded.guard_command()?.output()?;
        expect_words(&String::from_utf8_lossy(&output.stderr), &["cannot use", UNGUARDED])?;
    }
    guarded.wait_for_status(UNGUARDED)?;
    expect_words(&printed(&guarded.cluster.node(1)?.tool(&["status"])?), &["n3 has no guard"])
}

/// A reset that the guard has decided on is not cancelled when quorum returns, so `check` reports
/// it.
#[test]
fn a_decided_reset_is_critical_also_with_quorum() -> Result<()> {
    let mut guarded = Guarded::with_protected_program()?;
    guarded.cut_off()?;
    guarded.wait_for_status("about to reset this machine")?;
    guarded.cluster.lab_mut().heal()?;
    guarded.cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    refused(guarded.cluster.node(3)?.tool_command().arg("check"), EXIT_CRITICAL, &["critical"])?;
    Ok(())
}

/// The guard picks up a newly protected program from the configuration. Without quorum it kills
/// that program, and keeps renewing the watchdog (FR-09).
#[test]
fn the_guard_follows_the_configuration_and_stops_programs_without_a_reset() -> Result<()> {
    let mut guarded = Guarded::new()?;

    // The guard logs to a pipe that is already full, which must not block it.
    let (_unread, mut log) = std::io::pipe()?;
    log.write_all(&[0; 1 << 16])?;
    fs::write(guarded.path("watchdog"), "")?;
    guarded.guard = Some(guarded.guard_command()?.stderr(log).spawn()?);
    guarded.wait_for_status("no protected program runs")?;

    // Start a program that ignores SIGTERM.
    let name = format!("db{}", std::process::id());
    symlink("/bin/sh", guarded.path(&name))?;
    let mut program = Command::new(guarded.path(&name));
    let mut program =
        program.args(["-c", "trap '' TERM; read line"]).stdin(Stdio::piped()).spawn()?;

    // While the guard is frozen, add the program to the configuration and raise the timeout. The
    // status warns until the guard resumes.
    guarded.signal_guard(Signal::STOP)?;
    let node = guarded.cluster.node(3)?;
    let text =
        fs::read_to_string(node.config())?.replace("config_version=\"1", "config_version=\"2");
    let text = text.replace("programs=\"", &format!("programs=\"/usr/sbin/{name}, "));
    node.configure_text(&text.replace("timeout=\"2", "timeout=\"6"))?;
    node.tool_prints(&["version", "-r"])?;
    guarded.wait_for_status("is not using the current configuration")?;
    guarded.signal_guard(Signal::CONT)?;
    guarded.wait_for_status(&format!("protected programs that run: {name}"))?;

    // The node may not leave while the program runs.
    refused(node.tool_command().arg("leave"), EXIT_ERROR, &[&name])?;
    // That also holds while the guard is frozen, and so is late with its report to the daemon.
    guarded.signal_guard(Signal::STOP)?;
    refused(node.tool_command().arg("leave"), EXIT_ERROR, &[&name])?;
    guarded.signal_guard(Signal::CONT)?;

    // Without quorum, the guard kills the program in time, and keeps renewing the watchdog.
    guarded.wait_for_promise()?;
    guarded.cut_off()?;
    let output = guarded.fence()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    ensure!(program.try_wait()?.is_some(), "the protected program still runs");
    let renewals = || anyhow::Ok(fs::metadata(guarded.path("watchdog"))?.len());
    let before = renewals()?;
    guarded.cluster.wait_until("renewed", TIMEOUT, |_| Ok(renewals()? > before))?;
    Ok(())
}

#[test]
fn a_watchdog_that_never_fires_fails_its_test() -> Result<()> {
    let guarded = Guarded::new()?;
    fs::write(guarded.path("watchdog"), "")?;
    let mut test = guarded.guard_command()?;
    test.arg("--test-reset").env("CMAN_STATE_DIR", guarded.directory.path());
    refused(&mut test, EXIT_ERROR, &["did not reset this machine"])?;
    Ok(())
}
