//! `cman report`, which collects the state of this node in an archive for a support request.
//!
//! The archive is meant to be passed on, so secrets are removed from the configuration and the
//! logs, and the cluster key is never read.

use crate::{
    cluster::{
        options::Report,
        render::{self, classic::Widths},
        report::{archive, system},
    },
    ui::{Common, json, output},
    witness,
};
use cman_client::{
    Error,
    ipc::{EventMessage, StatusReply},
};
use cman_config::{EditableFile, Step, has_secrets, redact};
use cman_io::regular_file;
use cman_overview::{events, history};
use cman_service::steps::Mask;
use cman_tool_support::{FAILED, Failure};
use cman_types::secret::HIDDEN;
use jiff::Timestamp;
use serde::Serialize;
use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    time::Duration,
};

/// The largest part of the configuration that is included, in bytes.
const CONFIG_MAX: u64 = 16 << 20;
/// The time to wait for events. Those about the current state arrive at once.
const EVENT_TIMEOUT: Duration = Duration::from_millis(300);
/// The limit for those events, in case they keep coming.
const EVENTS_MAX: usize = 1000;

/// Writes the archive. A part that cannot be collected is only listed as missing, because a report
/// is also needed when the daemon is dead. Without the daemon's status, the archive is still
/// written, but the command exits with a failure.
pub(crate) fn run(common: &Common, args: &Report) -> Result<(), Failure> {
    let mut parts = Parts::default();
    let status = parts.add_daemon_state(common);
    let config = parts.add_configuration(common, &config_file(args, status.as_ref()));
    if status.is_some() && args.recorder {
        parts.add_recording(common, &config);
    }

    // The journal may contain secrets: in the output of resource agents (the scripts that start
    // services) and their programs, and in the messages of earlier releases.
    let mask = parameter_mask(&config);
    parts.add(
        "system.txt",
        system::facts(&service_units(&config), |journal| {
            mask.apply(&redact_health_checks(journal))
        }),
    );
    parts.add_list_of_problems();

    let now = Timestamp::now();
    let node = status.as_ref().map_or("unknown", |status| status.node_name.as_str());
    let directory = directory(node, now);
    let path = args.output.clone().unwrap_or_else(|| format!("{directory}.tar.gz").into());
    let seconds = u64::try_from(now.as_second()).unwrap_or_default();
    archive::write(&path, &directory, seconds, &parts.files)
        .map_err(|error| explain_error(&path, &error))?;
    print_result(common, &path, &parts.problems)?;
    if status.is_some() { Ok(()) } else { Err(Failure::silent(FAILED)) }
}

/// The path of the configuration: the running daemon knows it best.
fn config_file(args: &Report, status: Option<&StatusReply>) -> PathBuf {
    status.map_or_else(|| args.config.clone(), |status| status.daemon.config_file.clone().into())
}

/// A filter that hides the secret parameters of the services' resource agents in a text.
fn parameter_mask(config: &[u8]) -> Mask {
    let services = cman_config::parse("", config).map(|parsed| parsed.config.services);
    let services = services.unwrap_or_default();
    Mask::of(services.iter().flat_map(|service| &service.steps).filter_map(Step::agent))
}

/// The systemd units that the configuration names as parts of services.
fn service_units(config: &[u8]) -> Vec<String> {
    let services = cman_config::parse("", config).map(|parsed| parsed.config.services);
    let services = services.unwrap_or_default();
    let steps = services.iter().flat_map(|service| &service.steps);
    steps.filter_map(Step::unit).map(str::to_owned).collect()
}

/// The name of the archive. Characters that are unsafe in a path are replaced.
fn directory(node: &str, now: Timestamp) -> String {
    let safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let node: String = node.chars().map(|c| if safe(c) { c } else { '_' }).collect();
    format!("cman-report-{node}-{}", now.strftime("%Y%m%dT%H%M%SZ"))
}

