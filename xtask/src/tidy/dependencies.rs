//! Checks that the dependencies between crates follow the layers in ARCHITECTURE.md, and that each
//! third-party dependency has a documented reason.
//!
//! The *logic crates* contain the protocols, and must be deterministic. So they must not depend on
//! any crate that does I/O, even indirectly.

use super::{Finding, LOGIC};
use crate::repository;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

/// The dependencies that a crate may have, apart from tests. Crates that are not listed may use
/// anything except [`NEVER`].
const MAY_USE: &[(&str, &[&str])] = &[
    ("cman-types", &[]),
    ("cman-wire", &["cman-types", "bytes", "crc32fast", "thiserror"]),
    ("cman-crypto", &["cman-types", "aws-lc-rs", "crc32fast", "thiserror", "zeroize"]),
    ("cman-quorum", &["cman-types", "cman-wire", "thiserror"]),
    ("cman-order", &["cman-types", "cman-wire", "bytes"]),
    (
        "cman-proto",
        &["cman-types", "cman-wire", "cman-order", "cman-quorum", "bytes", "thiserror", "tracing"],
    ),
    (
        "cman-node",
        &[
            "cman-types",
            "cman-wire",
            "cman-crypto",
            "cman-ipc",
            "cman-order",
            "cman-quorum",
            "cman-proto",
            "cman-replicated",
            "bytes",
            "thiserror",
            "tracing",
        ],
    ),
    (
        "cman-record",
        &["cman-types", "cman-wire", "cman-crypto", "cman-node", "bytes", "crc32fast", "thiserror"],
    ),
    (
        "cman-replicated",
        &[
            "cman-types",
            "cman-ipc",
            "cman-quorum",
            "cman-reports",
            "cman-wire",
            "bytes",
            "thiserror",
        ],
    ),
    ("cman-config", &["cman-types", "encoding_rs", "jiff", "roxmltree", "strsim", "thiserror"]),
    ("cman-edit", &["cman-types", "cman-config", "roxmltree", "thiserror"]),
    (
        "cman-node-config",
        &[
            "cman-types",
            "cman-config",
            "cman-ipc",
            "cman-node",
            "cman-replicated",
            "cman-service",
            "cman-verdict",
            "thiserror",
        ],
    ),
    (
        "cman-diagnosis",
        &[
            "cman-types",
            "cman-config",
            "cman-ipc",
            "cman-node",
            "cman-replicated",
            "cman-reports",
            "cman-service",
            "cman-node-config",
            "cman-verdict",
            "cman-wire",
            "cman-witness-log",
            "crc32fast",
            "data-encoding",
            "jiff",
            "postcard",
            "serde",
            "shlex",
        ],
    ),
    ("cman-reports", &["cman-types", "cman-wire", "cman-ipc", "postcard", "serde"]),
    (
        "cman-verdict",
        &[
            "cman-types",
            "cman-config",
            "cman-ipc",
            "cman-quorum",
            "cman-replicated",
            "cman-reports",
            "serde",
        ],
    ),
    ("cman-ipc", &["cman-types", "bytes", "postcard", "serde", "thiserror"]),
    (
        "cman-invitation",
        &[
            "crc32fast",
            "data-encoding",
            "getrandom",
            "postcard",
            "serde",
            "snow",
            "thiserror",
            "zeroize",
        ],
    ),
    (
        "cman-service",
        &[
            "cman-types",
            "cman-config",
            "roxmltree",
            "serde",
            "serde_json",
            "cman-ipc",
            "cman-reports",
        ],
    ),
    ("cman-keymap", &["thiserror"]),
    ("cman-witness-log", &["cman-types", "crc32fast"]),
    ("cman-classic", &["cman-types", "cman-ipc", "bytes", "thiserror"]),
    (
        "cman-client",
        &["cman-types", "cman-ipc", "cman-io", "bytes", "rustix", "thiserror", "tokio"],
    ),
    ("cman-overview", &["cman-types", "cman-client", "cman-verdict", "jiff", "rustix", "serde"]),
    (
        "cman-tool-support",
        &["clap", "clap_complete", "cman-client", "cman-config", "cman-edit", "serde_json"],
    ),
    ("libcman", &["cman-types", "cman-classic", "cman-client", "libc", "rustix"]),
    ("libcorosync", &["cman-types", "cman-client", "bytes", "libc", "rustix"]),
];

