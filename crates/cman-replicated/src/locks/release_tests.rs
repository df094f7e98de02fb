//! Pins the bytes of the messages that versions 0.3.0, 0.6.0 and 0.7.0 of cman added, most of which
//! belong to locks. Nodes of different versions work together during an upgrade, so each later
//! version must write the same bytes, and read the same messages from them (G-27).
//!
//! These tests are not next to those of the other messages, because they need private fields.

use super::{takeovers::AgedGrant, *};
use crate::{
    fencing::{LastSeen, ViewHistory},
    message::{
        Message, Snapshots,
        release_tests::{assert_alike, empty_snapshots},
    },
    pauses::Channel,
};
use cman_types::{Epoch, GroupName};
use core::time::Duration;

const WRITTEN_BY_0_3_0: &str =
    include_str!("../../../../testing/releases/0.3.0/service-messages.txt");
const WRITTEN_BY_0_6_0: &str =
    include_str!("../../../../testing/releases/0.6.0/service-messages.txt");
const WRITTEN_BY_0_7_0: &str =
    include_str!("../../../../testing/releases/0.7.0/service-messages.txt");

fn node() -> NodeId {
    NodeId::new(3).unwrap()
}

fn name() -> LockName {
    LockName::new("ab").unwrap()
}

/// One request of each kind. The values are arbitrary, but must match the stored bytes. Each flag
/// is set in only one request, so that the bytes would differ if two neighbouring flags changed
/// places.
fn requests() -> Vec<Entry> {
    let request = |(number, kind)| {
        let terms = LockTerms {
            kind,
            rank: 5,
            is_try: number == 1,
            is_candidate: number == 2,
            is_occupied: number == 3,
            note: "note".into(),
            ..LockTerms::new(name())
        };
        Entry {
            node: node(),
            number,
            terms,
            arrival: (4, number),
            token: (number == 1).then_some(9),
            is_heir: number == 1,
            is_chosen: number == 2,
            is_revoked: number == 3,
        }
    };
    let kinds = [LockKind::Address, LockKind::Process, LockKind::Unit, LockKind::FencedUnit];
    (1..).zip(kinds).map(request).collect()
}

#[test]
fn the_messages_of_release_0_3_0_are_read_and_written_alike() {
    let number = 7;
    let terms = LockTerms::new(name());
    let move_to = |target| LockOperation::Move { name: name(), target };
    let note = "note".into();
    let operations = [
        ("lock-request", LockOperation::Request { number, terms }),
        ("lock-take", LockOperation::Take { name: name(), number }),
        ("lock-overtake", LockOperation::Overtake { name: name(), number }),
        ("lock-yield", LockOperation::Yield { name: name(), number }),
        ("lock-release", LockOperation::Release { name: name(), number, held_in: Some(Epoch(4)) }),
        ("lock-update", LockOperation::Update { name: name(), number, is_candidate: true, note }),
        ("lock-move-to-node", move_to(MoveTarget::Node(node()))),
        ("lock-move-elsewhere", move_to(MoveTarget::Elsewhere)),
        ("lock-move-here", move_to(MoveTarget::HereIfBetter)),
    ];
    let mut samples = operations.map(|(name, operation)| (name, Message::Lock(operation))).to_vec();

    let last_seen = vec![LastSeen { node: node(), epoch: Epoch(2) }];
    let view_history = Some(ViewHistory { quorate_in: Epoch(3), last_seen });
    let snapshots = Snapshots { locks: requests(), view_history, ..empty_snapshots() };
    samples.push(("snapshot-locks", Message::Snapshots(Box::new(snapshots))));

    assert_alike(samples, WRITTEN_BY_0_3_0);
}

#[test]
fn the_messages_of_release_0_6_0_are_read_and_written_alike() {
    let channels = vec![Channel::Group(GroupName::new(b"ab").unwrap()), Channel::Port(11)];
    let mut snapshots = empty_snapshots();
    let token = 9;
    snapshots.issued_tokens.record(&name(), token);
    let samples = vec![
        ("pauses", Message::Pauses(channels)),
        ("snapshot-tokens", Message::Snapshots(Box::new(snapshots))),
    ];

    assert_alike(samples, WRITTEN_BY_0_6_0);
}

#[test]
fn the_messages_of_release_0_7_0_are_read_and_written_alike() {
    let mut snapshots = empty_snapshots();
    snapshots.aged_grants.insert(name(), AgedGrant { token: 9, age: Duration::from_secs(2) });
    let samples = vec![("snapshot-grants", Message::Snapshots(Box::new(snapshots)))];

    assert_alike(samples, WRITTEN_BY_0_7_0);
}
