//! A directory that all nodes have mounted. A record is written under another name, and `link`
//! makes it visible: that fails if the name exists, also on NFS.
//!
//! The directory may belong to another user, so paths are pinned before anything is changed.

use super::{mount, objects::Objects, random_name};
use cman_config::WitnessConfig;
use cman_io::trusted_path::Pinned;
use cman_witness_log::{Problem, ProblemKind, RECORD_BYTES_MAX};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write},
    path::{Path, PathBuf},
};

/// The directory for files that are not complete yet.
const DRAFTS: &str = "drafts";

pub(super) struct Directory {
    /// The directory of the URL.
    named: PathBuf,
    /// The directory of this witness within it.
    own: PathBuf,
}

impl Directory {
    pub(super) fn new(witness: &WitnessConfig) -> Self {
        let named = PathBuf::from(witness.location.local_path());
        Self { own: named.join(&witness.id), named }
    }

    /// Clients of NFS and SMB remember that a name was absent. The first asks its server again when
    /// the directory has changed, and the second when it lists the directory.
    fn look_up(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        statx(CWD, &self.own, AtFlags::STATX_FORCE_SYNC, StatxFlags::BASIC_STATS)?;
        let read = || cman_io::regular_file::read(&self.own.join(name), RECORD_BYTES_MAX as u64);
        match read() {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            found => return found.map(Some),
        }
        for entry in fs::read_dir(&self.own)? {
            if entry?.file_name() == name {
                return read().map(Some);
            }
        }
        Ok(None)
    }

    fn link(&self, draft: &Path, name: &str, content: &[u8]) -> io::Result<bool> {
        let draft = Pinned::in_parent(draft)?;
        let own = Pinned::open(&self.own)?;
        let mut file = File::create_new(draft.path())?;
        file.write_all(content)?;
        file.sync_all()?;
        drop(file);
        match fs::hard_link(draft.path(), own.path().join(name)) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            Err(error) => Err(error),
            Ok(()) => File::open(own.path())?.sync_all().map(|()| true),
        }
    }

    fn explain(&self, error: &io::Error) -> Problem {
        let own = self.own.display();
        let is_missing = error.kind() == ErrorKind::NotFound && !self.own.exists();
        ProblemKind::Unreachable.with(if is_missing {
            format!("there is no {own}; is the file system mounted?")
        } else {
            format!("{own}: {error}")
        })
    }
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(Pinned::in_parent(path)?.path())
}

impl Objects for Directory {
    /// The directory above the named one must exist: it is probably a mount point.
    fn begin(&self) -> Result<(), Problem> {
        [&self.named, &self.own, &self.own.join(DRAFTS)].into_iter().try_for_each(|path| {
            match Pinned::in_parent(path).and_then(|path| fs::create_dir(path.path())) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                    Err(ProblemKind::NoWrites
                        .with(format!("cannot create {}: {error}", path.display())))
                }
                _ => Ok(()),
            }
        })
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Problem> {
        self.look_up(name).map_err(|error| self.explain(&error))
    }

    fn create(&self, name: &str, content: &[u8]) -> Result<bool, Problem> {
        let draft = self.own.join(DRAFTS).join(random_name()?);
        let linked = self.link(&draft, name, content);
        let _left_behind = remove(&draft);
        linked.map_err(|error| self.explain(&error))
    }

    fn discard(&self, name: &str) -> bool {
        remove(&self.own.join(name)).is_ok()
    }

    fn warning(&self) -> Option<Problem> {
        mount::warning(&self.own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_created_once_and_only_where_the_log_is() {
        let top = tempfile::tempdir().unwrap();
        let named = top.path().join("mount/alpha");
        let store = Directory { own: named.join("a1"), named };
        assert!(store.begin().unwrap_err().text.contains("cannot create"));
        assert!(store.read("x").unwrap_err().text.contains("mounted"));
        assert!(store.create("x", b"1").unwrap_err().text.contains("mounted"));
        fs::create_dir(top.path().join("mount")).unwrap();
        store.begin().unwrap();
        assert_eq!(store.read("x"), Ok(None));
        assert_eq!((store.create("x", b"1"), store.create("x", b"2")), (Ok(true), Ok(false)));
        assert_eq!(store.read("x"), Ok(Some(b"1".to_vec())));
        assert_eq!(fs::read_dir(store.own.join(DRAFTS)).unwrap().count(), 0);
    }
}
