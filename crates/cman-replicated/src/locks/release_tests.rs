//! The messages that releases 0.3.0 and 0.6.0 added, which each later release must read and write
//! alike (G-27). The fields of a request are private to this module.

use super::*;
use crate::{
    fencing::{LastSeen, ViewHistory},
    message::{
        Message, Snapshots,
        release_tests::{assert_alike, empty_snapshots},
    },
    pauses::Channel,
};
use cman_types::{Epoch, GroupName};

const STORED: &str = include_str!("../../../../testing/releases/0.3.0/service-messages.txt");

fn node() -> NodeId {
    NodeId::new(3).unwrap()
}

fn name() -> LockName {
    LockName::new("ab").unwrap()
}

/// Each flag is set once, so that two of them cannot change places.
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
        let (is_heir, is_chosen, is_revoked) = (number == 1, number == 2, number == 3);
        let (node, arrival, token) = (node(), (4, number), (number == 1).then_some(9));
        Entry { node, number, terms, arrival, token, is_heir, is_chosen, is_revoked }
    };
    let kinds = [LockKind::Address, LockKind::Process, LockKind::Unit, LockKind::FencedUnit];
    (1..).zip(kinds).map(request).collect()
}

#[test]
fn the_messages_of_release_0_3_0_are_read_and_written_alike() {
    let (number, terms) = (7, LockTerms::new(name()));
    let to = |target| LockOperation::Move { name: name(), target };
    let note = "note".into();
    let operations = [
        ("lock-request", LockOperation::Request { number, terms }),
        ("lock-take", LockOperation::Take { name: name(), number }),
        ("lock-overtake", LockOperation::Overtake { name: name(), number }),
        ("lock-yield", LockOperation::Yield { name: name(), number }),
        ("lock-release", LockOperation::Release { name: name(), number, held_in: Some(Epoch(4)) }),
        ("lock-update", LockOperation::Update { name: name(), number, is_candidate: true, note }),
        ("lock-move-to-node", to(MoveTarget::Node(node()))),
        ("lock-move-elsewhere", to(MoveTarget::Elsewhere)),
        ("lock-move-here", to(MoveTarget::HereIfBetter)),
    ];
    let last_seen = vec![LastSeen { node: node(), epoch: Epoch(2) }];
    let view_history = Some(ViewHistory { quorate_in: Epoch(3), last_seen });
    let snapshots = Snapshots { locks: requests(), view_history, ..empty_snapshots() };
    let mut samples = operations.map(|(name, it)| (name, Message::Lock(it))).to_vec();
    samples.push(("snapshot-locks", Message::Snapshots(Box::new(snapshots))));
    assert_alike(samples, STORED);
}

#[test]
fn the_messages_of_release_0_6_0_are_read_and_written_alike() {
    let channels = vec![Channel::Group(GroupName::new(b"ab").unwrap()), Channel::Port(11)];
    let mut snapshots = empty_snapshots();
    snapshots.issued_tokens.note(&name(), 9);
    let samples = vec![
        ("pauses", Message::Pauses(channels)),
        ("snapshot-tokens", Message::Snapshots(Box::new(snapshots))),
    ];
    assert_alike(samples, include_str!("../../../../testing/releases/0.6.0/service-messages.txt"));
}
