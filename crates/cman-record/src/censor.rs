//! Removes confidential messages from a recording.

use crate::{Chunk, ReadError, Reader, Record, Recorder};
use cman_types::Instant;
use core::time::Duration;

/// A long message is split into datagrams, of which only one has the marker. The others arrive
/// within this time after it.
const FRAGMENTS_TIME: Duration = Duration::from_secs(1);
/// So many records are copied without a pause.
const RECORDS_PER_STEP: usize = 100;

/// The recording without the records that contain `marker`, and without those of the moment after
/// each. Gaps take their place. A recording without the marker is returned as it is.
///
/// `pause` is awaited after each small step, so that the caller's other tasks keep running.
pub async fn without_marked<F: Future<Output = ()>>(
    mut chunks: Vec<Chunk>,
    marker: &[u8],
    pause: fn() -> F,
) -> Vec<Chunk> {
    if !is_marked(&chunks, marker, pause).await {
        return chunks;
    }
    copy_unmarked(&chunks.concat(), marker, pause).await.unwrap_or_else(|_| {
        // What cannot be read cannot be censored. The first chunk has only the setup.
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
    let (mut copy, mut now) = match reader.next()?.map(|entry| (entry.record, entry.at)) {
        Some((Record::Setup(setup), at)) => (Recorder::new(at, &setup, None), at),
        _ => return Err(ReadError::Foreign),
    };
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

    fn without_marked(chunks: Vec<Chunk>, marker: &[u8]) -> Vec<Chunk> {
        let work = pin!(super::without_marked(chunks, marker, || ready(())));
        let Poll::Ready(chunks) = work.poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("there is nothing to wait for");
        };
        chunks
    }

    #[test]
    fn a_marked_message_and_its_fragments_become_a_gap() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let mut recorder = Recorder::new(at(0), &sample(), None);
        for (ms, text) in [(1, "before"), (2, "a mark, hush"), (9, "hush"), (2000, "after")] {
            recorder.record(at(ms), &Record::Opened(Some(text.as_bytes())));
        }
        let whole = recorder.chunks(at(2000));
        assert_eq!(without_marked(whole.clone(), b"absent"), whole);

        let censored = without_marked(whole, b"mark").concat();
        let mut reader = Reader::new(censored.as_slice()).unwrap();
        let mut next = || format!("{:?}", reader.next().unwrap().map(|entry| entry.record));
        let opened = |text: &str| format!("{:?}", Some(Record::Opened(Some(text.as_bytes()))));
        assert!(next().contains("Setup"));
        assert_eq!(next(), opened("before"));
        assert!(next().contains("Gap"));
        assert_eq!([next(), next()], [opened("after"), "None".to_owned()]);
    }
}
