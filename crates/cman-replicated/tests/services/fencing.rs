//! Checks how the members agree on which nodes have to be fenced (`docs/spec/fencing.md`).
//!
//! A node that drops out of the view without leaving cleanly is *lost*. A client *claims* it, so
//! that no other client fences it too, and then reports the result. The members also keep a
//! *record* of each node's last fencing, which becomes *outdated* when the node is lost again.
//!
//! The tests play the membership layer. `cluster.view(&[1, 2])` gives these nodes a new view, and
//! leaves the others as they are. `cluster.run()` delivers all pending messages. In the helpers,
//! `by` is the node whose client acts, and `victim` is the node that the request is about. So
//! `ask(&mut cluster, 2, 4, CLAIM)` means that a client of node 2 claims node 4.

use crate::cluster::{Cluster, node_id};
use bytes::Bytes;
use cman_replicated::{
    ClientError, ClientEvent, FenceError, FenceEvent, FenceProgress, FenceRequest, FenceStep,
    fencing::{CLAIM_TIMEOUT, GuardPromise, Mark, Standing},
};
use cman_types::NodeSet;
use core::time::Duration;

/// The connection of the only client on each node.
const SESSION: u64 = 1;
const AGENT: &str = "fence_apc";

/// The time of a fencing, in seconds since 1970.
const TIME: u64 = 1000;
const EARLIER: u64 = 900;
const LATER: u64 = 2000;

const CLAIM: FenceStep = FenceStep::Start { if_lost: false };
const CLAIM_IF_LOST: FenceStep = FenceStep::Start { if_lost: true };

fn failed(problem: &'static str) -> FenceStep {
    FenceStep::Failed { problem: problem.into() }
}

/// Sends a request, without delivering it.
fn request(
    cluster: &mut Cluster,
    by: u32,
    victim: u32,
    step: FenceStep,
) -> Result<(), ClientError> {
    cluster.request_service(by, SESSION, FenceRequest { node: node_id(victim), step })
}

/// Sends the report of a successful fencing, without delivering it.
fn report_fenced(cluster: &mut Cluster, by: u32, victim: u32, at: u64) {
    let step = FenceStep::Done { at, agent: AGENT.into(), period: None };
    request(cluster, by, victim, step).unwrap();
}

/// Sends a request, delivers it, and returns its result.
fn ask(cluster: &mut Cluster, by: u32, victim: u32, step: FenceStep) -> Result<(), FenceError> {
    request(cluster, by, victim, step).unwrap();
    cluster.run();
    match cluster.answers(by).pop().unwrap().event {
        ClientEvent::Fence(event) => event.result,
        other => panic!("{other:?}"),
    }
}

/// How far the fencing of `victim` has got; `None` if it need not be fenced. All nodes must agree.
fn progress(cluster: &Cluster, victim: u32) -> Option<FenceProgress> {
    let mut answers = Vec::new();
    for node in cluster.nodes.values() {
        let found = node.services.open_fencings().find(|(lost, _)| *lost == node_id(victim));
        answers.push(found.map(|(_, progress)| progress.clone()));
    }
    assert!(answers.windows(2).all(|pair| pair[0] == pair[1]), "{answers:?}");
    answers.into_iter().next().flatten()
}

/// The last fencing of a node, with its time.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Record {
    Missing,
    Current(u64),
    Outdated(u64),
}

/// The record that `observer` has of `victim`.
fn record(cluster: &Cluster, observer: u32, victim: u32) -> Record {
    let Some(record) = cluster.nodes[&observer].services.fenced(node_id(victim)) else {
        return Record::Missing;
    };
    assert_eq!(record.agent, AGENT);
    if record.fenced { Record::Current(record.at) } else { Record::Outdated(record.at) }
}

fn assert_all_have_record(cluster: &Cluster, victim: u32, expected: Record) {
    for id in cluster.nodes.keys() {
        assert_eq!(record(cluster, *id, victim), expected, "node {id}");
    }
}

fn cut_off_node_3(cluster: &mut Cluster) {
    cluster.view(&[1, 2]);
    cluster.view(&[3]);
}

fn merge(cluster: &mut Cluster) {
    cluster.view(&[1, 2, 3]);
    cluster.run();
}

