//! Detects a file system that has been frozen, as by `fsfreeze`, and thaws it (KP-45).
//!
//! The test for a freeze blocks in the kernel for as long as the freeze lasts, and no signal
//! interrupts it. If a thread of this program, the *keeper* of services, were blocked like that,
//! the keeper could not exit, and so would not be restarted. The test therefore runs in a child
//! process, the *tester*. At most one tester is blocked on each directory. Testers that did not
//! block are reused, because starting one for each test would cost more than everything else that
//! an idle keeper does.

use crate::log;
use cman_io::{freeze, lock::Lock};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::retry_on_intr,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs,
    io::{self, BufRead, Read, Write},
    os::unix::ffi::OsStringExt,
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
    sync::LazyLock,
    thread,
};

/// A file system that is not frozen lets the test pass within microseconds.
const FROZEN_AFTER: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// The control groups to which a blocked tester can be moved, out of the keeper's unit. In a
/// container, only the second one accepts it.
const OTHER_GROUPS: [&str; 2] =
    ["/sys/fs/cgroup/cgroup.procs", "/sys/fs/cgroup/init.scope/cgroup.procs"];

/// The testers that are ready for another directory.
static IDLE: LazyLock<Lock<Vec<Tester>>> = LazyLock::new(Lock::default);
/// The testers that are waiting for a thaw, by their directories.
static WAITING: LazyLock<Lock<BTreeMap<String, Tester>>> = LazyLock::new(Lock::default);
/// The directories that are being thawed.
static THAWING: LazyLock<Lock<BTreeSet<String>>> = LazyLock::new(Lock::default);

/// A process that runs [`serve_tests`].
struct Tester(Child);

impl Tester {
    fn idle_or_new() -> io::Result<Self> {
        IDLE.lock().retain_mut(Self::is_alive);
        if let Some(tester) = IDLE.lock().pop() {
            return Ok(tester);
        }
        // This subcommand of the keeper's own program runs `serve_tests`.
        let mut command = Command::new("/proc/self/exe");
        command.arg("await-thaw").stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(Stdio::null()).spawn().map(Self)
    }

    fn is_alive(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }

    /// Lets the tester test a directory, and returns whether it gets stuck.
    ///
    /// The tester writes one byte before the test and one after it. The timeout counts from the
    /// first byte, because a busy machine may be slow to run the process at all.
    fn is_blocked_by(&mut self, directory: &str) -> bool {
        let (Some(input), Some(output)) = (&mut self.0.stdin, &mut self.0.stdout) else {
            return false;
        };
        let request = format!("{directory}\0");
        if input.write_all(request.as_bytes()).and_then(|()| output.read_exact(&mut [0])).is_err() {
            return false;
        }

        let has_answer = |output: &ChildStdout| {
            retry_on_intr(|| poll(&mut [PollFd::new(output, PollFlags::IN)], Some(&FROZEN_AFTER)))
        };
        if has_answer(output) == Ok(0) {
            return true;
        }
        let _has_died = output.read_exact(&mut [0]);
        false
    }
}

/// Whether the file system on a directory is frozen. If it is, a tester stays blocked on it, and
/// keeps the mount busy until the thaw.
pub(crate) fn is_frozen(directory: &str) -> io::Result<bool> {
    WAITING.lock().retain(|_, tester| tester.is_alive());
    if WAITING.lock().contains_key(directory) {
        return Ok(true);
    }

    let mut tester = Tester::idle_or_new()?;
    if !tester.is_blocked_by(directory) {
        IDLE.lock().push(tester);
        return Ok(false);
    }

    // Close the tester's input, so that it exits after the thaw.
    tester.0.stdin = None;

    // Move the tester out of the keeper's unit, because systemd does not restart a unit before all
    // its processes have ended.
    let pid = tester.0.id().to_string();
    let _may_stay = OTHER_GROUPS.iter().any(|group| fs::write(group, &pid).is_ok());
    WAITING.lock().insert(directory.to_owned(), tester);
    Ok(true)
}

/// The main loop of a tester. Reads directories, each followed by a zero byte, until the input
/// ends. Writes one byte before the test of each directory, and one after it.
pub(crate) fn serve_tests() -> io::Result<()> {
    for directory in io::stdin().lock().split(0) {
        let directory = OsString::from_vec(directory?);
        io::stdout().write_all(b"\n")?;
        freeze::wait_until_thawed(Path::new(&directory));
        io::stdout().write_all(b"\n")?;
    }
    Ok(())
}

/// Thaws a file system of a service that has to stop. That is done in the background, because a
/// disk may hang. The caller repeats the call while the file system is frozen.
pub(crate) fn thaw(service: &str, directory: &str) {
    if !THAWING.lock().insert(directory.to_owned()) {
        return;
    }

    let service = service.to_owned();
    let name = directory.to_owned();

    let thread = thread::Builder::new().spawn(move || {
        match freeze::thaw(Path::new(&name)) {
            Ok(true) => log(&format!("{service}: thawed {name}, because the stop cannot wait")),
            Ok(false) => {}
            Err(error) => log(&format!("{service}: cannot thaw {name}: {error}")),
        }
        THAWING.lock().remove(&name);
    });
    if thread.is_err() {
        THAWING.lock().remove(directory);
    }
}
