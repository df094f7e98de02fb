//! Renews a copy that cannot follow the primary, by a rewind or by a new copy (PG-07).
//!
//! The record has the state `Copying` whenever the data directory is not whole, so a power cut at
//! any point leads to another copy. A *foreign* directory, of which cman has no record in the
//! present generation, may have the only copy of a commit. It is renamed, and never deleted.

use super::{
    Result, cannot,
    instance::{Instance, Places, TOOL_TIMEOUT},
    owner::{self, cause_in},
    record::{self, Stored},
    server::{self, Postmaster, STANDBY_SIGNAL},
    setup,
};
use crate::{child::Stream, log};
use cman_io::{
    child::{Capture, Group, Running, Waited},
    clock, regular_file,
    waker::Waker,
};
use cman_service::postgresql::{Record, RecordState, Replication};
use std::{
    fs::{self, File},
    os::fd::AsFd,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

/// A rewind reads all WAL since the copies have diverged. It ends by itself if the partner is gone.
const REWIND_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
const REWIND_ROOM_BYTES_MIN: u64 = 64 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The directory into which a new copy is made.
pub(super) fn incomplete_directory(places: &Places) -> PathBuf {
    places.beside("cman-incomplete")
}

/// The former data directory, until the new copy is current.
pub(super) fn replaced_directory(places: &Places, generation: u64) -> PathBuf {
    places.beside(&format!("cman-replaced-{generation}"))
}

pub(super) fn delete(instance: &Instance, directory: &Path) -> Result<()> {
    let remove = || regular_file::if_exists(fs::remove_dir_all(directory));
    instance.owner.act(remove).map(drop).map_err(cannot("delete", directory))
}

pub(super) struct Renewal<'a> {
    pub(super) instance: &'a Instance,
    pub(super) places: &'a Places,
    pub(super) replication: &'a Replication,
    pub(super) cancel: &'a Waker,
}

