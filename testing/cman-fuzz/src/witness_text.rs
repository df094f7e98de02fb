//! The records in a witness's store, and the reports that nodes send each other about it.

use crate::samples;
use cman_witness_log::{Record, Report};

/// The witness and the record number that the samples have.
const WITNESS: &str = "ab12";
const NUMBER: u64 = 7;

/// A record or report that was read can be written, and then means the same.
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