/// Crates that a crate must not use, even indirectly.
const NEVER: &[(&str, &[&str])] = &[
    ("cman-io", &["cman-proto", "cman-node"]),
    ("cman", &["cman-proto", "cman-node", "object_store"]),
    ("cmand", &["object_store"]),
    ("libcman", &["cman-proto", "cman-node"]),
    ("libcorosync", &["cman-proto", "cman-node"]),
    ("cman-sim", &["cman-io", "tokio"]),
    ("cman-e2e", &["cman-proto", "cman-node"]),
    ("cman-sandbox", &["cman-e2e", "cman-sim"]),
];

/// Crates that no logic crate may use, even indirectly: sockets, clocks, random numbers.
const IMPURE: &[&str] =
    &["aws-lc-rs", "getrandom", "libc", "mio", "quinn-udp", "rand", "rustix", "socket2", "tokio"];

/// The document that gives the reason for each dependency.
const REASONS: &str = "docs/decisions/0002-dependencies.md";

/// The direct dependencies of each crate of the workspace, without its dev-dependencies.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Checks the workspace as it is.
pub(crate) fn check() -> Result<Vec<Finding>> {
    let metadata = cargo_output(&["metadata", "--format-version", "1", "--no-deps"])?;
    let metadata = serde_json::from_str(&metadata)?;
    let mut findings = check_graph(&graph(&metadata)?);

    let reasons = repository::root().join(REASONS);
    let reasons = fs::read_to_string(&reasons).with_context(|| format!("cannot read {REASONS}"))?;
    findings.extend(check_reasons(&metadata, &reasons));

    for package in LOGIC {
        let tree = ["tree", "--package", package, "--edges", "normal,build", "--prefix", "none"];
        findings.extend(check_tree(package, &cargo_output(&tree)?));
    }
    Ok(findings)
}

fn cargo_output(arguments: &[&str]) -> Result<String> {
    let printed = repository::cargo().args(arguments).output().context("cannot run cargo")?;
    ensure!(
        printed.status.success(),
        "`cargo {}` failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&printed.stderr).trim()
    );
    String::from_utf8(printed.stdout).context("cargo prints UTF-8")
}

/// Checks the output of `cargo tree` for a logic crate. Each line has the form `NAME vVERSION ...`.
fn check_tree(package: &str, tree: &str) -> Vec<Finding> {
    let built: BTreeSet<_> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
    let impure = IMPURE.iter().filter(|name| built.contains(**name));
    impure.map(|used| finding(package, format!("must not be built with {used}"))).collect()
}

fn finding(package: &str, what: String) -> Finding {
    Finding { file: format!("{package}/Cargo.toml"), line: None, what }
}

fn graph(metadata: &Value) -> Result<Graph> {
    let packages = metadata.get("packages").and_then(Value::as_array);
    packages.context("cargo metadata without packages")?.iter().map(uses).collect()
}

/// Returns the name of a package in `cargo metadata`, and its entry in the [`Graph`].
fn uses(package: &Value) -> Result<(String, BTreeSet<String>)> {
    let name = |value: &Value| value.get("name").and_then(Value::as_str).map(str::to_owned);
    let is_for_tests = |dependency: &Value| dependency.get("kind") == Some(&"dev".into());
    let built =
        array(package, "dependencies").iter().filter(|dependency| !is_for_tests(dependency));
    Ok((name(package).context("a package without name")?, built.filter_map(name).collect()))
}

