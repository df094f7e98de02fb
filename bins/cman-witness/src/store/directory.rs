//! Keeps the witness in a directory that all nodes have mounted.
//!
//! The witness is a log that breaks ties between two halves of a cluster, so only one node may
//! succeed in creating each record. A record is first written to a draft file, and then hard-linked
//! to its real name. That fails if the name exists, even on NFS.
//!
//! The directory may belong to another user, who could swap a part of its path for a symbolic link.
//! So paths are opened as [`Pinned`] before anything is changed. That holds a directory open, so
//! that a later swap has no effect.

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
    /// The directory that the URL of the witness names.
    configured: PathBuf,
    /// The directory of this witness within it.
    own: PathBuf,
}

impl Directory {
    pub(super) fn new(witness: &WitnessConfig) -> Self {
        let configured = PathBuf::from(witness.location.local_path());
        Self { own: configured.join(&witness.id), configured }
    }

    /// Reads a file as the server has it now. NFS and SMB clients cache that a name was absent. NFS
    /// asks the server again once it sees that the directory has changed, which `statx` forces. SMB
    /// does so when the directory is listed.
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

    /// Writes `content` to `draft`, and links that to `name`. Returns `false` if the name exists.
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
    /// Creates the directories. The parent of the configured one must exist: it is probably a mount
    /// point, and creating it would hide that nothing is mounted.
    fn begin(&self) -> Result<(), Problem> {
        for path in [&self.configured, &self.own, &self.own.join(DRAFTS)] {
            let created = Pinned::in_parent(path).and_then(|pinned| fs::create_dir(pinned.path()));
            if let Err(error) = created
                && error.kind() != ErrorKind::AlreadyExists
            {
                let text = format!("cannot create {}: {error}", path.display());
                return Err(ProblemKind::NoWrites.with(text));
            }
        }
        Ok(())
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
        let configured = top.path().join("mount/alpha");
        let store = Directory { own: configured.join("a1"), configured };

        // The mount point is missing.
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
