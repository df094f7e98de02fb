//! Checks that formatting a disk as a witness would destroy nothing (DW-08).
//!
//! The operator may have named the wrong device. So a disk is accepted only if it is blank, or
//! holds a witness of this cluster that is certainly not in use.
//!
//! A *witness* breaks the tie when a cluster splits in half. On a disk, it consists of a header
//! block with the cluster's name, and of blocks in which the nodes store the last record of a log.

use super::layout::{Area, BLOCK_BYTES, Block, HEADER_BLOCK, ZEROS, decode_state};
use crate::CLOSING_MARK;

/// What a new witness would overwrite.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Occupant {
    /// Unknown data, in the block at this offset.
    Data(usize),
    /// The witness of the cluster with this name.
    OtherCluster(String),
    /// A witness of a cluster with this name, which has been used and was never removed. Cluster
    /// names are not unique, so another cluster may still rely on it.
    OpenLog,
}

/// Examines the reserved bytes at the start of a disk on behalf of the cluster with this name.
/// Returns `Ok` if they may be overwritten.
pub fn survey(bytes: &[u8], cluster: &str) -> Result<(), Occupant> {
    for (index, block) in bytes.chunks(BLOCK_BYTES).enumerate() {
        let is_blank = ZEROS.starts_with(block);
        if !is_blank && Block::at(bytes, index).is_none() {
            return Err(Occupant::Data(index * BLOCK_BYTES));
        }
    }

    // Without a header, no node can be using the disk as its witness.
    let Some(header) = Block::at(bytes, HEADER_BLOCK) else { return Ok(()) };
    let name = header.cluster().unwrap_or_default();
    if name != cluster.as_bytes() {
        return Err(Occupant::OtherCluster(String::from_utf8_lossy(name).into_owned()));
    }

    // Formatting writes record 1, so a log has been used only if it has a later record. Removing a
    // witness appends the closing mark as its last record.
    let log_blocks = HEADER_BLOCK + 1..Area::Log.look_bytes() / BLOCK_BYTES;
    let newest_state = log_blocks
        .filter_map(|index| Block::at(bytes, index))
        // Blocks with another id belong to a witness that the header no longer names.
        .filter(|block| block.id == header.id)
        .filter_map(|block| decode_state(block.body))
        .max();
    let is_open =
        newest_state.is_some_and(|state| state.number > 1 && *state.record != *CLOSING_MARK);
    if is_open { Err(Occupant::OpenLog) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Layout, RESERVED_BYTES, State};

    /// Follows a disk from blank, through the life of a witness, to holding other data (DW-08).
    #[test]
    fn only_zeros_and_an_ended_witness_of_this_cluster_are_free() {
        let mut disk = vec![0; RESERVED_BYTES];
        assert_eq!(survey(&disk, "pair"), Ok(()));

        // A witness that was never used may be overwritten, but only by its own cluster.
        let layout = Layout::new("a1");
        let formatted = layout.format("pair", b"first").unwrap();
        disk[..formatted.len()].copy_from_slice(&formatted);
        assert_eq!(survey(&disk, "pair"), Ok(()));
        assert_eq!(survey(&disk, "other"), Err(Occupant::OtherCluster("pair".into())));

        // Once it has a second record, it is protected until it is closed.
        for (number, record, result) in
            [(2, &b"second"[..], Err(Occupant::OpenLog)), (3, CLOSING_MARK, Ok(()))]
        {
            let state = State::decided(number, record.into());
            let (_, block) = layout.copy(Area::Log, 0, 0, &state).unwrap();
            disk[BLOCK_BYTES..][..BLOCK_BYTES].copy_from_slice(&block);
            assert_eq!(survey(&disk, "pair"), result);
        }

        disk[RESERVED_BYTES - 1] = 1;
        assert_eq!(survey(&disk, "pair"), Err(Occupant::Data(RESERVED_BYTES - BLOCK_BYTES)));
    }
}
