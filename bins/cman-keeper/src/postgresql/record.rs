//! What cman has stored about this node's copy of a database (PG-02).
//!
//! The *record* is one small file, whose name is its state. In the state `Alone`, the commits of a
//! primary do not wait for its standby. That state and `Pairing` are called the *mark*, and prove
//! that this copy has every commit.
//!
//! A rename needs no free space, so the state can change on a full disk. PostgreSQL includes the
//! files of this directory that end in `.conf`. The record has such a name only in the state
//! `Alone`, and its content then clears the synchronous standby. So commits can never stop waiting
//! for the standby before that is stored.

use super::{
    Result, cannot,
    instance::{Control, Instance, Places},
};
use cman_io::{regular_file, replace_file};
use cman_service::postgresql::{
    Record, RecordState,
    settings::{self, CLEARED_WHILE_ALONE},
};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

const HEADING: &str = "# cman record 1";
/// Has the last checkpoint that the copy was seen to reach while it had the mark.
const CHECKPOINT_FILE: &str = "checkpoint";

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

/// The record, if it is about the database in the data directory. While a copy is being made, the
/// record counts even if that directory is missing.
pub(super) fn of_database(instance: &Instance, places: &Places) -> Result<Option<Record>> {
    let Some(Stored { record, system_id }) = read(instance)? else { return Ok(None) };
    Ok(match places.control()? {
        None if record.state == RecordState::Copying => Some(record),
        None => None,
        Some(control) if control.system_id != system_id => None,
        // Somebody has put a backup in place of the directory for which the mark was stored.
        Some(control)
            if record.state.is_mark() && control.checkpoint < noted_checkpoint(instance) =>
        {
            Some(Record { generation: Record::RESTORED, ..record })
        }
        Some(_) => Some(record),
    })
}

fn noted_checkpoint(instance: &Instance) -> u64 {
    let text = fs::read_to_string(instance.own_directory.join(CHECKPOINT_FILE));
    text.unwrap_or_default().trim().parse().unwrap_or(0)
}

/// Notes how far the data directory has come, so that an older one cannot take its place.
pub(super) fn note_checkpoint(instance: &Instance, places: &Places) -> Result<()> {
    let Some(Control { checkpoint, .. }) = places.control()? else { return Ok(()) };
    // The first start of a backup goes back to the checkpoint with which the backup began.
    if checkpoint <= noted_checkpoint(instance) || places.data.join("backup_label").exists() {
        return Ok(());
    }

    // After a power cut, the note must not be ahead of the data.
    let control = places.control_file();
    regular_file::open(&control)
        .and_then(|file| file.sync_all())
        .map_err(cannot("sync", &control))?;
    let path = instance.own_directory.join(CHECKPOINT_FILE);
    replace_file::write(&path, format!("{checkpoint}\n").as_bytes(), 0o644)
        .map_err(cannot("write", &path))
}

fn remove_file(path: &Path) -> Result<()> {
    regular_file::if_exists(fs::remove_file(path)).map(drop).map_err(cannot("remove", path))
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
    if state == RecordState::Copying {
        // A rewind takes the checkpoint back.
        remove_file(&instance.own_directory.join(CHECKPOINT_FILE))?;
    }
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
        remove_file(&path)?;
    }
    remove_file(&instance.own_directory.join(CHECKPOINT_FILE))?;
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
