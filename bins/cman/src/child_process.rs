//! Helps to run the operator's programs, which may hang or ignore their input.

use rustix::{
    fs::{MemfdFlags, memfd_create},
    process::{Pid, Signal, kill_process_group},
};
use std::{
    fs::File,
    io::{self, Seek, Write},
    process::{Child, ExitStatus},
    thread,
    time::{Duration, Instant},
};

/// How often a running program is checked for its exit.
const INTERVAL: Duration = Duration::from_millis(20);

/// Creates a file in memory that contains `text`, to serve as the standard input of a program. A
/// pipe would block the writer if the program does not read a long input.
pub(crate) fn file_with(text: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    file.rewind()?;
    Ok(file)
}

/// Waits for `child`, which must lead its own process group. If it has not exited after `limit`,
/// kills the whole group and returns `None`.
pub(crate) fn wait(child: &mut Child, limit: Duration) -> io::Result<Option<ExitStatus>> {
    let start = Instant::now();
    while start.elapsed() < limit {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        thread::sleep(INTERVAL);
    }

    if let Some(group) = Pid::from_raw(child.id().cast_signed()) {
        kill_process_group(group, Signal::KILL)?;
    }
    child.wait()?;
    Ok(None)
}
