//! The program `cman_tool`, which administers the cluster with the command line and the output of
//! the original tool of that name.

mod cli;
mod dispatch;
mod nodes;
mod overrides;
mod syntax;

use crate::ui::{Common, Dialect, output};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use cli::Cli;
use cman_tool_support::{Failure, arguments};
use std::{
    io::{IsTerminal, stderr},
    process::ExitCode,
};

/// Advice for an unknown verb.
const ALL_VERBS: &str = "`cman_tool help` shows all verbs.";

/// The original tool's message when no daemon runs. `pcs`, Pacemaker's command-line tool, compares
/// the whole output with this text. So it replaces our own message, unless standard error is a
/// terminal or JSON was requested.
const NOT_RUNNING: &str = "Cannot open connection to cman, is it running ?";

pub(crate) fn main() -> ExitCode {
    let args = syntax::translate(std::env::args_os());
    let (json, result) = match arguments::read::<Cli>(&args) {
        Ok(Cli { common, verb }) => {
            (common.json, dispatch::run(&Common { dialect: Dialect::Classic, ..common }, verb))
        }
        Err(error) => (arguments::requests_json(&args), usage(&error)),
    };

    let Err(failure) = result.map_err(Failure::into_classic) else { return ExitCode::SUCCESS };
    if failure.is_not_running && !json && !stderr().is_terminal() {
        output::remark(NOT_RUNNING);
    } else {
        output::failure(&failure, json);
    }
    failure.status.into()
}

/// Clap reports `--help` and `--version` as errors too. Prints their text, and turns a real usage
/// error into a failure.
fn usage(error: &clap::Error) -> Result<(), Failure> {
    let text = match arguments::usage(error) {
        Ok(help) => return output::text(&help),
        Err(text) => text,
    };
    if error.kind() == ErrorKind::MissingSubcommand {
        return Err(Failure::new("There is no verb.", ALL_VERBS));
    }
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) {
        return Err(unknown_verb(word, error));
    }
    // Clap's text has the error in its first paragraph, and hints on the usage after that.
    let (sentence, advice) = text.split_once("\n\n").unwrap_or((&text, ""));
    Err(Failure::new(sentence, advice))
}

fn unknown_verb(word: &str, error: &clap::Error) -> Failure {
    let suggestion = match error.get(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::String(verb)) => Some(verb),
        Some(ContextValue::Strings(verbs)) => verbs.first(),
        _ => None,
    };
    let advice = match suggestion {
        Some(verb) => format!("Did you mean `{verb}`? {ALL_VERBS}"),
        None => ALL_VERBS.to_owned(),
    };
    Failure::new(format!("There is no verb `{word}`."), advice)
}
