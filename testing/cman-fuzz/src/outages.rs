//! Fuzzes the parsers of the daemon's two logs of incidents, which come from its disk and from
//! other nodes. One lists the outages of services. The other lists *overlaps*: times in which a
//! service ran on two nodes. On the disk, a log is a line with a checksum.

use crate::samples;
use cman_diagnosis::{checked_line, outages::OutageLog, overlaps::OverlapLog};

/// When the node last saw the services. The parser only passes it on.
const OBSERVED_AT: u64 = 1;

/// Checks that a parsed line or log is unchanged after it is stored and parsed again.
///
/// The input is also given to the logs directly, because the fuzzer would rarely guess a checksum.
pub fn check(bytes: &[u8]) {
    if let Some(content) = checked_line::decode(bytes) {
        let line = checked_line::encode(&content);
        assert_eq!(checked_line::decode(line.as_bytes()), Some(content));
    }

    if let Some(log) = OutageLog::restore(bytes, OBSERVED_AT) {
        let stored = log.stored();
        let again = OutageLog::restore(&stored, OBSERVED_AT);
        assert_eq!(again.map(|again| again.stored()), Some(stored));
    }

    if let Some(log) = OverlapLog::restore(bytes) {
        let stored = log.stored();
        assert_eq!(OverlapLog::restore(&stored).map(|again| again.stored()), Some(stored));
    }
}

/// Returns the lines of each release's sample file, with and without their checksums.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for line in samples::of_releases("outages").concat().split(|byte| *byte == b'\n') {
        seeds.extend(checked_line::decode(line));
        seeds.push(line.to_vec());
    }
    seeds
}
