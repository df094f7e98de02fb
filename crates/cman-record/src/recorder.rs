//! The flight recorder, which records what a node does.
//!
//! It always keeps the newest [`RING_BYTES`] of records in memory, for bug reports. Once it has
//! dropped older ones, such a recording can be read but not replayed, because the node's state at
//! its beginning is unknown. On request, the recorder also passes everything to a file, from the
//! node's start and including its outputs, so that a replay can compare them.
//!
//! Records are collected in *chunks*, each of which ends with a checksum.

use crate::{
    FORMAT, MAGIC,
    record::{Record, RecordingHeader},
};
use cman_types::Instant;
use core::time::Duration;
use std::{
    collections::VecDeque,
    sync::{Arc, mpsc::SyncSender},
};

/// The limit for the records in memory, in bytes.
pub const RING_BYTES: usize = 4 << 20;

/// The approximate size of a chunk. A chunk must fit into one reply to a client, together with the
/// record that fills it.
pub const CHUNK_BYTES: usize = 60 << 10;

/// A chunk goes to the file after this time, even if it is not full.
const CHUNK_AGE: Duration = Duration::from_secs(1);

/// Consecutive records, of which the last is a checksum of the others.
pub type Chunk = Arc<[u8]>;

/// Records the inputs and outputs of a node.
#[derive(Debug)]
pub struct Recorder {
    /// The first chunk, which has the node's settings and is never dropped.
    setup: Chunk,
    /// The finished chunks, oldest first.
    full: VecDeque<Chunk>,
    full_bytes: usize,
    /// The chunk that is being filled.
    current: Vec<u8>,
    /// The time of the first record in `current`.
    current_since: Instant,
    /// The time of the latest record.
    now: Instant,
    /// How many bytes of old records were dropped from memory.
    dropped: u64,
    /// Whether the node's outputs are recorded too.
    outputs: bool,
    file: Option<ToFile>,
}

/// The queue to the thread that writes the file.
#[derive(Debug)]
struct ToFile {
    queue: SyncSender<Chunk>,
    /// Bytes that were dropped because the queue was full.
    lost: u64,
}

impl Recorder {
    /// Creates a recorder for a node that started at `now`. `setup` contains its parameters, and
    /// whether outputs are recorded. `file` also receives all chunks.
    #[must_use]
    pub fn new(now: Instant, setup: &RecordingHeader, file: Option<SyncSender<Chunk>>) -> Self {
        let mut first = MAGIC.to_vec();
        first.push(FORMAT);
        Record::Setup(Box::new(setup.clone())).append(now, &mut first);
        let first = closed(now, first);

        let mut file = file.map(|queue| ToFile { queue, lost: 0 });
        if let Some(file) = &mut file {
            file.pass(now, &first);
        }
        Self {
            setup: first,
            full: VecDeque::new(),
            full_bytes: 0,
            current: Vec::new(),
            current_since: now,
            now,
            dropped: 0,
            outputs: setup.outputs,
            file,
        }
    }

    /// Whether outputs are recorded. Otherwise the caller need not collect them.
    #[must_use]
    pub const fn records_outputs(&self) -> bool {
        self.outputs
    }

    /// Records an input or output at `now`.
    pub fn record(&mut self, now: Instant, record: &Record<'_>) {
        self.now = now;
        self.record_on(record);
    }

    /// Records an input or output at the time of the latest record, for callers without a clock.
    pub fn record_on(&mut self, record: &Record<'_>) {
        if record.is_output() && !self.outputs {
            return;
        }

        if self.current.is_empty() {
            self.current_since = self.now;
        }
        record.append(self.now, &mut self.current);

        let is_due_for_file =
            self.file.is_some() && self.now.since(self.current_since) >= CHUNK_AGE;
        if self.current.len() >= CHUNK_BYTES || is_due_for_file {
            self.close_chunk();
        }
    }

    /// Returns the recording in memory as chunks. This is cheap, because the finished chunks are
    /// shared, and only the unfinished one is copied.
    #[must_use]
    pub fn chunks(&self, now: Instant) -> Vec<Chunk> {
        let mut chunks = vec![Chunk::clone(&self.setup)];
        if self.dropped > 0 {
            chunks.push(gap(now, self.dropped));
        }
        chunks.extend(self.full.iter().cloned());
        if !self.current.is_empty() {
            chunks.push(closed(now, self.current.clone()));
        }
        chunks
    }

    /// Records that the node ended cleanly, and writes the remaining records to the file.
    pub fn finish(&mut self, now: Instant) {
        self.record(now, &Record::End);
        if !self.current.is_empty() {
            self.close_chunk();
        }
        self.file = None;
    }

    fn close_chunk(&mut self) {
        append_check(self.now, &mut self.current);
        let chunk: Chunk = self.current.as_slice().into();
        self.current.clear();
        if let Some(file) = &mut self.file {
            file.pass(self.now, &chunk);
        }

        self.full_bytes += chunk.len();
        self.full.push_back(chunk);
        while self.full_bytes > RING_BYTES {
            let Some(oldest) = self.full.pop_front() else { break };
            self.full_bytes -= oldest.len();
            self.dropped += bytes_of(&oldest);
        }
    }
}

