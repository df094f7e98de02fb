//! Tests the detection and the log of *overlaps*, in which a service has run on two nodes at once.
//!
//! In all tests, n1 was running `db` when it lost contact with the cluster, for example because its
//! virtual machine was paused. n2 counted n1 as fenced, and took `db` over. n1 learns of that when
//! it merges with n2, or from the witness, a log on shared storage. It then records any overlap,
//! and publishes a *notice* that ends its work with older fencing tokens.

use super::*;
use cman_config::Parsed;
use cman_replicated::{
    fencing::FenceRecord,
    locks::{Contact, ForeignGrant, Return},
};
use cman_types::{Epoch, Instant, NodeSet, lock::LockName, replacement::ServiceRun};
use cman_witness_log::FencedNodes;
use core::time::Duration;

/// 2027-01-04 12:00:00 UTC.
const NOON: u64 = 1_799_064_000;
/// The upper bits of a fencing token are the number of the view. n1 had its last contact in view 5,
/// n2 took over in view 6, and they merge in view 7.
const OLD_TOKEN: u64 = 5 << 20;
const NEW_TOKEN: u64 = 6 << 20;
const MERGE_TOKEN: u64 = 7 << 20;

/// A second on the clock of n1 that precedes the end of every run in these tests.
const EARLY_TAKEOVER: u64 = 60;
/// The end of a run that has not ended.
const STILL_RUNNING: Option<u64> = None;

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

/// Two nodes that are fenced at the storage (`fence_scsi`), by their hypervisor (`fence_virsh`), or
/// by their watchdogs (`fence_cman`).
fn cluster() -> Parsed {
    let fencing = r#"<fence><method name="a"><device name="disk"/></method>
        <method name="host"><device name="host"/></method>
        <method name="b"><device name="guard"/></method></fence>
        <unfence><device name="disk" action="on"/></unfence>"#;
    let text = format!(
        r#"<cluster name="a" config_version="1"><guard/><clusternodes>
        <clusternode name="n1" nodeid="1">{fencing}</clusternode>
        <clusternode name="n2" nodeid="2">{fencing}</clusternode></clusternodes><fencedevices>
        <fencedevice name="disk" agent="fence_scsi" devices="/dev/sdb"/>
        <fencedevice name="host" agent="fence_virsh"/>
        <fencedevice name="guard" agent="fence_cman"/></fencedevices></cluster>"#
    );
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap()
}

