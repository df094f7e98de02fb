//! Calls an OCF resource agent: a script that starts, stops and monitors one resource, as under
//! Pacemaker. The agent gets the action as its argument and its parameters in the environment, and
//! answers with its exit status.
//!
//! A service is a list of *steps* that start in order, and an agent is one kind of step. Its start
//! and stop run in a generated systemd unit. The *keeper*, which is the program that runs the
//! services of this node, calls the other actions.

use super::Result;
use crate::{
    child::{self, RunOptions, Stream},
    log,
};
use cman_config::{
    Agent,
    agent_parameters::{CHECK_LEVEL, ENVIRONMENT_PREFIX, VALIDATE},
};
use cman_io::{clock, trusted_path::Pinned, waker::Waker};
use cman_service::steps::{
    Finding, Mask, StepList,
    ocf::{self, Metadata, Timeouts},
};
use cman_types::{Instant, text::one_line};
use std::{
    fs, io::ErrorKind, iter, os::unix::fs::DirBuilderExt, path::Path, process::Command,
    time::Duration,
};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Where the shell library of resource-agents writes traces by default.
const TRACE_DIRECTORY: &str = "/var/lib/heartbeat/trace_ra";
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The log gets the last lines of a start or a stop.
const LOGGED_LINES_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Start,
    Stop,
    Monitor,
    /// A `monitor` of a resource that is not expected to run.
    Probe,
    Validate,
    Metadata,
}

impl Action {
    const fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Monitor | Self::Probe => "monitor",
            Self::Validate => "validate-all",
            Self::Metadata => "meta-data",
        }
    }
}

/// An action that has not succeeded.
#[derive(Debug)]
pub(super) struct Failure {
    /// The OCF status. `None` if the agent did not exit by itself, as after a timeout.
    pub(super) status: Option<i32>,
    pub(super) has_timed_out: bool,
    pub(super) text: String,
}

/// Runs the actions of one step's agent.
#[derive(Debug)]
pub(super) struct Caller<'a> {
    agent: &'a Agent,
    service: &'a str,
    instance: String,
    cancel: &'a Waker,
    pub(super) timeouts: Timeouts,
    /// No action lasts beyond this time.
    pub(super) deadline: Instant,
}

impl<'a> Caller<'a> {
    pub(super) fn new(
        agent: &'a Agent,
        list: &'a StepList,
        index: usize,
        cancel: &'a Waker,
    ) -> Self {
        let service = &list.service;
        let instance = agent.instance(service, index);
        Self {
            agent,
            service,
            instance,
            cancel,
            timeouts: Timeouts::default(),
            deadline: Instant::FAR,
        }
    }

    /// Checks the parameters against the agent's metadata, and adopts the timeouts that it
    /// recommends.
    pub(super) fn read_metadata(&mut self) -> Result<Metadata> {
        let text = self.call(Action::Metadata).map_err(|failure| failure.text)?;
        let metadata = ocf::check_metadata(self.agent, &text)?;
        self.timeouts = metadata.timeouts.clone();
        Ok(metadata)
    }

    pub(super) fn validate(&self) -> Result<()> {
        match self.call(Action::Validate) {
            Ok(_) | Err(Failure { status: Some(ocf::UNIMPLEMENTED), .. }) => Ok(()),
            // Some agents reject settings here with which they run well.
            Err(Failure { text, .. }) => Err(format!("{text} ({VALIDATE}=off skips this test)")),
        }
    }

    pub(super) fn monitor(&self) -> Finding {
        match self.find(Action::Monitor) {
            Ok(finding) => finding,
            Err(failure) if failure.has_timed_out => Finding::TimedOut(failure.text),
            Err(failure) => Finding::Problem(failure.text),
        }
    }

    /// Finds out whether the resource is running. `action` is a monitor or a probe.
    pub(super) fn find(&self, action: Action) -> std::result::Result<Finding, Failure> {
        match self.call(action) {
            Ok(_) => Ok(Finding::Running),
            Err(Failure { status: Some(ocf::NOT_RUNNING), .. }) => Ok(Finding::Stopped),
            Err(failure) => Err(failure),
        }
    }

    /// Runs a probe, and returns its status if it has exited with a failure.
    pub(super) fn failed_probe_status(&self) -> Option<i32> {
        self.call(Action::Probe).err()?.status
    }

