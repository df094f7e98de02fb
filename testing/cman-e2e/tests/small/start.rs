//! Checks that a start of the daemon that fails or is interrupted leaves no files or processes
//! behind, and destroys nothing that was there.
//!
//! Without `--foreground`, `cmand` starts the daemon as a child, and waits until that reports its
//! success. The waiting process is called the *starter* here.

use crate::disk::SmallDisk;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, EXIT_TIMED_OUT, refused},
    binaries,
    cluster::Cluster,
    conf::Conf,
    lab::Lab,
    poll::{self, Interval},
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    str::FromStr,
    thread::sleep,
    time::Duration,
};

/// Returns all files and directories below a directory, with their contents.
fn tree(directory: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            found.extend(tree(&path)?);
            found.push((path, Vec::new()));
        } else {
            found.push((path.clone(), fs::read(&path).unwrap_or_default()));
        }
    }
    found.sort();
    Ok(found)
}

/// A configured node that is not running, and an empty directory `top`. The tests put the daemon's
/// run directory at `top/a/run` and its state directory at `top/b/state`, so that it has to create
/// their parents too.
struct Fixture {
    cluster: Cluster,
    top: PathBuf,
}

impl Fixture {
    fn new() -> Result<Self> {
        let cluster = binaries::cluster(&Conf::new(1).token(500))?;
        let top = cluster.lab().directory().join("top");
        fs::create_dir(&top)?;
        Ok(Self { cluster, top })
    }

    /// Prepares a `cmand` command with this run directory and the additional arguments `more`.
    fn command(&self, run_dir: &Path, more: &[&str]) -> Result<Command> {
        let node = self.cluster.node(1)?;
        let mut command = self.cluster.lab().command(1, &binaries::programs()?.cmand);
        command.args(["--name", "n1", "--config"]).arg(node.config());
        command.arg("--keyfile").arg(node.keyfile());
        command.arg("--run-dir").arg(run_dir);
        command.arg("--state-dir").arg(self.top.join("b/state")).args(more);
        Ok(command)
    }

    /// Checks that a start with the arguments `more` fails with these words, both in the foreground
    /// and in the background, and changes nothing below `top`.
    fn expect_failure(&self, more: &[&str], words: &[&str]) -> Result<()> {
        self.expect_failure_in(&self.top.join("a/run"), more, words)
    }

    /// The same with another run directory.
    fn expect_failure_in(&self, run_dir: &Path, more: &[&str], words: &[&str]) -> Result<()> {
        let before = tree(&self.top)?;
        refused(self.command(run_dir, more)?.arg("--foreground"), EXIT_ERROR, words)?;
        refused(&mut self.command(run_dir, more)?, EXIT_ERROR, words)?;
        let after = tree(&self.top)?;
        ensure!(before == after, "{words:?}: before {before:?}, after {after:?}");
        Ok(())
    }
}

#[test]
fn a_failed_start_leaves_nothing_behind() -> Result<()> {
    let mut fixture = Fixture::new()?;
    let record = fixture.top.join("recording");
    fs::write(&record, "an old one")?;
    let record = record.to_str().context("UTF-8")?.to_owned();

    // An existing file for `--record` is noticed late, when the sockets are open and the state is
    // stored.
    fixture.expect_failure(&["--record", &record], &["recording", "never overwritten"])?;

    // A name that resolves to loopback, and a port that is in use, are noticed after the
    // directories have been created.
    fixture.cluster.lab().write_hosts(1, "127.0.0.1 localhost\n127.0.1.1 n1\n")?;
    fixture.expect_failure(&[], &["loopback"])?;
    fixture.cluster.lab().write_hosts(1, &format!("{} n1\n", Lab::address(1)))?;
    fixture.cluster.node_mut(1)?.start()?;
    fixture.cluster.wait_formed(&[1], Duration::from_secs(20))?;
    fixture.expect_failure(&[], &["in use"])?;
    fixture.cluster.node_mut(1)?.stop(Duration::from_secs(20))?;

    // A path that is too long for a socket is noticed before any directory is created.
    let long = fixture.top.join("x".repeat(100));
    fixture.expect_failure_in(&long, &[], &["107 bytes", "--run-dir"])
}

#[test]
fn a_failed_start_on_a_full_disk_leaves_nothing_behind() -> Result<()> {
    let fixture = Fixture::new()?;
    let state = fixture.top.join("b");
    fs::create_dir(&state)?;
    let disk = SmallDisk::at(&state)?;
    disk.fill()?;
    fixture.expect_failure_in(
        &state.join("run"),
        &[],
        &["cannot lock", "no space", "room", "--run-dir"],
    )?;

    // A full state directory alone does not stop the start, so an existing file for `--record`
    // provides the failure.
    let record = fixture.top.join("recording");
    fs::write(&record, "an old one")?;
    let record = record.to_str().context("UTF-8")?;
    let words = ["cannot use the state directory", "no space", "never overwritten"];
    fixture.expect_failure(&["--record", record], &words)
}

