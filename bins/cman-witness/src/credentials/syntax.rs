//! Finds names and values in a file with the access keys of a bucket.
//!
//! Providers and tools hand such keys out as JSON, as CSV, or as lines of `NAME = VALUE`. The
//! operator does not have to say which, so the format is detected from the content.

use cman_tool_support::assignments::{self, Line, without_quotes_or_comment};
use serde_json::Value;

const CSV_DELIMITERS: &[u8] = b",;\t|";

/// The names and values of a file. Names are reduced to lowercase letters and digits, without the
/// prefix of their cloud, so that `AWS_ACCESS_KEY_ID`, `AccessKeyId` and `Access key ID` are the
/// same.
#[derive(Default)]
pub(super) struct Fields(Vec<(String, String)>);

impl Fields {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut fields = Self::default();
        match serde_json::from_str(text) {
            Ok(json) => fields.add_json("", &json),
            Err(error) if is_json(text) => {
                return Err(format!("the JSON has an error in line {}", error.line()));
            }
            Err(_) => match CSV_DELIMITERS.iter().find_map(|&delimiter| parse_csv(text, delimiter))
            {
                Some(table) => return Ok(table),
                None => fields.add_lines(text)?,
            },
        }
        Ok(fields)
    }

    /// The value of the first of these names that has one. Fails if that name has different values.
    pub(super) fn get(&self, names: &[&str]) -> Result<Option<&str>, String> {
        for name in names {
            let wanted = normalize_name(name);
            let mut values =
                self.0.iter().filter(|(name, _)| *name == wanted).map(|(_, value)| value.as_str());
            let Some(first) = values.next() else { continue };
            if values.any(|value| value != first) {
                return Err(format!("they have several values of `{name}`; keep only one profile"));
            }
            return Ok(Some(first));
        }
        Ok(None)
    }

    fn add(&mut self, name: &str, value: &str) {
        let name = normalize_name(name);
        let value = value.trim();
        if name == "connectionstring" {
            self.add_connection_string(value);
        } else if !value.is_empty() {
            self.0.push((name, value.to_owned()));
        }
    }

    /// Adds the parts of a connection string of Azure, which has the form `NAME=VALUE;NAME=VALUE`.
    fn add_connection_string(&mut self, text: &str) {
        let parts = text.split(';').filter_map(|part| part.split_once('='));
        self.0.extend(parts.map(|(name, value)| (normalize_name(name), value.trim().to_owned())));
    }

    /// Adds all strings at any depth, each under the name of the innermost field that contains it.
    fn add_json(&mut self, name: &str, json: &Value) {
        match json {
            Value::String(value) => self.add(name, value),
            Value::Array(items) => {
                for item in items {
                    self.add_json(name, item);
                }
            }
            Value::Object(object) => {
                for (name, item) in object {
                    self.add_json(name, item);
                }
            }
            _ => {}
        }
    }

    fn add_lines(&mut self, text: &str) -> Result<(), String> {
        for Line { number, assignment } in assignments::lines(text) {
            let (name, value) =
                assignment.ok_or_else(|| format!("line {number} is not `NAME = VALUE`"))?;
            let value = bare_value(value);
            if CONNECTION_STRING_STARTS.contains(&name) && value.contains(';') {
                self.add_connection_string(&format!("{name}={value}"));
            } else {
                self.add(name, value);
            }
        }
        Ok(())
    }
}

/// The names with which a connection string of Azure begins.
const CONNECTION_STRING_STARTS: [&str; 5] = [
    "DefaultEndpointsProtocol",
    "BlobEndpoint",
    "AccountName",
    "AccountKey",
    "SharedAccessSignature",
];

pub(super) fn is_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

fn normalize_name(name: &str) -> String {
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_ascii_lowercase();
    let rest = ["aws", "azurestorage", "minio"].iter().find_map(|cloud| name.strip_prefix(cloud));
    rest.unwrap_or(&name).to_owned()
}

/// Removes quotes and a comment. Unlike a password, a key contains no quotes, so a quoted key ends
/// at the next quote, even if something follows, such as the `;` of a shell script.
fn bare_value(value: &str) -> &str {
    let value = value.trim();
    let quoted = ['"', '\''].iter().find_map(|&quote| value.strip_prefix(quote)?.split_once(quote));
    quoted.map_or_else(|| without_quotes_or_comment(value), |(key, _)| key)
}

/// Reads the text as CSV. Returns `None` unless it has a row of headings with a column for the
/// secret key. A line with `=` or `:` is not such a row, but a `NAME = VALUE`.
fn parse_csv(text: &str, delimiter: u8) -> Option<Fields> {
    let mut format = csv::ReaderBuilder::new();
    format.delimiter(delimiter).has_headers(false).flexible(true).comment(Some(b'#'));
    let mut rows = format.from_reader(text.as_bytes()).into_records().map_while(Result::ok);
    let is_secret = |cell: &str| ["secretaccesskey", "secretkey"].contains(&&*normalize_name(cell));
    let headings =
        rows.find(|row| !row.as_slice().contains(['=', ':']) && row.iter().any(is_secret))?;

    let mut fields = Fields::default();
    for row in rows {
        for (name, value) in headings.iter().zip(&row) {
            fields.add(name, bare_value(value));
        }
    }
    Some(fields)
}
