//! Replaces a file atomically: a crash at any moment leaves the old or the new one.
//!
//! No function follows a link that belongs to another user: see [`crate::trusted_path`].

use crate::{regular_file, trusted_path::Pinned};
use rustix::process::{Pid, test_kill_process};
use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions, Permissions},
    io::{self, ErrorKind, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
};

/// The permissions of a new file: it may contain passwords.
const NEW_FILE_MODE: u32 = 0o600;
/// The permissions of users outside of the owner and the group.
const OTHERS: u32 = 0o007;
/// The permissions of the group.
const GROUP: u32 = 0o070;
const ROOT_GROUP: u32 = 0;

/// Replaces the content of a file, which keeps its owner and permissions. A symbolic link stays
/// one; the file that it leads to is replaced. A file that does not exist is created.
///
/// # Errors
/// The system refuses, or the file no longer has the content `old`. Nothing has changed then.
pub fn replace(path: &Path, old: Option<&[u8]>, new: &[u8]) -> io::Result<()> {
    replace_config(path, old, new, false)
}

/// Like [`replace`], for a file that may receive passwords. If it `has_secrets`, only its owner and
/// its group keep their permissions. The group root loses them too: every file of root has that
/// group by default, so nobody has chosen to show the passwords to its members.
///
/// # Errors
/// As for [`replace`].
pub fn replace_config(
    path: &Path,
    old: Option<&[u8]>,
    new: &[u8],
    has_secrets: bool,
) -> io::Result<()> {
    let file = match Pinned::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {
            return create(path, new);
        }
        found => found?,
    };
    let found = regular_file::open(file.path())?.metadata()?;
    let target = Pinned::in_parent(file.real_path())?;
    let path = target.path();

    let temporary = Temporary::create(path, new)?;
    let ours = temporary.file.metadata()?;
    if (ours.uid(), ours.gid()) != (found.uid(), found.gid()) {
        fchown(&temporary.file, Some(found.uid()), Some(found.gid()))?;
    }

    let withdrawn = if has_secrets { strangers(&found) } else { 0 };
    temporary.complete(found.mode() & 0o7777 & !withdrawn)?;

    if let Some(old) = old
        && fs::read(path)? != old
    {
        return Err(io::Error::other("it was changed in the meantime; try again"));
    }
    temporary.replace(path, new)
}

/// The permissions that a file with passwords must not have.
fn strangers(file: &fs::Metadata) -> u32 {
    if file.gid() == ROOT_GROUP { GROUP | OTHERS } else { OTHERS }
}

/// Takes the permissions from an existing file that [`replace_config`] would take, if its content
/// has secrets. Returns whether it has changed the file.
///
/// # Errors
/// The system refuses.
pub fn protect_secrets(path: &Path, has_secrets: impl FnOnce(&[u8]) -> bool) -> io::Result<bool> {
    let pinned = Pinned::open(path)?;
    let file = regular_file::open(pinned.path())?;
    let found = file.metadata()?;
    if found.mode() & strangers(&found) == 0 || !has_secrets(&fs::read(pinned.path())?) {
        return Ok(false);
    }
    file.set_permissions(Permissions::from_mode(found.mode() & 0o7777 & !strangers(&found)))?;
    Ok(true)
}

/// Creates a file with all its content.
///
/// # Errors
/// The file exists, or the system refuses.
pub fn create(path: &Path, content: &[u8]) -> io::Result<()> {
    let target = Pinned::in_parent(path)?;
    let path = target.path();
    let temporary = Temporary::create(path, content)?;
    temporary.complete(NEW_FILE_MODE)?;
    // Unlike a rename, this never replaces a file.
    fs::hard_link(&temporary.path, path)?;
    drop(temporary);
    sync_directory(path)
}

/// Saves the present content of a file under its name with the ending `.old`, and returns that
/// path. An earlier copy is replaced.
///
/// # Errors
/// The system refuses.
pub fn keep(path: &Path) -> io::Result<PathBuf> {
    keep_with_ending(path, ".old")
}

/// Keeps a file that this program cannot read, like [`keep`], with the ending `.unreadable`. A
/// later release may have written it.
///
/// # Errors
/// The system refuses.
pub fn keep_unreadable(path: &Path) -> io::Result<PathBuf> {
    keep_with_ending(path, ".unreadable")
}

fn keep_with_ending(path: &Path, ending: &str) -> io::Result<PathBuf> {
    let mut kept = OsString::from(path);
    kept.push(ending);
    let target = Pinned::in_parent(Path::new(&kept))?;
    regular_file::if_exists(fs::remove_file(target.path()))?;

    // The path may be a symbolic link.
    let found = Pinned::open(path)?;
    match fs::hard_link(Pinned::in_parent(found.real_path())?.path(), target.path()) {
        // The file is bind-mounted, so it has to be copied.
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {
            let mode = fs::metadata(found.path())?.mode();
            write(Path::new(&kept), &fs::read(found.path())?, mode)?;
        }
        linked => linked?,
    }
    Ok(kept.into())
}

