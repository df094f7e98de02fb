//! Paths that another user may be able to change.
//!
//! A user who can write to a directory can replace anything in it by a symbolic link, and so lead
//! root to any other place. This module therefore resolves a path one name at a time, and follows
//! only links that belong to a *trusted* user: root, or the user of this process.

use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, StatxFlags, mkdirat, open, openat, readlinkat, statx},
    io::Errno,
    process::geteuid,
};
use std::{
    ffi::{OsStr, OsString},
    fmt, io,
    os::unix::fs::MetadataExt,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{self, Path, PathBuf},
};

/// The kernel follows as many links in one path.
const LINKS_MAX: u32 = 40;
/// Opens a name only to refer to it. This has no effect on a device, and does not follow a link.
const REFERENCE: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
const STICKY: u32 = 0o1000;
const NEW_DIRECTORY_MODE: u32 = 0o755;

/// The reason why a user who is not trusted can change a path.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Exposure {
    /// A file, a directory or a link on the path belongs to that user.
    Owner {
        /// What the user owns.
        path: PathBuf,
        /// The id of the user.
        uid: u32,
    },
    /// The group or everybody may write to a file or a directory on the path.
    Writable {
        /// What they may write to.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
    },
}

impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Owner { path, uid } => write!(f, "{} belongs to user {uid}", path.display()),
            Self::Writable { path, mode } => write!(f, "{} has mode {mode:04o}", path.display()),
        }
    }
}

/// Tests whether only trusted users can change what a path leads to, and the content of that file
/// or directory. A path that does not exist is exposed if another user could create it.
#[must_use]
pub fn exposure(path: &Path) -> Option<Exposure> {
    let mut walk = Walk::new(path).ok()?;
    let exposure = match walk.finish(Missing::Fail) {
        Ok(()) => walk.redirection.or_else(|| walk.current.exposure(&walk.real)),
        Err(_) => walk.redirection,
    }?;

    // Whoever can replace this very program gains nothing from another file.
    let (Exposure::Owner { path, .. } | Exposure::Writable { path, .. }) = &exposure;
    let leads_to_this_program = std::env::current_exe().is_ok_and(|own| own.starts_with(path))
        && !std::fs::metadata(path).is_ok_and(|found| found.mode() & STICKY != 0);
    (!leads_to_this_program).then_some(exposure)
}

/// Whether a local group has no member except root. Older installations of Debian give `/usr/local`
/// to such a group, `staff`. The name service is not asked, because it may wait for the network.
fn is_empty_group(gid: u32) -> bool {
    let (Ok(groups), Ok(users)) =
        (std::fs::read_to_string("/etc/group"), std::fs::read_to_string("/etc/passwd"))
    else {
        return false;
    };
    let gid = gid.to_string();
    let fields = |line| Vec::from_iter(str::split(line, ':'));
    let is_listed_empty = |line| matches!(fields(line)[..], [_, _, id, "" | "root"] if id == gid);
    let is_primary_of_user =
        |line| matches!(fields(line)[..], [_, _, uid, id, ..] if id == gid && uid != "0");
    groups.lines().any(is_listed_empty) && !users.lines().any(is_primary_of_user)
}

/// Resolves as much of a path as exists and is trusted, and leaves the rest as it is.
#[must_use]
pub fn real_path(path: &Path) -> PathBuf {
    let Ok(mut walk) = Walk::new(path) else { return path.to_owned() };
    let _rest_stays = walk.finish(Missing::Fail);
    walk.real.extend(walk.rest.iter().rev());
    walk.real
}

/// Checks the links of a path, which need not exist.
///
/// # Errors
/// One of the links belongs to a user who is not trusted.
pub fn check_links(path: &Path) -> Result<(), ForeignLink> {
    match Pinned::open(path).map_err(io::Error::downcast) {
        Err(Ok(link)) => Err(link),
        _ => Ok(()),
    }
}

/// A symbolic link that was not followed.
#[derive(Debug, thiserror::Error)]
#[error("the link {0} belongs to user {uid}, so it is not followed; if it is correct, run \
    `chown -h root {0}`", .path.display())]
pub struct ForeignLink {
    path: PathBuf,
    uid: u32,
}

/// A resolved path that no other user can redirect for as long as this value exists.
#[derive(Debug)]
pub struct Pinned {
    real: PathBuf,
    stable: PathBuf,
    reference: OwnedFd,
}

