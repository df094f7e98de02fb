//! The element `alert`: the command that tells the operator about failures.

use crate::{
    cluster_settings::{ALERT_DELAY, ALERT_REPEAT},
    code::Code,
    diagnostic::Findings,
    value::{child, required},
};
use core::{fmt, time::Duration};
use roxmltree::Node;

/// How alerts are sent.
#[derive(Clone, PartialEq, Eq)]
pub struct AlertConfig {
    /// A command line for `/bin/sh`. It often contains an access token, so no output may show it.
    pub command: String,
    /// How long a problem must last, or be gone, before that is reported.
    pub delay: Duration,
    /// The time after which open problems are reported again.
    pub repeat: Duration,
}

impl AlertConfig {
    /// The default delay is longer than an ordinary failover, so that the temporary problems of a
    /// failover are not reported.
    pub const DELAY_DEFAULT: Duration = Duration::from_secs(30);
    /// By default there is one reminder a day.
    pub const REPEAT_DEFAULT: Duration = Duration::from_secs(24 * 3600);
}

impl fmt::Debug for AlertConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AlertConfig")
            .field("delay", &self.delay)
            .field("repeat", &self.repeat)
            .finish_non_exhaustive()
    }
}

const COMMAND_BYTES_MAX: usize = 4096;

pub(crate) fn read(root: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<AlertConfig> {
    let element = child(root, "alert")?;
    let delay = ALERT_DELAY.read(element, findings).map(Duration::from_secs);
    let repeat = ALERT_REPEAT.read(element, findings).map(Duration::from_secs);
    Some(AlertConfig {
        command: command(element, findings)?,
        delay: delay.unwrap_or(AlertConfig::DELAY_DEFAULT),
        repeat: repeat.unwrap_or(AlertConfig::REPEAT_DEFAULT),
    })
}

fn command(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let attribute = required(element, "command", "the command that sends a message", findings)?;
    let command = attribute.value();
    let (message, help) = match command.len() {
        _ if command.trim().is_empty() => (
            "the alert command is empty".to_owned(),
            "write a command that sends its standard input; cman-alerts(7) has examples",
        ),
        0..=COMMAND_BYTES_MAX => return Some(command.to_owned()),
        length => (
            format!("the alert command has {length} bytes, expected at most {COMMAND_BYTES_MAX}"),
            "put it in a script on every node",
        ),
    };
    findings.report(Code::BadAlert, attribute.range_value(), message, help);
    None
}