/// A node has a mark if it is a member although it was reported as fenced.
fn mark_of_node_3(cluster: &Cluster, observer: u32) -> Option<Mark> {
    cluster.nodes[&observer].services.presence(node_id(3)).mark
}

/// Only the client that has reported the fencing gets an answer (FR-02, FR-03).
#[test]
fn a_report_reaches_all_members_and_is_answered_on_delivery() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_all_have_record(&cluster, 3, Record::Missing);

    report_fenced(&mut cluster, 1, 3, TIME);
    assert!(cluster.answers(1).is_empty());

    cluster.run();
    let received = cluster.answers(1);
    let accepted = ClientEvent::Fence(FenceEvent { node: node_id(3), result: Ok(()) });
    assert_eq!(received.iter().map(|answer| &answer.event).collect::<Vec<_>>(), [&accepted]);
    assert!(cluster.answers(2).is_empty());
    assert_all_have_record(&cluster, 3, Record::Current(TIME));
}

/// The client disconnects before its report is delivered (FR-02).
#[test]
fn a_report_outlives_its_client() {
    let mut cluster = Cluster::formed(2);
    report_fenced(&mut cluster, 1, 2, TIME);
    cluster.close(1, SESSION);
    cluster.run();
    assert!(cluster.answers(1).is_empty());
    assert_all_have_record(&cluster, 2, Record::Current(TIME));
}

/// The name may have 254 bytes, so that the state which members exchange stays small (FR-02).
#[test]
fn an_agent_has_a_bounded_name() {
    let mut cluster = Cluster::formed(1);
    let mut report_with_name_of = |size: usize| {
        let agent = Bytes::from(vec![b'x'; size]);
        request(&mut cluster, 1, 2, FenceStep::Done { at: 1, agent, period: None })
    };
    assert_eq!(report_with_name_of(254), Ok(()));
    assert_eq!(
        report_with_name_of(255),
        Err(ClientError::Fence(FenceError::AgentTooLong { size: 255 }))
    );
}

/// The return of the node alone does not change the record (FR-04).
#[test]
fn a_record_becomes_outdated_when_its_node_is_lost_again() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    report_fenced(&mut cluster, 2, 3, TIME);
    cluster.run();

    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_all_have_record(&cluster, 3, Record::Current(TIME));

    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_all_have_record(&cluster, 3, Record::Outdated(TIME));

    // A new report replaces the record even if its time is earlier, because clocks differ.
    report_fenced(&mut cluster, 2, 3, EARLIER);
    cluster.run();
    assert_all_have_record(&cluster, 3, Record::Current(EARLIER));
}

/// Node 3 is in both views, but with a new daemon. It makes no difference whether its old daemon
/// had finished the exchange of state that follows a join (FR-04).
#[test]
fn a_restart_between_two_views_counts_as_a_loss() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    report_fenced(&mut cluster, 2, 3, TIME);
    cluster.run();

    for crashes_during_sync in [true, false] {
        cluster.start(3);
        cluster.view(&[1, 2, 3]);
        if !crashes_during_sync {
            cluster.run();
        }
        cluster.crash(3);
        cluster.start(3);
        cluster.view(&[1, 2, 3]);
        cluster.run();
        assert_all_have_record(&cluster, 3, Record::Outdated(TIME));

        // Fence node 3 again, as the starting point of the second case.
        report_fenced(&mut cluster, 2, 3, TIME);
        cluster.crash(3);
        cluster.view(&[1, 2]);
        cluster.run();
    }
}

/// A fencing can be reported before the others notice that the node is gone (FR-03, FR-04).
#[test]
fn a_member_that_was_fenced_counts_as_fenced_when_it_drops_out() {
    let mut cluster = Cluster::formed(3);
    report_fenced(&mut cluster, 1, 3, TIME);
    cluster.run();
    assert_all_have_record(&cluster, 3, Record::Current(TIME));

    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_all_have_record(&cluster, 3, Record::Current(TIME));

    // That fencing does not count for the next loss.
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_all_have_record(&cluster, 3, Record::Outdated(TIME));
}

