//! Operations on mount points that no user can redirect to another directory (KP-32).
//!
//! The user of a service often owns a directory above the mount point, and could replace a part of
//! the path by a symbolic link at any moment. So each operation first *pins* the path: [`Pinned`]
//! opens it and, if a user could change it, refers to it *indirectly*, through the file
//! descriptor's link in `/proc`.

use super::{Result, device::perform};
use cman_io::{
    mount_namespace,
    trusted_path::{self, Pinned},
    waker::Waker,
};
use rustix::fs::{Mode, OFlags, open};
use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, fchown},
    path::Path,
};

/// Runs `mount` with these arguments on a directory.
pub(super) fn run_mount(arguments: &[&str], target: &Pinned, cancel: &Waker) -> Result<()> {
    let real = target.real_path().to_string_lossy();
    if !target.is_indirect() {
        return perform("mount", &[arguments, &["--target", &real]].concat(), cancel);
    }

    // `--no-canonicalize` keeps `mount` from resolving the descriptor to a path again. The final
    // dot makes the kernel follow the link in `/proc`, which the system call `move_mount` does not
    // do for the last component of a path.
    let indirect = format!("{}/.", target.path().display());
    let arguments = [arguments, &["--no-canonicalize", "--target", &indirect]].concat();
    perform("mount", &arguments, cancel).map_err(|message| message.replace(&indirect, &real))
}

/// Keeps mounts and unmounts below this mount from propagating to other mounts.
pub(super) fn make_private(directory: &Path, cancel: &Waker) -> Result<()> {
    let target = Pinned::open(directory).map_err(|error| describe(directory, &error))?;
    run_mount(&["--make-private"], &target, cancel)
}

/// Unmounts a directory of the mount table.
pub(super) fn unmount(directory: &Path, cancel: &Waker) -> Result<()> {
    // Pinning the directory itself would keep the mount busy.
    let target = Pinned::in_parent(directory).map_err(|error| describe(directory, &error))?;
    let path = target.path().to_string_lossy();
    let parent = target.real_path().parent().unwrap_or(directory);
    let is_parent_trusted = trusted_path::exposure(parent).is_none();
    if is_parent_trusted {
        return perform("umount", &[&path], cancel);
    }

    // A user could replace the last component by a link, which `umount` would follow. So this
    // program makes the system call itself, in a child process because the call may hang.
    let real = target.real_path().to_string_lossy();
    perform("/proc/self/exe", &["unmount", &path], cancel)
        .map_err(|message| message.replace(&*path, &real))
}

/// The command `cman-services unmount`, which unmounts a directory without following a link.
pub(crate) fn run_unmount_command(directory: &Path) -> crate::Result<()> {
    mount_namespace::unmount(directory).map_err(|error| describe(directory, &error).into())
}

/// Removes an empty directory and recreates it. That makes the kernel detach the mounts on it in
/// all other namespaces.
pub(super) fn detach_everywhere(directory: &Path) -> io::Result<()> {
    const NO_ACCESS: u32 = 0;
    const ACCESS_BITS: u32 = 0o777;

    let target = Pinned::in_parent(directory)?;
    let old = fs::symlink_metadata(target.path())?;
    fs::remove_dir(target.path())?;
    DirBuilder::new().mode(NO_ACCESS).create(target.path())?;

    // Restore the owner and the mode. The owner of the parent could have swapped in another
    // directory meanwhile, which must not get them. The new one is recognized by its empty mode.
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let new = File::from(open(target.path(), flags, Mode::empty())?);
    if new.metadata()?.mode() & ACCESS_BITS != NO_ACCESS {
        return Err(io::Error::other("it was replaced in the meantime"));
    }
    fchown(&new, Some(old.uid()), Some(old.gid()))?;
    new.set_permissions(old.permissions())
}

fn describe(directory: &Path, error: &io::Error) -> String {
    format!("{}: {error}", directory.display())
}
