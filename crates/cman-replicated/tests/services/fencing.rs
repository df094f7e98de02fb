//! The fencing record, rule by rule: `docs/spec/fencing.md`.

use crate::cluster::{Cluster, node_id};
use bytes::Bytes;
use cman_replicated::{
    ClientError, ClientEvent, FenceError, FenceEvent, FenceProgress, FenceRequest, FenceStep,
    fencing::{CLAIM_TIMEOUT, GuardPromise, Mark, Standing},
};
use cman_types::NodeSet;
use core::time::Duration;

fn request(cluster: &mut Cluster, by: u32, of: u32, step: FenceStep) -> Result<(), ClientError> {
    cluster.request_service(by, 1, FenceRequest { node: node_id(of), step })
}

fn note(cluster: &mut Cluster, by: u32, of: u32, at: u64) {
    let agent = Bytes::from_static(b"fence_apc");
    request(cluster, by, of, FenceStep::Done { at, agent, period: None }).unwrap();
}

/// Makes a request, and waits for its result.
fn result(cluster: &mut Cluster, by: u32, of: u32, step: FenceStep) -> Result<(), FenceError> {
    request(cluster, by, of, step).unwrap();
    cluster.run();
    match cluster.answers(by).pop().unwrap().event {
        ClientEvent::Fence(event) => event.result,
        other => panic!("{other:?}"),
    }
}

const START: FenceStep = FenceStep::Start { if_lost: false };

fn failed(problem: &'static str) -> FenceStep {
    FenceStep::Failed { problem: problem.into() }
}

/// What each node has open about another one.
fn open(cluster: &Cluster, of: u32) -> Option<FenceProgress> {
    let found = |id: &u32| {
        let mut open = cluster.nodes[id].services.open_fencings();
        open.find(|(node, _)| *node == node_id(of)).map(|(_, work)| work.clone())
    };
    let all: Vec<_> = cluster.nodes.keys().map(found).collect();
    assert!(all.windows(2).all(|pair| pair[0] == pair[1]), "{all:?}");
    all.into_iter().next().flatten()
}

/// The record of a node: the time, and whether the fencing was after the node went down.
fn fenced(cluster: &Cluster, id: u32, of: u32) -> Option<(u64, bool)> {
    let record = cluster.nodes[&id].services.fenced(node_id(of))?;
    assert_eq!(record.agent, b"fence_apc"[..]);
    Some((record.at, record.fenced))
}

fn all_know(cluster: &Cluster, of: u32, what: Option<(u64, bool)>) {
    for id in cluster.nodes.keys() {
        assert_eq!(fenced(cluster, *id, of), what, "node {id}");
    }
}

/// FR-03, FR-02: all members have the record, and only then the reporting client receives
/// the reply.
#[test]
fn all_members_note_it() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    all_know(&cluster, 3, None);
    note(&mut cluster, 1, 3, 1000);
    assert!(cluster.answers(1).is_empty());
    cluster.run();
    let received = cluster.answers(1);
    let noted = ClientEvent::Fence(FenceEvent { node: node_id(3), result: Ok(()) });
    assert_eq!(received.iter().map(|answer| &answer.event).collect::<Vec<_>>(), [&noted]);
    assert!(cluster.answers(2).is_empty());
    all_know(&cluster, 3, Some((1000, true)));
}

/// FR-02: what was reported stays reported.
#[test]
fn a_report_outlives_its_client() {
    let mut cluster = Cluster::formed(2);
    note(&mut cluster, 1, 2, 1000);
    cluster.close(1, 1);
    cluster.run();
    assert!(cluster.answers(1).is_empty());
    all_know(&cluster, 2, Some((1000, true)));
}

/// FR-02.
#[test]
fn an_agent_has_a_bounded_name() {
    let mut cluster = Cluster::formed(1);
    let mut name_of = |size: usize| {
        let agent = Bytes::from(vec![b'x'; size]);
        request(&mut cluster, 1, 2, FenceStep::Done { at: 1, agent, period: None })
    };
    assert_eq!(name_of(254), Ok(()));
    assert_eq!(name_of(255), Err(ClientError::Fence(FenceError::AgentTooLong { size: 255 })));
}

/// FR-04: until it goes down again.
#[test]
fn a_node_that_returns_and_falls_again_was_not_fenced_since() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    note(&mut cluster, 2, 3, 1000);
    cluster.run();
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    all_know(&cluster, 3, Some((1000, true)));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    all_know(&cluster, 3, Some((1000, false)));
    note(&mut cluster, 2, 3, 900);
    cluster.run();
    all_know(&cluster, 3, Some((900, true)));
}

