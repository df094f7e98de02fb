//! `cman config check` and `ccs_tool check`: validate a file without a daemon.

use crate::{
    config::{files, node_addresses, obeyed_files},
    ui::{Answer, json::Schema},
};
use cman_config::{Code, Diagnostic, Diagnostics, Parsed, Severity, combinations};
use cman_tool_support::Failure;
use serde::Serialize;
use std::path::Path;

const QUORUM_DISK_NOTE: &str = "note: a witness on the shared disk can replace `<quorumd>`, and \
    needs no qdiskd: see \"A shared disk\" in cman-witness(8).";

/// For a file that lacks required attributes, which may be ones that cman can generate.
const SHORT_FILE_NOTE: &str = "note: this checks whether the daemon can start from the file as it \
    is. `cman config apply` also accepts files without node ids and other generated values. Check \
    those with `cman config apply FILE --dry-run`.";

/// The result of a check: the configuration if the file can be used, and all problems.
pub(crate) type Outcome = Result<Parsed, Diagnostics>;

#[derive(Serialize)]
struct Checked<'a> {
    schema: Schema,
    file: &'a str,
    valid: bool,
    cluster: Option<&'a String>,
    config_version: Option<u64>,
    nodes: Option<usize>,
    expected_votes: Option<u32>,
    diagnostics: Vec<ProblemJson<'a>>,
    omitted: usize,
}

/// Lists all problems of a file, and whether it can be used.
pub(crate) fn run(file: &Path) -> Result<Answer, Failure> {
    Ok(report(&read(file)?))
}

/// Like [`run`], but adds the advice that `cman config check` gives and `ccs_tool check` does not.
pub(crate) fn run_with_advice(file: &Path) -> Result<Answer, Failure> {
    let outcome = read(file)?;
    let mut answer = report(&outcome);
    match &outcome {
        Ok(parsed) => {
            let file = if files::is_standard(file) { None } else { Some(file) };
            // Warn of files that root runs or trusts, and that another user can change.
            answer.messages.extend(obeyed_files::all_warnings(file, parsed));
            answer.messages.extend(node_addresses::advice(&parsed.config));
        }
        Err(problems) if problems.iter().any(|problem| problem.code == Code::MissingAttribute) => {
            answer.messages.push(SHORT_FILE_NOTE.to_owned());
        }
        Err(_) => {}
    }
    Ok(answer)
}

fn report(outcome: &Outcome) -> Answer {
    let config = outcome.as_ref().ok().map(|parsed| &parsed.config);
    let problems = problems(outcome);
    let json = Checked {
        schema: Schema,
        file: problems.file_name(),
        valid: config.is_some(),
        cluster: config.map(|config| &config.cluster_name),
        config_version: config.map(|config| config.config_version),
        nodes: config.map(|config| config.nodes.len()),
        expected_votes: config.map(|config| config.expected_votes),
        diagnostics: problems.iter().map(problem_json).collect(),
        omitted: problems.omitted(),
    };

    let mut answer = Answer::new(text(outcome), json).with_verdict(outcome.is_ok());
    // Some combinations of settings are valid, but their failovers are not tested by the simulator.
    let unsimulated = outcome.as_ref().ok().and_then(combinations::warning);
    answer.messages.extend(unsimulated.map(|text| format!("warning: {text}")));
    // A `<quorumd>` that names no quorum device on another machine is a quorum disk.
    if config.is_some_and(|config| config.has_quorumd && config.quorum_device.is_none()) {
        answer.messages.push(QUORUM_DISK_NOTE.to_owned());
    }
    answer
}

/// Reads and validates a file.
pub(crate) fn read(path: &Path) -> Result<Outcome, Failure> {
    let (name, bytes) = files::read(path)?;
    Ok(cman_config::parse(&name, &bytes))
}

/// All problems, and then whether the file can be used.
fn text(outcome: &Outcome) -> String {
    let problems = problems(outcome);
    let verdict = match outcome {
        Ok(Parsed { config, .. }) => format!(
            "can be used: cluster {}, version {}, {}, {} expected",
            config.cluster_name,
            config.config_version,
            counted(config.nodes.len(), "node"),
            counted(usize::try_from(config.expected_votes).unwrap_or(usize::MAX), "vote"),
        ),
        Err(_) => "cannot be used".to_owned(),
    };

    let mut counts = Vec::new();
    for severity in [Severity::Error, Severity::Warning, Severity::Note] {
        let count = problems.iter().filter(|problem| problem.severity == severity).count();
        if count > 0 {
            counts.push(counted(count, &severity.to_string()));
        }
    }
    let counts =
        if counts.is_empty() { String::new() } else { format!(" ({})", counts.join(", ")) };
    format!("{problems}{}: {verdict}{counts}\n", problems.file_name())
}

/// For example "1 node" or "3 nodes".
pub(crate) fn counted(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// The problems of a file, whether or not it can be used.
pub(crate) const fn problems(outcome: &Outcome) -> &Diagnostics {
    match outcome {
        Ok(parsed) => &parsed.warnings,
        Err(problems) => problems,
    }
}

/// A problem without its line and column, for operators who did not write the file themselves.
pub(crate) fn problem_text(problem: &Diagnostic) -> String {
    let Diagnostic { severity, code, message, help, .. } = problem;
    format!("{severity}[{code}]: {message}\n  help: {help}")
}

#[derive(Serialize)]
pub(crate) struct ProblemJson<'a> {
    code: &'a str,
    severity: String,
    message: &'a str,
    help: &'a str,
    line: Option<usize>,
    column: Option<usize>,
    length: Option<usize>,
    text: &'a str,
}

pub(crate) fn problem_json(problem: &Diagnostic) -> ProblemJson<'_> {
    // A problem of the file as a whole has the position 0, which becomes `null`.
    let position = |value: usize| Some(value).filter(|&value| value > 0);
    ProblemJson {
        code: problem.code.as_str(),
        severity: problem.severity.to_string(),
        message: &problem.message,
        help: &problem.help,
        line: position(problem.line),
        column: position(problem.column),
        length: position(problem.length),
        text: &problem.text,
    }
}
