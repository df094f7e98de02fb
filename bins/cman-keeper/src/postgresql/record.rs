//! What cman has stored about this node's copy of a database (PG-02).
//!
//! The *record* is one small file, whose name is its state. A rename needs no free space, so a node
//! can go alone on a full disk. PostgreSQL includes the files of this directory that end in
//! `.conf`. The record has such a name only in the state `Alone`, and then clears the synchronous
//! standby. So commits can never stop waiting for the standby before that is stored.

use super::{Result, cannot, instance::Instance};
use cman_io::{regular_file, replace_file};
use cman_service::postgresql::{
    Record, RecordState,
    settings::{self, CLEARED_WHILE_ALONE},
};
use std::{
    fs::{self, File},
    path::PathBuf,
};

const HEADING: &str = "# cman record 1";

/// A record, together with the database that it is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Stored {
    pub(super) record: Record,
    pub(super) system_id: u64,
}

pub(super) fn file(instance: &Instance, state: RecordState) -> PathBuf {
    instance.own_directory.join(match state {
        RecordState::Alone => "alone.conf",
        RecordState::Pairing => "pairing",
        RecordState::Paired => "paired",
        RecordState::Copying => "copying",
    })
}

fn text(generation: u64, system_id: u64) -> String {
    let cleared = CLEARED_WHILE_ALONE.map(|name| (name.to_owned(), String::new()));
    let settings = settings::file_text(&cleared.into());
    format!("{HEADING}: generation {generation} of the database {system_id}\n{settings}")
}

/// Returns the generation and the system id.
fn parse(text: &str) -> Option<(u64, u64)> {
    let numbers = text.lines().next()?.strip_prefix(HEADING)?.strip_prefix(": generation ")?;
    let (generation, system_id) = numbers.split_once(" of the database ")?;
    Some((generation.parse().ok()?, system_id.parse().ok()?))
}

pub(super) fn read(instance: &Instance) -> Result<Option<Stored>> {
    let mut found = None;
    for state in RecordState::ALL {
        let path = file(instance, state);
        let text = regular_file::if_exists(fs::read_to_string(&path));
        let Some(text) = text.map_err(cannot("read", &path))? else { continue };

        let (generation, system_id) =
            parse(&text).ok_or_else(|| format!("{} is damaged", path.display()))?;
        if found.replace(Stored { record: Record { generation, state }, system_id }).is_some() {
            let directory = instance.own_directory.display();
            return Err(format!("{directory} has two records, so neither can be trusted"));
        }
    }
    Ok(found)
}

/// The record, if it is about the database with this system id. While a copy is being made, there
/// may be no database.
pub(super) fn of_database(instance: &Instance, system_id: Option<u64>) -> Result<Option<Record>> {
    let matches = |stored: &Stored| match system_id {
        Some(system_id) => stored.system_id == system_id,
        None => stored.record.state == RecordState::Copying,
    };
    Ok(read(instance)?.filter(matches).map(|stored| stored.record))
}

/// Waits until the record is on the disk as it is seen now.
pub(super) fn sync(instance: &Instance) -> Result<()> {
    // The directory and its parent may be new too.
    for directory in instance.own_directory.ancestors().take(3) {
        File::open(directory)
            .and_then(|file| file.sync_all())
            .map_err(cannot("sync", directory))?;
    }
    Ok(())
}

pub(super) fn set_state(instance: &Instance, state: RecordState) -> Result<()> {
    let old = read(instance)?.ok_or("its record has disappeared")?.record.state;
    let path = file(instance, state);
    fs::rename(file(instance, old), &path).map_err(cannot("store", &path))?;
    sync(instance)
}

/// Replaces the record. A crash leaves the old one, the new one, or none.
pub(super) fn store(instance: &Instance, new: Stored) -> Result<()> {
    let Stored { record: Record { generation, state }, system_id } = new;
    // The new content is written first, so that a full disk leaves the old record in place.
    let next = instance.own_directory.join("next");
    let content = text(generation, system_id);
    replace_file::write(&next, content.as_bytes(), 0o644).map_err(cannot("write", &next))?;

    remove(instance)?;
    let path = file(instance, state);
    fs::rename(&next, &path).map_err(cannot("store", &path))?;
    sync(instance)
}

pub(super) fn remove(instance: &Instance) -> Result<()> {
    for path in RecordState::ALL.map(|state| file(instance, state)) {
        regular_file::if_exists(fs::remove_file(&path)).map_err(cannot("remove", &path))?;
    }
    sync(instance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_release_0_8_0_is_read_and_written_alike() {
        let sample = include_str!("../../../../testing/releases/0.8.0/postgresql-record");
        assert_eq!(parse(sample), Some((1_800_000_000, 7)));
        assert_eq!(text(1_800_000_000, 7), sample);
    }
}
