//! Keeps the specification consistent with the proof of safety. The proof has a table of the rules
//! on which it depends, and the specification shows a *mark* at each of these rules.
//!
//! The mark warns whoever edits a rule that the proof has to change too. It is useful only as long
//! as exactly the rules in the proof's table have it.

use super::{citations::starts_with_id, pages::Rules};
use crate::tidy::Finding;

/// What follows the bold title of a rule on which the proof rests.
pub(super) const MARK: &str = "[(safety)](../safety.md)";

/// The heading of the table. Each of its rows begins with a link to one rule.
const HEADING: &str = "## The rules on which the proof rests";

/// Reports each rule that is marked but not in the table of `proof`, and the reverse.
pub(super) fn check(rules: &Rules, file: &str, proof: &str) -> Vec<Finding> {
    let listed = listed_rules(proof);
    if listed.is_empty() {
        let what = format!("expected a table of rules below the heading \"{HEADING}\"");
        return vec![Finding { file: file.to_owned(), line: None, what }];
    }

    let mut findings = Vec::new();
    for rule in rules.iter() {
        let id = rule.id.as_str();
        let what = match (rule.is_marked, listed.contains(&id)) {
            (true, false) => format!("{id} is marked, but the table in {file} does not list it"),
            (false, true) => format!("{file} rests on {id}: put {MARK} after its bold title"),
            _ => continue,
        };
        findings.push(Finding { file: rule.file.clone(), line: Some(rule.line), what });
    }
    findings
}

fn listed_rules(proof: &str) -> Vec<&str> {
    let below_heading = proof.lines().skip_while(|line| *line != HEADING).skip(1);
    let section = below_heading.take_while(|line| !line.starts_with('#'));
    section.filter_map(|row| starts_with_id(row.strip_prefix("| [")?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings if R-10 is marked, R-11 is not, and the table has rows for these rules.
    fn findings_with_table(ids: &[&str]) -> Vec<String> {
        let mut rules = Rules::default();
        rules.read("a.md", &format!("**R-10 Beats.** {MARK} Often.\n**R-11 Late.** Seldom.\n"));

        let mut proof = format!("{HEADING}\n\n| rule | step |\n|---|---|\n");
        for id in ids {
            proof += &format!("| [{id}](a.md) | 1 |\n");
        }
        proof += "\n## Another table\n\n| [R-11](a.md) | 2 |\n";
        check(&rules, "proof.md", &proof).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn table_with_exactly_the_marked_rules_is_accepted() {
        assert_eq!(findings_with_table(&["R-10"]), [""; 0]);
    }

    #[test]
    fn differences_in_both_directions_are_reported() {
        let expected = [
            "a.md:1: R-10 is marked, but the table in proof.md does not list it".to_owned(),
            format!("a.md:2: proof.md rests on R-11: put {MARK} after its bold title"),
        ];
        assert_eq!(findings_with_table(&["R-11"]), expected);
    }

    #[test]
    fn missing_table_is_reported() {
        let findings = findings_with_table(&[]);
        assert!(findings[0].contains("expected a table of rules"), "{findings:?}");
    }
}
