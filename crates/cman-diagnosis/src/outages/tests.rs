//! Tests how the log of outages merges and stores its records. The simulator covers the rest.
//!
//! Each node writes its own version of an outage. Its `Sight` says whether the node observed the
//! outage directly, or inferred it after a restart or a loss of quorum.

use super::*;
use cman_ipc::outages::OutageKind;
use cman_types::NodeId;

/// A version of outage 7 of `db`. `until` is `None` while the record is open.
fn version(since: u64, until: Option<u64>, sight: Sight) -> ServiceOutage {
    ServiceOutage {
        service: "db".to_owned(),
        number: 7,
        kind: OutageKind::Failure,
        since,
        until,
        node: Some(NodeId::MIN),
        node_name: "n1".to_owned(),
        next_node: None,
        cause: "crash".to_owned(),
        sight,
        is_reported: false,
    }
}

/// The best version is the shortest of those that are closed and were observed directly. It counts
/// as reported by an alert if any version was (OU-03).
#[test]
fn the_best_version_wins_in_any_order_and_stays_reported() {
    let best = version(10, Some(20), Sight::Direct);
    let mut versions = [
        // Still open.
        version(11, None, Sight::Direct),
        best.clone(),
        // Longer.
        version(9, Some(21), Sight::Direct),
        // Inferred, and the only one that was reported.
        ServiceOutage { is_reported: true, ..version(1, Some(900), Sight::AfterRestart) },
        // Shorter, but inferred.
        version(12, Some(19), Sight::AfterQuorumLoss),
    ];

    for _ in 0..versions.len() {
        versions.rotate_left(1);
        let mut log = OutageLog::default();
        log.merge(versions.clone());
        assert_eq!(
            Vec::from_iter(log.all()),
            [&ServiceOutage { is_reported: true, ..best.clone() }]
        );
    }
}

/// A new release has to read the file that an earlier one has written (OU-05).
#[test]
fn the_stored_form_does_not_change() {
    // The record that is expected below, and then the node on which `db` was last seen running.
    let stored =
        b"\x01\x02db\x07\x02\x0a\x01\x14\x01\x01\x02n1\x00\x05crash\x02\x00\x01\x02db\x02\x09\x08";
    let log = OutageLog::restore(stored, 0).unwrap();
    assert_eq!(Vec::from_iter(log.all()), [&version(10, Some(20), Sight::Direct)]);
    assert_eq!(log.stored(), stored);

    let truncated = &stored[..9];
    assert!(OutageLog::restore(truncated, 0).is_none());
}
