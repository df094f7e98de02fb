//! The bytes of messages, and which bytes are refused.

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

fn barrier(name: &[u8]) -> BarrierName {
    BarrierName::new(name).unwrap()
}

fn snapshots() -> Snapshots {
    let coordinator = MemberId { node: node(1), incarnation: Incarnation(2), salt: Salt([3; 16]) };
    let record = FenceRecord { at: 1, agent: "ab".into(), fenced: true };
    let absence = Absence {
        is_optional: true,
        failure: None,
        period: 4,
        state: AbsentState::MUST_BE_FENCED,
        last: Some(coordinator),
        guard: GUARD,
    };
    let registration = BarrierRegistration { nodes: 2, enabled: true, waiting: false };
    let membership = |name: &[u8], pid| Membership { group: GroupName::new(name).unwrap(), pid };
    Snapshots {
        view: ViewId { epoch: Epoch(4), coordinator },
        barriers: [(barrier(b"a"), registration)].into(),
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
        view_history: None,
        issued_tokens: Default::default(),
        aged_grants: BTreeMap::new(),
        memory: None,
    }
}

fn with_snapshots(change: impl Fn(&mut Snapshots)) -> Bytes {
    let mut snapshots = snapshots();
    change(&mut snapshots);
    Message::Snapshots(Box::new(snapshots)).to_bytes()
}

