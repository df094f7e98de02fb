//! Citations of rules (`R-85`, `R-10 to R-13`, `G-04`, `PT-02`, `P4`) and of invariants
//! (`INV-QUORUM`).

use std::fmt;

/// Whether the citing place obeys the rule or tests it.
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
    /// The last one; the same unless it is a range.
    pub to: String,
    /// Whether it is code or a test.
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

/// Begins a list, up to its `];`, of rules that a test does *not* cover.
const NOT_SHOWN: &str = "const EXCEPTIONS: [";

/// All citations of a file.
pub(super) fn find(file: &str, text: &str) -> Vec<Citation> {
    let mutant = file.ends_with(".patch");
    let tests_from = text.lines().position(|line| line == "mod tests {").unwrap_or(usize::MAX);
    let note = if mutant { scenarios(text) } else { String::new() };
    let mut citations = Vec::new();
    let mut not_shown = false;
    for (at, line) in text.lines().enumerate() {
        not_shown = line.starts_with(NOT_SHOWN) || (not_shown && line != "];");
        // Below its header, a mutant contains lines of other files.
        if not_shown || (mutant && !line.starts_with("# ")) {
            continue;
        }
        let role = if at > tests_from || is_test(file) { Role::Test } else { Role::Code };
        for (from, to) in in_line(line) {
            let (file, note) = (file.to_owned(), note.clone());
            citations.push(Citation { from, to, role, file, line: at + 1, note });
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
        let id = id.filter(|id| head(id) != "P" || is_prose(line, rest));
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

/// Whether the rest of a line is part of a comment or a document.
fn is_prose(line: &str, rest: &str) -> bool {
    let before = line.len() - rest.len();
    line.starts_with("# ") || line.find("//").is_none_or(|comment| comment < before)
}

/// The prefixes of rule numbers: core protocol, groups, ports, barriers, fencing record,
/// configuration, old library, witness, promises of the ordered stream.
const HEADS: [&str; 17] = [
    "R-", "G-", "KP-", "PT-", "BR-", "FR-", "LK-", "CF-", "CL-", "AN-", "MT-", "AL-", "OU-", "W-",
    "DW-", "DR-", "P",
];

/// The invariants of ARCHITECTURE.md have names instead of numbers.
const INVARIANT: &str = "INV-";

/// The number of a rule, or the name of an invariant, with which the text begins.
pub(super) fn starts_with_id(text: &str) -> Option<&str> {
    if let Some(name) = text.strip_prefix(INVARIANT) {
        // Lower case and digits count too, so that a misspelt name is found instead of skipped.
        let end = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        let name = name.get(..end.unwrap_or(name.len()))?.trim_end_matches('-');
        return text.get(..INVARIANT.len() + name.len()).filter(|_| !name.is_empty());
    }
    let head = HEADS.into_iter().find(|head| text.starts_with(head))?;
    let body = text.get(head.len()..)?;
    let digits = body.find(|c: char| !c.is_ascii_digit()).unwrap_or(body.len());
    let allowed = if head == "P" { 1..=1 } else { 2..=3 };
    if !allowed.contains(&digits) {
        return None;
    }
    let mut after = body.get(digits..)?.chars();
    let letter = after.next().filter(|c| c.is_ascii_lowercase() && head == "R-");
    let next = if letter.is_some() { after.next() } else { body.get(digits..)?.chars().next() };
    if next.is_some_and(|c| c.is_alphanumeric() || c == '_') {
        return None;
    }
    text.get(..head.len() + digits + usize::from(letter.is_some()))
}

/// The prefix of a rule number. An invariant has no number; its prefix is its whole name.
pub(super) fn head(id: &str) -> &str {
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
    fn rules_are_words() {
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
    fn promises_are_named_in_prose_only() {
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
    fn a_list_of_exceptions_shows_nothing() {
        let list = "const EXCEPTIONS: [(&str, &str); 1] = [\n    (\"R-11\", \"why\"),\n];\n";
        let text = format!("// R-10\n{list}// R-12\n");
        let found = find("testing/cman-sim/src/b.rs", &text);
        let ids: Vec<_> = found.iter().map(|citation| citation.from.as_str()).collect();
        assert_eq!(ids, ["R-10", "R-12"]);
    }

    #[test]
    fn of_a_mutant_only_the_heading_counts() {
        let patch = "# rule: R-76\n# scenario: twins\nText.\n\n+    // R-99\n";
        let found = find("testing/mutants/a.patch", patch);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].to_string(), "test testing/mutants/a.patch:1 (scenario twins)");
    }
}
