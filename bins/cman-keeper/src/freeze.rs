//! Notices a frozen file system, and thaws one (KP-45).
//!
//! Both can block in the kernel for as long as the freeze lasts or the disk hangs. So they run in
//! threads, of which there is at most one of each kind for a directory.

use crate::log;
use cman_io::{freeze, lock::Lock};
use std::{
    collections::BTreeSet,
    io,
    path::Path,
    sync::{LazyLock, mpsc::channel},
    thread,
    time::Duration,
};

/// A file system that is not frozen lets the test pass within microseconds.
const FROZEN_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Job {
    Test,
    Thaw,
}

static RUNNING: LazyLock<Lock<BTreeSet<(Job, String)>>> = LazyLock::new(Lock::default);

/// Marks a job as running for as long as it exists.
struct Running((Job, String));

impl Running {
    /// `None` if the job is running already.
    fn begin(job: Job, directory: &str) -> Option<Self> {
        let key = (job, directory.to_owned());
        let is_new = RUNNING.lock().insert(key.clone());
        is_new.then(|| Self(key))
    }

    fn directory(&self) -> &Path {
        Path::new(&self.0.1)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        RUNNING.lock().remove(&self.0);
    }
}

/// While the test is waiting, it also keeps the mount busy, so that nobody can unmount it.
pub(crate) fn is_frozen(directory: &str) -> io::Result<bool> {
    let Some(running) = Running::begin(Job::Test, directory) else { return Ok(true) };
    let (done, result) = channel();
    thread::Builder::new().spawn(move || {
        freeze::wait_until_thawed(running.directory());
        drop(running);
        let _too_late = done.send(());
    })?;
    Ok(result.recv_timeout(FROZEN_AFTER).is_err())
}

/// Thaws in the background. The caller repeats this while the file system is frozen.
pub(crate) fn thaw(service: &str, directory: &str) {
    let Some(running) = Running::begin(Job::Thaw, directory) else { return };
    let (service, name) = (service.to_owned(), directory.to_owned());
    let _is_repeated =
        thread::Builder::new().spawn(move || match freeze::thaw(running.directory()) {
            Ok(true) => log(&format!("{service}: thawed {name}, because the stop cannot wait")),
            Ok(false) => {}
            Err(error) => log(&format!("{service}: cannot thaw {name}: {error}")),
        });
}