/// FR-04: this holds even if the node fails and returns within one change of views, or before it
/// was synchronised.
#[test]
fn a_fall_that_took_no_time_is_one() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    note(&mut cluster, 2, 3, 1000);
    cluster.run();
    for falls_in_sync in [true, false] {
        cluster.start(3);
        cluster.view(&[1, 2, 3]);
        if !falls_in_sync {
            cluster.run();
        }
        cluster.crash(3);
        cluster.start(3);
        cluster.view(&[1, 2, 3]);
        cluster.run();
        all_know(&cluster, 3, Some((1000, false)));
        note(&mut cluster, 2, 3, 1000);
        cluster.crash(3);
        cluster.view(&[1, 2]);
        cluster.run();
    }
}

/// FR-03, FR-04: fenced before membership noticed, it goes down for that.
#[test]
fn fenced_while_up_is_fenced_when_down() {
    let mut cluster = Cluster::formed(3);
    note(&mut cluster, 1, 3, 1000);
    cluster.run();
    all_know(&cluster, 3, Some((1000, true)));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    all_know(&cluster, 3, Some((1000, true)));
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    all_know(&cluster, 3, Some((1000, false)));
}

/// FR-05: a joining node receives the record. Of two records the newer one counts.
#[test]
fn the_newest_account_stands() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    note(&mut cluster, 1, 4, 1000);
    note(&mut cluster, 3, 4, 2000);
    cluster.run();
    cluster.view(&[2, 1, 3]);
    cluster.run();
    all_know(&cluster, 4, Some((2000, true)));
    cluster.start(5);
    cluster.view(&[1, 2, 3, 5]);
    cluster.run();
    all_know(&cluster, 4, Some((2000, true)));
}

/// FR-05: the record of a node that saw the failure counts.
#[test]
fn two_records_of_one_fencing_are_combined() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    note(&mut cluster, 1, 3, 1000);
    cluster.run();
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    assert_eq!(fenced(&cluster, 1, 3), Some((1000, false)));
    assert_eq!(fenced(&cluster, 2, 3), Some((1000, true)));
    cluster.view(&[1, 2, 3]);
    cluster.run();
    all_know(&cluster, 3, Some((1000, false)));
}

/// FR-06: until it is fenced or a member again.
#[test]
fn a_lost_node_has_to_be_fenced_and_one_that_left_has_not() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(open(&cluster, 4), Some(FenceProgress::Requested));
    cluster.crash(3);
    cluster.view_departed(&[1, 2], &[node_id(3)]);
    assert_eq!(open(&cluster, 3), None);
    note(&mut cluster, 2, 4, 1000);
    cluster.run();
    assert_eq!(open(&cluster, 4), None);
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(open(&cluster, 3), Some(FenceProgress::Requested));
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(open(&cluster, 3), None);
}

/// FR-07: one client at a time, whatever node it runs on; none when the node is fenced.
#[test]
fn one_client_fences_a_node() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(result(&mut cluster, 2, 4, START), Ok(()));
    let taken = Err(FenceError::Running { by: node_id(2) });
    assert_eq!(result(&mut cluster, 1, 4, START), taken);
    assert_eq!(result(&mut cluster, 1, 4, failed("not mine")), Ok(()));
    assert!(matches!(open(&cluster, 4), Some(FenceProgress::Running { .. })));
    assert_eq!(result(&mut cluster, 2, 4, failed("no answer")), Ok(()));
    let problem = Bytes::from_static(b"no answer");
    assert_eq!(open(&cluster, 4), Some(FenceProgress::Failed { by: node_id(2), problem }));
    assert_eq!(result(&mut cluster, 1, 4, START), Ok(()));
    note(&mut cluster, 1, 4, 1000);
    cluster.run();
    assert_eq!(open(&cluster, 4), None);
    assert_eq!(result(&mut cluster, 3, 4, START), Err(FenceError::AlreadyFenced));
}

/// FR-07: the client or its whole node may be gone, also before its request was delivered.
#[test]
fn another_client_continues() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(result(&mut cluster, 2, 4, START), Ok(()));
    cluster.close(2, 1);
    cluster.run();
    assert_eq!(open(&cluster, 4), Some(FenceProgress::Requested));
    request(&mut cluster, 2, 4, START).unwrap();
    cluster.close(2, 1);
    cluster.run();
    assert_eq!(open(&cluster, 4), Some(FenceProgress::Requested));
    assert_eq!(result(&mut cluster, 3, 4, START), Ok(()));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(open(&cluster, 4), Some(FenceProgress::Requested));
    assert_eq!(open(&cluster, 3), Some(FenceProgress::Requested));
}

/// FR-03: its next failure is another one.
#[test]
fn a_machine_that_runs_again_before_its_agent_ends_is_not_fenced_for_later() {
    let mut cluster = Cluster::formed(3);
    assert_eq!(result(&mut cluster, 1, 3, START), Ok(()));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    note(&mut cluster, 1, 3, 1000);
    cluster.run();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(open(&cluster, 3), Some(FenceProgress::Requested));
}

