//! The result of a request to fence, unfence or query a node, as text and as JSON. The keys of the
//! JSON are documented in cman-json(7), and must not change.

use crate::{
    fencing::{agent::Outcome, record::Fencing},
    ui::json::Schema,
};
use cman_client::Connection;
use cman_config::{FenceDevice, NodeConfig};
use cman_tool_support::Failure;
use serde::Serialize;
use std::{fmt::Write, time::Duration};

#[derive(Default, Debug, Serialize)]
pub(crate) struct Report {
    schema: Schema,
    node: String,
    node_id: u32,
    /// `fence`, `unfence` or `status`.
    pub(crate) request: &'static str,
    dry_run: bool,
    pub(crate) done: bool,
    /// The method that succeeded.
    pub(crate) method: Option<String>,
    /// Whether all members have stored the fencing.
    pub(crate) recorded: bool,
    /// A fencing that still has to be reported to the members.
    #[serde(skip)]
    pub(crate) unrecorded: Option<Fencing>,
    /// The connection that keeps other programs from fencing the node until `unrecorded` is
    /// reported.
    #[serde(skip)]
    pub(crate) claim: Option<Connection>,
    /// Whether the fencing was ended because its reason had gone, for example because the node had
    /// rejoined.
    #[serde(skip)]
    pub(crate) was_revoked: bool,
    pub(crate) steps: Vec<StepReport>,
    /// Problems that did not prevent the request.
    pub(crate) warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    advice: Option<String>,
    /// Why a fencing at the storage did not count, although no agent has failed.
    #[serde(skip)]
    pub(crate) doubt: Option<String>,
    /// The result as text, for standard output.
    #[serde(skip)]
    pub(crate) text: String,
}

impl Report {
    pub(crate) fn new(node: &NodeConfig, dry_run: bool) -> Self {
        Self { node: node.name.clone(), node_id: node.id.get(), dry_run, ..Self::default() }
    }

    /// Each device that has failed, with the cause that its agent has printed.
    pub(crate) fn problems(&self) -> String {
        let described = |step: &StepReport| {
            let problem = step.problem.as_deref()?;
            let cause = cause_in(&step.output).unwrap_or(problem);
            Some(format!("{}: {}", step.device, cause.trim_end_matches('.')))
        };
        let problems: Vec<_> =
            self.steps.iter().filter_map(described).chain(self.doubt.clone()).collect();
        if problems.is_empty() { "no method can be used".into() } else { problems.join("; ") }
    }

    /// Whether the devices were asked, and all say that the node is off.
    pub(crate) fn is_off(&self) -> bool {
        self.done
            && !self.steps.is_empty()
            && self.steps.iter().all(|step| step.state == Some("off"))
    }

    pub(crate) const fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    /// Adds the reason why it is not done.
    pub(crate) fn fail(&mut self, failure: &Failure) {
        self.error = Some(failure.sentence.clone());
        self.advice = Some(failure.advice.clone()).filter(|advice| !advice.is_empty());
    }
}

/// One run of an agent, or one that is planned.
#[derive(Default, Debug, Serialize)]
pub(crate) struct StepReport {
    /// Absent when a node is unfenced.
    pub(crate) method: Option<String>,
    pub(crate) device: String,
    pub(crate) agent: String,
    /// `null` for the default action of the device.
    pub(crate) action: Option<String>,
    /// The seconds to wait before the step.
    pub(crate) delay: u64,
    /// The options of the agent, without secrets.
    pub(crate) options: Vec<String>,
    /// `null` if it is only planned.
    pub(crate) done: Option<bool>,
    /// The answer to a status query: `on` or `off`.
    pub(crate) state: Option<&'static str>,
    /// Why it is not done.
    pub(crate) problem: Option<String>,
    /// The last output of the agent, without secrets.
    pub(crate) output: String,
    pub(crate) milliseconds: u64,
}

impl StepReport {
    pub(crate) fn planned(
        method: Option<&str>,
        device: &FenceDevice,
        action: Option<&str>,
        delay: Duration,
    ) -> Self {
        let options = device.options();
        let options = options.map(|option| format!("{}={}", option.name, option.shown_value()));
        Self {
            method: method.map(str::to_owned),
            device: device.name().to_owned(),
            agent: device.agent().to_owned(),
            action: action.map(str::to_owned),
            delay: delay.as_secs(),
            options: options.collect(),
            ..Self::default()
        }
    }

    /// Records how the step has ended.
    pub(crate) fn end(&mut self, outcome: &Outcome, output: String, took: Duration) {
        self.done = Some(outcome.is_success());
        self.problem = (!outcome.is_success()).then(|| outcome.to_string());
        self.output = output;
        self.milliseconds = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    }

    /// The agent with its device and its action.
    pub(crate) fn name(&self) -> String {
        let Self { agent, device, action, .. } = self;
        match action {
            Some(action) => format!("{agent} (device {device}, action {action})"),
            None => format!("{agent} (device {device})"),
        }
    }

    /// The line about a step that is planned.
    pub(crate) fn plan_line(&self) -> String {
        let mut line = String::from("  ");
        if self.delay > 0 {
            // Writing to a string cannot fail.
            let _ = write!(line, "after {} s: ", self.delay);
        }
        line + format!("{} {}", self.name(), self.options.join(" ")).trim_end() + "\n"
    }

    /// The message about a step that has ended.
    pub(crate) fn message(&self) -> String {
        let seconds = Duration::from_millis(self.milliseconds).as_secs_f64();
        let name = self.name();
        let mut text = match &self.problem {
            Some(problem) => format!("{name} failed after {seconds:.1} s: {problem}."),
            None => format!("{name} succeeded after {seconds:.1} s."),
        };
        if !self.output.is_empty() {
            text.push_str(" It printed:");
            for line in self.output.lines() {
                let _ = write!(text, "\n    {line}");
            }
        }
        text
    }
}

/// Finds the cause of a failure in an agent's output, which is usually the last line. The standard
/// agents end many errors with a usage hint, which is skipped. They also begin each line with the
/// time, which is removed so that a repeated failure does not look like a new problem.
fn cause_in(output: &str) -> Option<&str> {
    let is_informative = |line: &&str| !line.is_empty() && !line.ends_with("'-h' for usage");
    let line = output.lines().map(str::trim).rfind(is_informative)?;
    let is_time = |text: &str| text.chars().all(|c| c.is_ascii_digit() || " -:,".contains(c));
    match line.split_once(" ERROR: ") {
        Some((time, cause)) if is_time(time) => Some(cause),
        _ => Some(line),
    }
}

#[cfg(test)]
mod tests {
    use super::cause_in;

    #[test]
    fn the_cause_is_found_in_the_output_of_a_standard_agent() {
        let output = "2027-01-03 06:40:05,912 ERROR: Failed: device \"/dev/a\" does not exist\n\n\
                      2027-01-03 06:40:05,917 ERROR: Please use '-h' for usage\n\n";
        assert_eq!(cause_in(output), Some("Failed: device \"/dev/a\" does not exist"));
        assert_eq!(
            cause_in("first\nport 3 ERROR: no such port\n"),
            Some("port 3 ERROR: no such port")
        );
        assert_eq!(cause_in("\n"), None);
    }
}