impl Pinned {
    /// Pins a file or a directory.
    ///
    /// # Errors
    /// It does not exist, or its path has a [`ForeignLink`].
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::resolve(path, Missing::Fail)
    }

    /// Pins a directory, and creates it and its parents if they are missing.
    ///
    /// # Errors
    /// It cannot be created, or its path has a [`ForeignLink`].
    pub fn create_directory(path: &Path) -> io::Result<Self> {
        Self::resolve(path, Missing::Create)
    }

    /// Pins all of a path but its last name. That name may still become a link, so this is for
    /// calls that do not follow one, such as `rename`, `mkdir`, and `open` with `O_EXCL`.
    ///
    /// # Errors
    /// The parent directory does not exist, or its path has a [`ForeignLink`].
    pub fn in_parent(path: &Path) -> io::Result<Self> {
        let path = path::absolute(path)?;
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            // The path is `/` or ends in `..`, so its last name cannot become a link.
            return Self::open(&path);
        };
        let mut pinned = Self::open(parent)?;
        pinned.real.push(name);
        pinned.stable.push(name);
        Ok(pinned)
    }

    fn resolve(path: &Path, missing: Missing) -> io::Result<Self> {
        let mut walk = Walk::new(path)?;
        walk.finish(missing)?;
        let reference = walk.current.reference;
        let stable = if walk.redirection.is_some() {
            format!("/proc/{}/fd/{}", std::process::id(), reference.as_raw_fd()).into()
        } else {
            walk.real.clone()
        };
        Ok(Self { real: walk.real, stable, reference })
    }

    /// The path to give to the kernel or to another program. It is the real path, unless a user
    /// could redirect that. Then it leads through a file descriptor in `/proc`.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.stable
    }

    /// The path without links, for messages and comparisons.
    #[must_use]
    pub fn real_path(&self) -> &Path {
        &self.real
    }

    /// Makes a directory from [`Self::open`] the working directory. This needs no `/proc`.
    pub(crate) fn enter(&self) -> io::Result<()> {
        Ok(rustix::process::fchdir(&self.reference)?)
    }

    /// Whether [`Self::path`] leads through a file descriptor.
    #[must_use]
    pub fn is_indirect(&self) -> bool {
        self.stable != self.real
    }
}

/// What to do about a name that does not exist.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Missing {
    Fail,
    Create,
}

/// A file, a directory or a link that a walk has reached.
struct Inode {
    reference: OwnedFd,
    kind: FileType,
    uid: u32,
    gid: u32,
    mode: Mode,
}

impl Inode {
    fn new(reference: OwnedFd) -> io::Result<Self> {
        // Without `DONT_SYNC`, a dead NFS server would block this call.
        let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
        let wanted = StatxFlags::TYPE | StatxFlags::MODE | StatxFlags::UID | StatxFlags::GID;
        let found = statx(&reference, "", flags, wanted)?;
        let mode = found.stx_mode.into();
        let kind = FileType::from_raw_mode(mode);
        Ok(Self {
            reference,
            kind,
            uid: found.stx_uid,
            gid: found.stx_gid,
            mode: Mode::from_raw_mode(mode),
        })
    }

    fn has_trusted_owner(&self) -> bool {
        self.uid == 0 || self.uid == geteuid().as_raw()
    }

    /// With an ACL, the permissions of the group show the most that any entry grants.
    fn exposure(&self, path: &Path) -> Option<Exposure> {
        let has_acl =
            || rustix::fs::lgetxattr(path, "system.posix_acl_access", &mut [0_u8; 0]).is_ok();
        if !self.has_trusted_owner() {
            Some(Exposure::Owner { path: path.to_owned(), uid: self.uid })
        } else if self.mode.contains(Mode::WOTH)
            || (self.mode.contains(Mode::WGRP) && (has_acl() || !is_empty_group(self.gid)))
        {
            Some(Exposure::Writable { path: path.to_owned(), mode: self.mode.as_raw_mode() })
        } else {
            None
        }
    }

    /// In a directory such as `/tmp`, users can add entries, but can replace only their own.
    fn protects(&self, entry: &Self) -> bool {
        self.mode.contains(Mode::SVTX) && self.has_trusted_owner() && entry.has_trusted_owner()
    }
}

/// The resolution of one path. After an error, it shows how far the resolution has come.
struct Walk {
    current: Inode,
    /// The path of `current`.
    real: PathBuf,
    /// The names that remain, with the next one last.
    rest: Vec<OsString>,
    /// The first place at which another user could lead the path elsewhere.
    redirection: Option<Exposure>,
}

impl Walk {
    fn new(path: &Path) -> io::Result<Self> {
        let rest = path::absolute(path)?.iter().rev().map(OsStr::to_owned).collect();
        let current = Inode::new(open("/", REFERENCE, Mode::empty())?)?;
        Ok(Self { current, real: "/".into(), rest, redirection: None })
    }