/// Two parts of the cluster fence node 4 separately, and then merge (FR-05).
#[test]
fn the_newest_record_wins_in_a_merge() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);

    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    report_fenced(&mut cluster, 1, 4, TIME);
    report_fenced(&mut cluster, 3, 4, LATER);
    cluster.run();

    cluster.view(&[2, 1, 3]);
    cluster.run();
    assert_all_have_record(&cluster, 4, Record::Current(LATER));

    // A node that joins later receives the record too.
    cluster.start(5);
    cluster.view(&[1, 2, 3, 5]);
    cluster.run();
    assert_all_have_record(&cluster, 4, Record::Current(LATER));
}

/// Both sides have a record of the same fencing, but only one has lost the node again (FR-05).
#[test]
fn a_merged_record_is_outdated_if_either_side_has_lost_the_node_since() {
    let mut cluster = Cluster::formed(3);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    report_fenced(&mut cluster, 1, 3, TIME);
    cluster.run();
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();

    // Node 1 is cut off, and so loses node 3. Node 2 stays together with node 3.
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    assert_eq!(record(&cluster, 1, 3), Record::Outdated(TIME));
    assert_eq!(record(&cluster, 2, 3), Record::Current(TIME));

    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_all_have_record(&cluster, 3, Record::Outdated(TIME));
}

/// A lost node has to be fenced until that is done, or until it is a member again (FR-06).
#[test]
fn a_lost_node_has_to_be_fenced_and_one_that_left_has_not() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(progress(&cluster, 4), Some(FenceProgress::Requested));

    // Node 3 leaves cleanly.
    cluster.crash(3);
    cluster.view_departed(&[1, 2], &[node_id(3)]);
    assert_eq!(progress(&cluster, 3), None);

    report_fenced(&mut cluster, 2, 4, TIME);
    cluster.run();
    assert_eq!(progress(&cluster, 4), None);

    // Node 3 returns, and this time it crashes.
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(progress(&cluster, 3), Some(FenceProgress::Requested));

    // Its return ends the need to fence it.
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(progress(&cluster, 3), None);
}

/// The claim keeps the clients of all other nodes away (FR-07).
#[test]
fn only_one_client_at_a_time_fences_a_node() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(ask(&mut cluster, 2, 4, CLAIM), Ok(()));

    // Node 1 can neither take the claim of node 2, nor end it.
    let claimed_by_node_2 = Err(FenceError::Running { by: node_id(2) });
    assert_eq!(ask(&mut cluster, 1, 4, CLAIM), claimed_by_node_2);
    assert_eq!(ask(&mut cluster, 1, 4, failed("not mine")), Ok(()));
    assert!(matches!(progress(&cluster, 4), Some(FenceProgress::Running { .. })));

    // After node 2 has failed, node 1 may try.
    assert_eq!(ask(&mut cluster, 2, 4, failed("no answer")), Ok(()));
    let problem = Bytes::from_static(b"no answer");
    assert_eq!(progress(&cluster, 4), Some(FenceProgress::Failed { by: node_id(2), problem }));
    assert_eq!(ask(&mut cluster, 1, 4, CLAIM), Ok(()));

    report_fenced(&mut cluster, 1, 4, TIME);
    cluster.run();
    assert_eq!(progress(&cluster, 4), None);
    assert_eq!(ask(&mut cluster, 3, 4, CLAIM), Err(FenceError::AlreadyFenced));
}

/// Otherwise no other client could continue the fencing (FR-07).
#[test]
fn a_claim_ends_with_its_client_or_its_node() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);

    // A client disconnects while it has the claim.
    assert_eq!(ask(&mut cluster, 2, 4, CLAIM), Ok(()));
    cluster.close(2, SESSION);
    cluster.run();
    assert_eq!(progress(&cluster, 4), Some(FenceProgress::Requested));

    // A client disconnects before its claim is delivered.
    request(&mut cluster, 2, 4, CLAIM).unwrap();
    cluster.close(2, SESSION);
    cluster.run();
    assert_eq!(progress(&cluster, 4), Some(FenceProgress::Requested));

    // The node of the client crashes.
    assert_eq!(ask(&mut cluster, 3, 4, CLAIM), Ok(()));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(progress(&cluster, 4), Some(FenceProgress::Requested));
    assert_eq!(progress(&cluster, 3), Some(FenceProgress::Requested));
}

