//! The bytes on the disk (DW-07). Releases keep this format: see `releases.toml`.

use super::slot::{Ballot, Proposal, Slot, State};
use std::sync::Arc;

/// The size of the header, and of each copy.
pub const BLOCK_BYTES: usize = 4096;
/// The beginning of the device that belongs to the witness. This format uses 260 KiB of it.
pub const RESERVED_BYTES: usize = 1 << 20;
/// How many nodes a disk can have in its life.
pub const SLOTS: usize = 16;
/// The longest record. A block has room for two.
pub const TEXT_BYTES_MAX: usize = 1900;

/// Begins each block, and has the version of the format.
const HEAD: &[u8] = b"cman-witness-disk-1\n";
/// The same without the version.
const FAMILY: &[u8] = b"cman-witness-disk-";

pub(super) const ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// A set of slots with a log of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Area {
    /// The log that gives the vote.
    Log,
    /// The log of the trial and the probes.
    Scratch,
}

impl Area {
    const fn block(self, slot: usize, copy: usize) -> usize {
        let first = match self {
            Self::Log => 1,
            Self::Scratch => 1 + 2 * SLOTS,
        };
        first + 2 * slot + copy
    }

    /// How much a look reads from the beginning of the disk.
    #[must_use]
    pub const fn look_bytes(self) -> usize {
        self.block(SLOTS, 0) * BLOCK_BYTES
    }
}

/// Why a look has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Damage {
    /// The header is not that of this witness.
    Foreign,
    /// The header has a format that this release does not know.
    UnknownFormat,
    /// The slot with this index has no valid copy.
    Slot(usize),
}

/// The blocks of one witness.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    id: Vec<u8>,
}

impl Layout {
    /// For the witness with this id.
    #[must_use]
    pub fn new(id: impl Into<Vec<u8>>) -> Self {
        Self { id: id.into() }
    }

    /// The header and all slots of a new witness. `None` if a text is too long.
    #[must_use]
    pub fn format(&self, cluster: &str, first_record: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = self.seal(0, &with_length(cluster.as_bytes())?)?;
        for (area, record) in [(Area::Log, first_record), (Area::Scratch, b"")] {
            let state = State::decided(1, Arc::from(record));
            for (slot, copy) in (0..SLOTS).flat_map(|slot| [(slot, 0), (slot, 1)]) {
                bytes.extend(self.copy(area, slot, copy, &state)?.1);
            }
        }
        Some(bytes)
    }

    /// The offset and the content of a copy. `None` if it does not exist, or a text is too long.
    #[must_use]
    pub fn copy(
        &self,
        area: Area,
        slot: usize,
        copy: usize,
        state: &State,
    ) -> Option<(u64, Vec<u8>)> {
        let index = (slot < SLOTS && copy < 2).then(|| area.block(slot, copy))?;
        let accepted = state.accepted.as_ref();
        let (ballot, text) = accepted.map_or((0, &[][..]), |it| (it.ballot.0, &it.text));
        let numbers = [state.number, state.promised.0, ballot].map(u64::to_le_bytes).concat();
        let body = [numbers, with_length(&state.record)?, with_length(text)?].concat();
        Some(((index * BLOCK_BYTES) as u64, self.seal(index, &body)?))
    }

    /// The slots of an area, from the first [`Area::look_bytes`] of the disk (DW-02).
    ///
    /// # Errors
    /// The header or a slot cannot be used.
    pub fn look(&self, area: Area, bytes: &[u8]) -> Result<Vec<Slot>, Damage> {
        let body = |index| Some(Block::at(bytes, index).filter(|it| it.id == self.id)?.body);
        if body(0).is_none() {
            let is_other_format = bytes.starts_with(FAMILY) && !bytes.starts_with(HEAD);
            return Err(if is_other_format { Damage::UnknownFormat } else { Damage::Foreign });
        }
        let slot = |index| {
            let slot = Slot([0, 1].map(|copy| decode_state(body(area.block(index, copy))?)));
            if slot.state().is_some() { Ok(slot) } else { Err(Damage::Slot(index)) }
        };
        (0..SLOTS).map(slot).collect()
    }

    fn seal(&self, index: usize, body: &[u8]) -> Option<Vec<u8>> {
        let index = u16::try_from(index).ok()?.to_le_bytes();
        let content = [&index[..], &with_length(&self.id)?, body].concat();
        let length = u16::try_from(content.len()).ok()?.to_le_bytes();
        let checksum = crc32fast::hash(&content).to_le_bytes();
        let mut block = [HEAD, &checksum, &length, &content].concat();
        block.extend(ZEROS.get(block.len()..)?);
        Some(block)
    }
}

/// A whole block of any witness.
pub(super) struct Block<'a> {
    pub(super) id: &'a [u8],
    pub(super) body: &'a [u8],
}

