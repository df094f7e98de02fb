//! Starts and inspects the systemd unit of the daemon.
//!
//! Commands use the unit whenever it matches their options. A daemon that is started outside the
//! unit would not be restarted after a crash, and `systemctl stop` would not stop it.

use super::own_node;
use crate::{cluster::options::Start, submit, ui::Common};
use cman_client::ipc::paths::RUN_DIR;
use cman_config::{CONFIG_FILE, Parsed, first_label};
use cman_tool_support::Failure;
use std::{
    path::Path,
    process::{Command, Stdio},
};

/// The name of the unit.
const UNIT: &str = "cman.service";
/// Exists while systemd is the service manager.
const SYSTEMD: &str = "/run/systemd/system";

/// Whether systemd is responsible for the daemon of this run directory.
fn is_under_systemd(common: &Common) -> bool {
    common.run_dir == Path::new(RUN_DIR) && Path::new(SYSTEMD).exists()
}

/// Whether there is a unit, and it would start the daemon that these options describe.
pub(super) fn starts_this_daemon(common: &Common, args: &Start) -> bool {
    let files = &args.files;
    let custom_paths = [&files.config, &files.state_dir, &files.keyfile];
    is_under_systemd(common)
        && custom_paths.into_iter().all(Option::is_none)
        && args.name.iter().all(|name| is_default_node(name))
        // The unit passes no such options to the daemon.
        && !args.force_clean
        && args.overrides.is_empty()
        && is_loaded(UNIT)
}

/// The command that starts the daemon by its unit; `None` if the unit does not suit these options.
pub(super) fn start_command(common: &Common, args: &Start) -> Option<Command> {
    if !starts_this_daemon(common, args) {
        return None;
    }

    // systemd may be in the middle of an attempt that fails, and that has read the files before the
    // operator repaired them. `start` would only wait for that attempt and report its outdated
    // error, so `restart` is used instead.
    let reason = pending_start(common).and_then(|start| start.reason);
    let is_failing = reason.is_some_and(|reason| reason.starts_with("Cannot start"));
    let mut command = Command::new("systemctl");
    command.args(["--quiet", if is_failing { "restart" } else { "start" }, UNIT]);
    Some(command)
}

/// Enables the unit, so that the daemon of a new node starts at boot. The Debian package has done
/// that on installation, but other packages have not.
pub(super) fn enable(common: &Common, args: &Start) {
    if !starts_this_daemon(common, args)
        || daemon_property("UnitFileState").as_deref() != Some("disabled")
    {
        return;
    }
    common.tell(if systemctl(&["enable", UNIT]).is_ok() {
        "Enabled cman.service, so the daemon starts at boot."
    } else {
        "The daemon does not start at boot yet: run `systemctl enable cman`."
    });
}

/// The error for a unit that has failed to start, with the daemon's reason if there is one.
pub(super) fn failure() -> Failure {
    let reason = daemon_property("StatusText").filter(|text| !text.is_empty());
    let advice = "`systemctl status cman` shows more. systemd tries again every few seconds.";
    match reason {
        Some(reason) => Failure::new(format!("The cluster daemon did not start: {reason}"), advice),
        None => Failure::new("The cluster daemon did not start.", advice),
    }
}

/// Fails if systemd has skipped the unit because of a condition. `systemctl start` reports that as
/// a success.
pub(super) fn check_not_skipped() -> Result<(), Failure> {
    if is_active() || daemon_property("ConditionResult").as_deref() != Some("no") {
        return Ok(());
    }
    Err(Failure::new(
        format!("The cluster daemon did not start: systemd has skipped {UNIT}."),
        "`systemctl status cman` shows the reason: a missing configuration, or `nocluster` on the \
         kernel command line.",
    ))
}

/// Whether the unit runs. A start then succeeds without doing anything.
pub(super) fn is_active() -> bool {
    daemon_property("ActiveState").is_some_and(|state| state == "active")
}

/// The error for a unit that is active although clients cannot reach its daemon.
pub(super) fn without_socket() -> Failure {
    Failure::new(
        format!("{UNIT} is already active, but its daemon has no socket in {RUN_DIR}."),
        "If the files there were deleted, `systemctl restart cman` makes new ones.",
    )
}

/// Whether systemd is about to start the daemon of this run directory.
pub(super) fn is_starting(common: &Common) -> bool {
    let has_job = || daemon_property("Job").is_some_and(|job| !job.is_empty());
    let is_activating =
        || daemon_property("ActiveState").is_some_and(|state| state == "activating");
    let is_stopping =
        || daemon_property("ActiveState").is_some_and(|state| state == "deactivating");
    // A queued job is taken for a start, unless the unit is stopping.
    is_under_systemd(common) && (is_activating() || has_job() && !is_stopping())
}

