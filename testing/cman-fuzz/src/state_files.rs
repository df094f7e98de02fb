//! Fuzzes the parsers of the text files in a node's state directory, which a failing disk may have
//! damaged. These are the state file, with the node's counters and what it knows about votes, and
//! the result of the watchdog's reset test.

use crate::samples;
use cman_io::{state_file, watchdog::reset_test::Outcome};
use cman_types::VoteState;
use std::{fs, io};

const VOTES: &str = "30/2 removed=4-5 new= majority=2:1*1-3";

/// Checks that a parsed state is unchanged after it is stored and parsed again.
pub fn check(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _failure = Outcome::parse(&text).failure();
    if let Ok(votes) = text.parse::<VoteState>() {
        assert_eq!(votes.to_string().parse(), Ok(votes));
    }

    // The fuzzer would rarely guess the checksum, so the file gets the right one.
    let checksum = format!("checksum {:08x}\n", crc32fast::hash(bytes));
    if let Err(error) = load_and_store(&[bytes, checksum.as_bytes()].concat()) {
        panic!("the state cannot be written or read again: {error}");
    }
}

fn load_and_store(content: &[u8]) -> io::Result<()> {
    // Storing waits for the disk, so the directory is in memory.
    let directory = tempfile::tempdir_in("/dev/shm")?;
    let directory = directory.path();
    fs::write(directory.join(state_file::STATE_FILE), content)?;
    let Ok(Some(mut state)) = state_file::load(directory) else { return Ok(()) };

    state_file::store(directory, &state).map_err(io::Error::other)?;
    // These fields are read from files of the first release, but never written.
    state.first_release = Default::default();
    assert_eq!(state_file::load(directory).map_err(io::Error::other)?, Some(state));
    Ok(())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let counters = "epoch_ceiling 32\nincarnation 1763821000123\n";
    samples::texts(&[
        VOTES,
        &format!("version 2\ncluster 99\n{counters}votes {VOTES}\nabstains no\nboot 5b4e\n"),
        &format!("version 1\n{counters}removed no\nraised 3\n"),
        "5b4e\nfailed before\n4000\n6000\n5000\n",
    ])
}