impl<'a> Block<'a> {
    /// `None` unless the block with this index is whole, and was written for this place.
    pub(super) fn at(disk: &'a [u8], index: usize) -> Option<Self> {
        let mut block = Fields(disk.chunks_exact(BLOCK_BYTES).nth(index)?.strip_prefix(HEAD)?);
        let checksum = u32::from_le_bytes(block.array()?);
        let content = block.sized()?;
        if checksum != crc32fast::hash(content) || !ZEROS.starts_with(block.0) {
            return None;
        }
        let mut content = Fields(content);
        let place = usize::from(u16::from_le_bytes(content.array()?));
        let id = content.sized()?;
        (place == index).then_some(Self { id, body: content.0 })
    }

    /// The name of the cluster, if this is a header.
    pub(super) fn cluster(&self) -> Option<&'a [u8]> {
        Fields(self.body).sized()
    }
}

fn with_length(text: &[u8]) -> Option<Vec<u8>> {
    let length = u16::try_from(text.len()).ok().filter(|_| text.len() <= TEXT_BYTES_MAX)?;
    Some([&length.to_le_bytes()[..], text].concat())
}

pub(super) fn decode_state(body: &[u8]) -> Option<State> {
    let mut fields = Fields(body);
    let mut integer = || fields.array().map(u64::from_le_bytes);
    let (number, promised, ballot) = (integer()?, Ballot(integer()?), Ballot(integer()?));
    let mut text = || fields.sized().filter(|text| text.len() <= TEXT_BYTES_MAX).map(Arc::from);
    let (record, text): (Arc<[u8]>, Arc<[u8]>) = (text()?, text()?);
    let has_proposal = ballot != Ballot::default();
    let is_sound = ballot <= promised && (has_proposal || text.is_empty()) && fields.0.is_empty();
    let accepted = has_proposal.then_some(Proposal { ballot, text });
    is_sound.then_some(State { number, promised, accepted, record })
}

/// The bytes that were not read yet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_le_bytes(self.array()?);
        let (bytes, rest) = self.0.split_at_checked(length.into())?;
        self.0 = rest;
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;
    use cman_types::NodeId;

    /// The header and the log of a pair. n2 has proposed record 3, and has not finished.
    const SAMPLE: &str = "../../testing/releases/0.4.0/witness-disk";

    fn written() -> (Vec<u8>, Vec<State>) {
        let record = |number, members: &[u32]| {
            let members = members.iter().copied().filter_map(NodeId::new).collect();
            Arc::<[u8]>::from(Record::first(members).encode("ab12", number))
        };
        let (layout, second) = (Layout::new("ab12"), State::decided(2, record(2, &[1, 2])));
        let mut disk = layout.format("pair", &record(1, &[1, 2])).unwrap();
        let accepted = Some(Proposal { ballot: Ballot(17), text: record(3, &[2]) });
        let mut states = vec![second.clone(), State { promised: Ballot(17), accepted, ..second }];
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

    /// DW-07
    #[test]
    fn the_stored_sample_is_read_and_written_unchanged() {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(SAMPLE);
        let (sample, (disk, expected)) = (std::fs::read(path).unwrap(), written());
        assert_eq!(states(&sample), Ok(expected));
        assert!(disk == sample, "the format has changed");
    }

    /// DW-02
    #[test]
    fn one_damaged_copy_loses_nothing_and_two_are_an_error() {
        let (disk, expected) = written();
        for at in (0..BLOCK_BYTES).step_by(7) {
            let mut disk = disk.clone();
            disk[3 * BLOCK_BYTES + at] ^= 1;
            assert_eq!(states(&disk).as_ref(), Ok(&expected), "{at}");
            disk[4 * BLOCK_BYTES + at] ^= 1;
            assert_eq!(states(&disk), Err(Damage::Slot(1)), "{at}");
        }
    }

    /// DW-02
    #[test]
    fn other_disks_and_misplaced_blocks_are_errors() {
        let (mut disk, _) = written();
        assert_eq!(Layout::new("ab13").look(Area::Log, &disk), Err(Damage::Foreign));
        assert_eq!(states(&vec![0; RESERVED_BYTES]), Err(Damage::Foreign));
        assert_eq!(states(&disk[..31 * BLOCK_BYTES]), Err(Damage::Slot(15)));
        disk.copy_within(BLOCK_BYTES..3 * BLOCK_BYTES, 3 * BLOCK_BYTES);
        assert_eq!(states(&disk), Err(Damage::Slot(1)));
        disk[FAMILY.len()] = b'2';
        assert_eq!(states(&disk), Err(Damage::UnknownFormat));
    }

    #[test]
    fn a_block_has_room_for_the_longest_texts() {
        let copy = |length| {
            let text = Arc::<[u8]>::from(vec![b'x'; length]);
            let accepted = Some(Proposal { ballot: Ballot(16), text: Arc::clone(&text) });
            let state = State { promised: Ballot(16), accepted, ..State::decided(1, text) };
            Layout::new([b'i'; 64]).copy(Area::Scratch, SLOTS - 1, 1, &state).map(|it| it.1.len())
        };
        assert_eq!([TEXT_BYTES_MAX, TEXT_BYTES_MAX + 1].map(copy), [Some(BLOCK_BYTES), None]);
    }
}
