//! Parses every file in `tests/fixtures`, and compares the result with the `.txt` file of the same
//! name. `REWRITE=1 cargo test -p cman-config` rewrites the texts; review them.
//!
//! The name of a fixture begins with the code of the message that it causes, such as CM0002. A text
//! shows only the fields of the configuration that differ from those of `defaults.conf`, so that a
//! new setting changes one text.
#![expect(clippy::unwrap_used, reason = "a fixture that cannot be read is a failed test")]

use cman_config::{Code, Config, Fencing, Parsed, parse};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")
}

/// All inputs by name: the files, and those too large to keep.
fn inputs() -> BTreeMap<String, Vec<u8>> {
    let mut inputs = BTreeMap::new();
    for entry in fs::read_dir(fixtures()).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "conf") {
            let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
            inputs.insert(name, fs::read(path).unwrap());
        }
    }

    // A cluster may have 4096 nodes.
    let nodes: Vec<(u32, String)> = (1..=4097).map(|id| (id, format!("n{id}"))).collect();
    let nodes: Vec<(u32, &str)> = nodes.iter().map(|(id, name)| (*id, name.as_str())).collect();
    let many = cman_config::template("alpha", &nodes, None);
    inputs.insert("CM0303-too-many-nodes".to_owned(), many.into_bytes());

    // Each of these exceeds one limit of the parser: the size of the file, 200,000 XML nodes, 100
    // levels, and 2000 attributes of one element.
    inputs.insert("CM0002-huge".to_owned(), vec![b' '; cman_config::FILE_SIZE_MAX + 1]);
    let elements = format!("<cluster>{}</cluster>", "<a/>".repeat(200_000));
    inputs.insert("CM0002-many-elements".to_owned(), elements.into_bytes());
    let deep = format!("<cluster>\n{}{}</cluster>", "<a>\n".repeat(30_000), "</a>".repeat(30_000));
    inputs.insert("CM0002-deep".to_owned(), deep.into_bytes());
    let attributes: String = (0..2001).map(|number| format!(" a{number}=\"\"")).collect();
    let attributes = format!("<cluster\n {attributes}/>");
    inputs.insert("CM0002-many-attributes".to_owned(), attributes.into_bytes());
    inputs
}

/// The fixture that leaves out every setting. Only its text shows all fields.
const DEFAULTS: &str = "defaults";

/// Prints a configuration without the fields that have their default value.
fn without_defaults(config: &Config) -> String {
    let file = fs::read(fixtures().join(format!("{DEFAULTS}.conf"))).unwrap();
    let defaults = format!("{:#?}", parse("cluster.conf", &file).unwrap().config);
    let is_complete_field = |line: &&str| line.contains(": ") && line.ends_with(',');
    let default_fields: BTreeSet<&str> = defaults.lines().filter(is_complete_field).collect();

    let text = format!("{config:#?}");
    let lines: Vec<&str> = text.lines().filter(|line| !default_fields.contains(line)).collect();
    lines.join("\n")
}

/// Returns the problems of a file, followed by its configuration if it is valid.
fn outcome(name: &str, bytes: &[u8]) -> String {
    let Parsed { warnings, config, fencing, .. } = match parse("cluster.conf", bytes) {
        Ok(parsed) => parsed,
        Err(problems) => return problems.to_string(),
    };

    let config = if name == DEFAULTS { format!("{config:#?}") } else { without_defaults(&config) };
    if fencing == Fencing::default() {
        format!("{warnings}{config}\n")
    } else {
        format!("{warnings}{config}\n{fencing:#?}\n")
    }
}

#[test]
fn each_fixture_gives_its_recorded_result() {
    let rewrite = std::env::var_os("REWRITE").is_some();
    let mut different = Vec::new();
    for (name, bytes) in inputs() {
        let path = fixtures().join(format!("{name}.txt"));
        let got = outcome(&name, &bytes);
        if rewrite {
            fs::write(&path, &got).unwrap();
        } else if fs::read_to_string(&path).unwrap_or_default() != got {
            different.push(format!("--- {name}\n{got}"));
        }
    }
    assert!(different.is_empty(), "review, then REWRITE=1:\n{}", different.join("\n"));
}

#[test]
fn no_recorded_text_is_left_over() {
    let inputs = inputs();
    for entry in fs::read_dir(fixtures()).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(inputs.contains_key(name), "{} belongs to no fixture", path.display());
    }
}

#[test]
fn every_code_has_a_fixture_that_shows_it() {
    let inputs = inputs();
    for code in Code::ALL {
        let mut named =
            inputs.iter().filter(|(name, _)| name.starts_with(code.as_str())).peekable();
        assert!(named.peek().is_some(), "no fixture for {code}");
        for (name, bytes) in named {
            let found = parse("cluster.conf", bytes).map_or_else(|all| all, |ok| ok.warnings);
            assert!(found.iter().any(|problem| problem.code == *code), "{name} lacks {code}");
        }
    }
}
