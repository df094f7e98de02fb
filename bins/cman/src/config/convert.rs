//! Converts between cman's `cluster.conf`, which is XML, and the `corosync.conf` of corosync.

use super::files;
use crate::{
    submit::Cluster,
    ui::{Answer, json::Schema},
};
use cman_config::Parsed;
use cman_edit::{
    Converted, EditError, EditableFile, NotConverted, from_corosync, import_corosync, to_corosync,
};
use cman_io::replace_file;
use cman_tool_support::Failure;
use serde::Serialize;
use std::{io::ErrorKind, path::Path};

/// Converts a `cluster.conf` to a `corosync.conf` or the reverse, depending on what the input is.
pub(crate) fn run(
    cluster: &Cluster,
    file: Option<&Path>,
    output: Option<&Path>,
) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, file)?;
    let conversion = if is_xml(&file) {
        Conversion::to_corosync(&file)?
    } else {
        Conversion::to_cman(&file, from_corosync)?
    };
    conversion.write(output)
}

/// Converts a `cluster.conf` to a `corosync.conf`.
pub(crate) fn export(
    cluster: &Cluster,
    file: Option<&Path>,
    output: Option<&Path>,
) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, file)?;
    Conversion::to_corosync(&file)?.write(output)
}

/// Converts a `corosync.conf` or an old `cluster.conf`, and writes the result to `output`. Without
/// `output`, the result becomes this node's configuration, unless the node has one already. The
/// exit status is 0 if the result is valid.
pub(crate) fn import(
    cluster: &Cluster,
    file: &Path,
    output: Option<&Path>,
) -> Result<Answer, Failure> {
    let mut conversion = Conversion::to_cman(&files::editable(file)?, import_corosync)?;
    let is_valid = conversion.json.valid;
    if output.is_some() {
        return Ok(conversion.write(output)?.with_verdict(is_valid));
    }

    let own_file = cluster.file();
    let verdict = if is_valid {
        replace_file::create(own_file, &conversion.bytes).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => Failure::new(
                format!("{} already exists and will not be overwritten.", own_file.display()),
                "Move it away, or write another file with --output and use `cman config apply`.",
            ),
            _ => files::cannot_write(own_file, &error),
        })?;
        format!("Wrote {}. Do the same on each node, then run `cman start`.", own_file.display())
    } else {
        "Nothing was written. Use --output FILE to save the result and complete it by hand."
            .to_owned()
    };
    conversion.messages.push(verdict);
    Ok(conversion.answer_without_text().with_verdict(is_valid))
}

fn is_xml(file: &EditableFile) -> bool {
    file.text().trim_start().starts_with('<')
}

/// A converted configuration.
struct Conversion {
    bytes: Vec<u8>,
    json: ConversionJson,
    /// The settings that could not be converted, and the problems of the result.
    messages: Vec<String>,
}

#[derive(Serialize)]
struct LostSetting {
    setting: String,
    reason: String,
}

#[derive(Serialize)]
struct ConversionJson {
    schema: Schema,
    file: String,
    format: &'static str,
    document: String,
    valid: bool,
    not_converted: Vec<LostSetting>,
}

impl Conversion {
    fn new(file: &EditableFile, format: &'static str, converted: Converted) -> Self {
        let Converted { text, not_converted } = converted;
        let setting = |lost: &NotConverted| LostSetting {
            setting: lost.setting.clone(),
            reason: lost.reason.clone(),
        };
        let json = ConversionJson {
            schema: Schema,
            file: file.name().to_owned(),
            format,
            document: text.clone(),
            valid: true,
            not_converted: not_converted.iter().map(setting).collect(),
        };
        let message =
            |lost: &NotConverted| format!("{}: {} {}", file.name(), lost.setting, lost.reason);
        let messages = not_converted.iter().map(message).collect();
        Self { bytes: text.into_bytes(), json, messages }
    }

    fn to_corosync(file: &EditableFile) -> Result<Self, Failure> {
        Ok(Self::new(file, "corosync.conf", to_corosync(file)?))
    }

    /// Converts a `corosync.conf` with `convert`. If the file is XML, it is a `cluster.conf` of the
    /// original cman, and only gets the node ids that it lacks.
    fn to_cman(
        file: &EditableFile,
        convert: fn(&EditableFile) -> Result<Converted, EditError>,
    ) -> Result<Self, Failure> {
        let mut result = if is_xml(file) {
            let first_id = 1;
            let bytes = cman_edit::add_node_ids(file, first_id, None)?.bytes;
            let text = EditableFile::read(file.name(), &bytes)?.text().to_owned();
            // `text` is UTF-8, but the file has to keep the encoding that it declares.
            let converted = Converted { text, not_converted: Vec::new() };
            Self { bytes, ..Self::new(file, "cluster.conf", converted) }
        } else {
            Self::new(file, "cluster.conf", convert(file)?)
        };

        // A `corosync.conf` may lack settings that cman needs, so the result is validated.
        match cman_config::parse("result", &result.bytes) {
            Ok(Parsed { config, warnings, .. }) => {
                let warnings = warnings.to_string().trim_end().to_owned();
                if !warnings.is_empty() {
                    result.messages.push(warnings);
                }
                if !is_xml(file) {
                    result.messages.push(format!(
                        "cman uses the UDP ports {} and {}. A firewall that was made for corosync \
                         3 blocks the first one.",
                        config.data_port(),
                        config.port
                    ));
                }
            }
            Err(problems) => {
                result.messages.push(format!("{problems}The result cannot be used yet."));
                result.json.valid = false;
            }
        }
        Ok(result)
    }

    /// Writes the result to a file, or else to standard output.
    fn write(self, output: Option<&Path>) -> Result<Answer, Failure> {
        match output {
            Some(path) if !files::is_standard(path) => {
                files::write(path, None, &self.bytes)?;
                Ok(self.answer_without_text())
            }
            _ => Ok(Answer { messages: self.messages, ..Answer::new(self.bytes, self.json) }),
        }
    }

    fn answer_without_text(self) -> Answer {
        Answer { messages: self.messages, ..Answer::new("", self.json) }
    }
}