/// What systemd knows about a daemon that should be running, but does not answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PendingStart {
    /// The daemon's own explanation. There is none after a crash, or early in an attempt.
    pub(crate) reason: Option<String>,
    /// Whether systemd keeps trying.
    pub(crate) is_retried: bool,
}

/// Returns `None` unless systemd is trying to start the daemon of this run directory, or has given
/// up. A daemon that an operator has stopped is not meant to run.
pub(crate) fn pending_start(common: &Common) -> Option<PendingStart> {
    if !is_under_systemd(common) {
        return None;
    }
    let mut command = Command::new("systemctl");
    command.args(["show", "--property=ActiveState,Result,StatusText,UnitFileState", UNIT]);
    let output = command.stderr(Stdio::null()).output().ok()?;
    PendingStart::from_properties(&String::from_utf8_lossy(&output.stdout))
}

impl PendingStart {
    fn from_properties(lines: &str) -> Option<Self> {
        let property = |name: &str| {
            let mut pairs = lines.lines().filter_map(|line| line.split_once('='));
            pairs.find(|(key, _)| *key == name).map_or("", |(_, value)| value)
        };
        let is_retried = match (property("ActiveState"), property("Result")) {
            ("activating", _) => true,
            // The unit pauses between two attempts in a command that runs while it stops. So
            // stopping after a failure means that another attempt follows.
            ("deactivating", result) if result != "success" => true,
            // systemd has given up. That matters only if the unit is enabled, and so is meant to
            // run.
            ("failed", _) if property("UnitFileState").starts_with("enabled") => false,
            _ => return None,
        };

        // The daemon puts its reason into the status text before it exits. After a crash, which has
        // another result, the text is left over from the running daemon.
        let is_explained = matches!(property("Result"), "success" | "exit-code");
        let text = property("StatusText").trim_end_matches('.');
        let reason = (is_explained && !text.is_empty()).then(|| text.to_owned());
        Some(Self { reason, is_retried })
    }

    /// The reason and what happens next, in one line.
    pub(crate) fn explanation(&self) -> String {
        match (&self.reason, self.is_retried) {
            (Some(reason), true) => format!("{reason}. systemd tries again every few seconds."),
            (Some(reason), false) => format!("{reason}. After the repair, run `cman start`."),
            (None, true) => "systemd is starting it: see `journalctl -u cman`.".to_owned(),
            (None, false) => "It has failed: see `journalctl -u cman`.".to_owned(),
        }
    }
}

/// Whether the daemon would choose the node `name` if it were started without `--name`.
fn is_default_node(name: &str) -> bool {
    let is_found = |parsed: Parsed| {
        own_node::find(&parsed.config).is_some_and(|node| node.name.eq_ignore_ascii_case(name))
    };
    let bytes = || submit::read(CONFIG_FILE.as_ref()).ok();
    first_label(name) == first_label(&own_node::host_name())
        || bytes().and_then(|bytes| cman_config::parse("", &bytes).ok()).is_some_and(is_found)
}

/// Whether systemd has a unit with this name.
pub(super) fn is_loaded(unit: &str) -> bool {
    property_of(unit, "LoadState").is_some_and(|state| state == "loaded")
}

pub(crate) fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    let reason = match Command::new("systemctl").args(arguments).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::of(format!("`systemctl {}` has failed: {reason}", arguments.join(" "))))
}

/// A property of the daemon's unit.
fn daemon_property(property: &str) -> Option<String> {
    property_of(UNIT, property)
}

fn property_of(unit: &str, property: &str) -> Option<String> {
    let mut command = Command::new("systemctl");
    command.args(["show", "--value", "--property", property, "--", unit]).stderr(Stdio::null());
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explanation(state: &str, result: &str) -> Option<String> {
        let properties = format!(
            "ActiveState={state}\nResult={result}\nStatusText=Cannot start: a=b\n\
             UnitFileState=enabled\n"
        );
        PendingStart::from_properties(&properties).map(|start| start.explanation())
    }

    /// The alert about a failed start needs its reason, whatever phase systemd is in (AL-02).
    #[test]
    fn a_failed_start_is_explained_in_each_phase_of_its_retries() {
        for (state, result) in
            [("activating", "success"), ("deactivating", "exit-code"), ("activating", "exit-code")]
        {
            let text = explanation(state, result).unwrap();
            assert!(text.starts_with("Cannot start: a=b. systemd tries again"), "{text}");
        }

        assert!(explanation("failed", "exit-code").unwrap().ends_with("run `cman start`."));

        // After a crash, the status text is left over from before, and is not the reason.
        assert!(!explanation("activating", "signal").unwrap().contains("a=b"));
    }

    /// A daemon that an operator has stopped must not cause an alert (AL-02).
    #[test]
    fn a_deliberate_stop_is_not_a_pending_start() {
        assert_eq!(explanation("deactivating", "success"), None);
        assert_eq!(explanation("inactive", "success"), None);
    }
}
