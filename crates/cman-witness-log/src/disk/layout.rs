//! The format of a witness on a shared disk (DW-07). Later releases must keep it: see
//! `releases.toml`.
//!
//! The witness is a log of numbered records. The nodes agree on each record by Disk Paxos (Gafni
//! and Lamport), in which each node writes only its own blocks and reads those of all others. A
//! node's [`State`] is the last decided record that it knows, and its Paxos variables for the next
//! one: the ballot that it has promised, and the ballot and text of the proposal that it has
//! accepted.
//!
//! Block 0 is the header, which names the cluster. Two [`Area`]s follow, each of which holds a log.
//! An area has one *slot* per node, and a slot consists of two blocks, which are *copies* of that
//! node's [`State`]. Every block looks like this:
//!
//! ```text
//! block   = MAGIC, CRC-32 of the content (4 bytes), sized(content), zeros
//! content = index of the block (2 bytes), sized(id of the witness), body
//! body    = sized(name of the cluster)                              in the header
//!         | number, promised ballot, accepted ballot (8 bytes each),
//!           sized(record), sized(proposed text)                     in a copy
//! ```
//!
//! `sized(x)` is the length of x in 2 bytes, followed by x. All integers are little-endian.

use super::slot::{Ballot, Proposal, Slot, State};
use std::sync::Arc;

/// The size of the header, and of each copy.
pub const BLOCK_BYTES: usize = 4096;
/// How much at the start of the device belongs to the witness. This format uses 260 KiB of it.
pub const RESERVED_BYTES: usize = 1 << 20;
/// The number of slots. A slot is never reassigned, so this limit includes former nodes.
pub const SLOTS: usize = 16;
/// The maximum length of a record. A block must have room for one record and one proposal.
pub const TEXT_BYTES_MAX: usize = 1900;

/// The start of each block. The digit is the version of the format.
const MAGIC: &[u8] = b"cman-witness-disk-1\n";
/// The part of [`MAGIC`] that all versions have in common.
const MAGIC_PREFIX: &[u8] = b"cman-witness-disk-";

const COPIES_PER_SLOT: usize = 2;
pub(super) const HEADER_BLOCK: usize = 0;
pub(super) const ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// A set of slots with a log of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Area {
    /// The log whose last record says which nodes have the witness's vote.
    Log,
    /// A log to which the nodes write only in order to test the disk.
    Scratch,
}

impl Area {
    const fn block_index(self, slot: usize, copy: usize) -> usize {
        let first = match self {
            Self::Log => HEADER_BLOCK + 1,
            Self::Scratch => HEADER_BLOCK + 1 + COPIES_PER_SLOT * SLOTS,
        };
        first + COPIES_PER_SLOT * slot + copy
    }

    /// Returns how many bytes [`Layout::look`] needs: from the start of the disk to the area's end.
    #[must_use]
    pub const fn look_bytes(self) -> usize {
        self.block_index(SLOTS, 0) * BLOCK_BYTES
    }
}

/// Why the slots cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Damage {
    /// The header is not that of this witness.
    Foreign,
    /// The header has a format that this release does not know.
    UnknownFormat,
    /// The slot with this index has no valid copy.
    Slot(usize),
}

/// Encodes and decodes the blocks of one witness.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    id: Vec<u8>,
}

impl Layout {
    /// Creates the layout for the witness with this id.
    #[must_use]
    pub fn new(id: impl Into<Vec<u8>>) -> Self {
        Self { id: id.into() }
    }

    /// Returns the initial content of the disk, in which all slots know record 1. In the scratch
    /// area, that record is empty. Returns `None` if the name or the record is too long.
    #[must_use]
    pub fn format(&self, cluster: &str, first_record: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = self.encode_block(HEADER_BLOCK, &with_length(cluster.as_bytes())?)?;
        for (area, record) in [(Area::Log, first_record), (Area::Scratch, b"")] {
            let state = State::decided(1, Arc::from(record));
            for slot in 0..SLOTS {
                for copy in 0..COPIES_PER_SLOT {
                    let (_offset, block) = self.copy(area, slot, copy, &state)?;
                    bytes.extend(block);
                }
            }
        }
        Some(bytes)
    }

    /// Encodes `state` as one copy of a slot. Returns the offset on the disk and the block to write
    /// there, or `None` if there is no such copy or a text is too long.
    #[must_use]
    pub fn copy(
        &self,
        area: Area,
        slot: usize,
        copy: usize,
        state: &State,
    ) -> Option<(u64, Vec<u8>)> {
        if slot >= SLOTS || copy >= COPIES_PER_SLOT {
            return None;
        }
        let index = area.block_index(slot, copy);
        let block = self.encode_block(index, &encode_state(state)?)?;
        Some(((index * BLOCK_BYTES) as u64, block))
    }

