//! The messages that releases 0.4.0 and 0.5.0 added, which each later release must read and write
//! alike (G-27). A member stores its memory as it is in the snapshot.

use super::*;
use crate::{
    fencing::{
        MemoryOperation,
        persistence::Position,
        writers::{HeldLocks, Token},
    },
    message::{
        Message, Snapshots,
        release_tests::{assert_alike, empty_snapshots},
    },
};
use cman_types::{Epoch, Incarnation, Salt, lock::LockName};

const STORED: &str = include_str!("../../../../../testing/releases/0.4.0/service-messages.txt");

fn held_locks() -> HeldLocks {
    HeldLocks::default().next(Epoch(4), [(LockName::new("ab").unwrap(), Token(9))].into())
}

fn memory() -> Memory {
    let node = NodeId::new(3).unwrap();
    let record = NodeRecord {
        period: 5,
        last: Some(MemberId { node, incarnation: Incarnation(2), salt: Salt([3; 16]) }),
        state: AbsentState::Fenced,
        guard: Some(GuardPromise { within_ms: 7000, settings: Some(9) }),
        last_fencing: Some(FenceRecord { at: 1, agent: "apc".into(), fenced: true }),
    };
    let mut writers = Writers::default();
    let mut former = held_locks();
    former.is_former = true;
    writers.add((node, 7), former);
    writers.add((node, 8), held_locks());
    Memory { machine: 6, is_complete: true, nodes: [(node, record)].into(), writers }
}

#[test]
fn the_messages_of_release_0_4_0_are_read_and_written_alike() {
    let propose = |trust| MemoryOperation::Trust { epoch: Epoch(4), trust };
    let operations = [
        ("memory-work", MemoryOperation::Locks { machine: 6, held: held_locks() }),
        (
            "memory-stored",
            MemoryOperation::Stored { position: Position { epoch: Epoch(4), reports: 2 } },
        ),
        ("memory-believe-nothing", propose(Trust::Nothing)),
        ("memory-believe-guards", propose(Trust::Guards)),
        ("memory-believe-all", propose(Trust::All)),
    ];
    let snapshots = Snapshots { memory: Some(memory()), ..empty_snapshots() };
    let mut samples =
        operations.map(|(name, operation)| (name, Message::Memory(operation))).to_vec();
    samples.push(("snapshot-memory", Message::Snapshots(Box::new(snapshots))));
    assert_alike(samples, STORED);
}

/// FR-19
#[test]
fn the_streak_of_release_0_5_0_is_read_and_written_alike() {
    let memory = memory().with_streak(NodeId::new(3).unwrap(), Some(5));
    let snapshots = Snapshots { memory: Some(memory), ..empty_snapshots() };
    let stored = include_str!("../../../../../testing/releases/0.5.0/service-messages.txt");
    assert_alike(vec![("snapshot-streak", Message::Snapshots(Box::new(snapshots)))], stored);
}
