//! Fuzzes the parsers for the texts of a witness.
//!
//! The *witness* breaks the tie when a cluster splits into equal halves. It is a log of numbered
//! *records* on shared storage. The nodes also send each other *reports* about it.

use crate::samples;
use cman_witness_log::{Record, Report};

/// The witness and the record number that the samples have.
const WITNESS: &str = "ab12";
const NUMBER: u64 = 7;

/// Checks that a decoded record or report is unchanged after it is encoded and decoded again, and
/// that a record is accepted only for its own witness and number.
pub fn check(bytes: &[u8]) {
    if let Some(record) = Record::decode(bytes, WITNESS, NUMBER) {
        assert_eq!(Record::decode(bytes, "another", NUMBER), None);
        assert_eq!(Record::decode(bytes, WITNESS, NUMBER + 1), None);

        let written = record.encode(WITNESS, NUMBER);
        assert_eq!(Record::decode(&written, WITNESS, NUMBER), Some(record));
    }

    if let Some(report) = Report::decode(bytes, WITNESS) {
        let Some(again) = Report::decode(&report.encode(), WITNESS) else {
            panic!("{report:?} cannot be read after it was written");
        };
        // Writing shortens the text of a problem, so only its kind has to be the same.
        let kind = |report: &Report| report.problem.as_ref().map(|problem| problem.kind);
        assert_eq!(kind(&again), kind(&report));
        assert_eq!(Report { problem: None, ..again }, Report { problem: None, ..report });
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = samples::of_releases("witness-record");
    seeds.extend(samples::of_releases("witness-report"));
    seeds.push(b"witness ab12\noffer 7\nconsent 6 900 2 4\nfenced 9 17 2 3\n".to_vec());
    seeds
}
