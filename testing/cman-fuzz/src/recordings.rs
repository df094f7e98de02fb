//! Fuzzes the reader of recordings. A *recording* is a file with the inputs of one node. Users send
//! it in with a bug report, and the simulator replays it.

use cman_record::{FORMAT, MAGIC, Reader, recorder::append_check};
use cman_types::Instant;

/// An upper bound for the first byte of a record, which gives its kind.
const KINDS: u8 = 24;

/// Checks that no file causes a panic, and that encoding a decoded record gives the same bytes.
///
/// The input is also tried as the only record of a correct file, because the fuzzer would rarely
/// guess a checksum.
pub fn check(bytes: &[u8]) {
    read_all_records(bytes);
    read_all_records(&recording_of(bytes));
}

fn read_all_records(recording: &[u8]) {
    let Ok(mut reader) = Reader::new(recording) else { return };
    while let Ok(Some(entry)) = reader.next() {
        assert!(entry.record.is_written_as(entry.bytes), "{:?}", entry.record);
    }
}

fn recording_of(record: &[u8]) -> Vec<u8> {
    let time = 0_u64.to_be_bytes();
    let length = u32::try_from(record.len()).unwrap_or(u32::MAX).to_be_bytes();
    let mut recording = [&MAGIC[..], &[FORMAT], &time, &length, record].concat();
    append_check(Instant::ZERO, &mut recording);
    recording
}

/// Returns the beginning of a record of each kind, and one complete file.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<_> = (0..KINDS).map(|kind| vec![kind, 0, 0, 0, 0, 0, 0, 0, 1]).collect();
    seeds.push(recording_of(&[1]));
    seeds
}