/// The files of the archive.
#[derive(Debug, Default)]
struct Parts {
    files: Vec<(&'static str, Vec<u8>)>,
    problems: Vec<String>,
}

impl Parts {
    fn add(&mut self, name: &'static str, content: impl Into<Vec<u8>>) {
        self.files.push((name, content.into()));
    }

    fn add_json(&mut self, name: &'static str, object: &impl Serialize) {
        self.add(name, format!("{:#}", json::value(object)));
    }

    fn add_lines(&mut self, name: &'static str, events: &[EventMessage]) {
        let lines: String = events.iter().map(events::line).collect();
        self.add(name, lines);
    }

    fn problem(&mut self, name: &str, error: &dyn std::fmt::Display) {
        self.problems.push(format!("{name}: {error}"));
    }

    /// Returns the answer, or records the problem and returns `None`.
    fn keep_or_note<T>(&mut self, name: &str, answer: Result<T, Error>) -> Option<T> {
        answer.map_err(|error| self.problem(name, &error)).ok()
    }

    /// Adds everything that the daemon provides. Returns its status, if it answers.
    fn add_daemon_state(&mut self, common: &Common) -> Option<StatusReply> {
        let mut daemon = self.keep_or_note("daemon", common.connect())?;
        let status = self.keep_or_note("status", daemon.status());
        if let Some(status) = &status {
            self.add_json("status.json", &render::json::status(status));
            self.add("status.txt", render::classic::status(status) + &render::long::status(status));
        }

        if let Some(nodes) = self.keep_or_note("nodes", daemon.nodes()) {
            let device = self.keep_or_note("quorum device", daemon.quorum_device()).flatten();
            let device = device.as_ref();
            self.add_json("nodes.json", &render::json::nodes(&nodes, device));
            let widths = Widths::fitting(&nodes);
            let fencings =
                self.keep_or_note("fencing", super::nodes::fencings(&mut daemon, &nodes));
            let fencings = fencings.unwrap_or_default();
            // The empty list of network paths makes it show the addresses of the nodes, and no
            // paths.
            let text = render::classic::nodes(&nodes, device, widths, Some(&[]), Some(&fencings));
            self.add("nodes.txt", text);
        }

        if let Some(version) = self.keep_or_note("version", daemon.version()) {
            self.add_json("version.json", &render::json::version(&version));
        }
        if let Some(lines) = self.keep_or_note("logs", daemon.logs()) {
            self.add("log.txt", redact_health_checks(&lines.join("\n")));
        }

        if let Some(events) = self.keep_or_note("events", daemon.past_events()) {
            self.add_lines("events.txt", &events);
            let lines =
                events.iter().map(|event| format!("{}\n", json::value(render::json::event(event))));
            self.add("events.jsonl", lines.collect::<String>());
        }
        if let Some(members) = self.keep_or_note("log", daemon.member_events())
            && let Some(state) = self.keep_or_note("state", daemon.cluster_state(false))
        {
            let lines = history::merge(members).into_iter().map(|event| event.line(&state.nodes));
            self.add("cluster-log.txt", lines.collect::<String>());
            let explain =
                |service| super::why::service_sentences(&state, service).join("\n") + "\n\n";
            self.add("why.txt", state.services.iter().map(explain).collect::<String>());
        }
        if let Some(events) = self.keep_or_note("present", current_events(common)) {
            self.add_lines("present.txt", &events);
        }
        status
    }

    /// Adds the flight recorder, the daemon's record of its recent network traffic. That traffic
    /// may include the configuration, so it is left out if it is unencrypted and there are secrets.
    fn add_recording(&mut self, common: &Common, config: &[u8]) {
        let is_plain = cman_config::parse("", config).is_ok_and(|parsed| !parsed.config.encryption);
        if is_plain && has_secrets(config) {
            let reason = "encryption is off, so it may contain the secrets of the configuration";
            return self.problem("recorder", &reason);
        }
        let recording = common.connect_admin().and_then(|mut admin| admin.recorder());
        if let Some(recording) = self.keep_or_note("recorder", recording) {
            self.add("recorder.bin", recording);
        }
    }

