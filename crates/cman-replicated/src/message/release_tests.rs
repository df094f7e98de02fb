//! Pins the bytes of the messages that release 0.2.0 sends.
//!
//! Nodes of different releases work together during an upgrade. So each later release must write
//! the same bytes for these sample messages, and read the same messages from them (G-27). The
//! values in the samples are arbitrary, but must not be changed.
//!
//! A message is either an *operation* on the replicated state, or the *snapshots* in which a member
//! reports its part of that state to new members.

use super::*;
use crate::{
    barriers::BarrierRegistration,
    fencing::{
        Absence, AbsentState, FenceProgress, FenceRecord, FenceStep, GuardPromise, Mark, Presence,
    },
};
use cman_types::{Epoch, Incarnation, MemberId, Salt};
use cman_wire::field::read_all;

/// Each line has the name of a sample, and its bytes in hexadecimal. The file never changes.
const WRITTEN_BY_0_2_0: &str =
    include_str!("../../../../testing/releases/0.2.0/service-messages.txt");

const GUARD: Option<GuardPromise> = Some(GuardPromise { within_ms: 7000, settings: Some(9) });

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn member(id: u32) -> MemberId {
    MemberId { node: node(id), incarnation: Incarnation(2), salt: Salt([3; 16]) }
}

/// All states of an absent node, in ascending order. When members disagree about a node, this order
/// decides whose state prevails (FR-05).
fn absent_states() -> [AbsentState; 8] {
    // Within a variant, the first field decides: the node id comes before the text or the
    // incarnation.
    let failed =
        |by, problem| FenceProgress::Failed { by: node(by), problem: Bytes::from(problem) };
    [
        AbsentState::Lost(FenceProgress::Requested),
        AbsentState::Lost(failed(1, "b")),
        AbsentState::Lost(failed(2, "a")),
        AbsentState::Lost(failed(2, "b")),
        AbsentState::Lost(FenceProgress::Running {
            by: MemberId { incarnation: Incarnation(3), ..member(1) },
        }),
        AbsentState::Lost(FenceProgress::Running { by: member(2) }),
        AbsentState::Fenced,
        AbsentState::Left,
    ]
}

/// A snapshot with every state of an absent node (from id 10 on), and every *mark* of a member
/// (from id 1 on). A mark says that a member was reported as fenced.
fn fencing_snapshot() -> fencing::Snapshot {
    let failure = Some(FenceProgress::Failed { by: node(3), problem: "no answer".into() });
    let absence = |state| Absence {
        period: 4,
        last: Some(member(8)),
        state,
        guard: GUARD,
        failure: failure.clone(),
        is_optional: true,
    };
    let presence = |mark| Presence { mark, guard: GUARD, service: Some("no agent".into()) };
    let marks = [None, Some(Mark::Fenced), Some(Mark::Survived)];

    fencing::Snapshot {
        records: [(node(7), FenceRecord { at: 1, agent: "apc".into(), fenced: true })].into(),
        absent: (10..).map(node).zip(absent_states().map(absence)).collect(),
        present: (1..).map(node).zip(marks.map(presence)).collect(),
        is_settled: true,
    }
}

pub(crate) fn empty_snapshots() -> Snapshots {
    Snapshots {
        view: ViewId { epoch: Epoch(4), coordinator: member(1) },
        barriers: NodeRegistrations::new(),
        fencing: fencing::Snapshot::default(),
        groups: Vec::new(),
        ports: PortSet::default(),
        announcement: Bytes::new(),
        locks: Vec::new(),
        view_history: None,
        issued_tokens: Default::default(),
        aged_grants: BTreeMap::new(),
        memory: None,
    }
}

