//! The program `cman_tool`.

use super::cli::Cli;
use super::{commands, legacy_options, output};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use cman_cli::{Failure, arguments};
use std::process::ExitCode;

/// Advice for an unknown verb.
const ALL_VERBS: &str = "`cman_tool help` shows all verbs.";

pub(crate) fn main() -> ExitCode {
    let args = legacy_options::translate(std::env::args_os());
    let (json, result) = match arguments::read::<Cli>(&args) {
        Ok(cli) => (cli.common.json, commands::run(cli)),
        Err(error) => (arguments::requests_json(&args), usage(&error)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::failure(&failure, json);
            failure.status.into()
        }
    }
}

/// Help and version go to standard output; everything else is wrong usage.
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
    let (sentence, advice) = text.split_once("\n\n").unwrap_or((&text, ""));
    Err(Failure::new(sentence, advice))
}

fn unknown_verb(word: &str, error: &clap::Error) -> Failure {
    let like = match error.get(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::String(verb)) => Some(verb),
        Some(ContextValue::Strings(verbs)) => verbs.first(),
        _ => None,
    };
    let advice = match like {
        Some(verb) => format!("Did you mean `{verb}`? {ALL_VERBS}"),
        None => ALL_VERBS.to_owned(),
    };
    Failure::new(format!("There is no verb `{word}`."), advice)
}
