//! Checks that the specification describes the messages between nodes, the *frames*, as they are
//! encoded.
//!
//! The encoder declares each type with a macro: `record!(Name { field: Type, .. })` for a struct,
//! and `choice!(Name { 0 = Variant, .. })` for an enum. For each of these, `frames.md` must have a
//! heading that ends with the name, and below it a table with the same pairs in its first two
//! columns.

use crate::tidy::Finding;

/// Compares the macro calls in `code` with the tables in `text`. `source` and `page` are the names
/// of their files.
pub(super) fn check(source: &str, code: &str, page: &str, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (line, name, wanted) in layouts(code) {
        let what = match table(text, &name) {
            None => format!("{page} has no heading \"{name}\" with its layout"),
            Some(rows) if rows == wanted => continue,
            Some(rows) => {
                let first_difference = wanted.iter().zip(&rows).find(|(wanted, row)| wanted != row);
                let (wanted, row) = match first_difference {
                    Some((wanted, row)) => (wanted.join(" "), row.join(" ")),
                    None => (format!("{} rows", wanted.len()), rows.len().to_string()),
                };
                format!("{name} in {page} has `{row}`, the encoder `{wanted}`")
            }
        };
        findings.push(Finding { file: source.to_owned(), line: Some(line), what });
    }
    findings
}

/// A field and its type, or a number and its variant.
type Row = [String; 2];

/// The layouts in the source, each with its line, name and rows.
fn layouts(code: &str) -> Vec<(usize, String, Vec<Row>)> {
    let mut found = Vec::new();
    for (at, _) in code.match_indices("!(") {
        let before = code.get(..at).unwrap_or_default();
        let separator = match before.rsplit(|c: char| !c.is_alphanumeric()).next() {
            Some("record") => ':',
            Some("choice") => '=',
            _ => continue,
        };
        let declared = code.get(at + 2..).unwrap_or_default();
        let Some((name, fields)) = declared.split_once('{') else { continue };
        // A wrapper of one value, such as `record!(Epoch(u64))`, has no fields.
        if name.contains('(') {
            continue;
        }

        let line = before.lines().count();
        let rows = split(fields).into_iter().filter_map(|field| {
            let (name, what) = field.split_once(separator)?;
            Some([name.trim().to_owned(), what.trim().to_owned()])
        });
        found.push((line, name.trim().to_owned(), rows.collect()));
    }
    found
}

/// Splits at the commas that are not within brackets, up to the end of the block.
fn split(fields: &str) -> Vec<String> {
    let mut depth = 0u32;
    let mut parts = vec![String::new()];
    for c in fields.chars() {
        match c {
            '(' | '<' | '{' => depth += 1,
            '}' if depth == 0 => break,
            ')' | '>' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if c == ',' && depth == 0 {
            parts.push(String::new());
        } else if let Some(last) = parts.last_mut() {
            last.push(if c == '\n' { ' ' } else { c });
        }
    }
    parts
}

/// The first two columns of the table under a heading that ends with this name, without backticks.
fn table(text: &str, name: &str) -> Option<Vec<Row>> {
    let heading =
        |line: &&str| line.starts_with('#') && line.split_whitespace().last() == Some(name);
    let mut lines = text.lines().skip_while(|line| !heading(line));
    lines.next()?;
    let section = lines.take_while(|line| !line.starts_with('#'));
    // The first two rows are the column titles and the line below them.
    let rows = section.filter(|line| line.starts_with('|')).skip(2);
    let rows = rows.map(|row| {
        let mut cells = row.split('|').skip(1).map(|cell| cell.trim().trim_matches('`').to_owned());
        [cells.next().unwrap_or_default(), cells.next().unwrap_or_default()]
    });
    Some(rows.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: &str = "record!(RelayRequest { view: ViewId, hubs: Vec<(NodeId, u8)> });\n\
                        record!(Epoch(u64));\n\
                        choice!(Kind {\n    0 = Candidate,\n    1 = Coordinator { a, b },\n});\n";
    const PAGE: &str = "### 3 RelayRequest\nText.\n\n| field | type | |\n|---|---|---|\n\
                        | `view` | `ViewId` | x |\n| `hubs` | `Vec<(NodeId, u8)>` | y |\n\
                        ### Kind\n| value | name |\n|---|---|\n| 0 | `Candidate` |\n\
                        | 1 | `Coordinator { a, b }` |\n";

    fn findings_of(page: &str) -> Vec<String> {
        check("body.rs", CODE, "frames.md", page).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn equal_layouts_have_no_findings() {
        assert_eq!(findings_of(PAGE), [""; 0]);
    }

    #[test]
    fn other_type_and_missing_row_are_reported() {
        let differs =
            "body.rs:1: RelayRequest in frames.md has `view NodeId`, the encoder `view ViewId`";
        assert_eq!(findings_of(&PAGE.replace("| `ViewId`", "| `NodeId`")), [differs]);
        assert_eq!(findings_of(&PAGE.replace("| 1 | `Coordinator { a, b }` |\n", "")).len(), 1);
        assert_eq!(findings_of(&PAGE.replace("### Kind", "### Sort")).len(), 1);
    }
}
