//! `cman alert`.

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

fn set(global: &Global, alert: &NewAlert<'_>) -> Result<Answer, Failure> {
    refuse_bad_alert(alert.command)?;
    // Without a daemon, the command would be stored untested.
    global.common.connect_admin()?;
    let edit = |file: &_| cman_edit::set_alert(file, alert);
    let changed = change::run(&global.cluster(), &Files::default(), edit)?;
    if global.common.json {
        return Ok(trial::run(&global.common)?.with_fields(changed.json));
    }
    global.print(changed)?;
    trial::run(&global.common)
}
