//! Reads the rules and invariants that the pages of the specification define. Each has an id, by
//! which code and tests cite it.

use super::{
    citations::{number, prefix_of, starts_with_id},
    marks::MARK,
};
use crate::tidy::Finding;
use std::collections::BTreeMap;

/// A rule or an invariant.
#[derive(Debug)]
pub(super) struct Rule {
    /// Its number, such as R-85, R-60r, G-12 or P4; the name of an invariant.
    pub id: String,
    pub title: String,
    /// The path of the page that defines it.
    pub file: String,
    /// The line on which it begins, from 1.
    pub line: usize,
    /// Whether that line contains [`MARK`], which says that the proof of safety depends on the
    /// rule.
    pub is_marked: bool,
}

/// All rules, by number.
#[derive(Debug, Default)]
pub(super) struct Rules(BTreeMap<(String, u32, String), Rule>);

impl Rules {
    /// Adds the rules of a page. Reports rules that are defined twice.
    pub(super) fn read(&mut self, file: &str, text: &str) -> Vec<Finding> {
        let mut twice = Vec::new();
        for (at, line) in text.lines().enumerate() {
            let Some((id, title)) = definition(line) else { continue };
            let key = key(id);
            if let Some(first) = self.0.get(&key) {
                let what = format!("rule {id} is in {}:{} already", first.file, first.line);
                twice.push(Finding { file: file.to_owned(), line: Some(at + 1), what });
                continue;
            }

            let rule = Rule {
                id: id.to_owned(),
                title: title.to_owned(),
                file: file.to_owned(),
                line: at + 1,
                is_marked: line.contains(MARK),
            };
            self.0.insert(key, rule);
        }
        twice
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.0.values()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn knows(&self, id: &str) -> bool {
        self.0.contains_key(&key(id))
    }

    /// The rules from one number to another, both included. Empty if either end is not a rule.
    pub(super) fn expand(&self, from: &str, to: &str) -> Vec<String> {
        if !self.knows(from)
            || !self.knows(to)
            || prefix_of(from) != prefix_of(to)
            || key(from) > key(to)
        {
            return Vec::new();
        }
        self.0.range(key(from)..=key(to)).map(|(_, rule)| rule.id.clone()).collect()
    }
}

/// Sorts R-9 before R-10, and keeps rules with the same prefix together.
fn key(id: &str) -> (String, u32, String) {
    (prefix_of(id).to_owned(), number(id), id.to_owned())
}

/// The number and the title of the rule that begins in this line. A rule begins in bold at the
/// start of a paragraph, a list item or a table row, or as a heading.
fn definition(line: &str) -> Option<(&str, &str)> {
    if let Some(heading) = line.strip_prefix('#') {
        let heading = heading.trim_start_matches('#').trim();
        return id_and_title(heading);
    }
    let item = line.trim_start_matches(['-', '|', ' ']);
    let bold = item.strip_prefix("**")?;
    id_and_title(bold.split("**").next()?)
}

fn id_and_title(text: &str) -> Option<(&str, &str)> {
    let id = starts_with_id(text)?;
    let title = text.get(id.len()..)?.trim_matches([' ', '.', ':', '*', '\u{2014}']);
    Some((id, title))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> Rules {
        let text = "**R-10 Beats.** All of it.\n\n- **R-11 Late.** So\nR-12 is no rule here.\n\
                    ### G-01 Groups\n| **P4** | x |\n**R-12r** one more\n";
        let mut rules = Rules::default();
        assert_eq!(rules.read("docs/spec/a.md", text), []);
        rules
    }

    #[test]
    fn rules_begin_in_bold_or_as_headings() {
        let found: Vec<_> = rules().iter().map(|r| (r.id.clone(), r.title.clone())).collect();
        let expected =
            [("G-01", "Groups"), ("P4", ""), ("R-10", "Beats"), ("R-11", "Late"), ("R-12r", "")];
        assert_eq!(found, expected.map(|(id, title)| (id.to_owned(), title.to_owned())));
    }

    #[test]
    fn a_range_contains_only_rules_with_the_same_prefix() {
        let mut rules = Rules::default();
        let text = "**P1 A.**\n**PT-02 B.**\n**P7 C.**\n**BR-03 D.**\n";
        assert_eq!(rules.read("docs/spec/a.md", text), []);
        assert_eq!(rules.expand("P1", "P7"), ["P1", "P7"]);
        assert!(rules.expand("BR-03", "P7").is_empty(), "not of one page");
    }

    #[test]
    fn invariants_are_rules_without_numbers() {
        let mut rules = Rules::default();
        assert_eq!(rules.read("ARCHITECTURE.md", "**INV-VIEWS.** One.\n**INV-STATE.** Two.\n"), []);
        assert_eq!(rules.expand("INV-VIEWS", "INV-VIEWS"), ["INV-VIEWS"]);
        assert!(rules.expand("INV-VIEW", "INV-VIEW").is_empty(), "no such invariant");
        assert!(rules.expand("INV-STATE", "INV-VIEWS").is_empty(), "names have no ranges");
    }

    #[test]
    fn second_definition_is_reported() {
        let twice = rules().read("docs/spec/b.md", "\n**R-11 Again.**\n");
        let problems: Vec<_> = twice.iter().map(ToString::to_string).collect();
        assert_eq!(problems, ["docs/spec/b.md:2: rule R-11 is in docs/spec/a.md:3 already"]);
    }

    #[test]
    fn ranges_are_expanded() {
        assert_eq!(rules().expand("R-10", "R-12r"), ["R-10", "R-11", "R-12r"]);
        assert_eq!(rules().expand("R-11", "R-11"), ["R-11"]);
        assert_eq!(rules().expand("R-10", "R-99"), [""; 0]);
        assert_eq!(rules().expand("R-12", "R-12"), [""; 0], "another rule than R-12r");
    }
}
