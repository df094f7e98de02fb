//! Detects and thaws a file system that has been frozen, as `fsfreeze` and many backup programs do.

use crate::trusted_path::Pinned;
use rustix::{
    fs::{XattrFlags, setxattr},
    io::Errno,
    ioctl::{Opcode, Updater, ioctl, opcode},
};
use std::{ffi::c_int, fs::File, io, path::Path};

/// `FITHAW`
const THAW: Opcode = opcode::read_write::<c_int>(b'X', 120);

/// Returns as soon as the file system on this directory is not frozen. No signal ends the wait.
///
/// No system call tells whether a file system is frozen. But the kernel waits for the thaw before
/// it examines any request that would write. So this function asks it to store an invalid ACL of
/// one byte. The kernel refuses that after the wait, and nothing is ever written.
pub fn wait_until_thawed(directory: &Path) {
    let _is_refused = setxattr(directory, "system.posix_acl_access", &[0], XattrFlags::empty());
}

/// Thaws the file system on this directory. Returns false if it was not frozen.
///
/// # Errors
/// The error of the system.
pub fn thaw(directory: &Path) -> io::Result<bool> {
    // With the added dot, the call fails for anything but a directory. That matters, because merely
    // opening a device can have effects.
    let directory = File::open(Pinned::open(directory)?.path().join("."))?;
    let mut unused: c_int = 0;
    // SAFETY: needed because no safe wrapper exists. The request is declared with this argument.
    let request = unsafe { Updater::<THAW, c_int>::new(&mut unused) };
    // SAFETY: the kernel handles this request for all file systems, and ignores the argument.
    match unsafe { ioctl(&directory, request) } {
        Ok(()) => Ok(true),
        Err(Errno::INVAL) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
