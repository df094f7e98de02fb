//! Notices a frozen file system, and thaws one (KP-45).
//!
//! The test blocks in the kernel for as long as the freeze lasts, and no signal ends it. A keeper
//! with such a thread could not die, and would not be restarted. So the test is a process of its
//! own, of which there is at most one for a directory.

use crate::log;
use cman_io::{freeze, lock::Lock};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read, Write},
    path::Path,
    process::{Child, Command, Stdio},
    sync::LazyLock,
    thread,
};

/// A file system that is not frozen lets the test pass within microseconds.
const FROZEN_AFTER: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// The control groups that may take a test over. In a container, only the second one accepts it.
const OTHER_GROUPS: [&str; 2] =
    ["/sys/fs/cgroup/cgroup.procs", "/sys/fs/cgroup/init.scope/cgroup.procs"];

/// The tests that are waiting for a thaw, by their directories.
static WAITING: LazyLock<Lock<BTreeMap<String, Child>>> = LazyLock::new(Lock::default);
/// The directories that are being thawed.
static THAWING: LazyLock<Lock<BTreeSet<String>>> = LazyLock::new(Lock::default);

/// While the test is waiting, it also keeps the mount busy, so that nobody can unmount it.
pub(crate) fn is_frozen(directory: &str) -> io::Result<bool> {
    WAITING.lock().retain(|_, test| matches!(test.try_wait(), Ok(None)));
    if WAITING.lock().contains_key(directory) {
        return Ok(true);
    }
    let mut command = Command::new("/proc/self/exe");
    command.args(["await-thaw", "--", directory]);
    let mut test =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    if !is_blocked(&mut test) {
        test.wait()?;
        return Ok(false);
    }
    // systemd does not restart a unit before the last of its processes has ended.
    let pid = test.id().to_string();
    let _may_stay = OTHER_GROUPS.iter().any(|group| fs::write(group, &pid).is_ok());
    WAITING.lock().insert(directory.to_owned(), test);
    Ok(true)
}

/// The time counts from the first byte, because a busy machine is slow to start a process.
fn is_blocked(test: &mut Child) -> bool {
    let Some(output) = &mut test.stdout else { return false };
    output.read_exact(&mut [0]).is_ok()
        && poll(&mut [PollFd::new(output, PollFlags::IN)], Some(&FROZEN_AFTER)) == Ok(0)
}

/// The process that [`is_frozen`] starts.
pub(crate) fn run_test(directory: &Path) -> io::Result<()> {
    io::stdout().write_all(b"\n")?;
    freeze::wait_until_thawed(directory);
    Ok(())
}

/// Thaws in the background, because a disk may hang. The caller repeats this while the file system
/// is frozen.
pub(crate) fn thaw(service: &str, directory: &str) {
    if !THAWING.lock().insert(directory.to_owned()) {
        return;
    }
    let (service, name) = (service.to_owned(), directory.to_owned());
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