/// A daemon that panics leaves a recording in its state directory. A start keeps only four of them.
#[test]
fn only_a_start_that_succeeds_removes_recordings_of_crashes() -> Result<()> {
    let mut fixture = Fixture::new()?;
    let write_six_recordings = |state: &Path| -> Result<()> {
        fs::create_dir_all(state)?;
        (1..=6).try_for_each(|pid| Ok(fs::write(state.join(format!("panic-{pid}.rec")), "")?))
    };

    write_six_recordings(&fixture.top.join("b/state"))?;
    let record = fixture.top.join("recording");
    fs::write(&record, "an old one")?;
    fixture
        .expect_failure(&["--record", record.to_str().context("UTF-8")?], &["never overwritten"])?;

    let state = fixture.cluster.node(1)?.state_dir();
    write_six_recordings(&state)?;
    fixture.cluster.node_mut(1)?.start()?;
    fixture.cluster.wait_formed(&[1], TIMEOUT)?;
    let left = (1..=6).filter(|pid| state.join(format!("panic-{pid}.rec")).exists()).count();
    ensure!(left == 4, "{left} recordings of 6 are left");
    Ok(())
}

#[test]
fn too_few_descriptors_are_reported() -> Result<()> {
    let fixture = Fixture::new()?;
    let run = fixture.top.join("a/run");
    let command = fixture.command(&run, &["--foreground"])?;
    let limited = |limit: u32| {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("ulimit -n {limit} && exec \"$@\""), "sh"]);
        shell.arg(command.get_program()).args(command.get_args());
        shell
    };

    for limit in [16, 30, 63] {
        refused(&mut limited(limit), EXIT_ERROR, &["may open", "needs 64", "ulimit"])?;
    }
    ensure!(tree(&fixture.top)?.is_empty(), "something was left behind");
    Ok(())
}

#[test]
fn interrupted_start_leaves_nothing() -> Result<()> {
    let fixture = Fixture::new()?;

    // The node's name does not resolve, so the daemon keeps trying.
    fixture.cluster.lab().write_hosts(1, "127.0.0.1 localhost\n")?;
    let mut command = fixture.command(&fixture.top.join("a/run"), &["--foreground"])?;
    let mut waiting =
        command.stderr(fs::File::create(fixture.cluster.node(1)?.log_file())?).spawn()?;
    fixture.cluster.wait_until("waiting", TIMEOUT, |cluster| {
        Ok(cluster.node(1)?.log().contains("trying again"))
    })?;
    ensure!(waiting.try_wait()?.is_none(), "it did not wait for its name");

    waiting.kill()?;
    waiting.wait()?;
    ensure!(tree(&fixture.top)?.is_empty(), "something was left behind");
    Ok(())
}

/// The processes that a process has started and that have not ended.
fn children(pid: u32) -> Vec<u32> {
    let path = format!("/proc/{pid}/task/{pid}/children");
    let children = fs::read_to_string(path).unwrap_or_default();
    children.split_whitespace().filter_map(|child| child.parse().ok()).collect()
}

/// A field of `/proc/PID/stat`, counted from the one after the name of the process.
fn stat_field<T: FromStr>(pid: u32, index: usize) -> Option<T> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(index)?.parse().ok()
}

/// The letter for the state of a process, as `ps` shows it.
fn state_of(pid: u32) -> Option<char> {
    stat_field(pid, 0)
}

/// The session of a process. It is 0 if its leader is outside this PID namespace.
fn session_of(pid: u32) -> Option<u32> {
    stat_field(pid, 3)
}

/// Whether a process exists that has not ended.
fn is_alive(pid: u32) -> bool {
    !matches!(state_of(pid), None | Some('Z' | 'X'))
}

/// Waits until a process has started another one, and returns that one.
fn child_of(pid: u32) -> Result<u32> {
    let child = poll::until_some(TIMEOUT, Interval::fixed_ms(5), || match children(pid)[..] {
        [child] => Ok(Some(child)),
        _ => Ok(None),
    })?;
    child.with_context(|| format!("process {pid} has started nobody"))
}

fn signal(pid: u32, signal: Signal) -> Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("no pid")?;
    Ok(kill_process(pid, signal)?)
}

/// Whether a daemon has a session of its own, which is among the last steps of its start.
fn has_detached(daemon: u32) -> Result<bool> {
    Ok(session_of(daemon).context("the daemon has ended")? == daemon)
}

/// Fails unless these processes end soon. It kills those that do not, so that none outlives the
/// test.
fn expect_end(pids: &[u32]) -> Result<()> {
    let left = || pids.iter().copied().filter(|pid| is_alive(*pid)).collect::<Vec<_>>();
    poll::until(Duration::from_secs(3), Interval::fixed_ms(20), || Ok(left().is_empty()))?;
    let left = left();
    left.iter().try_for_each(|pid| signal(*pid, Signal::KILL))?;
    ensure!(left.is_empty(), "the processes {left:?} went on");
    Ok(())
}

