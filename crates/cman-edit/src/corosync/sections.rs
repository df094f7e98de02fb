//! The notation of `corosync.conf`: sections in braces, and lines such as `key: value`.

use super::NotConverted;
use crate::{element::Element, error::EditError};
use cman_config::{EditableFile, shown};
use std::fmt::Write;

/// The deepest section.
const DEPTH_MAX: usize = 16;

/// An element as a section.
impl Element {
    /// All sections with this name as one: corosync reads them so.
    pub(super) fn merged(&self, name: &str) -> Self {
        self.all(name).fold(Self::new(name), |mut merged, section| {
            merged.attributes.extend(section.attributes.iter().cloned());
            merged.children.extend(section.children.iter().cloned());
            merged
        })
    }

    /// The sections with this name.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |section| section.name == name)
    }

    /// Reads a file.
    ///
    /// # Errors
    /// A line is neither a section nor a setting, or a section does not end.
    pub(super) fn parse(file: &EditableFile) -> Result<Self, EditError> {
        let mut open = vec![Self::default()];
        let lines =
            file.text().split('\n').flat_map(|line| line.trim_end_matches('\r').split('\r'));
        let mut last = 0;
        for (line, number) in lines.zip(1_usize..) {
            last = number;
            let line = without_comment(line);
            let wrong = |problem: String| {
                let file = file.name().to_owned();
                EditError::Corosync { file, line: number, problem }
            };
            if line.is_empty() {
            } else if let Some(name) = line.strip_suffix('{') {
                if open.len() > DEPTH_MAX {
                    return Err(wrong("too many sections within each other".to_owned()));
                }
                open.push(Self::new(name.trim()));
            } else if line == "}" {
                let section = open.pop().unwrap_or_default();
                let outer = open.last_mut().ok_or_else(|| {
                    wrong("`}` without a section that it could end; remove it".to_owned())
                })?;
                outer.children.push(section);
            } else if line.split([':', '#']).next().is_some_and(|key| key.contains('{')) {
                return Err(wrong(format!("`{}`, expected a new line after `{{`", shown(line))));
            } else if let (Some((key, value)), Some(section)) =
                (line.split_once(':'), open.last_mut())
            {
                section.attributes.push((key.trim().to_owned(), value.trim().to_owned()));
            } else {
                let found = shown(line);
                return Err(wrong(format!(
                    "`{found}`, expected `SECTION {{`, `KEY: VALUE` or `}}`, as in corosync.conf"
                )));
            }
        }
        match (open.pop(), open.is_empty()) {
            (Some(root), true) => Ok(root),
            (unclosed, _) => {
                let name = shown(&unclosed.unwrap_or_default().name);
                let problem = format!("the section `{name}` does not end; add `}}`");
                Err(EditError::Corosync { file: file.name().to_owned(), line: last, problem })
            }
        }
    }

    /// Replaces the characters of values that would be read as something else, and lists these
    /// values. The notation has no quotation marks. `path` leads to this section.
    pub(super) fn make_writable(&mut self, path: &str, not_converted: &mut Vec<NotConverted>) {
        for (key, value) in &mut self.attributes {
            let written = writable(value);
            if written != *value {
                let reason = format!(
                    "is `{}` instead of `{}`, which corosync.conf cannot express",
                    shown(&written),
                    shown(value)
                );
                not_converted.push(NotConverted::new(format!("{path}{key}"), reason));
                *value = written;
            }
        }
        for section in &mut self.children {
            section.make_writable(&format!("{path}{}.", section.name), not_converted);
        }
    }

    /// The text of all that is in this section.
    pub(super) fn section_text(&self) -> String {
        let mut text = String::new();
        self.write(&mut text, 0);
        text
    }

    fn write(&self, text: &mut String, depth: usize) {
        let indentation = "    ".repeat(depth);
        for (key, value) in &self.attributes {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{indentation}{key}: {value}");
        }
        for (number, section) in self.children.iter().enumerate() {
            if number > 0 || !self.attributes.is_empty() {
                text.push('\n');
            }
            let _ = writeln!(text, "{indentation}{} {{", section.name);
            section.write(text, depth + 1);
            let _ = writeln!(text, "{indentation}}}");
        }
    }
}

/// The value with `_` for braces, control characters, blanks at its ends, and a `#` that would
/// begin a comment.
fn writable(value: &str) -> String {
    let inside = value.len() - value.trim_start().len()..value.trim_end().len();
    let before = [' '].into_iter().chain(value.chars());
    let written = |((at, c), before): ((usize, char), char)| {
        let is_syntax = matches!(c, '{' | '}') || c == '#' && before == ' ';
        if is_syntax || c.is_control() || !inside.contains(&at) { '_' } else { c }
    };
    value.char_indices().zip(before).map(written).collect()
}

/// The line without blanks around it, and without a comment, which begins with the line or after a
/// blank.
fn without_comment(line: &str) -> &str {
    let begins = |(at, _): &(usize, &str)| {
        line.get(..*at).is_some_and(|before| before.is_empty() || before.ends_with([' ', '\t']))
    };
    let comment = line.match_indices('#').find(begins);
    comment.map_or(line, |(at, _)| line.get(..at).unwrap_or("")).trim()
}