    /// Decodes the slots of an area from the first [`Area::look_bytes`] of the disk. One damaged
    /// copy in a slot is tolerated, but two are an error (DW-02).
    pub fn look(&self, area: Area, bytes: &[u8]) -> Result<Vec<Slot>, Damage> {
        if self.body_of(bytes, HEADER_BLOCK).is_none() {
            let is_other_version = bytes.starts_with(MAGIC_PREFIX) && !bytes.starts_with(MAGIC);
            return Err(if is_other_version { Damage::UnknownFormat } else { Damage::Foreign });
        }

        let decode_slot = |index| {
            let decode_copy =
                |copy| decode_state(self.body_of(bytes, area.block_index(index, copy))?);
            let slot = Slot([0, 1].map(decode_copy));
            if slot.state().is_some() { Ok(slot) } else { Err(Damage::Slot(index)) }
        };
        (0..SLOTS).map(decode_slot).collect()
    }

    /// Returns the body of a block, unless the block is damaged or belongs to another witness.
    fn body_of<'a>(&self, disk: &'a [u8], index: usize) -> Option<&'a [u8]> {
        let block = Block::at(disk, index)?;
        (block.id == self.id).then_some(block.body)
    }

    fn encode_block(&self, index: usize, body: &[u8]) -> Option<Vec<u8>> {
        let index = u16::try_from(index).ok()?.to_le_bytes();
        let content = [&index[..], &with_length(&self.id)?, body].concat();
        let length = u16::try_from(content.len()).ok()?.to_le_bytes();
        let checksum = crc32fast::hash(&content).to_le_bytes();

        let mut block = [MAGIC, &checksum, &length, &content].concat();
        let padding = ZEROS.get(block.len()..)?;
        block.extend(padding);
        Some(block)
    }
}

/// An intact block, which may belong to any witness.
pub(super) struct Block<'a> {
    /// The id of the witness.
    pub(super) id: &'a [u8],
    pub(super) body: &'a [u8],
}

impl<'a> Block<'a> {
    /// Decodes the block at `index`. Returns `None` if it is damaged, or was written for another
    /// index.
    pub(super) fn at(disk: &'a [u8], index: usize) -> Option<Self> {
        let bytes = disk.chunks_exact(BLOCK_BYTES).nth(index)?;
        let mut block = Fields { rest: bytes.strip_prefix(MAGIC)? };
        let checksum = u32::from_le_bytes(block.array()?);
        let content = block.sized()?;
        if checksum != crc32fast::hash(content) || !ZEROS.starts_with(block.rest) {
            return None;
        }

        let mut content = Fields { rest: content };
        let stored_index = usize::from(u16::from_le_bytes(content.array()?));
        let id = content.sized()?;
        (stored_index == index).then_some(Self { id, body: content.rest })
    }

    /// Returns the name of the cluster. This is meaningful only for the header.
    pub(super) fn cluster(&self) -> Option<&'a [u8]> {
        Fields { rest: self.body }.sized()
    }
}

/// Prefixes a text with its length. Returns `None` if it is too long.
fn with_length(text: &[u8]) -> Option<Vec<u8>> {
    if text.len() > TEXT_BYTES_MAX {
        return None;
    }
    let length = u16::try_from(text.len()).ok()?;
    Some([&length.to_le_bytes()[..], text].concat())
}

fn encode_state(state: &State) -> Option<Vec<u8>> {
    let (ballot, text): (Ballot, &[u8]) = match &state.accepted {
        Some(proposal) => (proposal.ballot, &proposal.text),
        None => (Ballot::default(), &[]),
    };
    let numbers = [state.number, state.promised.0, ballot.0].map(u64::to_le_bytes).concat();
    Some([numbers, with_length(&state.record)?, with_length(text)?].concat())
}

pub(super) fn decode_state(body: &[u8]) -> Option<State> {
    let mut fields = Fields { rest: body };
    let number = u64::from_le_bytes(fields.array()?);
    let promised = Ballot(u64::from_le_bytes(fields.array()?));
    let ballot = Ballot(u64::from_le_bytes(fields.array()?));
    let record = fields.text()?;
    let text = fields.text()?;

    // No node proposes above its own promise, or stores a proposed text without a ballot.
    let has_proposal = ballot != Ballot::default();
    let is_consistent = ballot <= promised && (has_proposal || text.is_empty());
    if !is_consistent || !fields.rest.is_empty() {
        return None;
    }

    let accepted = has_proposal.then_some(Proposal { ballot, text });
    Some(State { number, promised, accepted, record })
}

