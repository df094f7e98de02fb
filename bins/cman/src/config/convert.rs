//! `ccs_tool convert`: from and to `corosync.conf`.

use crate::config::{answer::Answer, cli::Convert, files};
use cman_cli::Failure;
use cman_config::Parsed;
use cman_edit::{Converted, NotConverted, from_corosync, to_corosync};
use cman_submit::Cluster;
use serde_json::{Value, json};

/// Converts a configuration, and lists what has no equivalent.
///
/// # Errors
/// The configuration cannot be read or used, or the result not be written.
pub(crate) fn run(cluster: &Cluster, args: &Convert) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, args.file.as_deref())?;
    let is_xml = file.text().trim_start().starts_with('<');
    let Converted { text, not_converted } =
        if is_xml { to_corosync(&file)? } else { from_corosync(&file)? };
    let output = args.output.as_deref().filter(|path| !files::is_standard(path));
    if let Some(path) = output {
        files::write(path, None, text.as_bytes())?;
    }
    // A corosync.conf may lack what a cluster needs.
    let parsed = if is_xml { None } else { Some(cman_config::parse("result", text.as_bytes())) };
    let setting = |it: &NotConverted| json!({ "setting": it.setting, "reason": it.reason });
    let json = json!({
        "schema": 1,
        "file": file.name(),
        "format": if is_xml { "corosync.conf" } else { "cluster.conf" },
        "document": text,
        "valid": !matches!(parsed, Some(Err(_))),
        "not_converted": not_converted.iter().map(setting).collect::<Value>(),
    });
    let lost = not_converted.iter();
    let lost = lost.map(|it| format!("{}: {} {}", file.name(), it.setting, it.reason));
    let problems = match parsed {
        Some(Ok(Parsed { warnings, .. })) if !warnings.is_empty() => {
            Some(warnings.to_string().trim_end().to_owned())
        }
        Some(Err(problems)) => Some(format!("{problems}The result cannot be used yet.")),
        _ => None,
    };
    let text = if output.is_none() { text } else { String::new() };
    Ok(Answer { messages: lost.chain(problems).collect(), ..Answer::new(text, json) })
}
