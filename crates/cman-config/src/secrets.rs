//! Finds passwords and other secrets in a `cluster.conf`. An error message quotes the faulty line
//! of the file, so this module also hides the secrets in such a line.

use crate::EditableFile;
use cman_types::secret::is_secret;
use std::borrow::Cow;

/// Whether a file contains a password or a similar value. A file that cannot be parsed is assumed
/// to contain one.
#[must_use]
pub fn has_secrets(bytes: &[u8]) -> bool {
    let Ok(file) = EditableFile::read("", bytes) else { return true };
    let Ok(document) = file.document() else { return true };
    let mut attributes = document.descendants().flat_map(|element| element.attributes());
    attributes.any(|attribute| is_secret(attribute.name(), attribute.value()))
}

/// Replaces each character of a secret value with `*`, so that the columns stay the same.
///
/// The line need not be valid XML. A value without a closing quotation mark extends to the end of
/// the line.
pub(crate) fn hidden(line: &str) -> Cow<'_, str> {
    let mut hidden = String::new();
    // The line has been copied to `hidden` up to `copied`, and searched up to `from`.
    let mut copied = 0;
    let mut from = 0;
    let alert_start = line.find("<alert").unwrap_or(usize::MAX);
    while let Some(at) = line.get(from..).and_then(|rest| rest.find('=')) {
        let before = line.get(..from + at).unwrap_or_default();
        let (start, mut end) = value_after(line, from + at + 1);
        let value = line.get(start..end).unwrap_or_default();
        let name = name_at_end(before);

        // The command of an alert often contains an access token. Its attribute may be misspelt,
        // so all attributes of `alert` count as secret, except for the two times.
        let is_alert = alert_start < before.len() && !["delay", "repeat"].contains(&name);
        if is_alert || is_secret(name, value) {
            // `end` is the position of the closing quotation mark. If that mark is in doubt, the
            // rest of the line is hidden too.
            if !is_end_of_attribute(line.get(end + 1..).unwrap_or_default()) {
                end = line.len();
            }
            let value = line.get(start..end).unwrap_or_default();
            hidden.push_str(line.get(copied..start).unwrap_or_default());
            hidden.extend(value.chars().map(|_| '*'));
            copied = end;
        }
        from = end;
    }

    // No secret was found.
    if copied == 0 {
        return Cow::Borrowed(line);
    }
    hidden.push_str(line.get(copied..).unwrap_or_default());
    Cow::Owned(hidden)
}

/// Whether this text can follow a closing quotation mark. Otherwise that mark was probably meant as
/// a part of the value, as in a shell command.
fn is_end_of_attribute(rest: &str) -> bool {
    rest.is_empty()
        || rest.starts_with(char::is_whitespace)
        || rest.starts_with("/>")
        || rest.starts_with('>')
}

/// The last word, which may be followed by blanks.
fn name_at_end(text: &str) -> &str {
    text.trim_end().rsplit(|c: char| c.is_whitespace() || "<>\"'".contains(c)).next().unwrap_or("")
}

/// Returns the start and the end of the value that follows `offset`, without its quotation marks.
fn value_after(line: &str, offset: usize) -> (usize, usize) {
    let rest = line.get(offset..).unwrap_or_default();
    let start = offset + (rest.len() - rest.trim_start().len());
    let value = line.get(start..).unwrap_or_default();
    let Some(quote) = value.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        return (start, line.len());
    };

    let start = start + 1;
    let length = value.get(1..).and_then(|value| value.find(quote));
    (start, length.map_or(line.len(), |length| start + length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_and_columns_stay() {
        let line = "<fencedevice name=\"a\" passwd = 'häsh' login=\"root\" token=\"2000\"/>";
        let want = "<fencedevice name=\"a\" passwd = '****' login=\"root\" token=\"2000\"/>";
        assert_eq!(hidden(line), want);
        assert_eq!(hidden("<a passwd=\"a=b\" port=\"1\"/>"), "<a passwd=\"***\" port=\"1\"/>");
    }

    #[test]
    fn broken_markup_hides_the_rest_of_the_line() {
        assert_eq!(hidden("<a passwd=\"hush"), "<a passwd=\"****");
        assert_eq!(hidden("<a passwd=hush x"), "<a passwd=******");
        assert_eq!(hidden("<a port=1 x"), "<a port=1 x");
        assert_eq!(hidden("="), "=");
        assert!(!hidden(r#"<alert command="curl -H "Title: x" h/hush"/>"#).contains("hush"));
        assert_eq!(hidden("<alert comand='hush' delay='5'/>"), "<alert comand='****' delay='5'/>");
    }

    #[test]
    fn secrets_are_found_anywhere_in_a_file() {
        assert!(!has_secrets(b"<cluster><cman keyfile='/k'/><totem token='2000'/></cluster>"));
        assert!(has_secrets(b"<cluster><rm><db\npassword\n=\n'hush'/></rm></cluster>"));
        assert!(has_secrets(b"<cluster passwd='hush"));
    }
}