/// The last section of each page in `docs/spec` that describes a service.
#[test]
fn bytes_are_as_specified() {
    let (group, pid) = (Name(b"ab"), 0x0102_0304);
    let text = GroupOperation::Message { group, pid, number: Varint(300), payload: Rest(b"text") };
    let to = |to| PortOperation::Message { to, port: 11, from: 12, payload: Rest(b"text") };
    let barrier = |op| Message::Barrier(BarrierOperation { number: 7, name: barrier(b"ab"), op });
    let register = RegistrationOp::Register { nodes: 2, enable: true };
    let fence = |step| {
        Message::Fence(FenceOperation { number: 7, request: FenceRequest { node: node(7), step } })
    };
    let fenced = FenceStep::Done { at: 0x0102, agent: "ab".into(), period: None };
    let samples: [(Message<'_>, &[u8]); 15] = [
        (Message::Group(GroupOperation::Join { group, pid }), b"\x01\x01\x02ab\x01\x02\x03\x04"),
        (Message::Group(GroupOperation::Leave { group, pid }), b"\x01\x02\x02ab\x01\x02\x03\x04"),
        (Message::Group(GroupOperation::Died { group, pid }), b"\x01\x03\x02ab\x01\x02\x03\x04"),
        (Message::Group(text), b"\x01\x04\x02ab\x01\x02\x03\x04\xac\x02text"),
        (Message::Port(PortOperation::Open { port: 11 }), b"\x02\x01\x0b"),
        (Message::Port(PortOperation::Close { port: 177 }), b"\x02\x02\xb1"),
        (Message::Port(to(None)), b"\x02\x03\0\x0b\x0ctext"),
        (Message::Port(to(Some(node(1)))), b"\x02\x03\x01\0\0\0\x01\x0b\x0ctext"),
        (barrier(register), b"\x03\0\0\0\0\0\0\0\x07\x02ab\x01\0\0\0\x02\x01"),
        (barrier(RegistrationOp::Wait), b"\x03\0\0\0\0\0\0\0\x07\x02ab\x03"),
        (fence(fenced), b"\x04\0\0\0\0\0\0\0\x07\0\0\0\x07\0\0\0\0\0\0\0\x01\x02\0\0\0\x02ab\0"),
        (fence(FenceStep::Start { if_lost: true }), b"\x04\0\0\0\0\0\0\0\x07\0\0\0\x07\x01\x01"),
        (
            fence(FenceStep::Guarded { guard: GUARD }),
            b"\x04\0\0\0\0\0\0\0\x07\0\0\0\x07\x04\x01\0\0\x1b\x58\0",
        ),
        (
            fence(FenceStep::Failed { problem: "ab".into() }),
            b"\x04\0\0\0\0\0\0\0\x07\0\0\0\x07\x02\0\0\0\x02ab",
        ),
        (Message::Announcement(Rest(b"disk")), b"\x06disk"),
    ];
    for (message, bytes) in samples {
        assert_eq!(message.to_bytes(), bytes, "{message:?}");
        assert_eq!(read_all(bytes), Ok(message));
    }
}

/// G-27
#[test]
fn snapshots_of_unknown_services_are_skipped() {
    let known = with_snapshots(|_| {});
    let (before, announcement) = known.split_at(known.len() - b"\x06\0\0\0\x05value".len());
    let bytes = [before, b"\x05\0\0\0\x02ab", announcement, b"\x7f\0\0\0\x05later"].concat();
    assert_eq!(read_all(&bytes), Ok(Message::Snapshots(Box::new(snapshots()))));
}

/// G-27
#[test]
fn a_missing_snapshot_is_empty() {
    let mut bytes = vec![0];
    snapshots().view.write(&mut bytes);
    let Ok(Message::Snapshots(found)) = read_all(&bytes) else { panic!("{bytes:?}") };
    assert!(found.groups.is_empty() && found.barriers.is_empty() && found.announcement.is_empty());
    assert_eq!((found.ports, found.fencing), (PortSet::default(), Snapshot::default()));
}

#[test]
fn malformed_operations_are_refused() {
    for bad in [
        &b""[..],
        b"\x01",
        b"\x05\x01",
        b"\x01\x05\0\0\0\0\x07",
        b"\x01\x01\0\0\0\0\x07!",
        b"\x01\x04\0\0\0\0\x07\x80\0",
        b"\x02\x01\x0b!",
        b"\x02\x03\0\x01",
        b"\x03\0\0\0\0\0\0\0\x07\x00\x02",
        b"\x03\0\0\0\0\0\0\0\x07\x01a\x01\0\0\0\x02\x02",
        b"\x04\0\0\0\0\0\0\0\x07\0\0\0\0\x01",
    ] {
        assert!(read_all::<Message<'_>>(bad).is_err(), "{bad:?}");
    }
    let read = |size| {
        let step = FenceStep::Done { at: 1, agent: vec![b'x'; size].into(), period: None };
        let request = FenceRequest { node: node(1), step };
        let message = Message::Fence(FenceOperation { number: 1, request });
        read_all::<Message<'_>>(&message.to_bytes()).is_ok()
    };
    assert!(read(AGENT_MAX) && !read(AGENT_MAX + 1));
}

#[test]
fn snapshots_are_bounded() {
    let read = |change: &dyn Fn(&mut Snapshots)| {
        read_all::<Message<'_>>(&with_snapshots(change)).map(|_| ())
    };
    let memberships = |count: u32| {
        let group = GroupName::new(b"a").unwrap();
        let of = move |pid| Membership { group: group.clone(), pid };
        move |all: &mut Snapshots| all.groups = (0..count).map(&of).collect()
    };
    assert_eq!(read(&memberships(16_384)), Ok(()));
    assert_eq!(read(&memberships(16_385)), Err(WireError::TooMany("memberships")), "G-13");
    let barriers = |count: u32| {
        let registration = BarrierRegistration { nodes: 1, enabled: false, waiting: false };
        let of = move |number: u32| (barrier(&number.to_be_bytes()), registration);
        move |all: &mut Snapshots| all.barriers = (0..count).map(of).collect()
    };
    assert_eq!(read(&barriers(1024)), Ok(()));
    assert_eq!(read(&barriers(1025)), Err(WireError::TooMany("registrations")), "BR-01");
    let value = |size| move |all: &mut Snapshots| all.announcement = vec![0; size].into();
    assert_eq!(read(&value(VALUE_MAX)), Ok(()));
    assert_eq!(read(&value(VALUE_MAX + 1)), Err(WireError::Value("Snapshots")), "AN-01");
}

proptest! {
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
