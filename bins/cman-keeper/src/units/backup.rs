//! In-memory copies of the files that cman has generated in `/run` for a service, such as its
//! systemd units, from which they are restored if something removes them (KP-41).
//!
//! The files cannot simply be generated again. The configuration may have changed, and a running
//! service has to be stopped by the same files that started it. Some files also record what
//! happened during the start, such as which device was mounted (KP-31).

use crate::files;
use cman_io::replace_file;
use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
};

/// The copies of some files, by path. The value is `None` for a file that has not been created yet.
#[derive(Debug, Default)]
pub(super) struct Backup(BTreeMap<PathBuf, Option<SavedFile>>);

#[derive(Debug)]
pub(super) struct SavedFile {
    content: Content,
    /// The permissions of its directory, which may be what keeps it secret.
    directory_mode: u32,
}

#[derive(Debug)]
enum Content {
    Regular { bytes: Vec<u8>, mode: u32 },
    Link(PathBuf),
}

impl Backup {
    pub(super) fn of(files: Vec<PathBuf>) -> Self {
        let with_copy = |path: PathBuf| {
            let saved = SavedFile::read(&path);
            (path, saved)
        };
        Self(files.into_iter().map(with_copy).collect())
    }

    /// Saves the files that did not exist when the backup was made, and do now.
    pub(super) fn complete(&mut self) {
        for (path, saved) in self.0.iter_mut().filter(|(_, saved)| saved.is_none()) {
            *saved = SavedFile::read(path);
        }
    }

    /// Restores the missing files, and returns their paths.
    pub(super) fn restore(&self) -> io::Result<Vec<&Path>> {
        let mut restored = Vec::new();
        for (path, saved) in &self.0 {
            if let Some(saved) = saved
                && is_missing(path)
            {
                saved.write(path).map_err(files::at(path))?;
                restored.push(path.as_path());
            }
        }
        Ok(restored)
    }
}

pub(super) fn is_missing(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

impl SavedFile {
    pub(super) fn read(path: &Path) -> Option<Self> {
        let metadata = path.symlink_metadata().ok()?;
        let content = if metadata.is_symlink() {
            Content::Link(fs::read_link(path).ok()?)
        } else {
            Content::Regular { bytes: fs::read(path).ok()?, mode: mode_of(&metadata) }
        };
        Some(Self { content, directory_mode: mode_of(&path.parent()?.metadata().ok()?) })
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        if let Some(directory) = path.parent().filter(|directory| !directory.exists()) {
            if let Some(parent) = directory.parent() {
                fs::create_dir_all(parent)?;
            }
            DirBuilder::new().mode(self.directory_mode).create(directory)?;
        }
        match &self.content {
            Content::Regular { bytes, mode } => replace_file::write(path, bytes, *mode),
            Content::Link(target) => symlink(target, path),
        }
    }
}

fn mode_of(metadata: &fs::Metadata) -> u32 {
    metadata.permissions().mode() & 0o777
}
