//! Catches mistyped elements and attributes in a changed configuration.
//!
//! The parser only warns of an unknown name, because files have settings for other programs. But a
//! typing error has the same effect as leaving the setting out.

use super::check::problem_text;
use crate::submit;
use cman_config::{Code, Diagnostic, Parsed};
use cman_edit::{EditableFile, find};
use cman_tool_support::Failure;

/// Asks before an unknown name is added anywhere in the file.
pub(super) fn confirm(
    before: &Parsed,
    after: &Parsed,
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let lines: Vec<_> = added(Some(before), after).map(problem_text).collect();
    if lines.is_empty() { Ok(()) } else { confirm(&lines.join("\n")) }
}

/// Refuses to add an unknown name within `<services>`, which no other program reads. A service
/// whose mount is mistyped would start on the local disk. `after_bytes` is the file from which
/// `after` was parsed.
pub(super) fn refuse_in_services(
    before: Option<&Parsed>,
    after: &Parsed,
    after_bytes: &[u8],
) -> Result<(), Failure> {
    let file = EditableFile::read("", after_bytes)?;
    let document = file.document()?;
    let Some(services) = find::child(document.root_element(), "services") else { return Ok(()) };

    let mistakes = added(before, after).filter(|problem| find::is_in(services, problem));
    let lines: Vec<_> = mistakes.map(problem_text).collect();
    if lines.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        format!("The services have settings that would have no effect.\n{}", lines.join("\n")),
        "Nothing was changed. Correct them, or put notes into XML comments.",
    ))
}

/// The warnings of unknown names that `before` does not have.
fn added<'a>(before: Option<&Parsed>, after: &'a Parsed) -> impl Iterator<Item = &'a Diagnostic> {
    let warnings = before.map_or_else(
        || after.warnings.iter().collect(),
        |before| submit::new_problems(&before.warnings, &after.warnings),
    );
    warnings
        .into_iter()
        .filter(|warning| matches!(warning.code, Code::UnknownAttribute | Code::UnknownElement))
}
