//! Checks that the text scenarios and the specification refer to each other correctly.
//!
//! A text scenario is a file in `testing/cman-sim/scenarios`. Its head lists the numbered rules of
//! `docs/spec` that it demonstrates. Each rule about view changes and recovery must have one.

use super::*;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Path and text of each scenario, by name.
fn files() -> Vec<(PathBuf, String)> {
    let directory = root().join("testing/cman-sim/scenarios");
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let is_text = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "txt");
    let mut paths: Vec<_> = entries.filter(is_text).collect();
    paths.sort();
    paths.into_iter().map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// Sections of the specification whose rules must each have a scenario.
const COVERED_SECTIONS: [(&str, &[&str]); 3] = [
    (
        "view-change.md",
        &[
            "## 1. Proposing and answering",
            "## 2. Recovering and installing",
            "## 3. When a view or a ballot fails",
            "## 5. Leaving",
        ],
    ),
    (
        "admission.md",
        &[
            "## 1. Hellos and probes",
            "## 2. Without a view",
            "## 3. Joining and merging",
            "## 4. Giving up a view",
            "## 5. Protection on merge",
        ],
    ),
    ("order.md", &["## 5. Repair", "## 6. The end of a view"]),
];

/// The rules of these sections that have no text scenario, each with the reason.
const EXCEPTIONS: [(&str, &str); 2] = [
    ("R-130", "text scenarios have no firewalls; see the scenario no-data-but-answers"),
    ("R-167", "needs invalid frames; see stream/tests/bad_peers.rs in cman-order"),
];

/// The numbers of the rules that a section defines. A definition begins like `**R-20 Title.**`.
fn rules(page: &str, section: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join("docs/spec").join(page)).unwrap();
    assert!(text.lines().any(|line| line == section), "{page} has no heading {section}");

    let lines = text.lines().skip_while(|line| *line != section).skip(1);
    let lines = lines.take_while(|line| !line.starts_with("## "));
    let number = |line: &str| Some(line.strip_prefix("**R-")?.split(' ').next()?.to_owned());
    lines.filter_map(number).map(|number| format!("R-{number}")).collect()
}

#[test]
fn text_scenarios_show_each_rule_of_view_change_and_recovery() {
    let files: Vec<_> =
        files().into_iter().map(|(path, text)| (path, File::parse(&text).unwrap())).collect();
    let shown: BTreeSet<_> = files.iter().flat_map(|(_, file)| file.rules()).collect();

    let mut wanted = Vec::new();
    for (page, sections) in COVERED_SECTIONS {
        for section in sections {
            wanted.extend(rules(page, section));
        }
    }
    // If the format of the pages changed, no rule would be found, and the checks below would pass.
    assert!(wanted.len() > 20, "the pages are read: {wanted:?}");

    let exceptions = BTreeMap::from(EXCEPTIONS);
    for rule in &wanted {
        let has_scenario = shown.contains(rule.as_str());
        let is_exception = exceptions.contains_key(rule.as_str());
        assert!(
            has_scenario || is_exception,
            "{rule} has no scenario in testing/cman-sim/scenarios"
        );
        assert!(!(has_scenario && is_exception), "{rule} has a scenario: it is no exception");
    }
    for rule in exceptions.keys() {
        assert!(wanted.iter().any(|wanted| wanted == rule), "{rule} is not asked for");
    }
}

#[test]
fn text_scenarios_have_description_and_rules() {
    let pages = fs::read_dir(root().join("docs/spec")).unwrap();
    let pages = pages.filter_map(|page| fs::read_to_string(page.unwrap().path()).ok());
    let specified: String = pages.collect();

    for (path, text) in files() {
        let file = File::parse(&text).unwrap();
        let name = path.display();
        let longer_than_a_stub = |line: &String| line.len() > 12;
        assert!(file.head.first().is_some_and(longer_than_a_stub), "{name} has no description");
        assert!(file.rules().count() > 0, "{name} names no rule");
        for rule in file.rules() {
            assert!(specified.contains(&format!("**{rule} ")), "{name}: {rule} is no rule");
        }
    }
}
