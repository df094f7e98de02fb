//! Finds the third-party code that is linked into the programs and libraries of a package, and the
//! files in which it states its licences.

use super::{flags, programs, text_of};
use crate::{capi, repository, toolchain::Toolchain};
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// How the names of files and directories with notices begin, in capitals.
const NOTICE_NAMES: [&str; 6] =
    ["LICENSE", "LICENCE", "UNLICENSE", "COPYING", "COPYRIGHT", "NOTICE"];

/// The licences of the standard library, with its Unicode tables and the compiler's built-in
/// functions, and the files in which the Rust distribution has their texts.
const RUST_LICENCE: &str =
    "(MIT OR Apache-2.0) AND Unicode-3.0 AND MIT AND Apache-2.0 WITH LLVM-exception";
const RUST_NOTICES: [&str; 3] = ["MIT.txt", "Unicode-3.0.txt", "LLVM-exception.txt"];

/// A crate with all code that it bundles, or the standard library.
#[derive(Debug)]
pub(super) struct Component {
    /// Its name and version.
    pub(super) name: String,
    /// Its licences, as an SPDX expression.
    pub(super) licence: String,
    /// The texts of its notices, by the names of their files.
    pub(super) notices: BTreeMap<String, String>,
}

/// Everything that a package links.
#[derive(Debug)]
pub(super) struct Linked {
    /// In the order of their names.
    pub(super) crates: Vec<Component>,
    pub(super) standard_library: Component,
    /// The page on which the Rust distribution lists the authors and the dependencies of the
    /// standard library.
    pub(super) standard_library_page: PathBuf,
}

/// What `cargo metadata` prints.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    license: Option<String>,
    /// `None` for the crates of this repository.
    source: Option<String>,
    manifest_path: PathBuf,
}

impl Linked {
    /// Reads the lock file, the sources of the crates in it, and the compiler's documentation.
    pub(super) fn find(toolchain: Toolchain) -> Result<Self> {
        let documents = flags::sysroot(toolchain)?.join("share/doc/rust");
        let mut notices = BTreeMap::new();
        for name in RUST_NOTICES {
            notices.insert(name.to_owned(), read(&documents.join("licenses").join(name))?);
        }
        let name = "rust-standard-library".to_owned();
        Ok(Self {
            crates: crates(&format!("{}-unknown-linux-gnu", toolchain.architecture()))?,
            standard_library: Component { name, licence: RUST_LICENCE.to_owned(), notices },
            standard_library_page: documents.join("COPYRIGHT-library.html"),
        })
    }

    /// One SPDX expression for the whole package.
    pub(super) fn licence(&self) -> String {
        let components = self.crates.iter().chain([&self.standard_library]);
        let mut licences: BTreeSet<_> = components.map(|part| part.licence.as_str()).collect();
        licences.insert(env!("CARGO_PKG_LICENSE"));
        let enclosed: Vec<_> = licences.iter().map(|licence| format!("({licence})")).collect();
        enclosed.join(" AND ")
    }
}

fn crates(target: &str) -> Result<Vec<Component>> {
    // The metadata cannot tell which features the programs use, but the tree can. Macros and build
    // scripts only run during the build.
    let mut tree = vec!["tree", "--locked", "--target", target, "--edges=normal,no-proc-macro"];
    tree.extend(["--prefix=none", "--no-dedupe"]);
    let libraries = capi::LIBRARIES.iter().chain(capi::COROSYNC).map(|library| library.package);
    tree.extend(programs::packages().chain(libraries).flat_map(|name| ["--package", name]));
    let tree = cargo_output(&tree)?;
    let linked: BTreeSet<_> = tree.lines().collect();

    let metadata = ["metadata", "--locked", "--format-version=1", "--filter-platform", target];
    let metadata: Metadata = serde_json::from_str(&cargo_output(&metadata)?)?;
    let mut crates = Vec::new();
    for package in metadata.packages {
        let line = format!("{} v{}", package.name, package.version);
        if package.source.is_some() && linked.contains(line.as_str()) {
            crates.push(component(&package).with_context(|| format!("in the crate {line}"))?);
        }
    }
    crates.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(crates)
}

fn component(package: &Package) -> Result<Component> {
    let licence = package.license.as_ref().context("Cargo.toml names no licence")?;
    let sources = package.manifest_path.parent().context("Cargo.toml is in no directory")?;
    let mut notices = BTreeMap::new();
    collect_notices(sources, Path::new(""), &mut notices)?;
    ensure!(!notices.is_empty(), "no file has the text of its licence, so we cannot distribute it");
    Ok(Component {
        name: format!("{}-{}", package.name, package.version),
        // Older crates separate their alternatives by a slash.
        licence: licence.split('/').map(str::trim).collect::<Vec<_>>().join(" OR "),
        notices,
    })
}

/// Searches all subdirectories too, because bundled code such as AWS-LC has its notices there.
fn collect_notices(
    sources: &Path,
    directory: &Path,
    notices: &mut BTreeMap<String, String>,
) -> Result<()> {
    for entry in fs::read_dir(sources.join(directory))? {
        let entry = entry?;
        let path = directory.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            collect_notices(sources, &path, notices)?;
        } else if is_notice(text_of(&path)?) {
            notices.insert(text_of(&path)?.to_owned(), read(&entry.path())?);
        }
    }
    Ok(())
}

fn is_notice(path: &str) -> bool {
    let is_hidden = path.starts_with('.');
    let has_notice_name = |part: &str| NOTICE_NAMES.iter().any(|name| part.starts_with(name));
    !is_hidden && !path.ends_with(".rs") && path.to_uppercase().split('/').any(has_notice_name)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("cannot read the licence {}", file.display()))
}

fn cargo_output(arguments: &[&str]) -> Result<String> {
    let output = repository::cargo_with(arguments).output().context("cannot run cargo")?;
    ensure!(output.status.success(), "cargo failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_are_recognised_by_their_usual_names() {
        for path in ["LICENSE-MIT", "NOTICE.txt", "LICENSES/MIT.txt", "third_party/fiat/License"] {
            assert!(is_notice(path), "{path}");
        }
        for path in ["README.md", "src/notice.rs", ".github/workflows/license.yml"] {
            assert!(!is_notice(path), "{path}");
        }
    }

    #[test]
    fn bundled_c_code_is_found_but_not_the_dependencies_of_tests() {
        let linked = Linked::find(Toolchain::Host).unwrap();
        let find = |name| linked.crates.iter().find(|found| found.name.starts_with(name));
        assert!(find("aws-lc-sys-").unwrap().notices.contains_key("aws-lc/LICENSE"));
        assert!(find("object_store-").unwrap().notices.contains_key("NOTICE.txt"));
        assert!(find("proptest-").is_none());
        assert!(find("cman-").is_none());
        assert!(linked.standard_library_page.is_file());
    }
}
