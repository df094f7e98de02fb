//! The recordings that users send in with a bug report, and that the simulator replays.

use cman_record::{FORMAT, MAGIC, Reader, recorder::append_check};
use cman_types::Instant;

/// More than there are kinds of records.
const KINDS: u8 = 24;

/// No file causes a panic, and a record that was read is written as the same bytes.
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

/// The beginning of each kind of record, and a whole file.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<_> = (0..KINDS).map(|kind| vec![kind, 0, 0, 0, 0, 0, 0, 0, 1]).collect();
    seeds.push(recording_of(&[1]));
    seeds
}
