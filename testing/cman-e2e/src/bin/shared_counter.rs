//! Tests the locks of a cluster file system, by incrementing a counter that several machines share.
//!
//! Usage: `shared_counter flock|fcntl DIRECTORY ROUNDS [RECORD]`
//!
//! In each round it takes the lock, increments the number in `DIRECTORY/counter`, and releases the
//! lock. Only then does it print the number, so a printed number must never be lost or be printed
//! twice.
//!
//! With `RECORD`, each round also creates the file `DIRECTORY/records/NUMBER` with that content.
//! The file system needs a new lock for each new file, so the program then blocks whenever the
//! lock manager does. All files are synced to disk before the counter's lock is released.

use anyhow::{Context, Result, bail};
use rustix::fs::{FlockOperation, fcntl_lock, flock};
use std::{
    fs::{self, File, OpenOptions},
    io::{Write, stdout},
    os::unix::fs::FileExt,
    path::Path,
};

/// The width of the number in the file, so that a new one replaces the old one completely.
const DIGITS: usize = 20;

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let (kind, directory, rounds, record) = match arguments.as_slice() {
        [kind, directory, rounds] => (kind, directory, rounds, None),
        [kind, directory, rounds, record] => (kind, directory, rounds, Some(record)),
        _ => bail!("usage: shared_counter flock|fcntl DIRECTORY ROUNDS [RECORD]"),
    };
    let lock = match kind.as_str() {
        "flock" => |file: &File, operation| flock(file, operation),
        "fcntl" => |file: &File, operation| fcntl_lock(file, operation),
        _ => bail!("{kind} is no kind of lock: flock or fcntl"),
    };
    let rounds: u64 = rounds.parse().context("ROUNDS is no number")?;

    let directory = Path::new(directory);
    let records = directory.join("records");
    fs::create_dir_all(&records)?;
    let counter = directory.join("counter");
    let file =
        OpenOptions::new().read(true).write(true).create(true).truncate(false).open(counter)?;

    for _ in 0..rounds {
        lock(&file, FlockOperation::LockExclusive).context("cannot lock")?;
        let value = read(&file)? + 1;
        file.write_all_at(format!("{value:0DIGITS$}").as_bytes(), 0)?;
        file.sync_data()?;
        // The record is written after the counter. Otherwise a crash between the two would leave a
        // record whose number is given out again.
        if let Some(record) = record {
            write_record(&records.join(value.to_string()), record)?;
        }
        lock(&file, FlockOperation::Unlock).context("cannot unlock")?;

        // The newline flushes stdout, so a crash right after this call cannot lose the line.
        stdout().write_all(format!("{value}\n").as_bytes())?;
    }
    Ok(())
}

fn read(file: &File) -> Result<u64> {
    let mut text = [0; DIGITS];
    let length = file.read_at(&mut text, 0)?;
    if length == 0 {
        return Ok(0);
    }
    let text = std::str::from_utf8(&text)?;
    text.parse().with_context(|| format!("the counter contains {text:?}"))
}

/// Fails if the file exists, which means that its number was given out before.
fn write_record(path: &Path, record: &str) -> Result<()> {
    let mut file = File::create_new(path)
        .with_context(|| format!("cannot create {}, which must be new", path.display()))?;
    file.write_all(record.as_bytes())?;
    file.sync_all()?;
    Ok(())
}
