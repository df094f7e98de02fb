//! Reads and writes the syntax of `corosync.conf`, which consists of `key: value` lines in nested
//! sections such as `totem { ... }`.
//!
//! A section is represented as an [`Element`], whose attributes are the settings and whose children
//! are the subsections. The file itself is a section without a name.

use super::NotConverted;
use crate::{element::Element, error::EditError};
use cman_config::{EditableFile, shown};
use std::fmt::Write;

/// How deeply sections may be nested.
const DEPTH_MAX: usize = 16;

impl Element {
    /// Combines all subsections with this name into one, as corosync does when it reads a file.
    pub(super) fn merged(&self, name: &str) -> Self {
        self.all(name).fold(Self::new(name), |mut merged, section| {
            merged.attributes.extend(section.attributes.iter().cloned());
            merged.children.extend(section.children.iter().cloned());
            merged
        })
    }

    /// The subsections with this name.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |section| section.name == name)
    }

    /// Parses a `corosync.conf`.
    pub(super) fn parse(file: &EditableFile) -> Result<Self, EditError> {
        // A line may end with LF, CRLF or CR.
        let lines =
            file.text().split('\n').flat_map(|line| line.trim_end_matches('\r').split('\r'));
        // The stack of sections that have begun and not yet ended. The file itself is at the
        // bottom.
        let mut open = vec![Self::default()];
        let mut last_number = 0;

        for (line, number) in lines.zip(1_usize..) {
            last_number = number;
            let line = without_comment(line);
            if line.is_empty() {
                continue;
            }
            let error = |problem: String| {
                let file = file.name().to_owned();
                EditError::Corosync { file, line: number, problem }
            };

            if let Some(name) = line.strip_suffix('{') {
                if open.len() > DEPTH_MAX {
                    return Err(error("too many sections within each other".to_owned()));
                }
                open.push(Self::new(name.trim()));
            } else if line == "}" {
                let section = open.pop().unwrap_or_default();
                let outer = open.last_mut().ok_or_else(|| {
                    error("`}` without a section that it could end; remove it".to_owned())
                })?;
                outer.children.push(section);
            } else if line.split([':', '#']).next().is_some_and(|key| key.contains('{')) {
                return Err(error(format!("`{}`, expected a new line after `{{`", shown(line))));
            } else if let Some((key, value)) = line.split_once(':')
                && let Some(section) = open.last_mut()
            {
                section.attributes.push((key.trim().to_owned(), value.trim().to_owned()));
            } else {
                let found = shown(line);
                return Err(error(format!(
                    "`{found}`, expected `SECTION {{`, `KEY: VALUE` or `}}`, as in corosync.conf"
                )));
            }
        }

        let innermost = open.pop().unwrap_or_default();
        if !open.is_empty() {
            let problem =
                format!("the section `{}` does not end; add `}}`", shown(&innermost.name));
            return Err(EditError::Corosync {
                file: file.name().to_owned(),
                line: last_number,
                problem,
            });
        }
        Ok(innermost)
    }

    /// `corosync.conf` has no quoting, so some characters cannot appear in a value. This replaces
    /// them in the whole section, and reports each changed value in `not_converted`. `path` is the
    /// prefix for the keys in that report, such as `totem.`.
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

    /// The content of this section in the syntax of `corosync.conf`, without its own name and
    /// braces.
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

/// Replaces with `_` each character that would not be read back: braces, control characters,
/// leading and trailing whitespace, and a `#` that would begin a comment.
fn writable(value: &str) -> String {
    let trimmed_start = value.len() - value.trim_start().len();
    let trimmed_range = trimmed_start..value.trim_end().len();

    let mut written = String::new();
    // In the file, a space precedes the value.
    let mut previous = ' ';
    for (offset, c) in value.char_indices() {
        let is_syntax = matches!(c, '{' | '}') || (c == '#' && previous == ' ');
        let is_unreadable = is_syntax || c.is_control() || !trimmed_range.contains(&offset);
        written.push(if is_unreadable { '_' } else { c });
        previous = c;
    }
    written
}

/// Strips the comment and the surrounding whitespace from a line. A `#` begins a comment only at
/// the start of the line, or after a space or tab.
fn without_comment(line: &str) -> &str {
    for (offset, _) in line.match_indices('#') {
        let before = line.get(..offset).unwrap_or("");
        if before.is_empty() || before.ends_with([' ', '\t']) {
            return before.trim();
        }
    }
    line.trim()
}