/// The report is about the time before the reboot, when the claim was made (FR-03).
#[test]
fn a_report_that_arrives_after_a_reboot_does_not_cover_the_next_crash() {
    let mut cluster = Cluster::formed(3);
    assert_eq!(ask(&mut cluster, 1, 3, CLAIM), Ok(()));

    // The agent resets node 3, which is back before the agent reports.
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    report_fenced(&mut cluster, 1, 3, TIME);
    cluster.run();

    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(progress(&cluster, 3), Some(FenceProgress::Requested));
}

/// Node 1 is cut off twice while the others are fencing node 4 (FR-05).
#[test]
fn a_merge_keeps_the_most_advanced_state_of_a_fencing() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);

    // Node 1 learns of a claim. Node 1 itself no longer has to be fenced once it is back.
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    assert_eq!(ask(&mut cluster, 2, 4, CLAIM), Ok(()));

    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert!(matches!(progress(&cluster, 4), Some(FenceProgress::Running { .. })));
    assert_eq!(progress(&cluster, 1), None);

    // Node 1 learns that the fencing is done.
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    report_fenced(&mut cluster, 3, 4, TIME);
    cluster.run();
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(progress(&cluster, 4), None);
}

/// Automatic fencing must spare a node that is back, but an administrator may fence it (FR-07).
#[test]
fn a_member_can_be_claimed_only_unconditionally() {
    let mut cluster = Cluster::formed(3);
    assert_eq!(ask(&mut cluster, 1, 3, CLAIM_IF_LOST), Err(FenceError::NotLost));

    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!(ask(&mut cluster, 1, 3, CLAIM_IF_LOST), Ok(()));
    assert_eq!(ask(&mut cluster, 1, 2, CLAIM), Ok(()));
}

/// After its start, a cluster *settles* by declaring the nodes lost that it has never seen. It does
/// so only once, so that a node which is added later is not fenced during its installation (FR-08).
#[test]
fn unknown_nodes_are_declared_lost_only_once() {
    let mut cluster = Cluster::formed(2);
    let settle =
        |ids: &[u32]| FenceStep::Settle { unknown: ids.iter().map(|id| node_id(*id)).collect() };

    // This request is not about a single node, so its `victim` is ignored.
    assert_eq!(ask(&mut cluster, 1, 1, settle(&[2, 3])), Ok(()));
    assert_eq!(progress(&cluster, 2), None, "a member");
    assert_eq!(progress(&cluster, 3), Some(FenceProgress::Requested));

    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(progress(&cluster, 3), None);

    // A second such request has no effect, even if it comes from a new member.
    assert_eq!(ask(&mut cluster, 3, 3, settle(&[4])), Ok(()));
    assert_eq!(progress(&cluster, 4), None);
}

/// Node 3 is cut off, and so has lost node 4. It misses that node 4 then leaves cleanly (FR-05).
#[test]
fn a_later_clean_departure_overrides_an_earlier_loss() {
    let mut cluster = Cluster::formed(4);
    cluster.view(&[3]);
    cluster.view(&[1, 2, 4]);

    cluster.crash(4);
    cluster.view_departed(&[1, 2], &[node_id(4)]);

    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!(progress(&cluster, 4), None);
}

/// Node 4 is paused, and gets no views. When it resumes, nodes 3 and 5 seem to have been lost just
/// now, but the others know better (FR-05).
#[test]
fn a_member_that_was_paused_does_not_undo_what_the_others_know() {
    let mut cluster = Cluster::formed(5);
    cluster.crash(5);
    cluster.view(&[1, 2, 3]);
    assert_eq!(ask(&mut cluster, 1, 5, CLAIM), Ok(()));

    cluster.crash(3);
    cluster.view_departed(&[1, 2], &[node_id(3)]);

    cluster.view(&[1, 2, 4]);
    cluster.run();
    assert_eq!(progress(&cluster, 3), None);
    assert!(matches!(progress(&cluster, 5), Some(FenceProgress::Running { .. })));
}

