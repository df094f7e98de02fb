//! Checks that the fencing [`Memory`] which earlier releases have stored can still be read.
//!
//! The *memory* is what a member stores about fencing: the last state of each node, and the locks
//! under which each machine may be writing. The values in the samples are arbitrary, but must not
//! be changed.

use super::*;
use crate::fencing::{
    seizures::Seizure,
    writers::{HeldLocks, Token},
};
use cman_types::{Incarnation, Salt, lock::LockName};

const WRITTEN_BY_0_4_0: &str =
    include_str!("../../../../../testing/releases/0.4.0/fencing-content.txt");
const WRITTEN_BY_0_5_0: &str =
    include_str!("../../../../../testing/releases/0.5.0/fencing-content.txt");
const WRITTEN_BY_0_8_0: &str =
    include_str!("../../../../../testing/releases/0.8.0/fencing-content.txt");

const NODE: NodeId = NodeId::new(3).unwrap();
const EPOCH: Epoch = Epoch(4);
const OWN_MACHINE: u64 = 6;
/// Two machines that have had the id [`NODE`], one after the other.
const REPLACED_MACHINE: u64 = 7;
const CURRENT_MACHINE: u64 = 8;

fn held_locks() -> HeldLocks {
    HeldLocks::default().next(EPOCH, [(LockName::new("ab").unwrap(), Token(9))].into())
}

/// The content of the oldest sample, in which every optional field of a node's record is set.
/// Later releases have added `streak` and `seizures`, which the tests of those releases fill in.
fn memory() -> Memory {
    let record = NodeRecord {
        period: 5,
        seen_in: Epoch(5),
        last: Some(MemberId { node: NODE, incarnation: Incarnation(2), salt: Salt([3; 16]) }),
        state: AbsentState::Fenced,
        guard: Some(GuardPromise { within_ms: 7000, settings: Some(9) }),
        last_fencing: Some(FenceRecord {
            seen_in: Epoch(5),
            at: 1,
            agent: "apc".into(),
            fenced: true,
        }),
    };

    let mut former = held_locks();
    former.is_former = true;
    let mut writers = Writers::default();
    writers.add((NODE, REPLACED_MACHINE), former);
    writers.add((NODE, CURRENT_MACHINE), held_locks());

    let nodes = [(NODE, record)].into();
    Memory { machine: OWN_MACHINE, is_complete: true, nodes, writers, ..Memory::default() }
}

/// Reads a sample, whose last line has the bytes in hexadecimal.
fn bytes_of(sample: &str) -> Vec<u8> {
    let digits = sample.lines().last().unwrap();
    let byte_at = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte_at).collect()
}

fn read_sample(sample: &str) -> Memory {
    read_all(&upgrade_memory(&bytes_of(sample)).unwrap()).unwrap()
}

#[test]
fn the_memory_of_release_0_4_0_is_read() {
    assert_eq!(read_sample(WRITTEN_BY_0_4_0), memory());
}

/// The *streak* is a value from the log of the witness, with which a node proves after a reboot
/// that its memory is up to date (FR-19).
#[test]
fn the_streak_of_release_0_5_0_is_read() {
    let mut expected = Memory { streak: Some(5), ..memory() };
    // That format had no field for the streak, and stored it as a fake `last_fencing` of a node.
    // The upgrade moves the value to `streak`, which leaves that node without a last fencing.
    expected.nodes.get_mut(&NODE).unwrap().last_fencing = None;

    assert_eq!(read_sample(WRITTEN_BY_0_5_0), expected);
}

/// This sample has the present format, so it must not go through the upgrade in [`read_sample`].
#[test]
fn the_memory_of_release_0_8_0_is_read() {
    let seizures = [(NODE, Seizure { epoch: EPOCH })].into();
    let expected = Memory { streak: Some(5), seizures, ..memory() };
    assert_eq!(read_all(&bytes_of(WRITTEN_BY_0_8_0)), Ok(expected));
}