    fn finish(&mut self, missing: Missing) -> io::Result<()> {
        let mut links = 0;
        while let Some(name) = self.rest.last().cloned() {
            let entry = self.open_entry(&name, missing);
            let is_protected = entry.as_ref().is_ok_and(|entry| self.current.protects(entry));
            if self.redirection.is_none() && !is_protected {
                self.redirection = self.current.exposure(&self.real);
            }

            let entry = entry?;
            if entry.kind != FileType::Symlink {
                self.enter(&name, entry);
            } else if links < LINKS_MAX {
                links += 1;
                self.follow(&name, &entry)?;
            } else {
                return Err(Errno::LOOP.into());
            }
        }
        Ok(())
    }

    fn open_entry(&self, name: &OsStr, missing: Missing) -> io::Result<Inode> {
        let directory = &self.current.reference;
        let open = |flags| openat(directory, name, REFERENCE | flags, Mode::empty());
        // The kernel triggers an automount only if it is asked for a directory.
        let is_last = self.rest.len() == 1;
        let opened = match open(if is_last { OFlags::empty() } else { OFlags::DIRECTORY }) {
            Err(Errno::NOTDIR) => open(OFlags::empty()),
            Err(Errno::NOENT) if missing == Missing::Create => {
                match mkdirat(directory, name, Mode::from_raw_mode(NEW_DIRECTORY_MODE)) {
                    Ok(()) | Err(Errno::EXIST) => open(OFlags::empty()),
                    Err(error) => Err(error),
                }
            }
            opened => opened,
        };
        Inode::new(opened?)
    }

    fn enter(&mut self, name: &OsStr, entry: Inode) {
        if name == ".." {
            self.real.pop();
        } else if name != "." {
            self.real.push(name);
        }
        self.current = entry;
        self.rest.pop();
    }

    fn follow(&mut self, name: &OsStr, link: &Inode) -> io::Result<()> {
        if !link.has_trusted_owner() {
            let path = self.real.join(name);
            self.redirection.get_or_insert(Exposure::Owner { path: path.clone(), uid: link.uid });
            return Err(io::Error::other(ForeignLink { path, uid: link.uid }));
        }
        let target = readlinkat(&link.reference, "", Vec::new())?;
        let target = Path::new(OsStr::from_bytes(target.as_bytes()));
        self.rest.pop();
        self.rest.extend(target.iter().rev().map(OsStr::to_owned));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs::{self, Permissions},
        os::unix::fs::{PermissionsExt, symlink},
    };

    fn create_directory(path: &Path, mode: u32) {
        fs::create_dir(path).unwrap();
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn trusted_links_are_resolved_and_missing_names_are_kept() {
        let top = tempfile::tempdir().unwrap();
        let top = top.path().canonicalize().unwrap();
        fs::create_dir_all(top.join("a/b")).unwrap();
        symlink("./a/../a/b", top.join("relative")).unwrap();
        symlink(top.join("relative"), top.join("absolute")).unwrap();
        assert_eq!(real_path(&top.join("absolute/c/d")), top.join("a/b/c/d"));

        symlink("loop", top.join("loop")).unwrap();
        let error = Pinned::open(&top.join("loop")).unwrap_err();
        assert_eq!(Errno::from_io_error(&error), Some(Errno::LOOP));
    }

    #[test]
    fn a_sticky_directory_protects_only_entries_that_exist() {
        let top = tempfile::tempdir().unwrap();
        let top = top.path().canonicalize().unwrap();
        for (name, mode) in [("open", 0o777), ("sticky", 0o1777)] {
            create_directory(&top.join(name), mode);
            create_directory(&top.join(name).join("own"), 0o755);
        }
        fs::set_permissions(&top, Permissions::from_mode(0o700)).unwrap();

        let writable = |name, mode| Some(Exposure::Writable { path: top.join(name), mode });
        assert_eq!(exposure(&top.join("open/own")), writable("open", 0o777));
        assert_eq!(exposure(&top.join("sticky/own")), None);
        assert_eq!(exposure(&top.join("sticky/missing")), writable("sticky", 0o1777));
        assert_eq!(exposure(&top.join("sticky")), writable("sticky", 0o1777));
    }

    #[test]
    fn a_pinned_directory_is_not_redirected_by_a_later_link() {
        let top = tempfile::tempdir().unwrap();
        let shared = top.path().join("shared");
        create_directory(&shared, 0o777);
        let pinned = Pinned::create_directory(&shared.join("data")).unwrap();

        fs::rename(shared.join("data"), shared.join("moved")).unwrap();
        symlink(top.path(), shared.join("data")).unwrap();
        fs::write(pinned.path().join("file"), "").unwrap();
        assert!(shared.join("moved/file").exists());
    }
}
