//! `cargo xtask spec` lists the code that implements each rule of the specification, and the tests
//! that check it.
//!
//! Each rule has an id such as R-85, and comments *cite* a rule by that id. Every rule must be
//! cited both by code and by a test, unless it has an exception. Every citation must name a rule
//! that exists. `cargo xtask tidy` enforces this.
//!
//! | module | contents |
//! |---|---|
//! | [`pages`] | the rules and invariants that the documents define |
//! | [`citations`] | the places where code and tests cite a rule |
//! | [`exceptions`] | rules that need no code or no test, with the reason |
//! | [`layout`] | compares `frames.md` with the encoder |
//! | [`marks`] | checks that exactly the rules that the proof of safety uses are marked as such |

mod citations;
mod exceptions;
mod layout;
mod marks;
mod pages;

use crate::{
    repository::{self, root},
    tidy::Finding,
};
use anyhow::{Context, Result};
use citations::{Citation, Role};
use exceptions::Exceptions;
use pages::{Rule, Rules};
use std::{collections::BTreeMap, fs, path::Path};

/// Where the rules are defined.
const PAGES: &str = "docs/spec/";

/// The page that defines the invariants.
const INVARIANTS: &str = "ARCHITECTURE.md";

/// The page that proves that two nodes never write to shared storage at once.
const PROOF: &str = "docs/safety.md";

/// The rules that need no code, or no test.
const EXCEPTIONS: &str = "docs/spec/exceptions.toml";

/// The directories whose files cite rules.
const CITING: &[&str] = &["crates/", "bins/", "testing/", "fuzz/"];

/// The page with the fields of frames, and the sources that write them.
const FRAMES: &str = "docs/spec/frames.md";
const ENCODER: &[&str] = &["crates/cman-wire/src/body.rs", "crates/cman-wire/src/values.rs"];

/// The arguments of `cargo xtask spec`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// List only this rule, or only rules with this prefix: R-85, G-, INV-
    rule: Option<String>,
}

/// The rules, and the places that cite them.
struct Survey {
    rules: Rules,
    exceptions: Exceptions,
    /// The citations of each rule, in the order of files.
    citations: BTreeMap<String, Vec<Citation>>,
    findings: Vec<Finding>,
}

/// Prints the rules with their citations, then the rules without any.
pub(crate) fn run(options: &Options) -> Result<()> {
    let survey = survey()?;
    let wanted = |id: &str| options.rule.as_ref().is_none_or(|begin| id.starts_with(begin));
    for rule in survey.rules.iter().filter(|rule| wanted(&rule.id)) {
        println!("{:7}{} ({}:{})", rule.id, rule.title, rule.file, rule.line);
        if rule.is_marked {
            println!("       {PROOF} rests on this rule");
        }
        let cited = survey.citations.get(&rule.id).map_or(&[][..], Vec::as_slice);
        for citation in cited {
            println!("       {citation}");
        }
        if let Some(reason) = survey.exceptions.reason(&rule.id) {
            println!("       exception: {reason}");
        }
    }

    if options.rule.is_none() {
        summarize(&survey);
    }
    for finding in &survey.findings {
        println!("{finding}");
    }
    anyhow::ensure!(survey.findings.is_empty(), "specification and code differ");
    Ok(())
}

/// Finds differences between specification and code, for `cargo xtask tidy`.
pub(crate) fn check() -> Result<Vec<Finding>> {
    survey().map(|survey| survey.findings)
}

fn summarize(survey: &Survey) {
    println!("\n{} rules, {} exceptions", survey.rules.len(), survey.exceptions.len());
    for (role, citing) in [(Role::Code, "no code cites"), (Role::Test, "no test cites")] {
        let ids: Vec<&str> = survey.lacking(role).map(|rule| rule.id.as_str()).collect();
        println!("{citing} {}: {}", ids.len(), ids.join(" "));
    }
}

impl Survey {
    /// Rules that have neither a citation in this role nor an exception.
    fn lacking(&self, role: Role) -> impl Iterator<Item = &Rule> {
        let cited = move |id: &str| {
            let citations = self.citations.get(id).map_or(&[][..], Vec::as_slice);
            citations.iter().any(|citation| citation.role == role)
        };
        let excused = move |id: &str| self.exceptions.excuses(id, role);
        self.rules.iter().filter(move |rule| !cited(&rule.id) && !excused(&rule.id))
    }

    /// Reports the rules that no code or no test cites.
    fn missing_citations(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (role, citing) in [(Role::Code, "code"), (Role::Test, "test")] {
            for rule in self.lacking(role) {
                let id = &rule.id;
                let what =
                    format!("no {citing} cites {id}: cite it, or give the reason in {EXCEPTIONS}");
                findings.push(Finding { file: rule.file.clone(), line: Some(rule.line), what });
            }
        }
        findings
    }
}

