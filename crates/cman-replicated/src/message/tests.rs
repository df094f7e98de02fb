//! Tests the encoding of the messages that members multicast, and which bytes a receiver refuses.
//!
//! The first byte of a message names a *service*, which is a part of the replicated state: 1 for
//! groups, 2 for ports, 3 for barriers, 4 for fencing and 6 for announcements. A message with the
//! first byte 0 has a *snapshot* of the sender's state for each service.

use super::*;
use crate::{
    barriers::BarrierRegistration,
    fencing::{Absence, AbsentState, FenceRecord, FenceStep, GuardPromise, Presence, Snapshot},
};
use cman_types::{Epoch, Incarnation, MemberId, Salt};
use cman_wire::{WireError, field::read_all};
use proptest::{collection::vec, prelude::*};

const GUARD: Option<GuardPromise> = Some(GuardPromise { within_ms: 7000, settings: None });

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn barrier_name(name: &[u8]) -> BarrierName {
    BarrierName::new(name).unwrap()
}

fn sample_snapshots() -> Snapshots {
    let coordinator = MemberId { node: node(1), incarnation: Incarnation(2), salt: Salt([3; 16]) };
    let record = FenceRecord { seen_in: Epoch(4), at: 1, agent: "ab".into(), fenced: true };
    let absence = Absence {
        is_optional: true,
        failure: None,
        period: 4,
        seen_in: Epoch(4),
        state: AbsentState::MUST_BE_FENCED,
        last: Some(coordinator),
        guard: GUARD,
    };
    let registration = BarrierRegistration { nodes: 2, enabled: true, waiting: false };
    let membership = |name: &[u8], pid| Membership { group: GroupName::new(name).unwrap(), pid };

    Snapshots {
        view: ViewId { epoch: Epoch(4), coordinator },
        barriers: [(barrier_name(b"a"), registration)].into(),
        fencing: Snapshot {
            records: [(node(7), record)].into(),
            absent: [(node(8), absence)].into(),
            present: [(node(9), Presence { guard: GUARD, ..Presence::default() })].into(),
            is_settled: true,
        },
        groups: vec![membership(b"a", 9), membership(b"ab", 1), membership(b"ab", 2)],
        ports: PortSet::default(),
        announcement: "value".into(),
        locks: Vec::new(),
        quorate_in: Default::default(),
        issued_tokens: Default::default(),
        aged_grants: BTreeMap::new(),
        memory: Default::default(),
    }
}

/// Encodes the snapshots, and returns whether a receiver accepts them.
fn decode_result(snapshots: Snapshots) -> Result<(), WireError> {
    let bytes = Message::Snapshots(Box::new(snapshots)).to_bytes();
    read_all::<Message<'_>>(&bytes).map(|_| ())
}

/// Asserts that the message is written as these bytes, and read from them. The expected bytes
/// follow the section "Encoding" on the service's page in `docs/spec`.
#[track_caller]
fn assert_encoding(message: Message<'_>, bytes: &[u8]) {
    assert_eq!(message.to_bytes(), bytes, "{message:?}");
    assert_eq!(read_all(bytes), Ok(message));
}

/// The bytes are the service, the kind, the name with its length, and the process id.
#[test]
fn group_operations_are_encoded_as_specified() {
    let group = Name(b"ab");
    let pid = 0x0102_0304;
    let check = |operation, bytes: &[u8]| assert_encoding(Message::Group(operation), bytes);

    check(GroupOperation::Join { group, pid }, b"\x01\x01\x02ab\x01\x02\x03\x04");
    check(GroupOperation::Leave { group, pid }, b"\x01\x02\x02ab\x01\x02\x03\x04");
    check(GroupOperation::Died { group, pid }, b"\x01\x03\x02ab\x01\x02\x03\x04");
    check(
        GroupOperation::Message { group, pid, number: Varint(300), payload: Rest(b"text") },
        b"\x01\x04\x02ab\x01\x02\x03\x04\xac\x02text",
    );
}

