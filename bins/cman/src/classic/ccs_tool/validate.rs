//! The program `ccs_config_validate`. It makes the same check as `ccs_tool check`, but has the
//! options and the exit statuses of the original program, on which scripts rely.

use crate::{config::check, ui::Answer};
use clap::Parser;
use cman_config::{CONFIG_ENV, CONFIG_FILE};
use cman_tool_support::{FAILED, Failure};
use std::path::PathBuf;

/// The executable acts as this program when it is started under this name.
pub(super) const NAME: &str = "ccs_config_validate";
/// The exit status for wrong usage.
pub(super) const WRONG_USAGE: u8 = 255;
/// The exit status for a configuration that is not newer than `-R` asks for.
const NOT_NEWER: u8 = 254;

/// Validates a configuration.
#[derive(Parser, Debug)]
#[command(name = "ccs_config_validate", disable_version_flag = true, args_override_self = true)]
#[command(after_help = "Exit: 0 valid; 1 not; 254 not newer than -R asks for; 255 wrong usage.")]
#[expect(clippy::struct_excessive_bools, reason = "switches of a command line")]
pub(super) struct Options {
    /// The configuration
    #[arg(value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
    #[arg(default_value = CONFIG_FILE)]
    file: PathBuf,
    /// The configuration, too
    #[arg(short = 'f', value_name = "FILE")]
    other_file: Option<PathBuf>,
    /// The configuration, too
    #[arg(short = 'l', value_name = "FILE", conflicts_with = "other_file")]
    load_file: Option<PathBuf>,
    /// Require a version newer than this one
    #[arg(short = 'R', value_name = "VERSION")]
    newer_than: Option<u64>,
    /// Print nothing unless the configuration is invalid
    #[arg(short = 'q')]
    quiet: bool,
    /// Print the version of this program
    #[arg(short = 'V')]
    version: bool,
    /// Ignored: all problems are printed anyway
    #[arg(short = 'v', conflicts_with = "quiet")]
    verbose: bool,
    /// Ignored: there is no schema to update, no loader to choose and no temporary file
    #[arg(short = 'u', hide = true)]
    no_schema_update: bool,
    #[arg(short = 'r', hide = true)]
    runtime: bool,
    #[arg(short = 'n', hide = true)]
    keep_temporary_file: bool,
    #[arg(short = 'o', hide = true)]
    overwrite_temporary_file: bool,
    #[arg(short = 't', value_name = "FILE", hide = true)]
    temporary_file: Option<PathBuf>,
    #[arg(short = 'C', value_name = "LOADER", hide = true)]
    loader: Option<String>,
}

/// Validates a file. The last line of the output and the exit status are what scripts look for.
pub(super) fn run(options: &Options) -> Result<Answer, Failure> {
    if options.version {
        return Ok(Answer::text(format!("{NAME} version {}\n", env!("CARGO_PKG_VERSION"))));
    }

    // `-f` and `-l` are two more ways to name the file, and take precedence over the argument.
    let file = options.other_file.as_ref().or(options.load_file.as_ref()).unwrap_or(&options.file);
    let outcome = check::read(file)?;
    // Only a valid configuration has a version.
    let version = outcome.as_ref().ok().map(|parsed| parsed.config.config_version);
    let (status, verdict) = match (version, options.newer_than) {
        (None, _) => (FAILED, "Configuration fails to validate".to_owned()),
        (Some(version), Some(than)) if version <= than => {
            let found = format!("The configuration has version {version}");
            (NOT_NEWER, format!("{found}, expected more than {than}: increase config_version"))
        }
        (Some(_), _) => (0, "Configuration validates".to_owned()),
    };

    let text = format!("{}{verdict}\n", check::problems(&outcome));
    let is_shown = !options.quiet || outcome.is_err();
    Ok(Answer { status, ..Answer::text(if is_shown { text } else { String::new() }) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_accepts_the_definition_of_the_command_line() {
        Options::command().debug_assert();
    }
}