impl Renewal<'_> {
    fn connection(&self) -> String {
        setup::connection(self.instance, self.places, self.replication)
    }

    /// Returns the system id of the partner's database. Fails unless the partner is a primary that
    /// accepts this node's connections.
    fn reach_partner(&self) -> Result<u64> {
        setup::write_password(self.instance, self.replication)?;
        let mut psql = self.instance.tool("psql");
        psql.args(["--no-psqlrc", "--no-password", "--no-align", "--tuples-only"]);
        psql.arg(self.connection() + " replication=true target_session_attrs=primary");
        psql.args(["--command", "IDENTIFY_SYSTEM"]);

        let host = &self.replication.partner_host;
        let unreachable = |why: &str| format!("it cannot replicate from {host}: {why}");
        let finished = cman_io::child::run(
            psql.stdin(Stdio::null()),
            Group::Own,
            Capture::Both(4096),
            TOOL_TIMEOUT,
        );
        let output = finished.map_err(|error| unreachable(&error.to_string()))?.output.bytes;
        let output = String::from_utf8_lossy(&output);
        let system_id = output.split_once('|').and_then(|(id, _)| id.parse().ok());
        system_id.ok_or_else(|| unreachable(cause_in(&output)))
    }

    /// A server that lacks room or a library has a whole copy, which a repair would only endanger.
    fn ensure_data_is_at_fault(&self) -> Result<()> {
        let Self { instance, places, .. } = *self;
        if places.free_bytes()? < REWIND_ROOM_BYTES_MIN {
            return Err(format!("the disk of {} is full", places.data.display()));
        }
        if Postmaster::find(instance, places).is_some() {
            return Ok(());
        }
        // Of the data, this reads only the control file.
        match instance.try_settings() {
            Err(problem) if !problem.contains("control") => Err(problem),
            _ => Ok(()),
        }
    }

    /// If the rewind itself fails, that is no error: the record then calls for a new copy.
    pub(super) fn rewind(&self) -> Result<()> {
        let Self { instance, places, .. } = *self;
        if Some(self.reach_partner()?) != places.system_id()? {
            return Err("the two nodes have different databases".to_owned());
        }

        self.ensure_data_is_at_fault()?;

        // This also keeps systemd from starting the server.
        record::set_state(instance, RecordState::Copying)?;
        server::stop_with_unit(instance, places)?;
        // `pg_rewind` may have to run a crash recovery, which is impossible for a standby.
        let signal = places.data.join(STANDBY_SIGNAL);
        let remove = || regular_file::if_exists(fs::remove_file(&signal));
        instance.owner.act(remove).map_err(cannot("remove", &signal))?;

        let mut command = instance.tool("pg_rewind");
        command.arg("--target-pgdata").arg(&places.data);
        command.arg("--config-file").arg(&instance.config_file);
        command.arg("--source-server").arg(self.connection());
        let result = owner::run(&mut command, Stream::Errors, REWIND_TIMEOUT, Some(self.cancel));
        server::require_standby(instance, &places.data)?;

        match result {
            Ok(_) => record::set_state(instance, RecordState::Paired),
            Err(problem) => {
                log(&format!("PostgreSQL {}: {problem}", instance.name));
                Ok(())
            }
        }
    }

    /// `report` gets the percentage that has been copied.
    pub(super) fn copy(&self, report: &dyn Fn(u8)) -> Result<()> {
        let Self { instance, places, .. } = *self;
        let system_id = self.reach_partner()?;
        let new = incomplete_directory(places);
        delete(instance, &new)?;

        let result = self.fetch(&new, report).and_then(|()| self.swap(&new, system_id));
        if result.is_err() {
            delete(instance, &new)?;
        }
        result
    }

    fn fetch(&self, new: &Path, report: &dyn Fn(u8)) -> Result<()> {
        let free_bytes = self.places.free_bytes()?;
        let mut command = self.instance.tool("pg_basebackup");
        command.args(["--no-password", "--progress", "--checkpoint=fast", "--no-manifest"]);
        command.arg("--pgdata").arg(new).arg("--dbname").arg(self.connection());
        command.stdin(Stdio::null()).stdout(Stdio::null());

        let failed = |why: &dyn std::fmt::Display| format!("pg_basebackup has failed: {why}");
        let mut running = Running::start(&mut command, Group::Own, Capture::Errors(16 << 10))
            .map_err(|error| failed(&error))?;
        let mut messages = String::new();
        loop {
            let waited = running.wait(PROGRESS_INTERVAL, Some(self.cancel.as_fd()));
            for line in String::from_utf8_lossy(&running.take_output().bytes).lines() {
                match progress(line) {
                    // The disk must not fill up, because other programs may be using it too.
                    Some((total_bytes, _)) if total_bytes > free_bytes => {
                        running.kill().map_err(|error| failed(&error))?;
                        return Err(self.lack_of_room(total_bytes));
                    }
                    Some((_, percent)) => report(percent),
                    None => messages += &format!("{line}\n"),
                }
            }

            match waited.map_err(|error| failed(&error))? {
                Waited::TimedOut => {}
                Waited::Cancelled => {
                    running.kill().map_err(|error| failed(&error))?;
                    return Err(failed(&"it was interrupted"));
                }
                Waited::Exited if running.reap().is_ok_and(|status| status.success()) => {
                    return server::require_standby(self.instance, new);
                }
                Waited::Exited => return Err(failed(&cause_in(&messages))),
            }
        }
    }

    fn lack_of_room(&self, needed_bytes: u64) -> String {
        let data = self.places.data.display();
        // The size is rounded up, so that the text stays the same from one attempt to the next.
        let gibibytes = needed_bytes.div_ceil(1 << 30);
        format!(
            "a new copy needs up to {gibibytes} GiB beside {data}; make room, or remove that \
             directory and any whose name begins like it, if you need none of their data"
        )
    }

    /// Makes the complete directory `new` the data directory.
    fn swap(&self, new: &Path, system_id: u64) -> Result<()> {
        let Self { instance, places, replication, .. } = *self;
        let generation = replication.generation;
        let present_id = places.system_id()?;
        let record = record::of_database(instance, places)?;
        let is_ours =
            present_id.is_some() && record.is_some_and(|old| old.generation == generation);

        let was_running = Postmaster::find(instance, places).is_some();
        server::stop_with_unit(instance, places)?;
        let copying = Record { generation, state: RecordState::Copying };
        if is_ours {
            record::set_state(instance, RecordState::Copying)?;
            let replaced = replaced_directory(places, generation);
            delete(instance, &replaced)?;
            self.rename(&places.data, &replaced)?;
        } else if places.data.exists() {
            // The record is stored afterwards, or it would make this directory look like ours.
            let kept = places.beside(&format!("foreign-{}", clock::wall().as_secs()));
            self.rename(&places.data, &kept).inspect_err(|_| {
                // A database that cman has never had is left as the operator had it.
                if was_running && record.is_none() {
                    let _is_shown_by_systemd = server::start(instance);
                }
            })?;
            log(&format!(
                "the former data of PostgreSQL {} is in {}",
                instance.name,
                kept.display()
            ));
        }

        record::store(instance, Stored { record: copying, system_id })?;
        setup::install(instance, places, replication)?;
        self.rename(new, &places.data)?;
        record::set_state(instance, RecordState::Paired)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let rename = || {
            fs::rename(from, to)?;
            File::open(to.parent().unwrap_or(to))?.sync_all()
        };
        self.instance.owner.act(rename).map_err(cannot("rename", from))
    }
}

/// Reads the total size in bytes and the percentage from a line such as
/// `1024/4096 kB (25%), 0/1 tablespace`.
fn progress(line: &str) -> Option<(u64, u8)> {
    let (amounts, rest) = line.split_once(" kB (")?;
    let total: u64 = amounts.split_once('/')?.1.parse().ok()?;
    Some((total.saturating_mul(1024), rest.split_once('%')?.0.trim().parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_about_the_progress_has_numbers() {
        assert_eq!(progress(" 1024/4096 kB (25%), 0/1 tablespace"), Some((4 << 20, 25)));
        assert_eq!(progress("waiting for checkpoint"), None);
    }
}
