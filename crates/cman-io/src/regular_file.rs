//! Reads files whose paths come from users, and refuses anything that is not a regular file.
//!
//! Opening a pipe waits for a writer, reading a terminal waits for input, and reading a device may
//! never end. Such a path is an error at once.

use std::{
    fs::{File, FileType, OpenOptions},
    io::{self, Read},
    os::unix::fs::{FileTypeExt, OpenOptionsExt},
    path::Path,
};

/// Opens a regular file for reading. Links are followed.
///
/// # Errors
/// Returns the error of the system, or [`io::ErrorKind::InvalidInput`] with a sentence if the path
/// is not a regular file.
pub fn open(path: &Path) -> io::Result<File> {
    // With these flags, opening a pipe does not wait, and a terminal does not become the
    // controlling terminal.
    let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    check(&file)?;
    Ok(file)
}

/// Refuses an open file that is not a regular file.
pub(crate) fn check(file: &File) -> io::Result<()> {
    let found = file.metadata()?.file_type();
    if found.is_file() { Ok(()) } else { Err(not_a_file(found)) }
}

/// Reads at most the first `limit` bytes of a regular file.
///
/// # Errors
/// As [`open`], or when the file cannot be read.
pub fn read(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Turns the error for a file that does not exist into `None`.
///
/// # Errors
/// Returns any other error.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Creates or replaces a small regular file.
///
/// # Errors
/// Returns the error of the system, or [`io::ErrorKind::InvalidInput`] with a sentence if the path
/// exists and is not a regular file.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if !found.is_file() => return Err(not_a_file(found.file_type())),
        Ok(_) | Err(_) => {}
    }
    let flags = libc::O_NONBLOCK | libc::O_NOCTTY | libc::O_NOFOLLOW;
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .custom_flags(flags)
        .open(path)?;
    io::Write::write_all(&mut file, content)
}

/// Names the kind of a file that is not regular.
fn not_a_file(found: FileType) -> io::Error {
    let what = if found.is_dir() {
        "a directory"
    } else if found.is_fifo() {
        "a pipe"
    } else if found.is_socket() {
        "a socket"
    } else if found.is_symlink() {
        "a link"
    } else {
        "a device"
    };
    io::Error::new(io::ErrorKind::InvalidInput, format!("it is {what}, not a file"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{CWD, Mode, mkfifoat};
    use std::{fs, os::unix::fs::symlink};

    fn refusal(path: &Path) -> String {
        let error = open(path).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{error}");
        error.to_string()
    }

    #[test]
    fn other_kinds_of_files_are_refused_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        mkfifoat(CWD, &pipe, Mode::RUSR | Mode::WUSR).unwrap();
        assert_eq!(refusal(&pipe), "it is a pipe, not a file");
        assert_eq!(refusal(dir.path()), "it is a directory, not a file");
        assert_eq!(refusal(Path::new("/dev/zero")), "it is a device, not a file");
        assert_eq!(write(&pipe, b"1").unwrap_err().to_string(), "it is a pipe, not a file");
        assert!(write(dir.path(), b"1").is_err());
    }

    #[test]
    fn files_and_links_to_them_are_read_up_to_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        let link = dir.path().join("link");
        write(&file, b"a longer text").unwrap();
        write(&file, b"text").unwrap();
        symlink(&file, &link).unwrap();
        assert_eq!(read(&link, 100).unwrap(), b"text");
        assert_eq!(read(&file, 2).unwrap(), b"te");
        assert_eq!(open(&dir.path().join("gone")).unwrap_err().kind(), io::ErrorKind::NotFound);

        // Unlike reading, writing does not follow a link.
        assert!(write(&link, b"x").is_err());
        assert_eq!(fs::read(&file).unwrap(), b"text");
    }
}