/// FR-05: partitions that meet agree, and know nothing open about members.
#[test]
fn open_fencings_are_merged() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    assert_eq!(result(&mut cluster, 2, 4, START), Ok(()));
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert!(matches!(open(&cluster, 4), Some(FenceProgress::Running { .. })));
    assert_eq!(open(&cluster, 1), None);
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    note(&mut cluster, 3, 4, 1000);
    cluster.run();
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(open(&cluster, 4), None);
}

/// FR-07: a node that returned in time stays on, unless a program wants to fence it all the same.
#[test]
fn a_node_that_is_not_lost_need_not_be_fenced() {
    let mut cluster = Cluster::formed(3);
    let if_lost = || FenceStep::Start { if_lost: true };
    assert_eq!(result(&mut cluster, 1, 3, if_lost()), Err(FenceError::NotLost));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(result(&mut cluster, 1, 3, if_lost()), Ok(()));
    assert_eq!(result(&mut cluster, 1, 2, START), Ok(()));
}

/// FR-08: once, when the cluster has started. Nodes that are added later are not there yet.
#[test]
fn unknown_nodes_are_named_once() {
    let mut cluster = Cluster::formed(2);
    let settle =
        |ids: &[u32]| FenceStep::Settle { unknown: ids.iter().map(|id| node_id(*id)).collect() };
    assert_eq!(result(&mut cluster, 1, 1, settle(&[2, 3])), Ok(()));
    assert_eq!(open(&cluster, 2), None, "a member");
    assert_eq!(open(&cluster, 3), Some(FenceProgress::Requested));
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(open(&cluster, 3), None);
    assert_eq!(result(&mut cluster, 3, 3, settle(&[4])), Ok(()));
    assert_eq!(open(&cluster, 4), None);
}

/// FR-05: who was cut off does not know that a node has left in order since.
#[test]
fn the_newer_view_knows_why_a_node_is_absent() {
    let mut cluster = Cluster::formed(4);
    cluster.view(&[3]);
    cluster.view(&[1, 2, 4]);
    cluster.crash(4);
    cluster.view_departed(&[1, 2], &[node_id(4)]);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(open(&cluster, 4), None);
}

/// FR-05: who was stopped for a while learns of the losses last.
#[test]
fn a_member_that_was_stopped_does_not_know_what_was_done() {
    let mut cluster = Cluster::formed(5);
    cluster.crash(5);
    cluster.view(&[1, 2, 3]);
    assert_eq!(result(&mut cluster, 1, 5, START), Ok(()));
    cluster.crash(3);
    cluster.view_departed(&[1, 2], &[node_id(3)]);
    cluster.view(&[1, 2, 4]);
    cluster.run();
    assert_eq!(open(&cluster, 3), None);
    assert!(matches!(open(&cluster, 5), Some(FenceProgress::Running { .. })));
}

/// FR-05: a member knows when its clients have ended a fencing.
#[test]
fn a_fencing_that_has_ended_does_not_run_again_after_a_merge() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(result(&mut cluster, 1, 4, START), Ok(()));
    cluster.view(&[1, 2]);
    note(&mut cluster, 1, 4, 1000);
    cluster.run();
    cluster.start(4);
    cluster.view(&[1, 2, 4]);
    cluster.run();
    cluster.view(&[1, 2, 3, 4]);
    cluster.run();
    assert_eq!(open(&cluster, 4), None);
}

/// Node 3 is cut off from the two others.
fn cut_off(cluster: &mut Cluster) {
    cluster.view(&[1, 2]);
    cluster.view(&[3]);
}

fn merge(cluster: &mut Cluster) {
    cluster.view(&[1, 2, 3]);
    cluster.run();
}

fn mark(cluster: &Cluster, id: u32) -> Option<Mark> {
    cluster.nodes[&id].services.presence(node_id(3)).mark
}

/// FR-01, INV-FENCED: whether the report comes before or after the second loss.
#[test]
fn a_fencing_proves_nothing_about_a_later_loss() {
    for (restarts, is_late) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut cluster = Cluster::formed(3);
        cut_off(&mut cluster);
        assert_eq!(result(&mut cluster, 1, 3, START), Ok(()));
        if restarts {
            cluster.crash(3);
            cluster.start(3);
        }
        merge(&mut cluster);
        if is_late {
            cut_off(&mut cluster);
        }
        note(&mut cluster, 1, 3, 1000);
        cluster.run();
        cut_off(&mut cluster);
        assert_eq!(fenced(&cluster, 2, 3), Some((1000, false)));
        assert_eq!(result(&mut cluster, 2, 3, START), Ok(()));
    }
}