/// Node 3 has seen the claim of node 1, but misses its end. It must not revive the claim (FR-05).
#[test]
fn a_fencing_that_has_ended_does_not_run_again_after_a_merge() {
    let mut cluster = Cluster::formed(4);
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(ask(&mut cluster, 1, 4, CLAIM), Ok(()));

    // Without node 3, node 4 is fenced and returns.
    cluster.view(&[1, 2]);
    report_fenced(&mut cluster, 1, 4, TIME);
    cluster.run();
    cluster.start(4);
    cluster.view(&[1, 2, 4]);
    cluster.run();

    cluster.view(&[1, 2, 3, 4]);
    cluster.run();
    assert_eq!(progress(&cluster, 4), None);
}

/// Node 3 returns while its agent is running, with or without a restart, and is lost again. The
/// report must not count for that loss, whether it arrives before or after it (FR-01, INV-FENCED).
#[test]
fn a_fencing_proves_nothing_about_a_later_loss() {
    for (restarts, is_lost_before_report) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let mut cluster = Cluster::formed(3);
        cut_off_node_3(&mut cluster);
        assert_eq!(ask(&mut cluster, 1, 3, CLAIM), Ok(()));

        if restarts {
            cluster.crash(3);
            cluster.start(3);
        }
        merge(&mut cluster);

        if is_lost_before_report {
            cut_off_node_3(&mut cluster);
        }
        report_fenced(&mut cluster, 1, 3, TIME);
        cluster.run();
        cut_off_node_3(&mut cluster);

        assert_eq!(record(&cluster, 2, 3), Record::Outdated(TIME));
        // Node 3 can be claimed again, so it does not count as fenced.
        assert_eq!(ask(&mut cluster, 2, 3, CLAIM), Ok(()));
    }
}

/// What node 1 knows is out of date, and must not win in the merge (FR-05, INV-FENCED).
#[test]
fn a_member_that_missed_a_return_does_not_make_the_node_count_as_fenced() {
    let mut cluster = Cluster::formed(3);
    cut_off_node_3(&mut cluster);
    report_fenced(&mut cluster, 1, 3, TIME);
    cluster.run();

    // Node 1 is cut off, while node 3 returns and joins node 2.
    cluster.view(&[1]);
    cluster.view(&[2, 3]);
    cluster.run();

    // Node 2 loses node 3, and meets node 1, which still has node 3 as fenced.
    cut_off_node_3(&mut cluster);
    cluster.run();

    // This claim succeeds only because node 3 counts as lost.
    assert_eq!(ask(&mut cluster, 1, 3, CLAIM_IF_LOST), Ok(()));
}

/// A member is reported as fenced, but keeps running, or is *unfenced*, which gives it its storage
/// back. Either way, the fencing does not count when it is lost later (FR-03).
#[test]
fn a_fenced_member_that_survives_or_is_unfenced_must_be_fenced_again() {
    for is_unfenced in [false, true] {
        let mut cluster = Cluster::formed(3);
        report_fenced(&mut cluster, 1, 3, TIME);
        cluster.run();

        if is_unfenced {
            assert_eq!(ask(&mut cluster, 1, 3, FenceStep::Unfenced), Ok(()));
        } else {
            // Node 3 tells the others that it has survived if it still runs 4 s after the report.
            for _ in 0..10 {
                cluster.wait(Duration::from_secs(1));
            }
            cluster.run();
        }
        let expected_mark = if is_unfenced { None } else { Some(Mark::Survived) };
        assert_eq!(mark_of_node_3(&cluster, 2), expected_mark);

        cut_off_node_3(&mut cluster);
        assert_eq!(ask(&mut cluster, 2, 3, CLAIM), Ok(()));
    }
}

/// The fencing has evidently not stopped node 3, and all members must learn that (FR-03).
#[test]
fn a_daemon_that_returns_after_its_fencing_is_marked_as_a_survivor() {
    let mut cluster = Cluster::formed(3);
    cut_off_node_3(&mut cluster);
    report_fenced(&mut cluster, 1, 3, TIME);
    cluster.run();

    merge(&mut cluster);
    assert_eq!([1, 2, 3].map(|id| mark_of_node_3(&cluster, id)), [Some(Mark::Survived); 3]);
}

