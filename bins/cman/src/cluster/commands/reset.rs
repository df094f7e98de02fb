//! `cman reset`, which stops cman on this machine and deletes its configuration, key and state.
//!
//! A systemd unit that belongs to a service of the cluster is *blocked*: it can start only where
//! the cluster permits it. A reset removes these blocks too.

mod leftovers;

use super::{key, leaving::Consequences, stop, unit};
use crate::{
    cluster::options::{DaemonFiles, Start, Stop},
    service::unblock,
    ui::{Answer, Common, json::Schema},
};
use cman_io::{
    lock_file::{LockError, LockFile},
    regular_file,
};
use cman_service::units::BlockList;
use cman_tool_support::Failure;
use leftovers::Leftovers;
use serde::Serialize;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The units that an administrator may have enabled.
const OPTIONAL_UNITS: [&str; 3] =
    ["cman-key-rotation.timer", "cman-metrics.socket", "cman-web.service"];
/// The units of the daemon and its helpers. The helpers keep running if the daemon has exited
/// by itself, so each is stopped explicitly.
const UNITS: [&str; 6] =
    ["cman", "cman-services", "cman-fence", "cman-witness", "cman-notify", "cman-guard"];

#[derive(Serialize)]
struct Deleted {
    schema: Schema,
    deleted: Vec<String>,
}

/// Ends cman on this machine, and deletes what it has of its cluster. `start` only supplies the
/// paths from the command line. `confirm` asks the operator before the first change.
pub(crate) fn run(
    common: &Common,
    start: &Start,
    confirm: impl FnOnce(&str) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    // This is `None` if no daemon is running.
    let daemon_files = files_of_daemon(common, &start.files)?;
    let uses_systemd = unit::starts_this_daemon(common, start);
    let files = daemon_files.as_ref().unwrap_or(&start.files);
    let leftovers = Leftovers::of(common, files, uses_systemd);
    let blocks = if uses_systemd { unblock::read() } else { BlockList::default() };
    let blocked: Vec<_> = blocks.current.into_iter().map(|block| block.unit).collect();

    let mut question = vec![danger(&leftovers.find()?, &blocked)];
    if daemon_files.is_some() {
        let Consequences { services, quorum, .. } = Consequences::read(common.connect_admin()?)?;
        question.extend(services.into_iter().chain(quorum));
    }
    confirm(&question.join("\n"))?;

    if daemon_files.is_some() {
        stop::leave(common, &Stop { remove: false, force: false, wait: true, timeout: None })?;
    }
    if uses_systemd {
        stop_units(&blocked)?;
    }

    refuse_locked_state_dir(files.state_dir())?;
    // Search again, because the daemon may have written files while it stopped.
    let found = leftovers.find()?;
    for path in &found {
        regular_file::if_exists(fs::remove_file(path)).map_err(|error| {
            let sentence = format!("Cannot delete {}: {error}.", path.display());
            Failure::new(sentence, "Remove the reason, and repeat the command as root.")
        })?;
    }
    if uses_systemd {
        // Another node may still be running the units of the services, so they stay blocked.
        unblock::retire_all()?;
        unit::systemctl(&["daemon-reload"])?;
    }

    let json = Deleted { schema: Schema, deleted: shown(&found) };
    Ok(Answer::new("This machine has been reset, and no longer belongs to a cluster.\n", json))
}

/// Fails if a daemon still uses the state directory. That can be a daemon with another run
/// directory, which this command has not found.
fn refuse_locked_state_dir(state_dir: &Path) -> Result<(), Failure> {
    // The lock is only tested, and given up again at once.
    match LockFile::acquire(&state_dir.join("state.lock")).map(LockFile::discard) {
        Err(LockError::Held { .. }) => Err(Failure::new(
            format!("A daemon still uses {}.", state_dir.display()),
            "Name its run directory with --run-dir.",
        )),
        _ => Ok(()),
    }
}

/// The files of the running daemon, or `None` if none runs. Paths that were `named` on the command
/// line take precedence.
fn files_of_daemon(common: &Common, named: &DaemonFiles) -> Result<Option<DaemonFiles>, Failure> {
    let daemon = match common.connect_admin() {
        Err(error) if error.is_not_running() => return Ok(None),
        connected => connected?.status()?.daemon,
    };
    Ok(Some(DaemonFiles {
        config: named.config.clone().or(Some(daemon.config_file.into())),
        state_dir: named.state_dir.clone().or(Some(daemon.state_dir.into())),
        keyfile: named.keyfile.clone().or_else(|| key::used_file(common)),
    }))
}

/// The warning that the operator has to confirm.
fn danger(files: &[PathBuf], blocked: &[String]) -> String {
    let mut lines = vec!["This ends cman on this machine, and deletes for good:".to_owned()];
    lines.extend(shown(files).iter().map(|file| format!("  {file}")));
    if !blocked.is_empty() {
        let blocked = blocked.join(", ");
        lines.push(format!(
            "It also stops {blocked}, which stay blocked until you run `cman service unblock`."
        ));
    }
    lines.join("\n")
}

fn shown(files: &[PathBuf]) -> Vec<String> {
    files.iter().map(|path| path.display().to_string()).collect()
}

/// Stops the units of the services and of cman. The services come first, because `cman-guard`,
/// which supervises them, exits only after they have stopped.
fn stop_units(blocked: &[String]) -> Result<(), Failure> {
    for name in blocked.iter().filter(|name| unit::is_loaded(name)) {
        unit::systemctl(&["stop", "--", name])?;
    }
    for name in OPTIONAL_UNITS.into_iter().filter(|name| unit::is_loaded(name)) {
        unit::systemctl(&["disable", "--no-reload", "--now", "--", name])?;
    }
    for name in UNITS.into_iter().filter(|name| unit::is_loaded(name)) {
        unit::systemctl(&["stop", name])?;
    }
    unit::systemctl(&["reset-failed", "cman*"])
}