/// FR-05, INV-FENCED.
#[test]
fn a_member_that_missed_the_return_does_not_close_the_next_loss() {
    let mut cluster = Cluster::formed(3);
    cut_off(&mut cluster);
    note(&mut cluster, 1, 3, 1000);
    cluster.run();
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    cluster.run();
    cut_off(&mut cluster);
    cluster.run();
    assert_eq!(result(&mut cluster, 1, 3, FenceStep::Start { if_lost: true }), Ok(()));
}

/// FR-03.
#[test]
fn the_fencing_of_a_member_ends_after_two_tokens_or_with_its_unfencing() {
    for is_unfenced in [false, true] {
        let mut cluster = Cluster::formed(3);
        note(&mut cluster, 1, 3, 1000);
        cluster.run();
        if is_unfenced {
            assert_eq!(result(&mut cluster, 1, 3, FenceStep::Unfenced), Ok(()));
        } else {
            (0..10).for_each(|_| cluster.wait(Duration::from_secs(1)));
            cluster.run();
        }
        assert_eq!(mark(&cluster, 2), (!is_unfenced).then_some(Mark::Survived));
        cut_off(&mut cluster);
        assert_eq!(result(&mut cluster, 2, 3, START), Ok(()));
    }
}

/// FR-03.
#[test]
fn all_know_of_an_incarnation_that_returns_after_its_fencing() {
    let mut cluster = Cluster::formed(3);
    cut_off(&mut cluster);
    note(&mut cluster, 1, 3, 1000);
    cluster.run();
    merge(&mut cluster);
    assert_eq!([1, 2, 3].map(|id| mark(&cluster, id)), [Some(Mark::Survived); 3]);
}

/// FR-07, FR-12.
#[test]
fn claims_and_reports_of_the_service_expire_unless_they_are_repeated() {
    let mut cluster = Cluster::formed(3);
    cut_off(&mut cluster);
    let service = |cluster: &Cluster| cluster.nodes[&2].services.presence(node_id(1)).service;
    for _ in 0..3 {
        assert_eq!(result(&mut cluster, 1, 3, START), Ok(()));
        let checked = FenceStep::Checked { service: Some("no agent".into()) };
        assert_eq!(result(&mut cluster, 1, 1, checked), Ok(()));
        cluster.wait(CLAIM_TIMEOUT / 2);
        assert_eq!(result(&mut cluster, 2, 3, START), Err(FenceError::Running { by: node_id(1) }));
        assert_eq!(service(&cluster), Some("no agent".into()));
    }
    cluster.wait(CLAIM_TIMEOUT / 2);
    cluster.run();
    assert_eq!((result(&mut cluster, 2, 3, START), service(&cluster)), (Ok(()), None));
}

/// FR-09: what is known about the guard of a node counts for the incarnation that it protects, also
/// after its loss.
#[test]
fn all_members_know_the_guard_of_a_lost_node() {
    let mut cluster = Cluster::formed(3);
    let guarded = |within_ms| FenceStep::Guarded {
        guard: (within_ms > 0).then_some(GuardPromise { within_ms, settings: None }),
    };
    assert_eq!(result(&mut cluster, 3, 3, guarded(7000)), Ok(()));
    let known =
        |cluster: &Cluster, id: u32| cluster.nodes[&id].services.fencing_of(node_id(3)).guard_ms;
    assert_eq!(known(&cluster, 1), Some(7000));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.start(4);
    cluster.view(&[1, 2, 4]);
    cluster.run();
    assert_eq!((known(&cluster, 1), known(&cluster, 4)), (Some(7000), Some(7000)));
    cluster.start(3);
    cluster.view(&[1, 2, 3, 4]);
    cluster.run();
    assert_eq!((known(&cluster, 1), known(&cluster, 3)), (None, None));
    assert_eq!(result(&mut cluster, 3, 3, guarded(7000)), Ok(()));
    assert_eq!(result(&mut cluster, 3, 3, guarded(0)), Ok(()));
    assert_eq!(known(&cluster, 1), None);
}

/// FR-07: an administrator who changes their mind does not make the cluster fence a node.
#[test]
fn a_claim_that_is_given_up_makes_no_node_lost() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    note(&mut cluster, 1, 3, 1000);
    cluster.run();
    for step in [FenceStep::Unfenced, FenceStep::Settle { unknown: NodeSet::default() }] {
        assert_eq!(result(&mut cluster, 1, 3, step), Ok(()));
    }
    for (node, standing) in [(3, Standing::Left), (4, Standing::Unknown)] {
        for problem in ["", "no answer"] {
            assert_eq!(result(&mut cluster, 1, node, START), Ok(()));
            assert_eq!(result(&mut cluster, 1, node, failed(problem)), Ok(()));
            assert_eq!(cluster.nodes[&2].services.fencing_of(node_id(node)).standing, standing);
        }
    }
}