/// The bytes are the service, the kind, and the fields. An optional field begins with 0 or 1.
#[test]
fn port_operations_are_encoded_as_specified() {
    let message_to = |to| PortOperation::Message { to, port: 11, from: 12, payload: Rest(b"text") };
    let check = |operation, bytes: &[u8]| assert_encoding(Message::Port(operation), bytes);

    check(PortOperation::Open { port: 11 }, b"\x02\x01\x0b");
    check(PortOperation::Close { port: 177 }, b"\x02\x02\xb1");
    check(message_to(None), b"\x02\x03\0\x0b\x0ctext");
    check(message_to(Some(node(1))), b"\x02\x03\x01\0\0\0\x01\x0b\x0ctext");
}

/// The bytes are the service, the number of the operation (7), the name with its length, and the
/// change.
#[test]
fn barrier_operations_are_encoded_as_specified() {
    let message =
        |op| Message::Barrier(BarrierOperation { number: 7, name: barrier_name(b"ab"), op });

    assert_encoding(
        message(RegistrationOp::Register { nodes: 2, enable: true }),
        b"\x03\0\0\0\0\0\0\0\x07\x02ab\x01\0\0\0\x02\x01",
    );
    assert_encoding(message(RegistrationOp::Wait), b"\x03\0\0\0\0\0\0\0\x07\x02ab\x03");
}

#[test]
fn fencing_operations_are_encoded_as_specified() {
    // Each message begins with the service, the number of the operation (7), and the node id
    // (also 7). The step follows: its kind, and then its fields.
    let check = |step, step_bytes: &[u8]| {
        let request = FenceRequest { node: node(7), step };
        let bytes = [b"\x04\0\0\0\0\0\0\0\x07\0\0\0\x07", step_bytes].concat();
        assert_encoding(Message::Fence(FenceOperation { number: 7, request }), &bytes);
    };

    check(
        FenceStep::Done { at: 0x0102, agent: "ab".into(), period: None },
        b"\0\0\0\0\0\0\0\x01\x02\0\0\0\x02ab\0",
    );
    check(FenceStep::Start { if_lost: true }, b"\x01\x01");
    check(FenceStep::Guarded { guard: GUARD }, b"\x04\x01\0\0\x1b\x58\0");
    check(FenceStep::Failed { problem: "ab".into() }, b"\x02\0\0\0\x02ab");
}

#[test]
fn an_announcement_is_encoded_as_specified() {
    assert_encoding(Message::Announcement(Rest(b"disk")), b"\x06disk");
}

/// A part with an unknown tag does not make the others unreadable (G-27).
#[test]
fn snapshots_of_unknown_services_are_skipped() {
    let message = Message::Snapshots(Box::new(sample_snapshots()));
    let known = message.to_bytes();

    // Each snapshot is a tag, a length and a value, in the order of the tags. Add an unknown one
    // before the announcement, which has the tag 6, and another at the end.
    let announcement = b"\x06\0\0\0\x05value";
    let at = known.windows(announcement.len()).position(|bytes| bytes == announcement).unwrap();
    let (before, rest) = known.split_at(at);
    let bytes = [before, b"\x05\0\0\0\x02ab", rest, b"\x7f\0\0\0\x05later"].concat();

    assert_eq!(read_all(&bytes), Ok(message));
}

/// A sender may leave out a part that is empty (G-27).
#[test]
fn a_missing_snapshot_is_empty() {
    // The first byte announces snapshots, but the message ends after the view.
    let mut bytes = vec![0];
    sample_snapshots().view.write(&mut bytes);

    let Ok(Message::Snapshots(found)) = read_all(&bytes) else { panic!("{bytes:?}") };

    assert!(found.groups.is_empty() && found.barriers.is_empty() && found.announcement.is_empty());
    assert_eq!(found.ports, PortSet::default());
    assert_eq!(found.fencing, Snapshot::default());
}

