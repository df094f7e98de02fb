//! Converts from and to `corosync.conf`.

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

/// Converts a configuration in the direction that its content gives.
///
/// # Errors
/// The configuration cannot be read or used, or the result not be written.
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

/// Makes a `corosync.conf` of a `cluster.conf`.
///
/// # Errors
/// As for [`run`].
pub(crate) fn export(
    cluster: &Cluster,
    file: Option<&Path>,
    output: Option<&Path>,
) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, file)?;
    Conversion::to_corosync(&file)?.write(output)
}

/// Makes the file of this node, or `output`, of a `corosync.conf` or of an old `cluster.conf`. The
/// exit status is 0 if the result can be used.
///
/// # Errors
/// The file cannot be read, this node has a configuration, or the result cannot be written.
pub(crate) fn import(
    cluster: &Cluster,
    file: &Path,
    output: Option<&Path>,
) -> Result<Answer, Failure> {
    let mut conversion = Conversion::to_cman(&files::editable(file)?, import_corosync)?;
    let (is_valid, own) = (conversion.json.valid, cluster.file());
    if output.is_some() {
        return Ok(conversion.write(output)?.with_verdict(is_valid));
    }
    let verdict = if is_valid {
        replace_file::create(own, &conversion.bytes).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => Failure::new(
                format!("{} already exists and will not be overwritten.", own.display()),
                "Move it away, or write another file with --output and use `cman config apply`.",
            ),
            _ => files::cannot_write(own, &error),
        })?;
        format!("Wrote {}. Do the same on each node, then run `cman start`.", own.display())
    } else {
        "Nothing was written. Use --output FILE to save the result and complete it by hand."
            .to_owned()
    };
    conversion.messages.push(verdict);
    Ok(conversion.answer(false).with_verdict(is_valid))
}

fn is_xml(file: &EditableFile) -> bool {
    file.text().trim_start().starts_with('<')
}

/// A converted configuration.
struct Conversion {
    bytes: Vec<u8>,
    json: ConversionJson,
    /// What has no equivalent, and the problems of the result.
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
        let setting = |it: &NotConverted| LostSetting {
            setting: it.setting.clone(),
            reason: it.reason.clone(),
        };
        let json = ConversionJson {
            schema: Schema,
            file: file.name().to_owned(),
            format,
            document: text.clone(),
            valid: true,
            not_converted: not_converted.iter().map(setting).collect(),
        };
        let lost = |it: &NotConverted| format!("{}: {} {}", file.name(), it.setting, it.reason);
        let messages = not_converted.iter().map(lost).collect();
        Self { bytes: text.into_bytes(), json, messages }
    }

    fn to_corosync(file: &EditableFile) -> Result<Self, Failure> {
        Ok(Self::new(file, "corosync.conf", to_corosync(file)?))
    }

    fn to_cman(
        file: &EditableFile,
        convert: fn(&EditableFile) -> Result<Converted, EditError>,
    ) -> Result<Self, Failure> {
        let mut result = if is_xml(file) {
            let bytes = cman_edit::add_node_ids(file, 1, None)?.bytes;
            let text = EditableFile::read(file.name(), &bytes)?.text().to_owned();
            // The bytes keep the encoding that the file declares.
            let converted = Converted { text, not_converted: Vec::new() };
            Self { bytes, ..Self::new(file, "cluster.conf", converted) }
        } else {
            Self::new(file, "cluster.conf", convert(file)?)
        };
        // A corosync.conf may lack what a cluster needs.
        match cman_config::parse("result", &result.bytes) {
            Ok(Parsed { config, warnings, .. }) => {
                let warnings = warnings.to_string().trim_end().to_owned();
                result.messages.extend(Some(warnings).filter(|text| !text.is_empty()));
                result.messages.extend((!is_xml(file)).then(|| format!(
                    "cman uses the UDP ports {} and {}. A firewall that was made for corosync 3 \
                     blocks the first one.",
                    config.data_port(),
                    config.port
                )));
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
        let output = output.filter(|path| !files::is_standard(path));
        if let Some(path) = output {
            files::write(path, None, &self.bytes)?;
        }
        Ok(self.answer(output.is_none()))
    }

    fn answer(self, with_text: bool) -> Answer {
        let text = if with_text { self.bytes } else { Vec::new() };
        Answer { messages: self.messages, ..Answer::new(text, self.json) }
    }
}