/// The *fence service* of node 1 claims node 3, and reports a problem with its devices. If it
/// hangs, neither may last (FR-07, FR-12).
#[test]
fn claims_and_reports_of_the_service_expire_unless_they_are_repeated() {
    let mut cluster = Cluster::formed(3);
    cut_off_node_3(&mut cluster);
    let service = |cluster: &Cluster| cluster.nodes[&2].services.presence(node_id(1)).service;

    // As long as the service repeats both, they outlast the timeout.
    for _ in 0..3 {
        assert_eq!(ask(&mut cluster, 1, 3, CLAIM), Ok(()));
        let checked = FenceStep::Checked { service: Some("no agent".into()) };
        assert_eq!(ask(&mut cluster, 1, 1, checked), Ok(()));

        cluster.wait(CLAIM_TIMEOUT / 2);
        assert_eq!(ask(&mut cluster, 2, 3, CLAIM), Err(FenceError::Running { by: node_id(1) }));
        assert_eq!(service(&cluster), Some("no agent".into()));
    }

    // The fence service stops repeating them, and the second half of the timeout passes.
    cluster.wait(CLAIM_TIMEOUT / 2);
    cluster.run();
    assert_eq!((ask(&mut cluster, 2, 3, CLAIM), service(&cluster)), (Ok(()), None));
}

/// A *guard* promises to stop its node's programs within a known time after a loss of quorum. The
/// others need that promise when the node is lost (FR-09).
#[test]
fn all_members_know_the_guard_of_a_lost_node() {
    let mut cluster = Cluster::formed(3);
    let within_ms = 7000;
    let promise = || FenceStep::Guarded { guard: Some(GuardPromise { within_ms, settings: None }) };
    let withdrawal = FenceStep::Guarded { guard: None };
    assert_eq!(ask(&mut cluster, 3, 3, promise()), Ok(()));
    let known =
        |cluster: &Cluster, id: u32| cluster.nodes[&id].services.fencing_of(node_id(3)).guard_ms;
    assert_eq!(known(&cluster, 1), Some(within_ms));

    // The promise outlasts the loss, and reaches a node that joins afterwards.
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.start(4);
    cluster.view(&[1, 2, 4]);
    cluster.run();
    assert_eq!((known(&cluster, 1), known(&cluster, 4)), (Some(within_ms), Some(within_ms)));

    // It does not apply to the next daemon of node 3.
    cluster.start(3);
    cluster.view(&[1, 2, 3, 4]);
    cluster.run();
    assert_eq!((known(&cluster, 1), known(&cluster, 3)), (None, None));

    // A promise can be withdrawn. The answer comes when the members have stored that (FR-21).
    assert_eq!(ask(&mut cluster, 3, 3, promise()), Ok(()));
    request(&mut cluster, 3, 3, withdrawal).unwrap();
    cluster.store_memories();
    let answer = cluster.answers(3).pop().unwrap().event;
    assert!(matches!(&answer, ClientEvent::Fence(event) if event.result.is_ok()), "{answer:?}");
    assert_eq!(known(&cluster, 1), None);
}

/// An administrator who changes their mind does not make the cluster fence a node (FR-07).
#[test]
fn a_claim_that_is_given_up_makes_no_node_lost() {
    let mut cluster = Cluster::formed(3);

    // Node 3 is fenced and unfenced, so it counts as left. Node 4 is unknown, and is spared.
    cluster.crash(3);
    cluster.view(&[1, 2]);
    report_fenced(&mut cluster, 1, 3, TIME);
    cluster.run();
    for step in [FenceStep::Unfenced, FenceStep::Settle { unknown: NodeSet::default() }] {
        assert_eq!(ask(&mut cluster, 1, 3, step), Ok(()));
    }

    // An empty problem means that the client gives up without a failure.
    for (node, standing) in [(3, Standing::Left), (4, Standing::Unknown)] {
        for problem in ["", "no answer"] {
            assert_eq!(ask(&mut cluster, 1, node, CLAIM), Ok(()));
            assert_eq!(ask(&mut cluster, 1, node, failed(problem)), Ok(()));
            assert_eq!(cluster.nodes[&2].services.fencing_of(node_id(node)).standing, standing);
        }
    }
}