fn snapshots() -> Vec<(&'static str, Message<'static>)> {
    let empty = empty_snapshots();
    let registration = BarrierRegistration { nodes: 2, enabled: true, waiting: false };
    let membership = |name: &[u8], pid| Membership { group: GroupName::new(name).unwrap(), pid };
    let mut full = Snapshots {
        barriers: [(BarrierName::new(b"a").unwrap(), registration)].into(),
        fencing: fencing_snapshot(),
        // Receivers accept the memberships only if they are sorted.
        groups: vec![membership(b"a", 9), membership(b"ab", 1), membership(b"b", 2)],
        announcement: "value".into(),
        ..empty.clone()
    };
    full.ports.insert(11);

    vec![
        ("snapshot-empty", Message::Snapshots(Box::new(empty))),
        ("snapshot-full", Message::Snapshots(Box::new(full))),
    ]
}

fn operations() -> Vec<(&'static str, Message<'static>)> {
    let group = Name(b"ab");
    let pid = 4711;
    let payload = Rest(b"text");
    let to_group = GroupOperation::Message { group, pid, number: Varint(300), payload };
    let to_port = |to| Message::Port(PortOperation::Message { to, port: 11, from: 12, payload });
    let name = || BarrierName::new(b"ab").unwrap();
    let barrier = |op| Message::Barrier(BarrierOperation { number: 7, name: name(), op });
    let request = |step| FenceRequest { node: node(8), step };
    let fence = |step| Message::Fence(FenceOperation { number: 7, request: request(step) });

    vec![
        ("group-join", Message::Group(GroupOperation::Join { group, pid })),
        ("group-leave", Message::Group(GroupOperation::Leave { group, pid })),
        ("group-died", Message::Group(GroupOperation::Died { group, pid })),
        ("group-message", Message::Group(to_group)),
        ("port-open", Message::Port(PortOperation::Open { port: 11 })),
        ("port-close", Message::Port(PortOperation::Close { port: 11 })),
        ("port-to-all", to_port(None)),
        ("port-to-one", to_port(Some(node(3)))),
        ("barrier-register", barrier(RegistrationOp::Register { nodes: 2, enable: true })),
        ("barrier-enable", barrier(RegistrationOp::Enable)),
        ("barrier-wait", barrier(RegistrationOp::Wait)),
        ("barrier-stop-waiting", barrier(RegistrationOp::StopWaiting)),
        ("barrier-unregister", barrier(RegistrationOp::Unregister)),
        ("barrier-set-nodes", barrier(RegistrationOp::SetNodes(3))),
        ("fence-done", fence(FenceStep::Done { at: 1, agent: "apc".into(), period: Some(4) })),
        ("fence-start", fence(FenceStep::Start { if_lost: true })),
        ("fence-failed", fence(FenceStep::Failed { problem: "no answer".into() })),
        (
            "fence-settle",
            fence(FenceStep::Settle { unknown: [2, 3, 7].map(node).into_iter().collect() }),
        ),
        ("fence-guarded", fence(FenceStep::Guarded { guard: GUARD })),
        ("fence-checked", fence(FenceStep::Checked { service: Some("no agent".into()) })),
        ("fence-survived", fence(FenceStep::Survived)),
        ("fence-unfenced", fence(FenceStep::Unfenced)),
        ("announcement", Message::Announcement(Rest(b"value"))),
    ]
}

/// Asserts that the named samples encode to the lines of `stored`, and decode to themselves again.
pub(crate) fn assert_alike(samples: Vec<(&str, Message<'_>)>, stored: &str) {
    let mut written = Vec::new();
    for (name, message) in samples {
        let bytes = message.to_bytes();
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        written.push(format!("{name} {digits}"));
        assert_eq!(read_all(&bytes), Ok(message));
    }

    let stored: Vec<_> = stored.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(written, stored);
}

#[test]
fn the_messages_of_release_0_2_0_are_read_and_written_alike() {
    assert_alike([snapshots(), operations()].concat(), WRITTEN_BY_0_2_0);
}

/// Members of different releases must resolve a disagreement about a node in the same way (FR-05).
#[test]
fn the_states_of_an_absent_node_keep_their_order() {
    assert!(absent_states().is_sorted_by(|a, b| a < b));
}