/// Checks that the text of [`REASONS`] mentions each third-party crate.
fn check_reasons(metadata: &Value, reasons: &str) -> Vec<Finding> {
    let is_part_of_name = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let mentioned: BTreeSet<_> = reasons.split(|c| !is_part_of_name(c)).collect();

    let mut third_party = BTreeSet::new();
    for package in array(metadata, "packages") {
        for dependency in array(package, "dependencies") {
            if dependency.get("path").is_none() {
                third_party.extend(dependency.get("name").and_then(Value::as_str));
            }
        }
    }

    let mut findings = Vec::new();
    for name in third_party.difference(&mentioned) {
        let what = format!("{name} has no line that says why it is used");
        findings.push(Finding { file: REASONS.to_owned(), line: None, what });
    }
    findings
}

/// Returns the elements of the array under `key`, or none if there is no such array.
fn array<'a>(object: &'a Value, key: &str) -> &'a [Value] {
    object.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Checks the graph against [`MAY_USE`] and [`NEVER`].
fn check_graph(graph: &Graph) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut report = |package: &str, what: String| findings.push(finding(package, what));
    for (package, uses) in graph {
        if let Some((_, may)) = MAY_USE.iter().find(|(name, _)| name == package) {
            for used in uses.iter().filter(|used| !may.contains(&used.as_str())) {
                report(package, format!("must not use {used}: see the table in ARCHITECTURE.md"));
            }
        }
        if let Some((_, never)) = NEVER.iter().find(|(name, _)| name == package) {
            let all = reachable(graph, package);
            for used in never.iter().filter(|used| all.contains(**used)) {
                report(package, format!("must not use {used}, not even through others"));
            }
        }
    }
    findings
}

/// Everything a package uses, itself not included, through packages of the workspace.
fn reachable<'a>(graph: &'a Graph, package: &str) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut to_visit: Vec<&str> = vec![package];
    while let Some(next) = to_visit.pop() {
        for used in graph.get(next).into_iter().flatten() {
            if found.insert(used.as_str()) {
                to_visit.push(used);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph_of(arrows: &[(&str, &[&str])]) -> Graph {
        let set = |uses: &[&str]| uses.iter().map(|&used| used.to_owned()).collect();
        arrows.iter().map(|(package, uses)| ((*package).to_owned(), set(uses))).collect()
    }

    #[test]
    fn logic_crates_use_only_permitted_crates() {
        let graph = graph_of(&[("cman-proto", &["cman-types", "tokio"])]);
        let found = check_graph(&graph);
        assert_eq!(found.len(), 1);
        assert!(found[0].to_string().contains("must not use tokio"));
    }

    #[test]
    fn forbidden_crates_are_not_used_indirectly() {
        let graph = graph_of(&[("cman-sim", &["helper"]), ("helper", &["cman-io"])]);
        assert_eq!(check_graph(&graph).len(), 1);
    }

    #[test]
    fn logic_is_not_even_built_with_sockets() {
        let tree = "cman-node v0.1.0 (/x)\ntracing v0.1.1\ntokio v1.0.0\ntracing v0.1.1 (*)\n";
        let found = check_tree("cman-node", tree);
        assert_eq!(found.len(), 1);
        assert!(found[0].to_string().contains("tokio"));
    }

    #[test]
    fn external_dependencies_are_documented() {
        let text = r#"{ "packages": [ { "name": "cmand", "dependencies": [
            { "name": "serde" }, { "name": "serde_json" },
            { "name": "cman-io", "path": "/x" } ] } ] }"#;
        let metadata = serde_json::from_str(text).unwrap();
        let found = check_reasons(&metadata, "| serde_json | 5 |");
        assert_eq!(found.len(), 1);
        assert!(found[0].to_string().contains(": serde has no line"));
    }

    #[test]
    fn tests_may_use_anything() {
        let text = r#"{ "packages": [ { "name": "cman-types", "dependencies": [
            { "name": "proptest", "kind": "dev" }, { "name": "rand", "kind": null } ] } ] }"#;
        let graph = graph(&serde_json::from_str(text).unwrap()).unwrap();
        assert_eq!(graph["cman-types"], BTreeSet::from(["rand".to_owned()]));
    }
}
