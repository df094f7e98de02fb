//! Reads the exceptions from the requirement that both code and a test cite each rule of the
//! specification. An exception looks like this:
//!
//! ```toml
//! [R-80m]
//! lacks = "code and test"
//! reason = "not built: ..."
//! ```
//!
//! The parser accepts only this much of TOML, with comments on lines of their own.

use super::citations::Role;
use crate::tidy::Finding;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
struct Exception {
    line: usize,
    /// What need not cite the rule: "code", "test" or "code and test".
    lacks: String,
    reason: String,
}

/// All exceptions, by the id of their rule.
#[derive(Debug, Default)]
pub(super) struct Exceptions(BTreeMap<String, Exception>);

impl Exceptions {
    /// Reads the file. Reports lines that are not supported, and incomplete exceptions.
    pub(super) fn read(file: &str, text: &str) -> (Self, Vec<Finding>) {
        let mut all = BTreeMap::<String, Exception>::new();
        let mut findings = Vec::new();
        let mut report = |line: usize, what: &str| {
            findings.push(Finding {
                file: file.to_owned(),
                line: Some(line),
                what: what.to_owned(),
            });
        };

        let mut current_rule = None;
        for (at, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if let Some(id) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
                let fresh = Exception { line: at + 1, ..Exception::default() };
                if all.insert(id.to_owned(), fresh).is_some() {
                    report(at + 1, "this rule has an exception already");
                }
                current_rule = Some(id.to_owned());
                continue;
            }
            let exception = current_rule.as_ref().and_then(|id| all.get_mut(id));
            match (exception, key_and_value(line)) {
                (Some(exception), Some(("lacks", value))) => value.clone_into(&mut exception.lacks),
                (Some(exception), Some(("reason", value))) => {
                    value.clone_into(&mut exception.reason);
                }
                _ => report(at + 1, "write [RULE], lacks = \"...\" or reason = \"...\""),
            }
        }

        for exception in all.values() {
            if !["code", "test", "code and test"].contains(&exception.lacks.as_str()) {
                report(exception.line, "`lacks` is \"code\", \"test\" or \"code and test\"");
            }
            if exception.reason.is_empty() {
                report(exception.line, "an exception has a `reason`");
            }
        }
        (Self(all), findings)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The rules with exceptions, each with its line.
    pub(super) fn lines(&self) -> impl Iterator<Item = (&str, usize)> {
        self.0.iter().map(|(id, exception)| (id.as_str(), exception.line))
    }

    /// The reason for the exception of this rule.
    pub(super) fn reason(&self, id: &str) -> Option<&str> {
        self.0.get(id).map(|exception| exception.reason.as_str())
    }

    /// Whether this rule needs no citation in this role.
    pub(super) fn excuses(&self, id: &str, role: Role) -> bool {
        let what = if role == Role::Code { "code" } else { "test" };
        self.0.get(id).is_some_and(|exception| exception.lacks.contains(what))
    }
}

/// Parses `key = "value"`.
fn key_and_value(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once('=')?;
    let value = value.trim().strip_prefix('"')?.strip_suffix('"')?;
    Some((key.trim(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_are_read() {
        let text = "# Why.\n[R-80m]\nlacks = \"code and test\"\nreason = \"not built\"\n\
                    [R-33]\nlacks = \"code\"\nreason = \"follows\"\n";
        let (exceptions, findings) = Exceptions::read("e.toml", text);
        assert_eq!(findings, []);
        assert!(exceptions.excuses("R-80m", Role::Code) && exceptions.excuses("R-80m", Role::Test));
        assert!(exceptions.excuses("R-33", Role::Code) && !exceptions.excuses("R-33", Role::Test));
        assert_eq!(exceptions.reason("R-33"), Some("follows"));
    }

    #[test]
    fn unsupported_lines_are_reported() {
        let text = "reason = \"too early\"\n[R-1]\nlacks = \"nothing\"\n[R-1]\n";
        let (_, findings) = Exceptions::read("e.toml", text);
        let lines: Vec<_> = findings.iter().map(ToString::to_string).collect();
        assert_eq!(lines.len(), 4, "{lines:?}");
        assert!(lines[1].contains("already"), "{lines:?}");
    }
}
