//! Removes confidential messages from a recording.

use crate::{ReadError, Reader, Record, Recorder};
use cman_types::Instant;
use core::time::Duration;

/// A long message is split into datagrams, of which only one has the marker. The others arrive
/// within this time after it.
const FRAGMENTS_TIME: Duration = Duration::from_secs(1);

/// The recording without the records that contain `marker`, and without those of the moment after
/// each. Gaps take their place. A recording without the marker is returned as it is.
///
/// # Errors
/// The recording has the marker, and cannot be read.
pub fn without_marked(recording: Vec<u8>, marker: &[u8]) -> Result<Vec<u8>, ReadError> {
    let has_marker = |bytes: &[u8]| bytes.windows(marker.len()).any(|window| window == marker);
    if !has_marker(&recording) {
        return Ok(recording);
    }
    let mut reader = Reader::new(recording.as_slice())?;
    let (mut copy, mut now) = match reader.next()?.map(|entry| (entry.record, entry.at)) {
        Some((Record::Setup(setup), at)) => (Recorder::new(at, &setup, None), at),
        _ => return Err(ReadError::Foreign),
    };
    let mut resumes_at = Instant::ZERO;
    let mut dropped_bytes = 0;
    while let Some(entry) = reader.next()? {
        now = entry.at;
        if has_marker(entry.bytes) {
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
    Ok(copy.chunks(now).concat())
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
        let whole = recorder.chunks(at(2000)).concat();
        assert_eq!(without_marked(whole.clone(), b"absent").unwrap(), whole);

        let censored = without_marked(whole, b"mark").unwrap();
        let mut reader = Reader::new(censored.as_slice()).unwrap();
        let mut next = || format!("{:?}", reader.next().unwrap().map(|entry| entry.record));
        let opened = |text: &str| format!("{:?}", Some(Record::Opened(Some(text.as_bytes()))));
        assert!(next().contains("Setup"));
        assert_eq!(next(), opened("before"));
        assert!(next().contains("Gap"));
        assert_eq!([next(), next()], [opened("after"), "None".to_owned()]);
    }
}