#[test]
fn malformed_operations_are_refused() {
    let cases: [(&str, &[u8]); 11] = [
        ("an empty message", b""),
        ("a service without an operation", b"\x01"),
        ("an unknown service", b"\x05\x01"),
        ("an unknown kind of group operation", b"\x01\x05\0\0\0\0\x07"),
        ("a byte after a join", b"\x01\x01\0\0\0\0\x07!"),
        ("a varint with a needless byte", b"\x01\x04\0\0\0\0\x07\x80\0"),
        ("a byte after the opening of a port", b"\x02\x01\x0b!"),
        ("a truncated message to a port", b"\x02\x03\0\x01"),
        ("a barrier with an empty name", b"\x03\0\0\0\0\0\0\0\x07\x00\x02"),
        ("a flag with the value 2", b"\x03\0\0\0\0\0\0\0\x07\x01a\x01\0\0\0\x02\x02"),
        ("a truncated fencing of the node id 0", b"\x04\0\0\0\0\0\0\0\x07\0\0\0\0\x01"),
    ];

    for (fault, bytes) in cases {
        assert!(read_all::<Message<'_>>(bytes).is_err(), "{fault}: {bytes:?}");
    }
}

#[test]
fn the_name_of_a_fence_agent_is_bounded() {
    let is_accepted = |size| {
        let step = FenceStep::Done { at: 1, agent: vec![b'x'; size].into(), period: None };
        let request = FenceRequest { node: node(1), step };
        let message = Message::Fence(FenceOperation { number: 1, request });
        read_all::<Message<'_>>(&message.to_bytes()).is_ok()
    };

    assert!(is_accepted(AGENT_MAX));
    assert!(!is_accepted(AGENT_MAX + 1));
}

/// A node may have 16,384 memberships in groups (G-13).
#[test]
fn the_memberships_in_a_snapshot_are_bounded() {
    let with_memberships = |count: u32| {
        let membership = |pid| Membership { group: GroupName::new(b"a").unwrap(), pid };
        Snapshots { groups: (0..count).map(membership).collect(), ..sample_snapshots() }
    };

    assert_eq!(decode_result(with_memberships(16_384)), Ok(()));
    assert_eq!(decode_result(with_memberships(16_385)), Err(WireError::TooMany("memberships")));
}

/// A node may register 1024 barriers (BR-01).
#[test]
fn the_barriers_in_a_snapshot_are_bounded() {
    let with_barriers = |count: u32| {
        let registration = BarrierRegistration { nodes: 1, enabled: false, waiting: false };
        let barrier = |number: u32| (barrier_name(&number.to_be_bytes()), registration);
        Snapshots { barriers: (0..count).map(barrier).collect(), ..sample_snapshots() }
    };

    assert_eq!(decode_result(with_barriers(1024)), Ok(()));
    assert_eq!(decode_result(with_barriers(1025)), Err(WireError::TooMany("registrations")));
}

/// An *announcement* is a value that a member publishes about itself (AN-01).
#[test]
fn the_announcement_in_a_snapshot_is_bounded() {
    let with_size = |size| Snapshots { announcement: vec![0; size].into(), ..sample_snapshots() };

    assert_eq!(decode_result(with_size(VALUE_MAX)), Ok(()));
    assert_eq!(decode_result(with_size(VALUE_MAX + 1)), Err(WireError::Value("Snapshots")));
}

proptest! {
    /// Random bytes that happen to decode must encode to the same bytes again.
    #[test]
    fn an_operation_has_one_encoding(
        service in 1_u8..7,
        kind in 0_u8..8,
        rest in vec(any::<u8>(), 0..40),
    ) {
        let bytes = [&[service, kind][..], &rest].concat();
        if let Ok(message) = read_all::<Message<'_>>(&bytes) {
            prop_assert_eq!(message.to_bytes(), bytes);
        }
    }
}
