//! Reads a recording of a node's inputs and outputs.
//!
//! A recording is a series of *chunks*. A chunk consists of records, each with a head that gives
//! its time and length. The last record of a chunk is its *check*, a checksum of the rest. A
//! recording often ends in the middle of a chunk, because the daemon was killed, so everything
//! before the first bad chunk stays readable.

use crate::{
    FORMAT, MAGIC,
    record::{CHECK, Head, Record},
};
use cman_types::Instant;
use cman_wire::{Field, WireError, field::read_all};
use std::io::{self, Read};

/// The most bytes that a record may have after its head: one message and its fields.
const CONTENT_MAX: usize = (16 << 20) + 1024;

/// The most bytes that a chunk may have. The writer ends a chunk with the record that fills it.
const CHUNK_MAX: usize = 2 * CONTENT_MAX;

/// The size of a record's head, in bytes.
const HEAD: usize = <Head as Field<'_>>::SIZE_MIN;

/// Why a recording cannot be read to its end.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("this is not a recording of cmand: it does not begin with CMANREC")]
    Foreign,
    #[error(
        "this recording has format {found}, this program reads format {}: use the simulator of \
         the release that recorded it",
        char::from(FORMAT)
    )]
    Format {
        /// The digit of the format.
        found: char,
    },
    #[error(
        "the recording is cut off: it ends at byte {end}, in the middle of the chunk that begins \
         at byte {begin}"
    )]
    Truncated {
        /// The position of the chunk.
        begin: u64,
        /// The length of the recording.
        end: u64,
    },
    #[error(
        "the recording is damaged somewhere from byte {begin} to {end}: its checksum does not match"
    )]
    Damaged {
        /// The position of the chunk.
        begin: u64,
        /// The end of the chunk, or of its readable part.
        end: u64,
    },
    #[error("record {number} is malformed ({why}): a fault of the program that wrote it")]
    Malformed {
        /// The number of the record, from 0.
        number: u64,
        why: WireError,
    },
    #[error("the recording cannot be read: {0}")]
    Io(#[from] io::Error),
}

/// One record of a recording.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry<'a> {
    /// Its position in the recording, counted from 0. The checks are not counted.
    pub number: u64,
    /// The time of the node's latest input when it was recorded.
    pub at: Instant,
    pub record: Record<'a>,
    /// The encoded record, without its head.
    pub bytes: &'a [u8],
}

/// Reads a recording chunk by chunk. It returns the records of a chunk only after its checksum
/// matched.
#[derive(Debug)]
pub struct Reader<R> {
    source: R,
    /// The current chunk, without its check.
    chunk: Vec<u8>,
    /// The position of the next record in the chunk.
    cursor: usize,
    /// The position of the next chunk in the recording.
    offset: u64,
    /// The number of the next record.
    number: u64,
}

impl<R: Read> Reader<R> {
    /// Opens a recording.
    ///
    /// # Errors
    /// The source is not a recording, or has another format.
    pub fn new(mut source: R) -> Result<Self, ReadError> {
        let mut chunk = Vec::new();
        source.by_ref().take(as_u64(MAGIC.len() + 1)).read_to_end(&mut chunk)?;
        match chunk.strip_prefix(MAGIC) {
            Some([FORMAT]) => {}
            Some([found]) => return Err(ReadError::Format { found: char::from(*found) }),
            // The file ends right after the magic, before the digit of the format.
            Some(_) => return Err(ReadError::Truncated { begin: 0, end: as_u64(chunk.len()) }),
            None => return Err(ReadError::Foreign),
        }

        // These bytes belong to the first chunk, and its checksum covers them.
        let mut reader = Self { source, chunk, cursor: MAGIC.len() + 1, offset: 0, number: 0 };
        reader.read_chunk()?;
        Ok(reader)
    }

    /// Returns the next record, or `None` at the end.
    ///
    /// # Errors
    /// The recording is damaged or truncated from here on.
    #[expect(clippy::should_implement_trait, reason = "what it returns borrows from the reader")]
    pub fn next(&mut self) -> Result<Option<Entry<'_>>, ReadError> {
        if self.cursor >= self.chunk.len() {
            self.chunk.clear();
            self.cursor = 0;
            self.read_chunk()?;
        }
        // If the chunk is still empty, the recording has ended.
        let Some((time, length)) = self.chunk.get(self.cursor..).and_then(head) else {
            return Ok(None);
        };

        let begin = self.cursor + HEAD;
        self.cursor = begin + length;
        let number = self.number;
        self.number += 1;

