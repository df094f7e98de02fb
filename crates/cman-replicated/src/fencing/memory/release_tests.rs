//! Checks that the encoding of the fencing [`Memory`] and its messages never changes (G-27).
//!
//! The *memory* is what a member stores about fencing: the last state of each node, and the locks
//! under which each machine may be writing. It sends a copy in its *snapshot* when nodes meet.
//!
//! Nodes with different releases must understand each other during a rolling upgrade. So each test
//! builds sample messages, and compares them with the bytes that an earlier release wrote for the
//! same samples. The values in the samples are arbitrary, but must not be changed.
//!
//! This also covers the file on the disk, which has the same encoding as the memory in a snapshot.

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

const WRITTEN_BY_0_4_0: &str =
    include_str!("../../../../../testing/releases/0.4.0/service-messages.txt");
const WRITTEN_BY_0_5_0: &str =
    include_str!("../../../../../testing/releases/0.5.0/service-messages.txt");

const NODE: NodeId = NodeId::new(3).unwrap();
const EPOCH: Epoch = Epoch(4);
const OWN_MACHINE: u64 = 6;
/// Two machines that have had the id [`NODE`], one after the other.
const REPLACED_MACHINE: u64 = 7;
const CURRENT_MACHINE: u64 = 8;

fn held_locks() -> HeldLocks {
    HeldLocks::default().next(EPOCH, [(LockName::new("ab").unwrap(), Token(9))].into())
}

/// A memory in which every optional field is set.
fn memory() -> Memory {
    let record = NodeRecord {
        period: 5,
        last: Some(MemberId { node: NODE, incarnation: Incarnation(2), salt: Salt([3; 16]) }),
        state: AbsentState::Fenced,
        guard: Some(GuardPromise { within_ms: 7000, settings: Some(9) }),
        last_fencing: Some(FenceRecord { at: 1, agent: "apc".into(), fenced: true }),
    };

    let mut former = held_locks();
    former.is_former = true;
    let mut writers = Writers::default();
    writers.add((NODE, REPLACED_MACHINE), former);
    writers.add((NODE, CURRENT_MACHINE), held_locks());

    Memory { machine: OWN_MACHINE, is_complete: true, nodes: [(NODE, record)].into(), writers }
}

fn snapshot_with(memory: Memory) -> Message<'static> {
    Message::Snapshots(Box::new(Snapshots { memory: Some(memory), ..empty_snapshots() }))
}

#[test]
fn the_messages_of_release_0_4_0_are_read_and_written_alike() {
    let locks = MemoryOperation::Locks { machine: OWN_MACHINE, held: held_locks() };
    let stored = MemoryOperation::Stored { position: Position { epoch: EPOCH, reports: 2 } };
    let propose = |trust| Message::Memory(MemoryOperation::Trust { epoch: EPOCH, trust });

    // Each name is the label of a sample in the file of the release.
    let samples = vec![
        ("memory-work", Message::Memory(locks)),
        ("memory-stored", Message::Memory(stored)),
        ("memory-believe-nothing", propose(Trust::Nothing)),
        ("memory-believe-guards", propose(Trust::Guards)),
        ("memory-believe-all", propose(Trust::All)),
        ("snapshot-memory", snapshot_with(memory())),
    ];
    assert_alike(samples, WRITTEN_BY_0_4_0);
}

/// Release 0.5.0 added the *streak*, a value from the log of the witness with which a node proves
/// after a reboot that its memory is up to date (FR-19).
#[test]
fn the_streak_of_release_0_5_0_is_read_and_written_alike() {
    let streak_id = 5;
    let memory = memory().with_streak(NODE, Some(streak_id));
    assert_alike(vec![("snapshot-streak", snapshot_with(memory))], WRITTEN_BY_0_5_0);
}
