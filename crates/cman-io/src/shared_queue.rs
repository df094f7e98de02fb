//! A queue of bytes in memory that two processes share: one appends, the other removes.
//!
//! A program that sends many short messages needs a system call for each one if they travel on a
//! socket. Here it needs none while the reader is busy. A reader that finds nothing announces that
//! it waits, and the writer then wakes it by other means.
//!
//! The reader does not trust the writer: it checks the two positions, and copies the bytes before
//! it looks at them. The size of the memory is sealed, so neither side can crash the other by
//! shrinking it.

use crate::mapping::Mapping;
use rustix::{
    fs::{MemfdFlags, SealFlags, fcntl_add_seals, fstat, ftruncate, memfd_create},
    mm::ProtFlags,
};
use std::{
    io,
    os::fd::OwnedFd,
    ptr,
    sync::atomic::{Ordering, fence},
};

/// The capacity of the queue.
pub const QUEUE_BYTES: usize = 256 << 10;

// The layout of the memory: the numbers of bytes written and read so far, a flag that the reader
// waits, and then the ring buffer. Each word is in a cache line of its own.
const WRITTEN_AT: usize = 0;
const READ_AT: usize = 128;
const WAITS_AT: usize = 256;
const BYTES_AT: usize = 4096;
const SIZE: usize = BYTES_AT + QUEUE_BYTES;
/// Both sides write positions.
const ACCESS: ProtFlags = ProtFlags::READ.union(ProtFlags::WRITE);

/// The writer has changed the positions in a way that is not possible.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the positions in the shared memory are not possible")]
pub struct Corrupt;

/// The side that removes bytes.
#[derive(Debug)]
pub struct QueueReader {
    memory: Mapping<SIZE>,
    /// How many bytes were removed since the beginning.
    read: u64,
}

/// The side that appends bytes.
#[derive(Debug)]
pub struct QueueWriter {
    memory: Mapping<SIZE>,
    /// How many bytes were appended since the beginning.
    written: u64,
}

impl QueueReader {
    /// Creates a queue. The descriptor is for the writer.
    ///
    /// # Errors
    /// The system has no memory or no descriptor for it.
    pub fn create() -> io::Result<(Self, OwnedFd)> {
        let file = memfd_create("cman-requests", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        ftruncate(&file, u64::try_from(SIZE).unwrap_or(u64::MAX))?;
        fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        Ok((Self { memory: Mapping::new(&file, ACCESS)?, read: 0 }, file))
    }

    /// How many bytes wait.
    ///
    /// # Errors
    /// The writer does not keep to the rules.
    pub fn available(&self) -> Result<usize, Corrupt> {
        let written = self.memory.word(WRITTEN_AT).load(Ordering::Acquire);
        let waiting = usize::try_from(written.wrapping_sub(self.read)).map_err(|_| Corrupt)?;
        if waiting <= QUEUE_BYTES { Ok(waiting) } else { Err(Corrupt) }
    }

    /// Fills `into` with the next bytes of the queue, and removes them. That many bytes must be
    /// [`available`](Self::available).
    ///
    /// # Panics
    /// `into` is larger than the capacity of the queue.
    pub fn read(&mut self, into: &mut [u8]) {
        assert!(into.len() <= QUEUE_BYTES, "more than the queue can have");
        let (place, until_end) = place_of(&self.memory, self.read);
        let (first, second) = into.split_at_mut(until_end.min(into.len()));
        // SAFETY: `first` ends where the memory ends. It is copied as bytes, which have no invalid
        // values, so it does not matter if the writer changes them meanwhile.
        unsafe { ptr::copy_nonoverlapping(place, first.as_mut_ptr(), first.len()) };
        // SAFETY: as above; the rest continues at the beginning, and is no longer than the queue.
        unsafe {
            ptr::copy_nonoverlapping(self.memory.byte(BYTES_AT), second.as_mut_ptr(), second.len());
        }

        self.read = self.read.wrapping_add(u64::try_from(into.len()).unwrap_or(u64::MAX));
        self.memory.word(READ_AT).store(self.read, Ordering::Release);
    }

    /// Announces that the reader waits to be woken. Returns false if there is something to read.
    pub fn wait(&self) -> bool {
        let waits = self.memory.word(WAITS_AT);
        waits.store(1, Ordering::Relaxed);
        // Either this side sees what was written before, or the writer sees that it must wake it.
        fence(Ordering::SeqCst);
        let is_empty = self.memory.word(WRITTEN_AT).load(Ordering::Relaxed) == self.read;
        if !is_empty {
            waits.store(0, Ordering::Relaxed);
        }
        is_empty
    }
}

impl QueueWriter {
    /// Uses a queue of another process.
    ///
    /// # Errors
    /// The descriptor is not one of [`QueueReader::create`].
    pub fn open(file: &OwnedFd) -> io::Result<Self> {
        if u64::try_from(fstat(file)?.st_size).ok() != u64::try_from(SIZE).ok() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(Self { memory: Mapping::new(file, ACCESS)?, written: 0 })
    }