        // The range exists, because the chunk was read record by record.
        let bytes = self.chunk.get(begin..self.cursor).unwrap_or_default();
        let record = read_all(bytes).map_err(|why| ReadError::Malformed { number, why })?;
        Ok(Some(Entry { number, at: time, record, bytes }))
    }

    /// Appends records to `chunk` up to the next check, and verifies the checksum. The check itself
    /// is not kept. At the end of the recording, the chunk stays empty.
    fn read_chunk(&mut self) -> Result<(), ReadError> {
        let begin = self.offset;
        loop {
            let record_start = self.chunk.len();
            self.read_more(HEAD)?;
            if self.chunk.is_empty() {
                return Ok(());
            }
            let Some((_, length)) = self.chunk.get(record_start..).and_then(head) else {
                return Err(ReadError::Truncated { begin, end: self.position() });
            };

            // A damaged length must not make the reader allocate gigabytes.
            if length > CONTENT_MAX || record_start > CHUNK_MAX {
                return Err(ReadError::Damaged { begin, end: begin + as_u64(record_start) });
            }
            if self.read_more(length)? < length {
                return Err(ReadError::Truncated { begin, end: self.position() });
            }

            // The first byte after the head tells the kind of the record.
            if self.chunk.get(record_start + HEAD) == Some(&CHECK) {
                let end = self.position();
                let is_intact = checksum_matches(&self.chunk);
                self.offset = end;
                self.chunk.truncate(record_start);
                return if is_intact { Ok(()) } else { Err(ReadError::Damaged { begin, end }) };
            }
        }
    }

    /// While a chunk is being read, returns how many bytes of the recording have been read.
    fn position(&self) -> u64 {
        self.offset + as_u64(self.chunk.len())
    }

    /// Appends `count` more bytes to `chunk`, or all that are left. Returns their number.
    fn read_more(&mut self, count: usize) -> Result<usize, ReadError> {
        Ok(self.source.by_ref().take(as_u64(count)).read_to_end(&mut self.chunk)?)
    }
}

/// Whether the last four bytes of a chunk are the checksum of all others.
fn checksum_matches(chunk: &[u8]) -> bool {
    let Some((content, sum)) = chunk.split_last_chunk() else { return false };
    crc32fast::hash(content).to_be_bytes() == *sum
}

/// The time and the length of the record that begins here.
fn head(bytes: &[u8]) -> Option<(Instant, usize)> {
    let Head { at, length } = read_all(bytes.get(..HEAD)?).ok()?;
    Some((at, usize::try_from(length).ok()?))
}

fn as_u64(size: usize) -> u64 {
    u64::try_from(size).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        record::tests::sample,
        recorder::{Recorder, append_check},
    };

    /// The setup, and two records for each of 68 instants.
    const RECORDS: usize = 137;

    /// A recording of three chunks.
    fn recording() -> Vec<u8> {
        let mut recorder = Recorder::new(Instant::from_nanos(1), &sample(), None);
        for at in 2..70 {
            let now = Instant::from_nanos(at);
            recorder.record(now, &Record::Drained);
            recorder.record(now, &Record::Opened(Some(&[5; 1000])));
        }
        recorder.chunks(Instant::from_nanos(70)).concat()
    }

    /// The number of records that can be read, and the final result.
    fn read(bytes: &[u8]) -> (usize, Result<(), ReadError>) {
        let mut reader = match Reader::new(bytes) {
            Ok(reader) => reader,
            Err(error) => return (0, Err(error)),
        };
        for count in 0.. {
            match reader.next() {
                Ok(Some(entry)) => assert_eq!(entry.number, count as u64),
                Ok(None) => return (count, Ok(())),
                Err(error) => return (count, Err(error)),
            }
        }
        unreachable!("recordings end")
    }

    #[test]
    fn intact_recording_is_read_to_its_end() {
        assert!(matches!(read(&recording()), (RECORDS, Ok(()))), "{:?}", read(&recording()));
    }

    #[test]
    fn damage_is_detected_before_its_chunk_is_used() {
        let good = recording();
        // Every seventh byte is enough, but all bytes of the file's own header are tried.
        for at in (0..good.len()).step_by(7).chain(0..12) {
            let mut bad = good.clone();
            bad[at] ^= 0x10;
            let (_, result) = read(&bad);
            let error = result.expect_err("damage");
            // `Malformed` would mean that a record of the damaged chunk has been decoded.
            assert!(!matches!(error, ReadError::Malformed { .. } | ReadError::Io(_)), "{error}");
        }
    }

    #[test]
    fn truncated_recording_is_read_to_its_last_whole_chunk() {
        let good = recording();
        let (whole, _) = read(&good);

        // Cut the recording after every 59th byte. A longer piece never yields fewer records.
        let mut longest = 0;
        for size in (0..good.len()).step_by(59) {
            let (count, result) = read(&good[..size]);
            assert!(count < whole);
            assert!(count >= longest);
            longest = count;
            match result {
                Err(ReadError::Truncated { end, .. }) => assert_eq!(end, size as u64),
                Err(ReadError::Foreign) => assert!(size < MAGIC.len()),
                // A cut exactly between two chunks leaves a valid, shorter recording. One more byte
                // must then be the truncated start of the next chunk.
                Ok(()) => match read(&good[..=size]).1 {
                    Err(ReadError::Truncated { begin, .. }) => assert_eq!(begin, size as u64),
                    other => panic!("{other:?} after {size}"),
                },
                other => panic!("{other:?} at {size}"),
            }
        }
    }

    #[test]
    fn other_files_are_refused() {
        let error = |bytes: &[u8]| read(bytes).1.unwrap_err().to_string();
        assert!(error(b"PNG and so on").contains("not a recording"));
        assert!(error(b"CMANREC1\x01").contains("has format 1, this program reads format A"));
        assert!(error(b"CMANRECZ\x01").contains("has format Z"));
    }

    #[test]
    fn unknown_kind_is_reported_with_its_number() {
        let mut bytes = recording();
        let unknown_kind = 99;
        let mut chunk = Vec::new();
        Head { at: Instant::ZERO, length: 1 }.write(&mut chunk);
        chunk.push(unknown_kind);
        append_check(Instant::ZERO, &mut chunk);
        bytes.extend_from_slice(&chunk);

        let (count, result) = read(&bytes);
        assert_eq!(count, RECORDS);
        assert!(result.unwrap_err().to_string().contains("record 137 is malformed"));
    }
}
