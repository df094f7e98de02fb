//! The subcommands of `cman alert`.
//!
//! The cluster reports problems by running a shell command that the operator has chosen, such as
//! `mail`. These subcommands store that command in the configuration, test it, and remove it.

use super::cli::Global;
use crate::{
    alert::trial,
    config::{change, options::Files, shell_commands::refuse_bad_alert},
    ui::{Answer, duration, input::Input},
};
use clap::Subcommand;
use cman_edit::NewAlert;
use cman_tool_support::Failure;

#[derive(Subcommand, Debug)]
pub(super) enum AlertVerb {
    /// Store the command that sends alerts, and test it on every node
    #[command(after_help = "Examples:\n  \
        cman alert set 'mail -s \"$CMAN_SUBJECT\" ops@example.org'\n  \
        cman alert set 'curl -fsS --data-binary @- https://ntfy.example.org/alpha'")]
    Set {
        /// A shell command that sends its standard input; `-` reads the command from standard input
        command: String,
        /// Report a problem when it has lasted this long [default: 30s]
        #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
        delay: Option<u32>,
        /// Send a reminder of open problems after this time [default: 1d]
        #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
        repeat: Option<u32>,
    },
    /// Let every node send a test message
    Test,
    /// Stop sending alerts
    Remove,
}

impl AlertVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        global.print(match self {
            Self::Set { mut command, delay, repeat } => {
                if command == "-" {
                    command = Input::expecting(1).command("the alert command")?;
                }
                set(global, &NewAlert { command: &command, delay, repeat })?
            }
            Self::Test => trial::run(&global.common)?,
            Self::Remove => {
                change::run(&global.cluster(), &Files::default(), cman_edit::remove_alert)?
            }
        })
    }
}

/// Stores the alert command, and then lets every node send a test message with it.
fn set(global: &Global, alert: &NewAlert<'_>) -> Result<Answer, Failure> {
    refuse_bad_alert(alert.command)?;
    // The test needs the daemon. Fail now if there is none, rather than store the command untested.
    global.common.connect_admin()?;

    let edit = |file: &_| cman_edit::set_alert(file, alert);
    let changed = change::run(&global.cluster(), &Files::default(), edit)?;

    // With `--json`, the change and the test share one object. As text, the change is printed
    // before the test begins.
    if global.common.json {
        return Ok(trial::run(&global.common)?.with_fields(changed.json));
    }
    global.print(changed)?;
    trial::run(&global.common)
}