#[test]
fn start_ends_with_its_waiting_parent() -> Result<()> {
    let fixture = Fixture::new()?;
    // The daemon tries to resolve its name for half a minute.
    fixture.cluster.lab().write_hosts(1, "127.0.0.1 localhost\n")?;

    let mut command = fixture.command(&fixture.top.join("a/run"), &[])?;
    let mut starter = command.stderr(Stdio::null()).spawn()?;
    let daemon = child_of(starter.id())?;
    sleep(Duration::from_secs(1));
    ensure!(is_alive(daemon), "it did not wait for its name");
    starter.kill()?;
    starter.wait()?;
    expect_end(&[daemon])?;
    ensure!(tree(&fixture.top)?.is_empty(), "something was left behind");

    // The same holds for `cman_tool join`, which is the parent of the starter.
    let node = fixture.cluster.node(1)?;
    let mut tool = node.tool_command();
    tool.args(["join", "--name", "n1", "--config"]).arg(node.config());
    tool.arg("--keyfile").arg(node.keyfile()).arg("--state-dir").arg(fixture.top.join("b/state"));
    let mut tool = tool.stderr(Stdio::null()).spawn()?;
    let starter = child_of(tool.id())?;
    let daemon = child_of(starter)?;
    sleep(Duration::from_secs(1));
    tool.kill()?;
    tool.wait()?;
    expect_end(&[starter, daemon])?;
    ensure!(tree(&fixture.top)?.is_empty(), "something was left behind");
    Ok(())
}

#[test]
fn a_join_that_gives_up_waiting_leaves_the_daemon_to_itself() -> Result<()> {
    let fixture = Fixture::new()?;
    fixture.cluster.lab().write_hosts(1, "127.0.0.1 localhost\n")?;
    let node = fixture.cluster.node(1)?;
    let mut tool = node.tool_command();
    tool.args(["join", "-t", "1", "--name", "n1", "--config"]).arg(node.config());
    tool.arg("--keyfile").arg(node.keyfile()).arg("--state-dir").arg(fixture.top.join("b/state"));
    refused(&mut tool, EXIT_TIMED_OUT, &["still starting"])?;

    // The daemon is still trying to resolve its name, so a second one is refused.
    refused(&mut tool, EXIT_ERROR, &["is already starting (pid ", "kill"])?;
    refused(
        &mut fixture.command(&node.run_dir(), &["--foreground"])?,
        EXIT_ERROR,
        &["already starting"],
    )?;

    // Once the name resolves, the first daemon completes its start.
    fixture.cluster.lab().write_hosts(1, &format!("{} n1\n", Lab::address(1)))?;
    fixture.cluster.wait_formed(&[1], TIMEOUT)?;
    node.tool_prints(&["leave", "-w", "-t", "20"])?;
    Ok(())
}

#[test]
fn a_start_whose_starter_is_killed_is_either_complete_or_undone() -> Result<()> {
    let fixture = Fixture::new()?;
    let node = fixture.cluster.node(1)?;
    let mut undone = 0;
    // Each round freezes the daemon later in its start, and then looks how far it has come.
    for after_ms in [0, 1, 2, 5, 10, 20, 40, 80, 500] {
        let mut starter = fixture.command(&node.run_dir(), &[])?.stderr(Stdio::null()).spawn()?;
        let daemon = child_of(starter.id())?;
        sleep(Duration::from_millis(after_ms));
        signal(daemon, Signal::STOP)?;
        fixture
            .cluster
            .wait_until("a stopped daemon", TIMEOUT, |_| Ok(state_of(daemon) == Some('T')))?;

        // A daemon that has reported its success keeps running, even if the starter has not exited
        // yet. So the progress of the daemon decides what to expect, and not that of the starter.
        if has_detached(daemon)? {
            signal(daemon, Signal::CONT)?;
            ensure!(starter.wait()?.success(), "the start failed after {after_ms} ms");
            node.tool_prints(&["wait", "-t", "20"])?;
            node.tool_prints(&["leave", "-w", "-t", "20"])?;
        } else {
            starter.kill()?;
            starter.wait()?;
            signal(daemon, Signal::CONT)?;
            undone += 1;
            expect_end(&[daemon])?;
        }
        cman_e2e::attempt::expect_nothing_left(&node.run_dir())?;
    }

    // Both outcomes must have occurred.
    ensure!((1..9).contains(&undone), "{undone} of 9 starts were undone");
    Ok(())
}

#[test]
fn existing_files_are_not_replaced() -> Result<()> {
    let fixture = Fixture::new()?;
    let run = fixture.top.join("a/run");

    // A file is in the place of the run directory.
    fs::create_dir_all(fixture.top.join("a"))?;
    fs::write(&run, "precious")?;
    fixture.expect_failure(&[], &["it is not a directory", "--run-dir"])?;

    // A directory is in the place of one of the daemon's files.
    fs::remove_file(&run)?;
    fs::create_dir(&run)?;
    for name in ["cman.sock", "admin.sock", "cmand.pid", "lease", "cmand.lock"] {
        fs::create_dir(run.join(name))?;
        fixture.expect_failure(&[], &[name])?;
        fs::remove_dir(run.join(name))?;
    }

    // A regular file is in the place of a socket.
    fs::write(run.join("admin.sock"), "precious")?;
    fs::create_dir_all(fixture.top.join("b/state"))?;
    fixture.expect_failure(&[], &["admin.sock", "move it away"])
}
