//! Finds names and values in a file of keys: in JSON, in CSV, or in lines `NAME = VALUE`.

use serde_json::Value;

/// The values of a file. Names have only small letters and digits, and lack the prefix of their
/// cloud, so that `AWS_ACCESS_KEY_ID`, `AccessKeyId` and `Access key ID` are the same.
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
            Err(_) => match b",;\t|".iter().find_map(|&delimiter| table(text, delimiter)) {
                Some(table) => return Ok(table),
                None => fields.add_lines(text)?,
            },
        }
        Ok(fields)
    }

    /// The value of the first of these names that has one.
    pub(super) fn get(&self, names: &[&str]) -> Result<Option<&str>, String> {
        for name in names {
            let wanted = plain_name(name);
            let mut values = self.0.iter().filter(|it| it.0 == wanted).map(|it| it.1.as_str());
            let Some(first) = values.next() else { continue };
            if values.any(|value| value != first) {
                return Err(format!("they have several values of `{name}`; keep only one profile"));
            }
            return Ok(Some(first));
        }
        Ok(None)
    }

    fn add(&mut self, name: &str, value: &str) {
        let (name, value) = (plain_name(name), value.trim());
        if name == "connectionstring" {
            self.add_connection_string(value);
        } else if !value.is_empty() {
            self.0.push((name, value.to_owned()));
        }
    }

    fn add_connection_string(&mut self, text: &str) {
        let parts = text.split(';').filter_map(|part| part.split_once('='));
        self.0.extend(parts.map(|(name, value)| (plain_name(name), value.trim().to_owned())));
    }

    fn add_json(&mut self, name: &str, json: &Value) {
        match json {
            Value::String(value) => self.add(name, value),
            Value::Array(items) => items.iter().for_each(|item| self.add_json(name, item)),
            Value::Object(all) => all.iter().for_each(|(name, item)| self.add_json(name, item)),
            _ => {}
        }
    }

    fn add_lines(&mut self, text: &str) -> Result<(), String> {
        let lines = text.lines().flat_map(|line| line.split('\r')).map(str::trim);
        for (line, number) in lines.zip(1..) {
            if line.is_empty() || line.starts_with(['#', ';', '[']) {
                continue;
            }
            let (name, value) = line
                .trim_start_matches("export ")
                .split_once(['=', ':'])
                .ok_or_else(|| format!("line {number} is not `NAME = VALUE`"))?;
            if CONNECTION_STRING_STARTS.contains(&name) && value.contains(';') {
                self.add_connection_string(bare(line));
            } else {
                self.add(name, bare(value));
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

fn plain_name(name: &str) -> String {
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_ascii_lowercase();
    let rest = ["aws", "azurestorage", "minio"].iter().find_map(|it| name.strip_prefix(it));
    rest.unwrap_or(&name).to_owned()
}

/// A value without its quotes, and without a comment behind it.
fn bare(value: &str) -> &str {
    let value = value.trim();
    let quoted = ['"', '\''].iter().find_map(|&it| value.strip_prefix(it)?.split_once(it));
    let has_comment = |(_, rest): &(&str, &str)| rest.trim_start().starts_with(['#', ';']);
    let commented = value.split_once(char::is_whitespace).filter(has_comment);
    quoted.or(commented).map_or(value, |(value, _)| value)
}

/// `None` unless a row has the heading of a secret key.
fn table(text: &str, delimiter: u8) -> Option<Fields> {
    let mut format = csv::ReaderBuilder::new();
    format.delimiter(delimiter).has_headers(false).flexible(true).comment(Some(b'#'));
    let mut rows = format.from_reader(text.as_bytes()).into_records().map_while(Result::ok);
    let is_secret = |cell: &str| ["secretaccesskey", "secretkey"].contains(&&*plain_name(cell));
    let headings =
        rows.find(|row| !row.as_slice().contains(['=', ':']) && row.iter().any(is_secret))?;
    let mut fields = Fields::default();
    for row in rows {
        headings.iter().zip(&row).for_each(|(name, value)| fields.add(name, bare(value)));
    }
    Some(fields)
}