    /// Appends bytes, and returns how many. A message that does not fit is normally not written at
    /// all. But one that is larger than half of the queue might never fit, so as much of it is
    /// written as there is room for.
    pub fn write(&mut self, bytes: &[u8]) -> usize {
        let read = self.memory.word(READ_AT).load(Ordering::Acquire);
        let waiting = usize::try_from(self.written.wrapping_sub(read)).unwrap_or(usize::MAX);
        let room = QUEUE_BYTES.saturating_sub(waiting);
        let fits = bytes.len() <= room;
        let taken = if fits || bytes.len() > QUEUE_BYTES / 2 { bytes.len().min(room) } else { 0 };
        let (bytes, _) = bytes.split_at(taken);

        let (place, until_end) = place_of(&self.memory, self.written);
        let (first, second) = bytes.split_at(until_end.min(taken));
        // SAFETY: `first` ends where the memory ends, and the reader does not read it yet.
        unsafe { ptr::copy_nonoverlapping(first.as_ptr(), place, first.len()) };
        // SAFETY: as above; the rest continues at the beginning, and there is room for it.
        unsafe {
            ptr::copy_nonoverlapping(second.as_ptr(), self.memory.byte(BYTES_AT), second.len());
        }

        self.written = self.written.wrapping_add(u64::try_from(taken).unwrap_or(u64::MAX));
        self.memory.word(WRITTEN_AT).store(self.written, Ordering::Release);
        taken
    }

    /// Whether the reader waits, and must be woken now. Returns true once for each wait.
    #[must_use]
    pub fn must_wake_reader(&self) -> bool {
        fence(Ordering::SeqCst);
        let waits = self.memory.word(WAITS_AT);
        waits.load(Ordering::Relaxed) != 0 && waits.swap(0, Ordering::Relaxed) != 0
    }
}

/// Where the byte with this number is, and how many bytes follow up to the end of the memory.
fn place_of(memory: &Mapping<SIZE>, number: u64) -> (*mut u8, usize) {
    let size = u64::try_from(QUEUE_BYTES).unwrap_or(u64::MAX);
    let at = usize::try_from(number % size).unwrap_or(0);
    (memory.byte(BYTES_AT + at), QUEUE_BYTES - at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue() -> (QueueReader, QueueWriter) {
        let (reader, file) = QueueReader::create().unwrap();
        let writer = QueueWriter::open(&file).unwrap();
        (reader, writer)
    }

    fn read(reader: &mut QueueReader) -> Vec<u8> {
        let mut bytes = vec![0; reader.available().unwrap()];
        reader.read(&mut bytes);
        bytes
    }

    #[test]
    fn bytes_come_in_order_also_across_the_end_of_the_memory() {
        let (mut reader, mut writer) = queue();
        let mut sent = 0_u32;
        let mut received = 0_u32;
        // Each message has 12 bytes: its number, three times.
        for round in 0..2000 {
            for _ in 0..round % 600 {
                if writer.write(&sent.to_ne_bytes().repeat(3)) > 0 {
                    sent += 1;
                }
            }
            for number in read(&mut reader).chunks(12) {
                assert_eq!(number, received.to_ne_bytes().repeat(3));
                received += 1;
            }
        }
        assert_eq!(sent, received);
        assert!(u64::from(sent) * 12 > u64::try_from(QUEUE_BYTES).unwrap() * 4);
    }

    #[test]
    fn short_messages_are_written_whole_or_not_at_all() {
        let (mut reader, mut writer) = queue();
        assert_eq!(writer.write(&vec![1; QUEUE_BYTES - 10]), QUEUE_BYTES - 10);
        assert_eq!((writer.write(&[2; 11]), writer.write(&[2; 10])), (0, 10));
        assert_eq!(writer.write(&[3]), 0);
        assert_eq!(read(&mut reader).len(), QUEUE_BYTES);
        assert_eq!(writer.write(&vec![4; QUEUE_BYTES + 1]), QUEUE_BYTES, "it never fits");
    }

    #[test]
    fn a_waiting_reader_is_woken_once() {
        let (mut reader, mut writer) = queue();
        assert!(!writer.must_wake_reader());
        assert!(reader.wait());
        writer.write(&[1]);
        assert!(writer.must_wake_reader() && !writer.must_wake_reader());
        assert!(!reader.wait(), "there is something to read");
        assert!(!writer.must_wake_reader());
        read(&mut reader);
        assert!(reader.wait());
    }

    #[test]
    fn impossible_positions_are_refused() {
        let (reader, writer) = queue();
        let too_many = u64::try_from(QUEUE_BYTES).unwrap() + 1;
        for position in [too_many, u64::MAX] {
            writer.memory.word(WRITTEN_AT).store(position, Ordering::Relaxed);
            assert_eq!(reader.available(), Err(Corrupt));
        }
        let other = memfd_create("other", MemfdFlags::CLOEXEC).unwrap();
        assert!(QueueWriter::open(&other).is_err());
    }
}
