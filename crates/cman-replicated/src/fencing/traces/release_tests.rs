//! The messages that release 0.4.0 added, which each later release must read and write alike
//! (G-27). A member stores its memory as it is in the snapshot.

use super::*;
use crate::{
    fencing::{
        MemoryOperation,
        work::{Token, Work},
    },
    message::{
        Message, Snapshots,
        release_tests::{assert_alike, empty_snapshots},
    },
};
use cman_types::{Epoch, Incarnation, Salt, lock::LockName};

const STORED: &str = include_str!("../../../../../testing/releases/0.4.0/service-messages.txt");

fn work() -> Work {
    Work::default().next(Epoch(4), [(LockName::new("ab").unwrap(), Token(9))].into())
}

fn memory() -> Memory {
    let node = NodeId::new(3).unwrap();
    let trace = Trace {
        period: 5,
        last: Some(MemberId { node, incarnation: Incarnation(2), salt: Salt([3; 16]) }),
        fate: Fate::Fenced,
        guard: Some(GuardPromise { within_ms: 7000, settings: Some(9) }),
        record: Some(FenceRecord { at: 1, agent: "apc".into(), fenced: true }),
    };
    let (mut works, mut former) = (Works::default(), work());
    former.is_former = true;
    works.add((node, 7), former);
    works.add((node, 8), work());
    Memory { machine: 6, remembers: true, traces: [(node, trace)].into(), works }
}

#[test]
fn the_messages_of_release_0_4_0_are_read_and_written_alike() {
    let judge = |belief| MemoryOperation::Judge { epoch: Epoch(4), belief };
    let operations = [
        ("memory-work", MemoryOperation::Work { machine: 6, work: work() }),
        ("memory-stored", MemoryOperation::Stored { position: (Epoch(4), 2) }),
        ("memory-believe-nothing", judge(Belief::Nothing)),
        ("memory-believe-guards", judge(Belief::Guards)),
        ("memory-believe-all", judge(Belief::All)),
    ];
    let snapshots = Snapshots { memory: Some(memory()), ..empty_snapshots() };
    let mut samples = operations.map(|(name, it)| (name, Message::Memory(it))).to_vec();
    samples.push(("snapshot-memory", Message::Snapshots(Box::new(snapshots))));
    assert_alike(samples, STORED);
}
