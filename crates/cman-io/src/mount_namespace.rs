//! Unmounts a directory, in this mount namespace or in that of another process.

use crate::trusted_path::Pinned;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::{
    ffi::CString,
    fs::File,
    io,
    os::{fd::AsFd, unix::ffi::OsStrExt},
    path::Path,
    ptr, thread,
};

/// Unmounts a directory in this namespace, unless its last name is a link.
///
/// # Errors
/// Nothing is mounted there, the mount is busy, or the caller is not root.
pub fn unmount(directory: &Path) -> io::Result<()> {
    let directory = CString::new(directory.as_os_str().as_bytes())?;
    // SAFETY: needed because rustix is built without its module for mounts. The path is a live C
    // string.
    check(unsafe { libc::umount2(directory.as_ptr(), libc::UMOUNT_NOFOLLOW) })
}

/// Lazily unmounts `directory` and the mounts below it in a namespace, such as `/proc/7/ns/mnt`.
/// The mounts become private first, so that the unmount of those below does not propagate.
///
/// # Errors
/// The namespace is gone, nothing is mounted there, or the caller is not root.
pub fn detach(namespace: &Path, directory: &Path) -> io::Result<()> {
    let namespace = File::open(namespace)?;
    let directory = directory.to_owned();
    // A thread cannot easily return to its namespace, so one is started for the purpose.
    let worker = thread::Builder::new().spawn(move || enter_and_detach(&namespace, &directory))?;
    worker.join().unwrap_or_else(|_| Err(io::Error::other("the thread has panicked")))
}

fn enter_and_detach(namespace: &File, directory: &Path) -> io::Result<()> {
    // SAFETY: needed because no safe wrapper exists, and the kernel lets a thread change its mount
    // namespace only if it has its own root directory. The file descriptors stay shared.
    check(unsafe { libc::unshare(libc::CLONE_FS) })?;
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Mount))?;

    // As the working directory of this thread, the mount cannot be replaced by a link any more.
    Pinned::open(directory)?.enter()?;
    let flags = libc::MS_PRIVATE | libc::MS_REC;
    let path = c".".as_ptr();
    // SAFETY: the path is a live C string, and a change of propagation ignores the other pointers.
    check(unsafe { libc::mount(ptr::null(), path, ptr::null(), flags, ptr::null()) })?;
    // SAFETY: the path is a live C string.
    check(unsafe { libc::umount2(path, libc::MNT_DETACH | libc::UMOUNT_NOFOLLOW) })
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