/// Reads one field after another from a slice.
struct Fields<'a> {
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*array)
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_le_bytes(self.array()?);
        let (bytes, rest) = self.rest.split_at_checked(length.into())?;
        self.rest = rest;
        Some(bytes)
    }

    fn text(&mut self) -> Option<Arc<[u8]>> {
        self.sized().filter(|text| text.len() <= TEXT_BYTES_MAX).map(Arc::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;
    use cman_types::NodeId;

    /// The bytes of [`example_disk`], as release 0.4.0 wrote them.
    const SAMPLE: &str = "../../testing/releases/0.4.0/witness-disk";

    /// Returns the disk of a two-node cluster, and the states of its slots. Both nodes know record
    /// 2. The second node has proposed record 3, which is not decided yet.
    fn example_disk() -> (Vec<u8>, Vec<State>) {
        let record = |number, members: &[u32]| {
            let members = members.iter().copied().filter_map(NodeId::new).collect();
            Arc::<[u8]>::from(Record::first(members).encode("ab12", number))
        };
        let layout = Layout::new("ab12");
        let mut disk = layout.format("pair", &record(1, &[1, 2])).unwrap();

        // A ballot is a counter times `SLOTS` plus the slot, so 17 is the first one of slot 1.
        let decided = State::decided(2, record(2, &[1, 2]));
        let accepted = Some(Proposal { ballot: Ballot(17), text: record(3, &[2]) });
        let mut states = vec![decided.clone(), State { promised: Ballot(17), accepted, ..decided }];
        for (slot, copy) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let (offset, block) = layout.copy(Area::Log, slot, copy, &states[slot]).unwrap();
            disk[usize::try_from(offset).unwrap()..][..BLOCK_BYTES].copy_from_slice(&block);
        }

        states.resize(SLOTS, State::decided(1, record(1, &[1, 2])));
        (disk, states)
    }

    fn states(disk: &[u8]) -> Result<Vec<State>, Damage> {
        let slots = Layout::new("ab12").look(Area::Log, disk)?;
        Ok(slots.iter().filter_map(|slot| slot.state().cloned()).collect())
    }

    /// Nodes of different releases share a disk during an upgrade, so its format is fixed (DW-07).
    #[test]
    fn the_stored_sample_is_read_and_written_unchanged() {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(SAMPLE);
        let sample = std::fs::read(path).unwrap();
        let (disk, expected) = example_disk();

        assert_eq!(states(&sample), Ok(expected));
        assert!(disk == sample, "the format has changed");
    }

    /// Flips a bit in block 3 and then in block 4, which are the two copies of slot 1 (DW-02).
    #[test]
    fn one_damaged_copy_loses_nothing_and_two_are_an_error() {
        let (disk, expected) = example_disk();
        // Every seventh byte is enough, and saves time.
        for at in (0..BLOCK_BYTES).step_by(7) {
            let mut disk = disk.clone();
            disk[3 * BLOCK_BYTES + at] ^= 1;
            assert_eq!(states(&disk).as_ref(), Ok(&expected), "{at}");
            disk[4 * BLOCK_BYTES + at] ^= 1;
            assert_eq!(states(&disk), Err(Damage::Slot(1)), "{at}");
        }
    }

    /// None of these disks may be mistaken for a log that just has no newer record (DW-02).
    #[test]
    fn other_disks_and_misplaced_blocks_are_errors() {
        let (mut disk, _) = example_disk();
        assert_eq!(Layout::new("ab13").look(Area::Log, &disk), Err(Damage::Foreign));
        assert_eq!(states(&vec![0; RESERVED_BYTES]), Err(Damage::Foreign));

        // The disk ends before the last slot, number 15, which has the blocks 31 and 32.
        assert_eq!(states(&disk[..31 * BLOCK_BYTES]), Err(Damage::Slot(15)));

        // The blocks of slot 0 turn up in the place of slot 1.
        disk.copy_within(BLOCK_BYTES..3 * BLOCK_BYTES, 3 * BLOCK_BYTES);
        assert_eq!(states(&disk), Err(Damage::Slot(1)));

        // The header has a later version of the format.
        disk[MAGIC_PREFIX.len()] = b'2';
        assert_eq!(states(&disk), Err(Damage::UnknownFormat));
    }

    #[test]
    fn a_block_has_room_for_the_longest_texts() {
        let block_size = |length| {
            let text = Arc::<[u8]>::from(vec![b'x'; length]);
            let accepted = Some(Proposal { ballot: Ballot(16), text: Arc::clone(&text) });
            let state = State { promised: Ballot(16), accepted, ..State::decided(1, text) };
            let long_id = [b'i'; 64];
            Layout::new(long_id)
                .copy(Area::Scratch, SLOTS - 1, 1, &state)
                .map(|(_, block)| block.len())
        };
        assert_eq!([TEXT_BYTES_MAX, TEXT_BYTES_MAX + 1].map(block_size), [Some(BLOCK_BYTES), None]);
    }
}
