//! Checks Rust source files for long lines and leftover markers, and checks the top of each crate's
//! root file.
//!
//! The *logic crates* contain the protocols, and must behave the same in every run. So their code
//! is also searched for uses of clocks, hash order and I/O.

use super::{Finding, LOGIC};

const COLUMNS_MAX: usize = 100;

/// Words that a logic crate must not contain, each with the advice that is printed.
const LOGIC_WORDS: &[(&str, &str)] = &[
    ("HashMap", "its order differs from run to run: use BTreeMap"),
    ("HashSet", "its order differs from run to run: use BTreeSet"),
    ("SystemTime", "logic reads no clock: take the time as an argument"),
    ("std::time::Instant", "logic reads no clock: use cman_types::Instant"),
    ("std::thread", "logic has no threads"),
    ("std::fs", "logic has no files: return an output for the shell"),
    ("std::env", "logic has no environment: take what it needs as an argument"),
    ("UdpSocket", "logic has no sockets: return an output for the shell"),
];

/// The directories with unsafe code: calls of the kernel, and functions that C calls.
const UNSAFE: &[&str] = &["crates/cman-io/", "capi/"];

/// Words that no file may contain. They are assembled here, so that this file does not contain
/// them.
const LEFTOVERS: &[&str] = &[concat!("TO", "DO"), concat!("FIX", "ME"), concat!("XX", "X")];

/// Checks one source file.
pub(crate) fn check(file: &str, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut report = |line: Option<usize>, what: String| {
        findings.push(Finding { file: file.to_owned(), line, what });
    };
    let lines: Vec<_> = text.lines().collect();
    let tests_begin = lines.iter().position(|line| *line == "mod tests {").unwrap_or(lines.len());

    if let Some(what) = crate_root_problem(file, &lines) {
        report(Some(1), what);
    }
    for (at, line) in lines.iter().enumerate() {
        let mut problems = line_problems(line);
        // The tests at the end of a file may do I/O.
        if is_logic(file) && at < tests_begin {
            problems.extend(logic_problems(line));
        }
        for what in problems {
            report(Some(at + 1), what);
        }
    }
    findings
}

/// The root file of a crate must describe its purpose, and must forbid unsafe code unless the crate
/// needs it.
fn crate_root_problem(file: &str, lines: &[&str]) -> Option<String> {
    let is_root = file.ends_with("src/lib.rs") || file.ends_with("src/main.rs");
    if !is_root {
        return None;
    }
    if !lines.first().is_some_and(|line| line.starts_with("//! ")) {
        return Some("a crate begins with `//!` and what it is for".to_owned());
    }
    let forbids = lines.contains(&"#![forbid(unsafe_code)]");
    let may_be_unsafe = UNSAFE.iter().any(|directory| file.starts_with(directory));
    if !forbids && !may_be_unsafe {
        return Some("a crate says `#![forbid(unsafe_code)]`; see ARCHITECTURE.md".to_owned());
    }
    None
}

/// Problems of a single line.
fn line_problems(line: &str) -> Vec<String> {
    let mut problems = Vec::new();
    let columns = line.chars().count();
    // The row of a table cannot be broken.
    let is_table_row = line.trim_start().starts_with("//! |");
    if columns > COLUMNS_MAX && !is_table_row {
        problems.push(format!("{columns} columns; {COLUMNS_MAX} are the limit"));
    }
    for word in LEFTOVERS {
        if line.contains(word) {
            problems.push(format!("{word} is left over: do it, or open an issue"));
        }
    }
    problems
}

fn is_logic(file: &str) -> bool {
    let in_test_directory =
        ["/tests/", "/examples/"].iter().any(|directory| file.contains(directory));
    let is_test = in_test_directory || file.ends_with("/tests.rs");
    let package = file.strip_prefix("crates/").and_then(|file| file.split('/').next());
    !is_test && package.is_some_and(|package| LOGIC.contains(&package))
}

/// Problems of a line in a logic crate.
fn logic_problems(line: &str) -> Vec<String> {
    let code = line.split("//").next().unwrap_or_default();
    // In `use std::time::{Duration, Instant}`, the banned path does not appear in one piece.
    let imports_clock = code.contains("std::time::{") && code.contains("Instant");
    let code = if imports_clock { "std::time::Instant" } else { code };
    let banned = LOGIC_WORDS.iter().filter(|(word, _)| code.contains(word));
    banned.map(|(word, instead)| format!("{word}: {instead}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAEMON_FILE: &str = "bins/cmand/src/daemon.rs";
    const LOGIC_FILE: &str = "crates/cman-proto/src/engine.rs";

    fn messages(file: &str, text: &str) -> Vec<String> {
        check(file, text).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn clean_code_is_clean() {
        assert_eq!(messages(LOGIC_FILE, "fn a() {\n    b();\n}\n"), [""; 0]);
    }

    #[test]
    fn logic_reads_no_clock_and_others_may() {
        for line in ["use std::time::Instant;", "use std::time::{Duration, Instant};"] {
            assert_eq!(messages(LOGIC_FILE, line).len(), 1, "{line}");
            assert_eq!(messages(DAEMON_FILE, line).len(), 0, "{line}");
        }
    }

    #[test]
    fn banned_words_count_only_outside_of_comments_tests_and_examples() {
        assert_eq!(messages(LOGIC_FILE, "// unlike a HashMap").len(), 0);
        assert_eq!(messages(LOGIC_FILE, "let m = HashMap::new();").len(), 1);
        let test = "#[cfg(test)]\nmod tests {\n    let m = HashMap::new();\n}\n";
        assert_eq!(messages(LOGIC_FILE, test).len(), 0);
        assert_eq!(messages("crates/cman-wire/src/tests/golden.rs", "std::fs::read()").len(), 0);
        assert_eq!(messages("crates/cman-order/examples/rate.rs", "std::fs::read()").len(), 0);
    }

    #[test]
    fn no_logic_crate_may_read_files() {
        for package in LOGIC {
            let file = format!("crates/{package}/src/state.rs");
            assert_eq!(messages(&file, "std::fs::read()").len(), 1, "{file}");
        }
    }

    #[test]
    fn crates_begin_with_their_purpose() {
        let good = "//! Purpose.\n#![forbid(unsafe_code)]\n";
        assert_eq!(messages("crates/a/src/lib.rs", good).len(), 0);
        assert_eq!(messages("crates/a/src/lib.rs", "//! Purpose.\n").len(), 1);
        assert_eq!(messages("crates/cman-io/src/lib.rs", "//! Purpose.\n").len(), 0);
        assert_eq!(messages("capi/a/src/lib.rs", "//! Purpose.\n").len(), 0);
        assert_eq!(messages("crates/a/src/main.rs", "fn main() {}\n").len(), 1);
    }

    #[test]
    fn leftovers_and_long_lines_are_found() {
        assert_eq!(messages(DAEMON_FILE, &format!("// {} later", LEFTOVERS[0])).len(), 1);
        assert_eq!(messages(DAEMON_FILE, &"é".repeat(100)).len(), 0);
        assert_eq!(messages(DAEMON_FILE, &"é".repeat(101)).len(), 1);
        assert_eq!(messages(DAEMON_FILE, &format!("//! | {} |", "a".repeat(100))).len(), 0);
    }
}