/// Reads all rules and citations of the repository, and runs all checks on them.
fn survey() -> Result<Survey> {
    let mut rules = Rules::default();
    let mut findings = Vec::new();
    let files = repository::files()?;
    let names: Vec<String> = files.iter().map(|file| file.to_string_lossy().into_owned()).collect();

    for name in names.iter().filter(|name| is_page(name)) {
        findings.extend(rules.read(name, &read(name)?));
    }
    let exceptions = read_exceptions(&rules, &mut findings)?;

    let mut citations = BTreeMap::<String, Vec<Citation>>::new();
    for name in names.iter().filter(|name| is_code_or_test(name)) {
        for citation in citations::find(name, &read(name)?) {
            let known = rules.expand(&citation.from, &citation.to);
            if known.is_empty() {
                findings.push(unknown(&citation));
            }
            for id in known {
                citations.entry(id).or_default().push(citation.clone());
            }
        }
    }
    findings.extend(unknown_in_documents(&names, &rules)?);

    findings.extend(marks::check(&rules, PROOF, &read(PROOF)?));
    let page = read(FRAMES)?;
    for source in ENCODER {
        findings.extend(layout::check(source, &read(source)?, FRAMES, &page));
    }

    let mut survey = Survey { rules, exceptions, citations, findings };
    let missing_citations = survey.missing_citations();
    survey.findings.extend(missing_citations);
    Ok(survey)
}

/// Reads the exceptions, and reports those that are malformed or name an unknown rule.
fn read_exceptions(rules: &Rules, findings: &mut Vec<Finding>) -> Result<Exceptions> {
    let (exceptions, wrong) = Exceptions::read(EXCEPTIONS, &read(EXCEPTIONS)?);
    findings.extend(wrong);
    for (id, line) in exceptions.lines() {
        if !rules.knows(id) {
            let what = format!("neither {PAGES} nor {INVARIANTS} defines {id}");
            findings.push(Finding { file: EXCEPTIONS.to_owned(), line: Some(line), what });
        }
    }
    Ok(exceptions)
}

/// Reports citations of unknown rules in Markdown files. Valid citations there count neither as
/// code nor as tests.
fn unknown_in_documents(names: &[String], rules: &Rules) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for name in names.iter().filter(|name| has_extension(name, "md")) {
        let cited = citations::find(name, &read(name)?);
        let dead = cited.into_iter().filter(|c| rules.expand(&c.from, &c.to).is_empty());
        findings.extend(dead.map(|citation| unknown(&citation)));
    }
    Ok(findings)
}

fn unknown(citation: &Citation) -> Finding {
    Finding {
        file: citation.file.clone(),
        line: Some(citation.line),
        what: format!("neither {PAGES} nor {INVARIANTS} defines {}", citation.from),
    }
}

fn is_page(name: &str) -> bool {
    name == INVARIANTS || (name.starts_with(PAGES) && has_extension(name, "md"))
}

fn is_code_or_test(name: &str) -> bool {
    let source = ["rs", "patch", "txt", "scn"].iter().any(|wanted| has_extension(name, wanted));
    source && CITING.iter().any(|directory| name.starts_with(directory))
}

fn has_extension(name: &str, extension: &str) -> bool {
    Path::new(name).extension().is_some_and(|found| found == extension)
}

fn read(name: &str) -> Result<String> {
    fs::read_to_string(root().join(name)).with_context(|| format!("cannot read {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings about one rule with these citations and exceptions.
    fn findings_of(source: &str, exceptions: &str) -> Vec<String> {
        let mut survey = Survey {
            rules: Rules::default(),
            exceptions: Exceptions::read(EXCEPTIONS, exceptions).0,
            citations: BTreeMap::new(),
            findings: Vec::new(),
        };
        survey.rules.read("docs/spec/a.md", "**R-10 Beats.** All of it.\n");
        for citation in citations::find("crates/a/src/b.rs", source) {
            survey.citations.entry(citation.from.clone()).or_default().push(citation);
        }
        survey.missing_citations().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn rule_without_citation_is_reported() {
        let missing = |citing: &str| {
            let what = format!("no {citing} cites R-10: cite it, or give the reason in ");
            format!("docs/spec/a.md:1: {what}{EXCEPTIONS}")
        };
        let untested = "[R-10]\nlacks = \"test\"\nreason = \"seen by eye\"\n";
        assert_eq!(findings_of("", ""), [missing("code"), missing("test")]);
        assert_eq!(findings_of("// R-10\n", ""), [missing("test")]);
        assert_eq!(findings_of("", untested), [missing("code")]);
        assert_eq!(findings_of("// R-10\n", untested), [""; 0]);
        assert_eq!(findings_of("// R-10\nmod tests {\n    // R-10\n}\n", ""), [""; 0]);
    }
}