/// What n1 concludes about a run of `db` that has ended at this second of its clock, if at all.
fn judge(ended_at: Option<u64>, decide: impl FnOnce(&Evidence<'_>) -> Findings) -> Findings {
    let Parsed { config, fencing, .. } = &cluster();
    let run = ServiceRun { service: "db".to_owned(), token: OLD_TOKEN, ended_at: ended_at.map(at) };
    decide(&Evidence { own: node(1), config, fencing, runs: &[run], wall_seconds: 0 })
}

/// By the clock of n1, its last contact was at second 100.
fn contact() -> Contact {
    Contact { epoch: Epoch(5), at: at(100) }
}

/// What n1 learns in the merge: `agent` has fenced it, and n2 had taken `db` over by this second of
/// the clock of n1.
fn merge_after(agent: &'static str, taken_over_at: u64) -> Return {
    let name = LockName::of_service("db").unwrap();
    let grant =
        ForeignGrant { name, node: node(2), token: NEW_TOKEN, granted_by: at(taken_over_at) };
    Return {
        epoch: Epoch(7),
        contact: contact(),
        last_fencing: Some(FenceRecord {
            seen_in: Epoch(5),
            at: NOON,
            agent: agent.into(),
            fenced: true,
        }),
        has_outlived_fencing: true,
        grants: vec![grant],
        conflicts: Vec::new(),
    }
}

/// The overlap that n1 is expected to record.
fn overlap() -> Overlap {
    Overlap {
        name: "db".to_owned(),
        token: MERGE_TOKEN,
        is_cleared: false,
        at: NOON,
        old_node: 1,
        successor: Some(2),
    }
}

/// The last contact is at second 100. A paused clock stands still, so by the clock of n1, a
/// takeover during the pause can seem to precede that contact (OU-07).
#[test]
fn only_a_run_that_has_outlasted_both_the_last_contact_and_the_takeover_is_an_overlap() {
    let overlaps = |ended_at, taken_over_at| {
        let news = merge_after("fence_cman", taken_over_at);
        judge(ended_at, |evidence| evidence.judge_return(&news)).overlaps
    };

    // The arguments are the seconds at which the run has ended, and at which n2 has taken over.
    assert_eq!(overlaps(STILL_RUNNING, EARLY_TAKEOVER), [overlap()], "it is still running");
    assert_eq!(overlaps(Some(106), EARLY_TAKEOVER), [overlap()], "it was stopped after the pause");
    assert_eq!(overlaps(Some(106), 114), [], "an ordinary failover");
    assert_eq!(overlaps(Some(90), EARLY_TAKEOVER), [], "the node was paused as a standby");
}

/// Fencing at the storage has kept n1 from damaging the data (FR-22).
#[test]
fn a_node_that_was_cut_off_from_its_storage_ends_its_work_without_an_alarm() {
    let findings = judge(STILL_RUNNING, |evidence| {
        evidence.judge_return(&merge_after("fence_scsi", EARLY_TAKEOVER))
    });
    assert!(findings.notice.is_some_and(|notice| notice.covers(OLD_TOKEN)));
    assert_eq!((findings.overlaps, findings.program_overlap), (Vec::new(), None));
}

/// The daemon has restarted since the fencing. It needs a notice only if `db` is still running
/// (FR-22).
#[test]
fn a_restarted_daemon_ends_a_service_that_has_been_taken_over() {
    let news = Return { has_outlived_fencing: false, ..merge_after("fence_cman", EARLY_TAKEOVER) };
    assert!(judge(STILL_RUNNING, |evidence| evidence.judge_return(&news)).notice.is_some());
    assert_eq!(judge(Some(90), |evidence| evidence.judge_return(&news)).notice, None);
}

/// The witness says that n1 was fenced in some view. That is news only if the view is later than
/// the last one of n1 (W-22).
#[test]
fn a_record_of_the_witness_counts_only_if_it_is_newer_than_the_last_contact() {
    let findings = |epoch| {
        let fenced = FencedNodes { nodes: NodeSet::from_iter([node(1)]), epoch, at: NOON };
        let members = NodeSet::from_iter([node(2)]);
        judge(STILL_RUNNING, |evidence| evidence.judge_witness(contact(), &fenced, &members))
    };
    assert_eq!(findings(Epoch(6)).overlaps, [Overlap { token: NEW_TOKEN, ..overlap() }]);
    assert_eq!(findings(Epoch(4)), Findings::default());

    // However late that view is, the notice must not end the future runs of n1.
    let notice = findings(Epoch(900)).notice.unwrap();
    assert!(notice.covers(OLD_TOKEN));
    assert!(!notice.covers(NEW_TOKEN), "a node whose clock is behind kills its next run");
}

/// The alarm also tells the operator how to save the data (OU-07).
#[test]
fn the_alarm_names_the_service_both_nodes_and_the_time() {
    assert_eq!(
        overlap().alarm(&cluster().config).text,
        "db may have run on n1 and n2 at the same time, which can destroy its data: n1 was counted \
         as fenced at 2027-01-04 12:00:00 UTC, but kept running it, as a paused virtual machine \
         does. First copy the data out of the running successor, and do not stop or move it before \
         that. Then stop it, and check its file system. To end this alarm, run \
         `cman service clear db`"
    );
}

/// A node that was off may bring the cleared overlap back, even after a restart (OU-07).
#[test]
fn a_cleared_alarm_returns_only_with_a_later_overlap() {
    let config = cluster().config;
    let mut log = OverlapLog::default();
    log.merge([overlap()]);
    assert!(log.clear("db") && !log.clear("db") && !log.clear("web"));

    let mut log = OverlapLog::restore(&log.stored()).unwrap();
    log.merge([overlap()]);
    assert_eq!(log.alarms(&config), []);

    log.merge([Overlap { token: MERGE_TOKEN + 1, ..overlap() }]);
    assert_eq!(log.alarms(&config).len(), 1);
}

/// The operator needs a backup from before the first overlap (OU-07).
#[test]
fn an_open_alarm_keeps_the_time_of_the_first_overlap() {
    let second = Overlap { token: MERGE_TOKEN + 1, at: NOON + 60, old_node: 2, ..overlap() };
    for order in [[overlap(), second.clone()], [second.clone(), overlap()]] {
        let mut log = OverlapLog::default();
        log.merge(order);
        assert_eq!(log.get("db"), Some(&Overlap { token: second.token, ..overlap() }));

        log.clear("db");
        assert_eq!(log.merge([overlap(), second.clone()]), []);
    }
}

/// No member reports a grant of the lock, so the successor is unknown (OU-07).
#[test]
fn a_service_that_has_outlived_a_fencing_is_reported_even_if_its_successor_is_absent() {
    let news = Return { grants: Vec::new(), ..merge_after("fence_cman", EARLY_TAKEOVER) };
    let findings = judge(STILL_RUNNING, |evidence| evidence.judge_return(&news));
    assert_eq!(findings.overlaps, [Overlap { successor: None, ..overlap() }]);
}

/// n1 has a method that fences at the storage, but another method was used (OU-07).
#[test]
fn a_node_on_a_san_is_reported_if_its_hypervisor_has_failed_to_switch_it_off() {
    let findings = judge(STILL_RUNNING, |evidence| {
        evidence.judge_return(&merge_after("fence_virsh", EARLY_TAKEOVER))
    });
    assert_eq!(findings.overlaps, [overlap()]);
}

/// 20 records fill three pages of eight (OU-07).
#[test]
fn pages_carry_a_long_log_to_another_node_and_then_stop() {
    let mut sender = OverlapLog::default();
    sender.merge((0..20).map(|number| Overlap { name: format!("db{number}"), ..overlap() }));

    let mut receiver = OverlapLog::default();
    for _ in 0..3 {
        // `None`: the receiver has announced no digest yet.
        receiver.merge(sender.share(&[None]).unwrap().page);
    }
    assert_eq!(receiver.stored(), sender.stored());

    let digest = receiver.share(&[]).map(|shared| shared.digest);
    assert_eq!(sender.share(&[digest]).unwrap().page, []);
}