impl ToFile {
    /// Queues a chunk for the file. A slow disk must never delay the node, so the chunk is dropped
    /// if the queue is full.
    fn pass(&mut self, now: Instant, chunk: &Chunk) {
        // After a loss, nothing more is queued until a record of the gap has been queued.
        if self.lost > 0 && self.queue.try_send(gap(now, self.lost)).is_ok() {
            self.lost = 0;
        }
        if self.lost > 0 || self.queue.try_send(Chunk::clone(chunk)).is_err() {
            self.lost += bytes_of(chunk);
        }
    }
}

fn bytes_of(chunk: &Chunk) -> u64 {
    u64::try_from(chunk.len()).unwrap_or(u64::MAX)
}

fn gap(now: Instant, bytes: u64) -> Chunk {
    let mut record = Vec::new();
    Record::Gap { bytes }.append(now, &mut record);
    closed(now, record)
}

/// Turns these records into a chunk by adding their checksum.
fn closed(now: Instant, mut records: Vec<u8>) -> Chunk {
    append_check(now, &mut records);
    records.into()
}

/// Appends the record that ends a chunk, with the checksum of all that precedes it.
pub fn append_check(now: Instant, chunk: &mut Vec<u8>) {
    // The checksum covers the head of its own record, so it is filled in afterwards.
    Record::Check { sum: 0 }.append(now, chunk);
    if let Some((before, sum)) = chunk.split_last_chunk_mut() {
        *sum = crc32fast::hash(before).to_be_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{reader::Reader, record::tests::sample};
    use cman_node::Lane;
    use std::sync::mpsc::sync_channel;

    const WITH_OUTPUTS: bool = true;
    const WITHOUT_OUTPUTS: bool = false;

    fn at(ns: u64) -> Instant {
        Instant::from_nanos(ns)
    }

    fn recorder(outputs: bool, file: Option<SyncSender<Chunk>>) -> Recorder {
        Recorder::new(at(1), &RecordingHeader { outputs, ..sample() }, file)
    }

    /// As much of a record as the tests look at.
    #[derive(PartialEq, Debug)]
    enum Seen {
        Setup,
        Gap { bytes: u64 },
        End(Instant),
        Other(Instant),
    }

    fn read(recording: &[u8]) -> Vec<Seen> {
        let mut reader = Reader::new(recording).unwrap();
        let mut records = Vec::new();
        while let Some(entry) = reader.next().unwrap() {
            records.push(match entry.record {
                Record::Setup(_) => Seen::Setup,
                Record::Gap { bytes } => Seen::Gap { bytes },
                Record::End => Seen::End(entry.at),
                _ => Seen::Other(entry.at),
            });
        }
        records
    }

    /// Records `count` received datagrams, one in each nanosecond. Each takes two records, which
    /// have a little more than 1000 bytes together.
    fn flood(recorder: &mut Recorder, count: u64) {
        let datagram = Record::Datagram {
            link: 0,
            lane: Lane::Data,
            multicast: true,
            size: 1000,
            source: "10.0.0.2:5405".parse().unwrap(),
            head: &[7; 60],
        };
        for ns in 0..count {
            recorder.record(at(ns), &datagram);
            recorder.record_on(&Record::Opened(Some(&[7; 900])));
        }
    }

    #[test]
    fn memory_is_limited_and_dropped_records_are_reported() {
        let datagrams = 10_000;
        let mut recorder = recorder(WITHOUT_OUTPUTS, None);
        flood(&mut recorder, datagrams);

        let recording = recorder.chunks(at(datagrams - 1)).concat();

        assert!(recording.len() <= RING_BYTES + 2 * CHUNK_BYTES);
        let records = read(&recording);
        let [Seen::Setup, Seen::Gap { bytes: missing }, .., last] = records.as_slice() else {
            panic!("no gap follows the setup: {records:?}");
        };
        assert_eq!(*last, Seen::Other(at(datagrams - 1)));

        // The gap and the remaining records add up to all that was recorded.
        let bytes_per_datagram = (missing + recording.len() as u64) / datagrams;
        assert!((1000..1040).contains(&bytes_per_datagram), "{missing} bytes are missing");
    }

    #[test]
    fn the_file_continues_after_a_gap_if_its_queue_was_full() {
        // The queue has room for the setup and two more chunks, and nobody empties it yet.
        let (queue, chunks) = sync_channel(3);
        let mut recorder = recorder(WITH_OUTPUTS, Some(queue));
        flood(&mut recorder, 1000);

        // The queue is emptied, so the later records reach the file again.
        let mut file: Vec<Chunk> = chunks.try_iter().collect();
        recorder.record(at(2000), &Record::Timeout);
        recorder.finish(at(2001));
        file.extend(chunks.try_iter());

        let records = read(&file.concat());
        let gap = records.iter().position(|record| matches!(record, Seen::Gap { .. })).unwrap();
        assert!(gap > 100, "the records of two chunks precede the gap, but there are {gap}");
        assert_eq!(records.last(), Some(&Seen::End(at(2001))));
    }

    #[test]
    fn outputs_are_recorded_only_on_request() {
        for outputs in [false, true] {
            let mut recorder = recorder(outputs, None);
            assert_eq!(recorder.records_outputs(), outputs);
            recorder.record(at(2), &Record::Drained);
            recorder.record(at(3), &Record::Event("Room".into()));

            // The setup and the input `Drained` are always there. The event is an output.
            let records = read(&recorder.chunks(at(4)).concat());
            assert_eq!(records.len(), if outputs { 3 } else { 2 });
        }
    }
}