    /// Runs an action of the agent, and returns its output.
    pub(super) fn call(&self, action: Action) -> std::result::Result<String, Failure> {
        // The parameter `trace_ra` makes the agent write a debug trace of each action.
        if self.agent.value("trace_ra").is_some() {
            create_trace_directory(Path::new(
                self.agent.value("trace_dir").unwrap_or(TRACE_DIRECTORY),
            ));
        }

        let options = RunOptions {
            timeout: self.timeouts.of(action.name()).min(self.deadline.since(clock::now())),
            cancel: self.cancel,
            stream: if action == Action::Metadata { Stream::Output } else { Stream::Errors },
            output_bytes_max: OUTPUT_BYTES_MAX,
            starts_daemons: action == Action::Start,
        };
        let (status, mut output) = child::run(&mut self.command(action, options.timeout), options);

        // Only the metadata is parsed. Other output goes into messages, so its secrets are masked.
        if action != Action::Metadata {
            let masked = Mask::of([self.agent]).apply(&output);
            // No further secrets are known, but `hide` also masks whatever looks like a password.
            output = child::hide(&masked, iter::empty());
        }
        if matches!(action, Action::Start | Action::Stop) {
            let skipped = output.lines().count().saturating_sub(LOGGED_LINES_MAX);
            for line in output.lines().skip(skipped) {
                log(&format!("{}: agent {}: {}", self.service, self.agent.name, one_line(line)));
            }
        }

        let action = action.name();
        let path = self.agent.path();
        let has_timed_out = matches!(status, Err(child::Error::Timeout(_)));
        let (status, text) = match status {
            Ok(ocf::SUCCESS | ocf::DEGRADED) => return Ok(output),
            Ok(status) => {
                let reason = one_line(reason(&output).unwrap_or(ocf::meaning(status)));
                (Some(status), format!("{action} returned {status}: {reason}"))
            }
            Err(child::Error::Spawn(error)) if error.kind() == ErrorKind::NotFound => {
                let advice = advice_if_missing(self.agent, Path::new(&path));
                (Some(ocf::NOT_INSTALLED), format!("{path} does not exist; {advice}"))
            }
            Err(child::Error::Spawn(error)) => {
                (Some(ocf::NOT_INSTALLED), format!("{path} cannot be run: {error}"))
            }
            Err(error) => (None, format!("{action}: {error}")),
        };
        Err(Failure { status, has_timed_out, text })
    }

    /// Builds the call of the agent. No variable is inherited, so that the agent behaves the same
    /// whether a systemd unit or the keeper calls it.
    fn command(&self, action: Action, timeout: Duration) -> Command {
        let mut command = Command::new(self.agent.path());
        // Agents recognize a probe by the interval 0, so a monitor has to report another one.
        let interval_ms = if action == Action::Monitor { "10000" } else { "0" };
        command.arg(action.name()).env_clear().env("PATH", PATH);

        for (name, value) in &self.agent.parameters {
            // A parameter with this prefix sets a plain environment variable.
            if let Some(variable) = name.strip_prefix(ENVIRONMENT_PREFIX) {
                command.env(variable, value);
            } else if action != Action::Metadata {
                // Some agents print their parameters into the metadata, without escaping them.
                command.env(format!("OCF_RESKEY_{name}"), value);
            }
        }
        // Agents that do not use the shell library read the *depth*, which says how thorough a
        // monitor is, from this variable without the prefix `OCF_RESKEY_`.
        if action == Action::Monitor
            && let Some(depth) = self.agent.value(CHECK_LEVEL)
        {
            command.env(CHECK_LEVEL, depth);
        }

        command.envs([
            ("CMAN_SERVICE", self.service),
            ("OCF_ROOT", Agent::OCF_ROOT),
            ("OCF_RA_VERSION_MAJOR", "1"),
            ("OCF_RA_VERSION_MINOR", "1"),
            ("OCF_EXIT_REASON_PREFIX", ocf::REASON_PREFIX),
            ("OCF_RESOURCE_INSTANCE", &self.instance),
            ("OCF_RESOURCE_PROVIDER", &self.agent.provider),
            ("OCF_RESOURCE_TYPE", &self.agent.name),
            ("OCF_RESKEY_CRM_meta_interval", interval_ms),
            ("OCF_RESKEY_CRM_meta_name", action.name()),
            ("OCF_RESKEY_CRM_meta_timeout", &timeout.as_millis().to_string()),
        ]);
        command
    }
}

/// Says what to do about an agent that is not at its `path`. Each *provider* has a directory of
/// agents, and only those of `heartbeat` come from the package `resource-agents`.
fn advice_if_missing(agent: &Agent, path: &Path) -> &'static str {
    let has_provider = path.parent().is_some_and(Path::is_dir);
    match agent.provider.as_str() {
        "pacemaker" => "it belongs to Pacemaker, whose own agents mostly do not work without it",
        _ if has_provider => "check the name against the agents in that directory",
        "heartbeat" => "install resource-agents",
        _ => "check the name of the provider, or install the package that has its agents",
    }
}

/// Creates the directory for the agent's debug traces so that only root can read it. The traces
/// contain secrets, and the agent would make the directory readable for everybody. An existing
/// directory is left as the administrator has set it up.
fn create_trace_directory(directory: &Path) {
    let _agent_reports_it = directory.parent().map(Pinned::create_directory);
    if let Ok(directory) = Pinned::in_parent(directory) {
        let _may_exist = fs::DirBuilder::new().mode(0o700).create(directory.path());
    }
}

/// Finds the reason for a failure in an agent's output: the last OCF exit reason, or else the last
/// error message without its timestamp, or else the last line.
fn reason(output: &str) -> Option<&str> {
    let after = |prefix| output.lines().rev().find_map(|line| Some(line.split_once(prefix)?.1));
    let found = after(ocf::REASON_PREFIX).or_else(|| after("ERROR: "));
    found.or_else(|| output.trim().lines().last()).map(|line| line.trim().trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_agents_is_recommended_only_if_it_is_missing_and_would_help() {
        let advice = |name, directory: &Path| {
            advice_if_missing(&Agent::new(name, Vec::new()), &directory.join("agent"))
        };
        let installed = Path::new(env!("CARGO_MANIFEST_DIR"));
        let missing = &installed.join("no-such-provider");

        assert_eq!(advice("apache", missing), "install resource-agents");
        assert!(advice("apahce", installed).starts_with("check the name against"));
        assert!(advice("ocf:pacemaker:ping", missing).contains("belongs to Pacemaker"));
        assert!(advice("ocf:acme:app", missing).contains("the package that has its agents"));
    }
}
