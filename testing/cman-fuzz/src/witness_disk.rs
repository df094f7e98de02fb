//! The blocks of a witness on a shared disk, which other nodes and other programs write.

use cman_types::Instant;
use cman_witness_log::{
    Request,
    disk::{Area, BLOCK_BYTES, Client, Layout, Slot, Step, survey},
};
use std::time::Duration;

/// The places of the checksum and of the length in a block, and that of the content after them.
const CHECKSUM_AT: usize = 20;
const LENGTH_AT: usize = 24;
const CONTENT_AT: usize = 26;
/// The input replaces the header, or the copies of the first slots.
const BLOCKS: usize = 7;
/// Far more than a client permits itself.
const STEPS_MAX: usize = 100;

fn formatted() -> Vec<u8> {
    let mut disk = Layout::new("a").format("pair", b"first").unwrap_or_default();
    disk.truncate(Area::Log.look_bytes());
    disk
}

/// The input is a list of changes: a block, a length, and that many bytes. They replace the content
/// and get a right checksum, unless the block is given as 128 or more.
fn changed(mut input: &[u8]) -> Vec<u8> {
    let mut disk = formatted();
    while let [index, length, rest @ ..] = input {
        let (bytes, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        let block = &mut disk[usize::from(*index) % BLOCKS * BLOCK_BYTES..][..BLOCK_BYTES];
        if *index >= 128 {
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

/// The header and each copy as they are.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let disk = formatted();
    let change = |(block, index): (&[u8], u8)| {
        let length = block[LENGTH_AT];
        [&[index, length], &block[CONTENT_AT..][..length.into()]].concat()
    };
    let changes: Vec<_> = disk.chunks(BLOCK_BYTES).take(BLOCKS).zip(0..).map(change).collect();
    [vec![changes.concat()], changes].concat()
}

/// A copy is written again as it was, each request ends, and it stores only growing states.
pub fn disk(input: &[u8]) {
    let (disk, layout) = (changed(input), Layout::new("a"));
    let _occupant = survey(&disk, "pair");
    let Ok(mut slots) = layout.look(Area::Log, &disk) else { return };
    for (index, Slot(copies)) in slots.iter().enumerate() {
        for (copy, state) in copies.iter().enumerate() {
            let written = state.as_ref().map(|it| layout.copy(Area::Log, index, copy, it));
            let block = &disk[(1 + 2 * index + copy) * BLOCK_BYTES..][..BLOCK_BYTES];
            assert!(written.is_none_or(|it| it.is_some_and(|(_, bytes)| bytes == block)));
        }
    }
    let last = slots.iter().filter_map(Slot::state).map(|state| state.number).max();
    let next = last.unwrap_or_default().wrapping_add(1);
    for request in [Request::Create(next, b"next".to_vec()), Request::Read(1)] {
        let mut client = Client::new(0, Duration::ZERO);
        client.begin(request);
        let has_ended = (0..STEPS_MAX).any(|_| match client.on_look(Instant::ZERO, &slots) {
            Step::Store(_, state) => {
                assert!(Some(&state) >= slots[0].state(), "the own state has fallen");
                slots[0] = Slot::of(state);
                false
            }
            Step::Pause => false,
            Step::Answer(_) => true,
        });
        assert!(has_ended, "the request does not end");
    }
}
