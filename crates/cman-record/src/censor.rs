//! Removes confidential messages from a recording.
//!
//! Operators attach recordings to bug reports, and a recording, which is a node's log of all its
//! inputs, has the decrypted content of every datagram. So messages that may contain a password
//! carry a *marker*, a fixed string of bytes. This module copies a recording without them, and
//! notes a gap in their place.
//!
//! A recording consists of *records*, one for each input, which are grouped into *chunks*.

use crate::{Chunk, Entry, ReadError, Reader, Record, Recorder};
use cman_types::Instant;
use core::time::Duration;

/// A long message is split into several datagrams, and only one of them has the marker. The
/// others arrive within this time after it, so everything is dropped for that long.
const FRAGMENTS_TIME: Duration = Duration::from_secs(1);
/// How many records are copied between two pauses.
const RECORDS_PER_STEP: usize = 100;

/// Returns the recording without the messages that contain `marker`.
///
/// A recording has several megabytes. `pause` is awaited after each small step, so that the
/// caller's other tasks keep running meanwhile.
pub async fn without_marked<F: Future<Output = ()>>(
    mut chunks: Vec<Chunk>,
    marker: &[u8],
    pause: fn() -> F,
) -> Vec<Chunk> {
    if !is_marked(&chunks, marker, pause).await {
        return chunks;
    }
    copy_unmarked(&chunks.concat(), marker, pause).await.unwrap_or_else(|_| {
        // An unreadable recording cannot be searched for secrets. Only its first chunk is kept,
        // which has the node's settings and no messages.
        chunks.truncate(1);
        chunks
    })
}

async fn is_marked<F: Future<Output = ()>>(
    chunks: &[Chunk],
    marker: &[u8],
    pause: fn() -> F,
) -> bool {
    for chunk in chunks {
        if contains(chunk, marker) {
            return true;
        }
        pause().await;
    }
    false
}

fn contains(bytes: &[u8], marker: &[u8]) -> bool {
    bytes.windows(marker.len()).any(|window| window == marker)
}

async fn copy_unmarked<F: Future<Output = ()>>(
    recording: &[u8],
    marker: &[u8],
    pause: fn() -> F,
) -> Result<Vec<Chunk>, ReadError> {
    let mut reader = Reader::new(recording)?;
    let Some(Entry { record: Record::Setup(setup), at: start, .. }) = reader.next()? else {
        return Err(ReadError::Foreign);
    };
    let file = None;
    let mut copy = Recorder::new(start, &setup, file);

    let mut now = start;
    let mut resumes_at = Instant::ZERO;
    let mut dropped_bytes = 0;
    for count in 1.. {
        if count % RECORDS_PER_STEP == 0 {
            pause().await;
        }
        let Some(entry) = reader.next()? else { break };
        now = entry.at;

        if contains(entry.bytes, marker) {
            resumes_at = now + FRAGMENTS_TIME;
        }
        if now < resumes_at {
            dropped_bytes += entry.bytes.len() as u64;
            continue;
        }

        // This record is kept, so first note the gap that may precede it.
        if dropped_bytes > 0 {
            copy.record(now, &Record::Gap { bytes: std::mem::take(&mut dropped_bytes) });
        }
        copy.record(now, &entry.record);
    }

    if dropped_bytes > 0 {
        copy.record(now, &Record::Gap { bytes: dropped_bytes });
    }
    Ok(copy.chunks(now))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::sample;
    use core::{
        future::ready,
        pin::pin,
        task::{Context, Poll, Waker},
    };

    /// Runs the censor without pauses, so that it is done at the first poll.
    fn without_marked(chunks: Vec<Chunk>, marker: &[u8]) -> Vec<Chunk> {
        let work = pin!(super::without_marked(chunks, marker, || ready(())));
        let Poll::Ready(chunks) = work.poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("there is nothing to wait for");
        };
        chunks
    }

    /// The second message has the marker, and the third is its next fragment.
    fn recording() -> Vec<Chunk> {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let mut recorder = Recorder::new(at(0), &sample(), None);
        for (ms, text) in [(1, "before"), (2, "marker: secret"), (9, "secret"), (2000, "after")] {
            recorder.record(at(ms), &Record::Opened(Some(text.as_bytes())));
        }
        recorder.chunks(at(2000))
    }

    #[test]
    fn a_recording_without_the_marker_is_unchanged() {
        assert_eq!(without_marked(recording(), b"another marker"), recording());
    }

    #[test]
    fn a_marked_message_and_its_fragments_become_a_gap() {
        let censored = without_marked(recording(), b"marker").concat();

        let mut reader = Reader::new(censored.as_slice()).unwrap();
        assert!(matches!(next_record(&mut reader), Some(Record::Setup(_))));
        assert_eq!(next_record(&mut reader), Some(Record::Opened(Some(b"before"))));
        assert!(matches!(next_record(&mut reader), Some(Record::Gap { .. })));
        assert_eq!(next_record(&mut reader), Some(Record::Opened(Some(b"after"))));
        assert_eq!(next_record(&mut reader), None);
    }

    fn next_record<'a>(reader: &'a mut Reader<&[u8]>) -> Option<Record<'a>> {
        reader.next().unwrap().map(|entry| entry.record)
    }
}
