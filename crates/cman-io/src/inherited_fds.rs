//! Takes over the file descriptors that this process has inherited, or keeps them from its
//! children.

use std::{
    fs, io,
    os::fd::{FromRawFd, OwnedFd, RawFd},
    sync::Mutex,
};

/// Takes over a descriptor above 2 (stderr) that the parent left open, and marks it as
/// close-on-exec. Returns `None` if there is no such descriptor, or if it was taken before.
#[must_use]
pub fn take(number: RawFd) -> Option<OwnedFd> {
    static TAKING: Mutex<()> = Mutex::new(());
    let _one_at_a_time = TAKING.lock().ok()?;

    // SAFETY: needed because safe wrappers take only open descriptors. The call only reads.
    if number <= libc::STDERR_FILENO || unsafe { libc::fcntl(number, libc::F_GETFD) } != 0 {
        return None;
    }
    // SAFETY: it is open, and has no owner: all that Rust code opens is marked as close-on-exec.
    let descriptor = unsafe { OwnedFd::from_raw_fd(number) };
    rustix::io::fcntl_setfd(&descriptor, rustix::io::FdFlags::CLOEXEC).ok().map(|()| descriptor)
}

/// Marks every descriptor above 2 (stderr) as close-on-exec: programs that the daemon starts must
/// not hold the pipes of the process that started the daemon.
///
/// # Errors
/// Fails when `/proc` is missing.
pub fn keep_from_children() -> io::Result<()> {
    // `close_range` would need Linux 5.11 and glibc 2.34.
    for entry in fs::read_dir("/proc/self/fd")? {
        let number = entry?.file_name().to_str().and_then(|name| name.parse::<RawFd>().ok());
        if let Some(number) = number.filter(|number| *number > libc::STDERR_FILENO) {
            // SAFETY: needed because safe wrappers take only open descriptors. The call closes
            // nothing, and only fails if another thread has closed this one meanwhile.
            unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_getfd, fcntl_setfd};

    #[test]
    fn inherited_descriptors_are_closed_on_exec() {
        let inherited = fcntl_dupfd_cloexec(io::stdin(), 100).unwrap();
        fcntl_setfd(&inherited, FdFlags::empty()).unwrap();
        keep_from_children().unwrap();
        assert_eq!(fcntl_getfd(&inherited), Ok(FdFlags::CLOEXEC));
    }
}