/// Writes a file with these permissions, whether it exists or not.
///
/// # Errors
/// The system refuses. The old content remains, or in rare cases the new one.
pub fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let target = Pinned::in_parent(path)?;
    let path = target.path();
    let temporary = Temporary::create(path, content)?;
    temporary.complete(mode)?;
    temporary.replace(path, content)
}

/// The new content, in a file beside its target. Dropping this removes the file, unless it has been
/// renamed.
struct Temporary {
    path: PathBuf,
    file: File,
}

impl Temporary {
    /// Writes a hidden file in the same directory: `.NAME.PID.new`.
    fn create(beside: &Path, content: &[u8]) -> io::Result<Self> {
        let no_name = || io::Error::other("it is not the name of a file");
        let mut name = OsString::from(".");
        name.push(beside.file_name().ok_or_else(no_name)?);
        name.push(format!(".{}.new", std::process::id()));
        let path = beside.with_file_name(name);
        remove_abandoned(beside);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        let mut temporary = Self { path, file };
        temporary.file.write_all(content)?;
        Ok(temporary)
    }

    /// Sets the permissions, and waits until the file is on disk.
    fn complete(&self, mode: u32) -> io::Result<()> {
        self.file.set_permissions(Permissions::from_mode(mode))?;
        self.file.sync_all()
    }

    /// Renames the file to `path`. Containers often have a single file bind-mounted there. Such a
    /// file cannot be replaced, so it is overwritten in place, which is not atomic.
    fn replace(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        match fs::rename(&self.path, path) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy => {
                let mut file = OpenOptions::new().write(true).open(path)?;
                let wanted = self.file.metadata()?.permissions();
                if file.metadata()?.mode() & !wanted.mode() & OTHERS != 0 {
                    file.set_permissions(wanted)?;
                }
                file.set_len(0)?;
                file.write_all(content)?;
                file.sync_all()
            }
            renamed => renamed.and_then(|()| sync_directory(path)),
        }
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _renamed = fs::remove_file(&self.path);
    }
}

/// Removes the temporary files for this target that interrupted processes have left behind, because
/// they may contain a key.
fn remove_abandoned(beside: &Path) {
    for entry in fs::read_dir(directory_of(beside)).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let process = name.to_str().and_then(|name| {
            let start = format!(".{}.", beside.file_name()?.to_str()?);
            name.strip_prefix(&start)?.strip_suffix(".new")?.parse().ok()
        });
        let has_ended = |pid| {
            // A file with our own process id was left by an earlier process with the same id.
            pid == std::process::id().cast_signed()
                || Pid::from_raw(pid)
                    .is_some_and(|pid| test_kill_process(pid) == Err(rustix::io::Errno::SRCH))
        };
        if process.is_some_and(has_ended) {
            let _gone = fs::remove_file(entry.path());
        }
    }
}

/// Makes the creation or the renaming of a file durable.
fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(directory_of(path))?.sync_all()
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn links_owners_and_permissions_stay() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        let link = dir.path().join("link");
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o604)).unwrap();
        symlink("file", &link).unwrap();
        replace(&link, Some(b"old"), b"new").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o604);
        assert!(link.is_symlink());
        assert_eq!(names(dir.path()), ["file", "link"]);
    }

    #[test]
    fn a_file_that_changed_in_the_meantime_stays() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "theirs").unwrap();
        let error = replace(&file, Some(b"old"), b"new").unwrap_err();
        assert!(error.to_string().contains("changed in the meantime"), "{error}");
        assert_eq!(fs::read(&file).unwrap(), b"theirs");
        assert_eq!(names(dir.path()), ["file"]);
    }

    #[test]
    fn what_an_interrupted_process_left_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        // The highest process number is 4194304.
        for name in [".key.4194305.new", ".key.1.new", ".other.4194305.new"] {
            fs::write(dir.path().join(name), "secret").unwrap();
        }
        write(&dir.path().join("key"), b"new", 0o600).unwrap();
        assert_eq!(names(dir.path()), [".key.1.new", ".other.4194305.new", "key"]);
    }

    #[test]
    fn creating_a_file_never_replaces_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        replace(&file, None, b"first").unwrap();
        assert_eq!(create(&file, b"second").unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&file).unwrap(), b"first");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, NEW_FILE_MODE);
        symlink("gone", dir.path().join("link")).unwrap();
        assert!(replace(&dir.path().join("link"), None, b"x").is_err(), "a link to nothing");
        assert_eq!(names(dir.path()), ["file", "link"]);
    }
}
