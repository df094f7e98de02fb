//! Versions the format of small text files in the state directory.
//!
//! The first line of such a file names its format, for example `cman-history-2`. A file without
//! that line has format 1. An unknown format comes from a later release, so the file is not
//! overwritten, but renamed to `NAME.unreadable`.

use cman_diagnosis::checked_line;
use cman_io::{regular_file, replace_file};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// These files may hold what only root should see.
const MODE: u32 = 0o600;
/// Reading this many bytes is enough to get the first line.
const HEAD_BYTES_MAX: u64 = 64;

/// The format that this release writes. Files of earlier versions are read as well, because their
/// bodies have the same syntax.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileFormat {
    /// The first line without the version.
    pub(crate) head: &'static str,
    pub(crate) version: u32,
}

impl FileFormat {
    /// The content after the first line. `None`, with a warning, if the format is unknown.
    pub(crate) fn body<'a>(self, path: &Path, content: &'a [u8]) -> Option<&'a [u8]> {
        let body = self.known_body(content);
        if body.is_none() {
            tracing::warn!(
                "{} has a format of a later release; continuing without it, and keeping it as {}",
                path.display(),
                kept_path(path).display()
            );
        }
        body
    }

    /// Restores a log that all nodes keep, such as the list of outages, from a file whose body is
    /// one line with a checksum. Returns `None`, with a warning, if the format is unknown or the
    /// file is damaged. `records` names the content of the log in that warning.
    pub(crate) fn restore_log<Log>(
        self,
        path: &Path,
        content: &[u8],
        records: &str,
        restore: impl FnOnce(&[u8]) -> Option<Log>,
    ) -> Option<Log> {
        let bytes = checked_line::decode(self.body(path, content)?);
        let log = bytes.and_then(|bytes| restore(&bytes));
        if log.is_none() {
            let path = path.display();
            tracing::warn!("{path} is damaged; taking the {records} from the other nodes");
        }
        log
    }

    /// Like [`Self::body`], but without the warning. Content that does not begin with `head` has
    /// format 1, and is all body.
    fn known_body(self, content: &[u8]) -> Option<&[u8]> {
        let Some(rest) = content.strip_prefix(self.head.as_bytes()) else { return Some(content) };
        let mut parts = rest.splitn(2, |byte| *byte == b'\n');
        let version: u32 = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
        if version > self.version {
            return None;
        }
        Some(parts.next().unwrap_or_default())
    }

    /// Replaces the file. If the existing file has an unknown format, it is renamed first.
    pub(crate) fn write(self, path: &Path, body: &str) -> io::Result<()> {
        let found = regular_file::read(path, HEAD_BYTES_MAX).unwrap_or_default();
        if self.known_body(&found).is_none() {
            fs::rename(path, kept_path(path))?;
        }
        let Self { head, version } = self;
        replace_file::write(path, format!("{head}{version}\n{body}").as_bytes(), MODE)
    }
}

fn kept_path(path: &Path) -> PathBuf {
    path.with_extension("unreadable")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT: FileFormat = FileFormat { head: "cman-test-", version: 2 };

    #[test]
    fn known_formats_are_replaced_and_others_are_kept() {
        // Each case is the content of a file, and its body. `None` means an unknown format.
        for (content, body) in [
            ("", Some("")),
            ("a\nb\n", Some("a\nb\n")),
            ("cman-test-2\na\nb\n", Some("a\nb\n")),
            ("cman-test-2", Some("")),
            ("cman-test-3\na\n", None),
            ("cman-test-20\na\n", None),
            ("cman-test-2.1\na\n", None),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("test");
            fs::write(&path, content).unwrap();
            assert_eq!(FORMAT.body(&path, content.as_bytes()), body.map(str::as_bytes));

            // The second write must not overwrite the file that the first one has kept.
            FORMAT.write(&path, "first\n").unwrap();
            FORMAT.write(&path, "second\n").unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"cman-test-2\nsecond\n");
            let kept = fs::read_to_string(dir.path().join("test.unreadable")).ok();
            let expected = if body.is_none() { Some(content) } else { None };
            assert_eq!(kept.as_deref(), expected);
        }
    }

    #[test]
    fn a_file_that_cannot_be_kept_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("test");
        fs::write(&path, "cman-test-3\n").unwrap();
        // A directory under the new name makes the renaming fail.
        fs::create_dir(kept_path(&path)).unwrap();
        assert!(FORMAT.write(&path, "").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"cman-test-3\n");
    }
}
