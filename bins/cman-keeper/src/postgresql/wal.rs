//! Reads the header of a record in the write-ahead log (WAL), to tell a record that has arrived
//! only in part from a damaged one (PG-05). PostgreSQL stops its replay at both, and does not say
//! which it has found.
//!
//! The WAL is divided into files, the *segments*, and each of those into pages. Records run across
//! both, and are interrupted by a header at the beginning of each page.

use cman_io::regular_file;
use serde::Deserialize;
use std::{ffi::OsString, fs, io, os::unix::fs::FileExt, path::Path};

const RECORD_HEADER_BYTES: u64 = 24;
/// No record of PostgreSQL is longer than this.
const RECORD_BYTES_MAX: u64 = 1 << 30;

/// The header of a page is padded to the alignment of the machine. The first one of a segment has
/// further fields.
const PAGE_HEADER_BYTES: u64 = 20_u64.next_multiple_of(align_of::<u64>() as u64);
const FIRST_PAGE_HEADER_BYTES: u64 = PAGE_HEADER_BYTES + 16;

/// The sizes with which a database was created.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Layout {
    page_bytes: u64,
    segment_bytes: u64,
}

impl Layout {
    /// Whether the WAL from `start` to `end` is only the beginning of one record. `directory` has
    /// the segments.
    pub(super) fn is_partial_record(self, directory: &Path, start: u64, end: u64) -> bool {
        let is_complete = |length: u64| self.position_of_byte(start, length - 1) < end;
        if !is_complete(RECORD_HEADER_BYTES) {
            return true;
        }

        let Ok((length, previous)) = self.read_header(directory, start) else { return false };
        let is_plausible = (RECORD_HEADER_BYTES..=RECORD_BYTES_MAX).contains(&length)
            && (start.saturating_sub(2 * RECORD_BYTES_MAX)..start).contains(&previous);
        is_plausible && !is_complete(length)
    }

    /// The position of a byte of the record that begins at `start`.
    fn position_of_byte(self, start: u64, mut index: u64) -> u64 {
        let mut position = start;
        loop {
            if position.is_multiple_of(self.segment_bytes) {
                position += FIRST_PAGE_HEADER_BYTES;
            } else if position.is_multiple_of(self.page_bytes) {
                position += PAGE_HEADER_BYTES;
            }

            let rest_of_page = self.page_bytes - position % self.page_bytes;
            if index < rest_of_page {
                return position + index;
            }
            index -= rest_of_page;
            position += rest_of_page;
        }
    }

    /// The length of the record that begins at `start`, and the position of the one before it.
    fn read_header(self, directory: &Path, start: u64) -> io::Result<(u64, u64)> {
        let names: Vec<_> =
            fs::read_dir(directory)?.flatten().map(|entry| entry.file_name()).collect();

        // A page can end after any four bytes.
        let read_word = |index| -> io::Result<[u8; 4]> {
            let position = self.position_of_byte(start, index);
            let segment =
                regular_file::open(&directory.join(self.find_segment(&names, position)?))?;
            let mut word = [0; 4];
            segment.read_exact_at(&mut word, position % self.segment_bytes)?;
            Ok(word)
        };

        // The header has the length in its bytes 0 to 3, and that position in its bytes 8 to 15.
        let length = u32::from_ne_bytes(read_word(0)?);
        let mut previous = [0; 8];
        previous.copy_from_slice([read_word(8)?, read_word(12)?].as_flattened());
        Ok((length.into(), u64::from_ne_bytes(previous)))
    }

    /// The name of a segment has three numbers of eight digits: the timeline, and two for the
    /// position. The latest timeline is the one that is being replayed.
    fn find_segment(self, names: &[OsString], position: u64) -> io::Result<&OsString> {
        let high = position >> 32;
        let low = position % (1 << 32);
        let suffix = format!("{high:08X}{:08X}", low / self.segment_bytes);

        let latest = names
            .iter()
            .filter(|name| name.to_str().and_then(|name| name.get(8..)) == Some(&suffix))
            .max();
        latest.ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: u64 = 8192;
    const SEGMENT: u64 = 1 << 20;
    const LAYOUT: Layout = Layout { page_bytes: PAGE, segment_bytes: SEGMENT };
    /// The beginning of the segment `…0000000100000003`.
    const BASE: u64 = (1 << 32) + 3 * SEGMENT;

    /// Writes two segments that have only the header of a record, and the same on an older timeline
    /// without it.
    fn wal_with_header(start: u64, length: u32, previous: u64) -> tempfile::TempDir {
        let header = [&length.to_ne_bytes()[..], &[0; 4], &previous.to_ne_bytes()].concat();
        let mut bytes = vec![0; 2 << 20];
        for (index, byte) in (0..).zip(header) {
            bytes[usize::try_from(LAYOUT.position_of_byte(start, index) - BASE).unwrap()] = byte;
        }

        let directory = tempfile::tempdir().unwrap();
        for (number, segment) in (3..).zip(bytes.chunks(1 << 20)) {
            let path =
                |timeline| directory.path().join(format!("{timeline:08}00000001{number:08}"));
            fs::write(path(1), vec![0; segment.len()]).unwrap();
            fs::write(path(2), segment).unwrap();
        }
        directory
    }

    #[test]
    fn a_record_is_partial_until_its_last_byte_has_arrived() {
        let next = BASE + SEGMENT;
        let cases = [
            (BASE + 800, 40, BASE + 840),
            (BASE, 40, BASE + FIRST_PAGE_HEADER_BYTES + 40),
            (BASE + PAGE - 40, 40, BASE + PAGE),
            (BASE + PAGE - 8, 40, BASE + PAGE + PAGE_HEADER_BYTES + 32),
            (next - 8, 10_008, next + FIRST_PAGE_HEADER_BYTES + PAGE_HEADER_BYTES + 10_000),
        ];
        for (start, length, end) in cases {
            let wal = wal_with_header(start, length, start - 64);
            assert!(LAYOUT.is_partial_record(wal.path(), start, start + 8));
            assert!(LAYOUT.is_partial_record(wal.path(), start, end - 1), "at {start}");
            assert!(!LAYOUT.is_partial_record(wal.path(), start, end), "at {start}");
        }
    }

    #[test]
    fn a_damaged_or_missing_header_is_no_partial_record() {
        let start = BASE + 800;
        let end = BASE + PAGE;
        for (length, previous) in [(0, 0), (50_000, 0), (50_000, u64::MAX), (u32::MAX, start - 64)]
        {
            let wal = wal_with_header(start, length, previous);
            assert!(!LAYOUT.is_partial_record(wal.path(), start, end), "{length}, {previous}");
        }
        assert!(!LAYOUT.is_partial_record(tempfile::tempdir().unwrap().path(), start, end));
    }
}
