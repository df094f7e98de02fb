//! `cman reset`.

mod leftovers;

use super::{key, leaving::Consequences, stop, unit};
use crate::{
    cluster::options::{DaemonFiles, Start, Stop},
    ui::{Answer, Common, json::Schema},
};
use cman_io::{
    lock_file::{LockError, LockFile},
    regular_file,
};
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
/// The daemon and its helpers, which outlive a daemon that has ended by itself.
const UNITS: [&str; 6] =
    ["cman", "cman-services", "cman-fence", "cman-witness", "cman-notify", "cman-guard"];

#[derive(Serialize)]
struct Deleted {
    schema: Schema,
    deleted: Vec<String>,
}

/// Ends cman on this machine, and deletes what it has of its cluster. `confirm` asks the operator
/// before the first change.
pub(crate) fn run(
    common: &Common,
    start: &Start,
    confirm: impl FnOnce(&str) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let running = files_of_daemon(common, &start.files)?;
    let has_units = unit::starts_this_daemon(common, start);
    let files = running.as_ref().unwrap_or(&start.files);
    let leftovers = Leftovers::of(common, files, has_units);
    let blocked = leftovers.blocked_units();
    let mut question = vec![danger(&leftovers.find()?, &blocked)];
    if running.is_some() {
        let Consequences { services, quorum, .. } = Consequences::read(common.connect_admin()?)?;
        question.extend(services.into_iter().chain(quorum));
    }
    confirm(&question.join("\n"))?;
    if running.is_some() {
        stop::leave(common, &Stop { remove: false, force: false, wait: true, timeout: None })?;
    }
    if has_units {
        end_units(&blocked)?;
    }
    refuse_used(files.state_dir())?;
    let found = leftovers.find()?;
    for path in &found {
        regular_file::if_exists(fs::remove_file(path)).map_err(|error| {
            let sentence = format!("Cannot delete {}: {error}.", path.display());
            Failure::new(sentence, "Remove the reason, and repeat the command as root.")
        })?;
    }
    if has_units {
        // The generator lifts the blocks.
        unit::systemctl(&["daemon-reload"])?;
    }
    let json = Deleted { schema: Schema, deleted: shown(&found) };
    Ok(Answer::new("This machine has been reset, and no longer belongs to a cluster.\n", json))
}

/// A daemon with another run directory may have these files.
fn refuse_used(state_dir: &Path) -> Result<(), Failure> {
    match LockFile::acquire(&state_dir.join("state.lock")).map(LockFile::discard) {
        Err(LockError::Held { .. }) => Err(Failure::new(
            format!("A daemon still uses {}.", state_dir.display()),
            "Name its run directory with --run-dir.",
        )),
        _ => Ok(()),
    }
}

/// The files that the command line names, or else those of the daemon; `None` if none runs.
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

fn danger(files: &[PathBuf], blocked: &[String]) -> String {
    let mut lines = vec!["This ends cman on this machine, and deletes for good:".to_owned()];
    lines.extend(shown(files).iter().map(|file| format!("  {file}")));
    if !blocked.is_empty() {
        let blocked = blocked.join(", ");
        lines.push(format!(
            "It also stops and disables {blocked}. Afterwards, nothing prevents a start by hand."
        ));
    }
    lines.join("\n")
}

fn shown(files: &[PathBuf]) -> Vec<String> {
    files.iter().map(|path| path.display().to_string()).collect()
}

/// The units of services come first, because the guard ends only after them. If they stayed
/// enabled, the next boot would start them beside the cluster.
fn end_units(blocked: &[String]) -> Result<(), Failure> {
    let disabled = blocked.iter().map(String::as_str).chain(OPTIONAL_UNITS);
    for name in disabled.filter(|name| unit::is_loaded(name)) {
        unit::systemctl(&["disable", "--no-reload", "--now", "--", name])?;
    }
    for name in UNITS.into_iter().filter(|name| unit::is_loaded(name)) {
        unit::systemctl(&["stop", name])?;
    }
    unit::systemctl(&["reset-failed", "cman*"])
}
