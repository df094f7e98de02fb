//! Stores the [`Book`], which has the latest generation of each mount that this node has heard of.
//!
//! The copy in the run directory is for the processes that start a service, and works even if the
//! local disk is full. The copy in the state directory outlasts a reboot.

use crate::{files, log};
use cman_io::watchdog::reset_test::state_dir;
use cman_service::generation::Book;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::mpsc::{Sender, channel},
    thread,
};

const FILE: &str = "generations";
const MODE: u32 = 0o600;

fn read_file(file: &Path) -> Option<Book> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}

fn write_file(file: &Path, book: &Book) -> io::Result<()> {
    files::replace(file, &serde_json::to_vec(book)?, MODE)
}

pub(super) fn read(run_dir: &Path) -> Book {
    read_file(&run_dir.join(FILE))
        .or_else(|| read_file(&state_dir().join(FILE)))
        .unwrap_or_default()
}

/// Writes both copies. A thread writes the lasting one, because the local disk may hang.
#[derive(Debug)]
pub(super) struct Writer {
    current: PathBuf,
    lasting: Sender<Book>,
}

impl Writer {
    pub(super) fn start(run_dir: &Path) -> io::Result<Self> {
        let (lasting, books) = channel::<Book>();
        thread::Builder::new().spawn(move || {
            let mut has_failed = false;
            while let Ok(book) = books.recv() {
                let latest = books.try_iter().last().unwrap_or(book);
                let result = write_file(&state_dir().join(FILE), &latest);
                if let Err(error) = &result
                    && !has_failed
                {
                    log(&format!("cannot store the generations of the disks: {error}"));
                }
                has_failed = result.is_err();
            }
        })?;
        Ok(Self { current: run_dir.join(FILE), lasting })
    }

    pub(super) fn write(&self, book: &Book) {
        if let Err(error) = write_file(&self.current, book) {
            log(&format!("cannot note the generations of the disks: {error}"));
        }
        let _thread_lives_as_long_as_self = self.lasting.send(book.clone());
    }
}

fn acceptance_file(run_dir: &Path, service: &str) -> PathBuf {
    run_dir.join(format!("accepted-disk.{service}"))
}

/// Records that the operator has declared this node's disks of a service to be the right ones. The
/// file has the present book, so the declaration ends as soon as the service starts anywhere.
pub(crate) fn accept(run_dir: &Path, service: &str) -> io::Result<()> {
    write_file(&acceptance_file(run_dir, service), &read(run_dir))
}

pub(super) fn is_accepted(run_dir: &Path, book: &Book, service: &str, directory: &str) -> bool {
    let accepted = read_file(&acceptance_file(run_dir, service));
    accepted
        .is_some_and(|accepted| accepted.get(service, directory) == book.get(service, directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_file_of_a_release_opens() {
        let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testing/releases/0.8.0");
        assert_eq!(read(&samples).get("db", "/srv/db").unwrap().mark.identity, 7);
    }
}
