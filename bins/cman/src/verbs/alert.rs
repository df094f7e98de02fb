//! `cman alert`.

use super::cli::Global;
use crate::{
    alert::trial,
    config::{change, options::Files},
    service::check_trial::refuse_bad_syntax,
    ui::{Answer, duration, terminal},
};
use clap::Subcommand;
use cman_cli::Failure;
use cman_edit::NewAlert;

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
                    command = terminal::read_secret("the alert command")?;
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
    refuse_mistakes(alert.command)?;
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

/// Keeps a mistyped command from replacing one that works.
fn refuse_mistakes(command: &str) -> Result<(), Failure> {
    let is_url = |word: &str| word.starts_with("http://") || word.starts_with("https://");
    if is_url(command.trim_start()) {
        return Err(Failure::new(
            "That is a URL, but a shell command is expected.",
            "Nothing was changed. Try `cman alert set 'curl -fsS --data-binary @- \"URL\"'`.",
        ));
    }
    // The shell would run the first part in the background, and report success.
    let has_ampersand = |word: &str| word.replace("\\&", "").replace("&&", "").contains('&');
    if command.split_whitespace().any(|word| is_url(word) && has_ampersand(word)) {
        return Err(Failure::new(
            "The URL contains `&`, at which the shell would end the command.",
            "Nothing was changed. Put the URL in double quotes.",
        ));
    }
    refuse_bad_syntax("alert command", command)
}

#[cfg(test)]
mod tests {
    use super::refuse_mistakes;

    #[test]
    fn common_mistakes_are_refused_without_repeating_the_command() {
        for wrong in ["https://h/T0KEN", "curl https://h/?a&b=T0KEN", "curl \"https://h/T0KEN"] {
            assert!(!refuse_mistakes(wrong).unwrap_err().to_string().contains("T0KEN"));
        }
        for right in ["curl \"https://h/?a&b\"", "curl https://h/?a\\&b", "curl https://h/&& true"]
        {
            refuse_mistakes(right).unwrap();
        }
    }
}
