//! Whether a disk may become a witness without the loss of anything (DW-08).

use super::layout::{Area, BLOCK_BYTES, Block, ZEROS, decode_state};
use crate::CLOSING_MARK;

/// What a new witness would overwrite.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Occupant {
    /// Unknown data, in the block at this offset.
    Data(usize),
    /// The witness of the cluster with this name.
    OtherCluster(String),
    /// A witness that has voted, and was not closed. Names of clusters are not unique, so it may be
    /// in use.
    OpenLog,
}

/// Examines the reserved bytes of a disk for the cluster with this name.
///
/// # Errors
/// They are neither zero nor a former witness of this cluster.
pub fn survey(bytes: &[u8], cluster: &str) -> Result<(), Occupant> {
    let mut blocks = bytes.chunks(BLOCK_BYTES).enumerate();
    let foreign =
        blocks.find(|&(index, it)| !ZEROS.starts_with(it) && Block::at(bytes, index).is_none());
    if let Some((index, _)) = foreign {
        return Err(Occupant::Data(index * BLOCK_BYTES));
    }
    let Some(header) = Block::at(bytes, 0) else { return Ok(()) };
    let name = header.cluster().unwrap_or_default();
    if name != cluster.as_bytes() {
        return Err(Occupant::OtherCluster(String::from_utf8_lossy(name).into_owned()));
    }
    let copies = (1..Area::Log.look_bytes() / BLOCK_BYTES).filter_map(|it| Block::at(bytes, it));
    let last = copies.filter(|it| it.id == header.id).filter_map(|it| decode_state(it.body)).max();
    let is_open = last.is_some_and(|last| last.number > 1 && *last.record != *CLOSING_MARK);
    if is_open { Err(Occupant::OpenLog) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Layout, RESERVED_BYTES, State};

    /// DW-08
    #[test]
    fn only_zeros_and_an_ended_witness_of_this_cluster_are_free() {
        let (mut disk, layout) = (vec![0; RESERVED_BYTES], Layout::new("a1"));
        assert_eq!(survey(&disk, "pair"), Ok(()));
        let new = layout.format("pair", b"first").unwrap();
        disk[..new.len()].copy_from_slice(&new);
        assert_eq!(survey(&disk, "pair"), Ok(()));
        assert_eq!(survey(&disk, "other"), Err(Occupant::OtherCluster("pair".into())));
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
