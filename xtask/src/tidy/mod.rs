//! `cargo xtask tidy` checks the project's own conventions, which no compiler knows.
//!
//! | module | rules about |
//! |---|---|
//! | [`dependencies`] | which crate may use which |
//! | [`layers`] | which module of the daemon may use which |
//! | [`sources`] | lengths, words and openings of source files |
//! | [`documents`] | links between documents, and the pages of the book |
//!
//! It also runs the checks of [`crate::spec`], which compare the specification with the code.

mod dependencies;
mod documents;
mod layers;
mod sources;

use crate::{repository, spec, test_counts::TestCounts};
use anyhow::{Context, Result, bail};
use std::{fmt, fs};

/// The *logic crates*. They must be deterministic, so that the simulator can run them. Neither
/// their own sources nor their dependencies may do I/O.
const LOGIC: &[&str] = &[
    "cman-types",
    "cman-wire",
    "cman-order",
    "cman-quorum",
    "cman-replicated",
    "cman-reports",
    "cman-classic",
    "cman-proto",
    "cman-node",
    "cman-config",
    "cman-edit",
    "cman-node-config",
    "cman-verdict",
    "cman-diagnosis",
    "cman-service",
    "cman-keymap",
    "cman-witness-log",
];

/// A broken rule.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The file, relative to the root of the repository.
    pub(crate) file: String,
    /// The line, from 1; `None` if it is about the whole file.
    pub(crate) line: Option<usize>,
    /// The problem, and the advice.
    pub(crate) what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}: {}", self.file, self.what),
            None => write!(f, "{}: {}", self.file, self.what),
        }
    }
}

/// Checks everything and prints what is wrong.
pub(crate) fn run() -> Result<()> {
    test_counts().map(drop)
}

/// Like [`run`], but returns a count in which all of tidy is one test.
pub(crate) fn test_counts() -> Result<TestCounts> {
    let findings = findings()?;
    for finding in &findings {
        println!("{finding}");
    }
    match findings.len() {
        0 => Ok(TestCounts { passed: 1, failed: 0 }),
        1 => bail!("1 rule is broken"),
        many => bail!("{many} rules are broken"),
    }
}

fn findings() -> Result<Vec<Finding>> {
    let mut findings = dependencies::check()?;
    findings.extend(layers::check()?);
    findings.extend(spec::check()?);

    let files = repository::files()?;
    let mut documents = documents::Documents::new();
    for file in &files {
        let name = file.to_string_lossy();
        let path = repository::root().join(file);
        let read = || fs::read_to_string(&path).with_context(|| format!("cannot read {name}"));
        match file.extension().and_then(|extension| extension.to_str()) {
            Some("rs") => findings.extend(sources::check(&name, &read()?)),
            Some("md") => {
                documents.insert(file.clone(), documents::Document::parse(&read()?));
            }
            _ => {}
        }
    }
    findings.extend(documents::check(&documents, &files));
    Ok(findings)
}
