//! Finds the places where a file *cites* a rule of the specification, by mentioning its id.
//!
//! An id is a prefix and a number, as in `R-85`, `G-04` or `P4`, or the name of an invariant, as in
//! `INV-QUORUM`. `R-10 to R-13` cites a range. *Mutants* cite rules too: they are patches that
//! break a rule on purpose, to prove that a scenario of the simulator detects the fault.

use std::fmt;

/// Whether the citing place implements the rule or tests it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Code,
    Test,
}

/// A place that cites a rule, or a range of rules.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Citation {
    /// The first rule.
    pub from: String,
    /// The last rule of a range. For a single rule, it equals `from`.
    pub to: String,
    pub role: Role,
    /// The file, relative to the root of the repository.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// For a mutant, the scenarios that detect it.
    note: String,
}

impl fmt::Display for Citation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.role == Role::Code { "code" } else { "test" };
        write!(f, "{role} {}:{}{}", self.file, self.line, self.note)
    }
}

/// A test can list the rules that it does *not* cover, from this line up to `];`. The ids in that
/// list are not citations.
const UNCOVERED_LIST: &str = "const EXCEPTIONS: [";

/// All citations of a file.
pub(super) fn find(file: &str, text: &str) -> Vec<Citation> {
    let is_mutant = file.ends_with(".patch");
    let tests_from = text.lines().position(|line| line == "mod tests {").unwrap_or(usize::MAX);
    let note = if is_mutant { scenarios(text) } else { String::new() };

    let mut citations = Vec::new();
    let mut in_uncovered_list = false;
    for (at, line) in text.lines().enumerate() {
        in_uncovered_list = line.starts_with(UNCOVERED_LIST) || (in_uncovered_list && line != "];");
        // Below its header, a mutant contains lines of other files.
        if in_uncovered_list || (is_mutant && !line.starts_with("# ")) {
            continue;
        }
        let role = if at > tests_from || is_test(file) { Role::Test } else { Role::Code };
        for (from, to) in in_line(line) {
            citations.push(Citation {
                from,
                to,
                role,
                file: file.to_owned(),
                line: at + 1,
                note: note.clone(),
            });
        }
    }
    citations
}

fn is_test(file: &str) -> bool {
    file.starts_with("testing/") || file.contains("/tests/") || file.ends_with("/tests.rs")
}

/// The scenarios that detect a mutant.
fn scenarios(patch: &str) -> String {
    let named = patch.lines().find_map(|line| line.strip_prefix("# scenario: "));
    named.map_or_else(String::new, |names| format!(" (scenario {names})"))
}

/// The rules that a line cites, each as a range. A single rule is a range to itself.
fn in_line(line: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut rest = line;
    let mut before = None;
    while let Some(first) = rest.chars().next() {
        let inside_word = before.is_some_and(|c: char| c.is_alphanumeric() || c == '-' || c == '_');
        let id = if inside_word { None } else { starts_with_id(rest) };
        // P1 to P7 are so short that code can contain them as identifiers.
        let id = id.filter(|id| prefix_of(id) != "P" || is_prose(line, rest));
        let Some(id) = id else {
            before = Some(first);
            rest = rest.get(first.len_utf8()..).unwrap_or_default();
            continue;
        };

        rest = rest.get(id.len()..).unwrap_or_default();
        before = id.chars().last();
        let last = rest.strip_prefix(" to ").and_then(starts_with_id).unwrap_or(id);
        found.push((id.to_owned(), last.to_owned()));
    }
    found
}

/// Whether `rest`, the end of `line`, may be prose. It counts as code only if a `//` comment
/// follows it on the line.
fn is_prose(line: &str, rest: &str) -> bool {
    let before = line.len() - rest.len();
    line.starts_with("# ") || line.find("//").is_none_or(|comment| comment < before)
}

/// The prefixes of rule numbers. Each belongs to one subject, such as `R-` to the core protocol.
const PREFIXES: [&str; 18] = [
    "R-", "G-", "KP-", "PT-", "BR-", "FR-", "LK-", "CF-", "CL-", "AN-", "MT-", "AL-", "OU-", "W-",
    "DW-", "DR-", "PG-", "P",
];

/// The invariants of ARCHITECTURE.md have names instead of numbers.
const INVARIANT: &str = "INV-";

