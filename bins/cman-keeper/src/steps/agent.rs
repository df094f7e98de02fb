//! Calls an OCF agent.

use super::Result;
use crate::{
    child::{self, RunOptions, Stream},
    log,
};
use cman_config::Agent;
use cman_io::{clock, waker::Waker};
use cman_service::steps::{
    Finding, StepList,
    ocf::{self, Metadata, Timeouts},
};
use cman_types::{
    Instant,
    secret::{is_secret, secrets_within},
    text::one_line,
};
use std::{io::ErrorKind, process::Command, time::Duration};

const OCF_ROOT: &str = "/usr/lib/ocf";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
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
    pub(super) status: Option<i32>,
    pub(super) text: String,
}

/// The agent of one step.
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
        let instance = list.instance(index);
        Self {
            agent,
            service,
            instance,
            cancel,
            timeouts: Timeouts::default(),
            deadline: Instant::FAR,
        }
    }

    /// Checks the parameters against the metadata, and takes the time limits from them.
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
            Err(Failure { text, .. }) => {
                Err(format!("{text} ({}=off skips this test)", ocf::VALIDATE_PARAMETER))
            }
        }
    }

    /// The result of a monitor or a probe.
    pub(super) fn find(&self, action: Action) -> Finding {
        match self.call(action) {
            Ok(_) | Err(Failure { status: Some(ocf::DEGRADED), .. }) => Finding::Running,
            Err(Failure { status: Some(ocf::NOT_RUNNING), .. }) => Finding::Stopped,
            Err(failure) => Finding::Problem(failure.text),
        }
    }

    /// Stops the resource. If `stop` fails, a probe can still show that nothing is running.
    /// Otherwise a wrong parameter would get one node after the other fenced (KP-33).
    pub(super) fn stop(&self, was_start_rejected: bool) -> Result<()> {
        let Err(failure) = self.call(Action::Stop) else { return Ok(()) };
        let status = self.call(Action::Probe).err().and_then(|probe| probe.status);
        let has_stopped = status.is_some_and(|code| ocf::has_stopped(code, was_start_rejected));
        if has_stopped { Ok(()) } else { Err(failure.text) }
    }

    /// Runs an action of the agent, and returns its output.
    pub(super) fn call(&self, action: Action) -> std::result::Result<String, Failure> {
        let options = RunOptions {
            timeout: self.timeouts.of(action.name()).min(self.deadline.since(clock::now())),
            cancel: self.cancel,
            stream: if action == Action::Metadata { Stream::Output } else { Stream::Errors },
            output_bytes_max: OUTPUT_BYTES_MAX,
            starts_daemons: action == Action::Start,
        };
        let (status, mut output) = child::run(&mut self.command(action, options.timeout), options);
        if action != Action::Metadata {
            output = self.without_secrets(&output);
        }
        if matches!(action, Action::Start | Action::Stop) {
            let skipped = output.lines().count().saturating_sub(LOGGED_LINES_MAX);
            for line in output.lines().skip(skipped) {
                log(&format!("{}: agent {}: {}", self.service, self.agent.name, one_line(line)));
            }
        }
        let action = action.name();
        let path = self.path();
        let (status, text) = match status {
            Ok(ocf::SUCCESS) => return Ok(output),
            Ok(status) => {
                let reason = one_line(reason(&output).unwrap_or(ocf::meaning(status)));
                (Some(status), format!("{action} returned {status}: {reason}"))
            }
            Err(child::Error::Spawn(error)) if error.kind() == ErrorKind::NotFound => {
                let advice = "check the name, or install resource-agents";
                (Some(ocf::NOT_INSTALLED), format!("{path} does not exist; {advice}"))
            }
            Err(child::Error::Spawn(error)) => {
                (Some(ocf::NOT_INSTALLED), format!("{path} cannot be run: {error}"))
            }
            Err(error) => (None, format!("{action}: {error}")),
        };
        Err(Failure { status, text })
    }

    fn path(&self) -> String {
        format!("{OCF_ROOT}/resource.d/{}/{}", self.agent.provider, self.agent.name)
    }

    /// The environment is the same whether a unit or the keeper calls the agent.
    fn command(&self, action: Action, timeout: Duration) -> Command {
        let mut command = Command::new(self.path());
        // Agents recognize a probe by the interval 0.
        let interval_ms = if action == Action::Monitor { "10000" } else { "0" };
        command.arg(action.name()).env_clear().envs([
            ("PATH", PATH),
            ("CMAN_SERVICE", self.service),
            ("OCF_ROOT", OCF_ROOT),
            ("OCF_RA_VERSION_MAJOR", "1"),
            ("OCF_RA_VERSION_MINOR", "1"),
            ("OCF_EXIT_REASON_PREFIX", ocf::REASON_PREFIX),
            ("OCF_RESOURCE_INSTANCE", &self.instance),
            ("OCF_RESOURCE_PROVIDER", &self.agent.provider),
            ("OCF_RESOURCE_TYPE", &self.agent.name),
            ("OCF_RESKEY_CRM_meta_interval", interval_ms),
            ("OCF_RESKEY_CRM_meta_timeout", &timeout.as_millis().to_string()),
        ]);
        // Some agents print their parameters into the metadata, without escaping them.
        let parameters = self.agent.parameters.iter().filter(|_| action != Action::Metadata);
        command.envs(parameters.map(|(name, value)| (format!("OCF_RESKEY_{name}"), value)));
        command
    }

    /// Each word of a secret is hidden, because a shell may have changed the blanks between them.
    fn without_secrets(&self, output: &str) -> String {
        let secrets = self.agent.parameters.iter().filter(|(name, value)| is_secret(name, value));
        let words =
            secrets.flat_map(|(_, value)| value.split_whitespace().chain(secrets_within(value)));
        child::hide(output, words)
    }
}

/// Finds the reason for a failure in an agent's output: the last OCF exit reason, or else the last
/// error message without its timestamp, or else the last line.
fn reason(output: &str) -> Option<&str> {
    let after = |prefix| output.lines().rev().find_map(|line| Some(line.split_once(prefix)?.1));
    let found = after(ocf::REASON_PREFIX).or_else(|| after("ERROR: "));
    found.or_else(|| output.trim().lines().last()).map(|line| line.trim().trim_end_matches('.'))
}
