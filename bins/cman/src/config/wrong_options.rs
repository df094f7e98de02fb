//! Reports that a command would make the configuration invalid. The operator has typed options and
//! has not written any XML, so each error names the option that has caused it instead of a line.

use super::check::problem_text;
use cman_config::{Diagnostics, Severity};
use cman_edit::{EditableFile, find::place_of};
use cman_tool_support::Failure;

/// Refuses a change that makes a valid configuration invalid. The classic tools have other options,
/// so their message shows the lines of the file.
pub(crate) fn refuse(old: &EditableFile, new: &[u8]) -> Result<(), Failure> {
    let file = old.name();
    match cman_config::parse(file, new) {
        Err(problems) if cman_config::parse(file, old.bytes()).is_ok() => {
            let in_file = unusable(file, &problems);
            Err(unusable(file, &text(new, &problems)).with_classic_advice(in_file.advice))
        }
        _ => Ok(()),
    }
}

pub(super) fn unusable(file: &str, problems: &dyn std::fmt::Display) -> Failure {
    Failure::of(format!(
        "the resulting configuration would be invalid:\n{problems}{file} was not changed."
    ))
}

/// The errors of this content, each after the option that has caused it.
fn text(content: &[u8], problems: &Diagnostics) -> String {
    let file = EditableFile::read("", content).ok();
    let document = file.as_ref().and_then(|file| file.document().ok());
    let errors = problems.iter().filter(|problem| problem.severity == Severity::Error);

    let mut text = String::new();
    for error in errors {
        let place = document.as_ref().and_then(|document| place_of(document, error));
        if let Some(option) = place.and_then(option_of) {
            text.push_str(&format!("{option}: "));
        }
        text.push_str(&problem_text(error));
        text.push('\n');
    }
    text
}

/// The option that sets an attribute. `place` is the name of the element and that of the attribute.
fn option_of(place: (&str, &str)) -> Option<String> {
    let option = match place {
        ("service", attribute) if attribute != "name" => &service_option(attribute),
        (element @ ("address" | "drbd" | "mount" | "unit" | "agent" | "postgresql"), _) => {
            &service_option(element)
        }
        ("clusternode", "nodeid") => "--id",
        ("clusternode", "votes") => "--votes",
        ("altname", "name") => "--altname",
        ("guard", "watchdog") => "--device",
        ("guard", "timeout") => "--watchdog-timeout",
        ("guard", "stop_time") => "--stop-time",
        ("maintenance", "reason") => "--reason",
        _ => return None,
    };
    Some(option.to_owned())
}

pub(crate) fn service_option(attribute: &str) -> String {
    format!("--{}", attribute.replace('_', "-"))
}
