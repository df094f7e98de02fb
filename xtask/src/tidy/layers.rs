//! Checks that the daemon's top-level modules form layers, each of which uses only those below it.
//!
//! The order is the table in the documentation of `bins/cmand/src/main.rs`, top layer first. So the
//! table cannot become wrong unnoticed, and no two modules depend on each other.

use super::Finding;
use crate::repository;
use anyhow::{Context, Result};
use std::{fs, path::Path};

/// The crate whose layers are checked.
const SOURCES: &str = "bins/cmand/src";

/// Checks the sources as they are.
pub(crate) fn check() -> Result<Vec<Finding>> {
    let read = |file: &Path| {
        let path = repository::root().join(file);
        fs::read_to_string(path).with_context(|| format!("cannot read {}", file.display()))
    };
    let root = Path::new(SOURCES).join("main.rs");
    let main = read(&root)?;
    let layers = layers(&main);
    let mut findings = undocumented(&root.to_string_lossy(), &main, &layers);

    for file in repository::files()? {
        let Ok(inside) = file.strip_prefix(SOURCES) else { continue };
        if let Some(module) = module_of(inside) {
            findings.extend(check_file(&file.to_string_lossy(), &module, &read(&file)?, &layers));
        }
    }
    Ok(findings)
}

/// The modules in the table of `main.rs`: lines such as ``//! | [`engine`] | the engine thread |``.
fn layers(main: &str) -> Vec<String> {
    let row = |line: &str| Some(line.strip_prefix("//! | [`")?.split_once("`]")?.0.to_owned());
    main.lines().filter_map(row).collect()
}

/// Top-level modules that are not in the table.
fn undocumented(file: &str, main: &str, layers: &[String]) -> Vec<Finding> {
    let module = |line: &str| Some(line.strip_prefix("mod ")?.strip_suffix(';')?.to_owned());
    let mut findings = Vec::new();
    for (at, line) in main.lines().enumerate() {
        if let Some(module) = module(line)
            && !layers.contains(&module)
        {
            let what = format!("module {module} is missing in the table of layers");
            findings.push(Finding { file: file.to_owned(), line: Some(at + 1), what });
        }
    }
    findings
}

/// The top-level module of a source file. `None` for `main.rs`, which may use all modules, and for
/// files that only tests use.
fn module_of(inside: &Path) -> Option<String> {
    let is_test = inside.components().any(|part| {
        let name = part.as_os_str().to_string_lossy();
        matches!(&*name, "tests" | "tests.rs" | "test_support.rs")
    });
    let first = inside.components().next()?.as_os_str().to_string_lossy().into_owned();
    let module = first.strip_suffix(".rs").unwrap_or(&first);
    (!is_test && module != "main").then(|| module.to_owned())
}

/// Reports each use of a layer above `module`, to which the file belongs.
fn check_file(file: &str, module: &str, text: &str, layers: &[String]) -> Vec<Finding> {
    let level = |name: &str| layers.iter().position(|layer| layer == name);
    let Some(own) = level(module) else { return Vec::new() };
    let upward = uses(text).into_iter().filter(|(_, used)| level(used).is_some_and(|at| at < own));
    let finding = |(line, used)| Finding {
        file: file.to_owned(),
        line: Some(line),
        what: format!("{module} must not use {used}, a layer above it: see {SOURCES}/main.rs"),
    };
    upward.map(finding).collect()
}

/// Top-level modules of its own crate that a file uses outside of tests, with the line of each.
fn uses(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    // How deep the current line is inside the braces of `use crate::{...}`.
    let mut depth = 0_usize;
    for (at, line) in text.lines().enumerate() {
        if line == "#[cfg(test)]" {
            break;
        }
        let code = line.split("//").next().unwrap_or_default();
        let mut rest = code;
        while !rest.is_empty() {
            // Outside of braces, skip to the next `crate::`.
            if depth == 0 {
                let Some((_, path)) = rest.split_once("crate::") else { break };
                rest = path;
                if let Some(group) = path.strip_prefix('{') {
                    depth = 1;
                    rest = group;
                } else {
                    found.push((at + 1, identifier(path).to_owned()));
                }
                continue;
            }

            // Inside of braces, only the paths at depth 1 begin with a top-level module.
            let name = identifier(rest);
            if !name.is_empty() {
                if depth == 1 {
                    found.push((at + 1, name.to_owned()));
                }
                // The rest of the path belongs to the same module.
                let end = rest.find([',', '{', '}']).unwrap_or(rest.len());
                rest = rest.get(end..).unwrap_or_default();
                continue;
            }

            match rest.chars().next() {
                Some('{') => depth += 1,
                Some('}') => depth -= 1,
                _ => {}
            }
            rest = rest.get(1..).unwrap_or_default();
        }
    }
    found
}

/// The identifier at the beginning of a text; empty if there is none.
fn identifier(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    text.get(..end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAIN: &str = "//! | module | what |\n//! | [`service`] | clients |\n//! | [`engine`] | \
                        the node |\n//! | [`log`] | lines |\n\nmod engine;\nmod log;\n\
                        mod service;\n";

    fn found(module: &str, text: &str) -> Vec<Option<usize>> {
        let findings = check_file("x.rs", module, text, &layers(MAIN));
        findings.iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn use_of_a_higher_layer_is_reported() {
        assert_eq!(layers(MAIN), ["service", "engine", "log"]);
        assert_eq!(found("engine", "use crate::service::Service;"), [Some(1)]);
        assert_eq!(found("engine", "fn f() {\n    crate::service::run();\n}"), [Some(2)]);
        let grouped = "use crate::{\n    engine::{a, service},\n    log::{\n        Log,\n    \
                       },\n    service::{x, y},\n};\nuse std::{io, service};";
        assert_eq!(found("engine", grouped), [Some(6)]);
    }

    #[test]
    fn lower_layers_tests_and_comments_are_allowed() {
        assert!(found("service", "use crate::{engine::Engine, log};").is_empty());
        assert!(found("engine", "/// See [`crate::service`].\nuse crate::engine::x;").is_empty());
        assert!(found("engine", "#[cfg(test)]\nmod tests {\n    use crate::service;").is_empty());

        let module = |path: &str| module_of(Path::new(path));
        assert_eq!(module("engine/thread.rs").as_deref(), Some("engine"));
        assert_eq!(module("engine/tests.rs"), None);
        assert_eq!(module("main.rs"), None);
    }

    #[test]
    fn each_top_level_module_has_a_layer() {
        let main = format!("{MAIN}mod clients;\n");
        assert!(undocumented("main.rs", MAIN, &layers(MAIN)).is_empty());
        assert_eq!(undocumented("main.rs", &main, &layers(&main)).len(), 1);
    }
}