/// Returns the id with which the text begins, if any.
pub(super) fn starts_with_id(text: &str) -> Option<&str> {
    if let Some(name) = text.strip_prefix(INVARIANT) {
        // Lower case and digits count too, so that a misspelt name is found instead of skipped.
        let end = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        let name = name.get(..end.unwrap_or(name.len()))?.trim_end_matches('-');
        return if name.is_empty() { None } else { text.get(..INVARIANT.len() + name.len()) };
    }

    let prefix = PREFIXES.into_iter().find(|prefix| text.starts_with(prefix))?;
    let after_prefix = text.strip_prefix(prefix)?;
    let mut rest = after_prefix.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = after_prefix.len() - rest.len();
    let allowed_digits = if prefix == "P" { 1..=1 } else { 2..=3 };
    if !allowed_digits.contains(&digits) {
        return None;
    }

    // A rule of the core protocol may have one letter after its number, as in R-60r.
    if prefix == "R-" {
        rest = rest.strip_prefix(|c: char| c.is_ascii_lowercase()).unwrap_or(rest);
    }
    let word_continues = rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    if word_continues { None } else { text.strip_suffix(rest) }
}

/// The prefix of a rule number. An invariant has no number; its prefix is its whole name.
pub(super) fn prefix_of(id: &str) -> &str {
    if id.starts_with(INVARIANT) {
        return id;
    }
    id.trim_end_matches(|c: char| c.is_ascii_digit() || c.is_ascii_lowercase())
}

/// The digits of a rule's number.
pub(super) fn number(id: &str) -> u32 {
    let digits: String = id.chars().filter(char::is_ascii_digit).collect();
    digits.parse().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(line: &str) -> Vec<String> {
        let name = |(from, to): (String, String)| if from == to { from } else { from + ".." + &to };
        in_line(line).into_iter().map(name).collect()
    }

    #[test]
    fn only_complete_words_count_as_ids() {
        assert_eq!(
            ids("/// (R-10 to R-13, R-90; G-04). R-60r."),
            ["R-10..R-13", "R-13", "R-90", "G-04", "R-60r"]
        );
        assert_eq!(
            ids("PT-01, \"BR-02 to BR-10\", FR-03"),
            ["PT-01", "BR-02..BR-10", "BR-10", "FR-03"]
        );
        assert_eq!(ids("UR-10 XBR-10 R-1 R-1000 R-10xy R-10_a G-1x R-"), [""; 0]);
    }

    #[test]
    fn invariants_have_names() {
        assert_eq!(
            ids("INV-QUORUM, (INV-MINORITY-FIRST). INV-quorum- INV- XINV-A"),
            ["INV-QUORUM", "INV-MINORITY-FIRST", "INV-quorum"]
        );
    }

    #[test]
    fn short_ids_count_only_in_prose() {
        assert_eq!(ids("let P4 = 1; // P2, not P12"), ["P2"]);
        assert_eq!(ids("# rule: P3 R-41m"), ["P3", "R-41m"]);
    }

    #[test]
    fn tests_and_code_are_distinguished() {
        let roles = |file: &str, text: &str| {
            find(file, text).into_iter().map(|citation| citation.role).collect::<Vec<_>>()
        };
        let text = "// R-10\nmod tests {\n    // R-10\n}\n";
        assert_eq!(roles("crates/a/src/b.rs", text), [Role::Code, Role::Test]);
        assert_eq!(roles("crates/a/tests/b.rs", "// R-10"), [Role::Test]);
        assert_eq!(roles("testing/cman-sim/src/b.rs", "// R-10"), [Role::Test]);
    }

    #[test]
    fn a_list_of_uncovered_rules_cites_nothing() {
        let list = "const EXCEPTIONS: [(&str, &str); 1] = [\n    (\"R-11\", \"why\"),\n];\n";
        let text = format!("// R-10\n{list}// R-12\n");
        let found = find("testing/cman-sim/src/b.rs", &text);
        let ids: Vec<_> = found.iter().map(|citation| citation.from.as_str()).collect();
        assert_eq!(ids, ["R-10", "R-12"]);
    }

    #[test]
    fn only_the_header_of_a_mutant_cites_rules() {
        let patch = "# rule: R-76\n# scenario: twins\nText.\n\n+    // R-99\n";
        let found = find("testing/mutants/a.patch", patch);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].to_string(), "test testing/mutants/a.patch:1 (scenario twins)");
    }
}
