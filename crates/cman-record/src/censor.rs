//! Removes confidential messages from a recording.

use crate::{Chunk, ReadError, Reader, Record, Recorder};
use cman_types::Instant;
use core::time::Duration;

/// A long message is split into datagrams, of which only one has the marker. The others arrive
/// within this time after it.
const FRAGMENTS_TIME: Duration = Duration::from_secs(1);

/// The recording without the records that contain `marker`, and without those of the moment after
/// each. Gaps take their place. A recording without the marker is returned as it is.
#[must_use]
pub fn without_marked(mut chunks: Vec<Chunk>, marker: &[u8]) -> Vec<Chunk> {
    if !chunks.iter().any(|chunk| contains(chunk, marker)) {
        return chunks;
    }
    copy_unmarked(&chunks.concat(), marker).unwrap_or_else(|_| {
        // What cannot be read cannot be censored. The first chunk has only the setup.
        chunks.truncate(1);
        chunks
    })
}

fn contains(bytes: &[u8], marker: &[u8]) -> bool {
    bytes.windows(marker.len()).any(|window| window == marker)
}

fn copy_unmarked(recording: &[u8], marker: &[u8]) -> Result<Vec<Chunk>, ReadError> {
    let mut reader = Reader::new(recording)?;
    let (mut copy, mut now) = match reader.next()?.map(|entry| (entry.record, entry.at)) {
        Some((Record::Setup(setup), at)) => (Recorder::new(at, &setup, None), at),
        _ => return Err(ReadError::Foreign),
    };
    let mut resumes_at = Instant::ZERO;
    let mut dropped_bytes = 0;
    while let Some(entry) = reader.next()? {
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