    /// Adds the configuration without its secrets, and the status of the witness (a tie-breaker on
    /// shared storage) if there is one. Returns the unredacted configuration, which is empty if it
    /// cannot be read.
    fn add_configuration(&mut self, common: &Common, path: &Path) -> Vec<u8> {
        match regular_file::read(path, CONFIG_MAX) {
            Ok(bytes) => {
                let text = EditableFile::read("", &bytes).map_or_else(
                    |_| String::from_utf8_lossy(&bytes).into_owned(),
                    |file| file.text().to_owned(),
                );
                self.add("cluster.conf", redact(&text));
                if cman_config::parse("", &bytes)
                    .is_ok_and(|parsed| parsed.config.witness.is_some())
                {
                    self.add_witness_status(common);
                }
                bytes
            }
            Err(error) => {
                self.problem(&path.display().to_string(), &error);
                Vec::new()
            }
        }
    }

    fn add_witness_status(&mut self, common: &Common) {
        match witness::status::run(common) {
            Ok(answer) => self.add("witness.txt", answer.text),
            Err(failure) => self.problem("witness", &failure),
        }
    }

    fn add_list_of_problems(&mut self) {
        if !self.problems.is_empty() {
            let list = self.problems.join("\n") + "\n";
            self.add("problems.txt", list);
        }
    }
}

/// Hides the commands of health checks in a log. Daemons of release 0.3.0 logged them, and they may
/// contain passwords.
fn redact_health_checks(log: &str) -> String {
    // A log line named the attribute `check` like this, followed by its value.
    const ATTRIBUTE: &str = "/@check \"";
    let line = |line: &str| match line.split_once(ATTRIBUTE) {
        Some((before, value)) if !value.starts_with(HIDDEN) => {
            [before, ATTRIBUTE, HIDDEN, "\n"].concat()
        }
        _ => [line, "\n"].concat(),
    };
    log.lines().map(line).collect()
}

/// The events with which the daemon describes its current state to a new subscriber, and any that
/// follow at once.
fn current_events(common: &Common) -> Result<Vec<EventMessage>, Error> {
    let mut stream = common.connect()?.subscribe()?;
    let mut events = Vec::new();
    loop {
        match stream.next_within(Some(EVENT_TIMEOUT)) {
            Ok(Some(event)) if events.len() < EVENTS_MAX => events.push(event),
            Ok(_) | Err(Error::TimedOut { .. }) => return Ok(events),
            Err(error) => return Err(error),
        }
    }
}

fn explain_error(path: &Path, error: &io::Error) -> Failure {
    let shown = path.display();
    let sentence = match error.kind() {
        ErrorKind::AlreadyExists => format!("{shown} exists; reports do not overwrite files."),
        _ => format!("Cannot write the report to {shown}: {error}."),
    };
    Failure::new(sentence, "Name another file with --output.")
}

#[derive(Serialize)]
struct Written<'a> {
    file: &'a str,
    problems: &'a [String],
}

fn print_result(common: &Common, path: &Path, problems: &[String]) -> Result<(), Failure> {
    if common.json {
        return output::json_line(&Written { file: &path.to_string_lossy(), problems });
    }
    for problem in problems {
        output::remark(&format!("left out: {problem}"));
    }
    output::text(&format!("{}\n", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_characters_of_a_node_name_are_replaced() {
        let name = directory("../a b/ü", Timestamp::UNIX_EPOCH);
        assert_eq!(name, "cman-report-.._a_b__-19700101T000000Z");
    }

    #[test]
    fn the_command_of_a_health_check_is_redacted_in_an_old_log() {
        assert_eq!(redact_health_checks("a/@check \"hush\" is added\nb"), "a/@check \"***\nb\n");
    }
}
