//! Fuzzes the code that reads a witness from a shared disk, which other nodes and other programs
//! can write.
//!
//! The *witness* breaks the tie when a cluster splits into equal halves. It is a log of numbered
//! records, on which the nodes agree by Disk Paxos. Block 0 of the disk is a header. After it, each
//! node has a *slot* with its Paxos state, and each slot consists of two blocks, called *copies*.

use cman_types::Instant;
use cman_witness_log::{
    Request,
    disk::{Area, BLOCK_BYTES, Client, Layout, Slot, Step, survey},
};
use std::time::Duration;

const WITNESS: &str = "a";
const CLUSTER: &str = "pair";

/// The offsets within a block.
const CHECKSUM_AT: usize = 20;
const LENGTH_AT: usize = 24;
const CONTENT_AT: usize = 26;
/// How many blocks the input can change: the header, and the copies of the first three slots.
const BLOCKS: usize = 7;
/// A block index from this value on makes a change raw: see [`changed_disk`].
const FIRST_RAW_INDEX: u8 = 128;
/// A client gives a request up after far fewer steps than this.
const STEPS_MAX: usize = 100;

fn formatted_disk() -> Vec<u8> {
    let mut disk = Layout::new(WITNESS).format(CLUSTER, b"first").unwrap_or_default();
    disk.truncate(Area::Log.look_bytes());
    disk
}

/// Applies the changes in the input to a freshly formatted disk.
///
/// A change is a block index, a length, and that many bytes. Usually the bytes replace the block's
/// content and get a correct checksum. A *raw* change overwrites the start of the block instead.
fn changed_disk(mut input: &[u8]) -> Vec<u8> {
    let mut disk = formatted_disk();
    while let [index, length, rest @ ..] = input {
        let (bytes, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        let block = &mut disk[usize::from(*index) % BLOCKS * BLOCK_BYTES..][..BLOCK_BYTES];
        if *index >= FIRST_RAW_INDEX {
            block[..bytes.len()].copy_from_slice(bytes);
        } else {
            block[CHECKSUM_AT..].fill(0);
            block[CHECKSUM_AT..LENGTH_AT].copy_from_slice(&crc32fast::hash(bytes).to_le_bytes());
            block[LENGTH_AT] = *length;
            block[CONTENT_AT..][..bytes.len()].copy_from_slice(bytes);
        }
        input = rest;
    }
    disk
}

/// Returns changes that rewrite a block with its original content: all together, and each alone.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let disk = formatted_disk();
    let change = |(block, index): (&[u8], u8)| {
        let length = block[LENGTH_AT];
        [&[index, length], &block[CONTENT_AT..][..length.into()]].concat()
    };
    let changes: Vec<_> = disk.chunks(BLOCK_BYTES).take(BLOCKS).zip(0..).map(change).collect();
    [vec![changes.concat()], changes].concat()
}

/// Changes a disk as the input says, and checks what a node then makes of it.
pub fn disk(input: &[u8]) {
    let disk = changed_disk(input);
    let layout = Layout::new(WITNESS);
    let _occupant = survey(&disk, CLUSTER);

    let Ok(mut slots) = layout.look(Area::Log, &disk) else { return };
    assert_copies_encode_to_same_bytes(&layout, &slots, &disk);

    let last_record = slots.iter().filter_map(Slot::state).map(|state| state.number).max();
    let next_record = last_record.unwrap_or_default().wrapping_add(1);
    assert_request_ends(Request::Create(next_record, b"next".to_vec()), &mut slots);
    assert_request_ends(Request::Read(1), &mut slots);
}

fn assert_copies_encode_to_same_bytes(layout: &Layout, slots: &[Slot], disk: &[u8]) {
    for (index, Slot(copies)) in slots.iter().enumerate() {
        for (copy, state) in copies.iter().enumerate() {
            let Some(state) = state else { continue };
            let block = &disk[(1 + 2 * index + copy) * BLOCK_BYTES..][..BLOCK_BYTES];
            let encoded = layout.copy(Area::Log, index, copy, state);
            assert!(encoded.is_some_and(|(_offset, bytes)| bytes == block));
        }
    }
}

/// Runs a request while no other node writes. It must end, and must never make the state in the
/// node's own slot go backwards.
fn assert_request_ends(request: Request, slots: &mut [Slot]) {
    const OWN_SLOT: usize = 0;
    let mut client = Client::new(OWN_SLOT, Duration::ZERO);
    client.begin(request);

    for _ in 0..STEPS_MAX {
        match client.on_look(Instant::ZERO, slots) {
            Step::Store(_, state) => {
                assert!(Some(&state) >= slots[OWN_SLOT].state(), "the own state has fallen");
                slots[OWN_SLOT] = Slot::of(state);
            }
            Step::Pause => {}
            Step::Answer(_) => return,
        }
    }
    panic!("the request does not end");
}
