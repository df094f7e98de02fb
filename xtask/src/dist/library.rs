//! The C libraries in the package: what programs run with, and what they are built with.

use super::{install, layout::Layout, text_of, write};
use crate::capi;
use anyhow::{Context, Result};
use std::{fs, os::unix::fs::symlink, path::Path};

/// Where the libraries with corosync's names are installed. They have a directory of their own, so
/// that the package can be installed together with corosync: `cman-run` and `cman-libraries` use
/// them.
const PRIVATE: &str = "usr/lib/cman";

/// Puts the libraries and their headers from the directory `built` into the package.
pub(super) fn fill(tree: &Path, layout: &Layout, built: &Path) -> Result<()> {
    let (private, mode) = (layout.adapted(PRIVATE), layout.library_mode());
    for library in capi::LIBRARIES {
        install_library(library, built, tree, "usr", &layout.lib, mode)?;
    }
    for library in capi::COROSYNC {
        install_library(library, built, tree, &private, "lib", mode)?;
    }
    examples(tree)
}

/// Puts a library and what programs are built with below `prefix`, and nothing else that is in the
/// directory of the build: an interrupted build leaves incomplete files there.
fn install_library(
    library: &capi::Library,
    built: &Path,
    tree: &Path,
    prefix: &str,
    lib: &str,
    mode: u32,
) -> Result<()> {
    let (to, include) = (tree.join(prefix).join(lib), tree.join(prefix).join("include"));
    for soname in library.sonames() {
        install(&built.join("lib").join(&soname), &to.join(&soname), mode)?;
    }
    let newest = library.sonames().next().context("a library without a version")?;
    symlink(newest, to.join(library.link_name()))?;
    for header in library.headers {
        install(&built.join("include").join(header), &include.join(header), 0o644)?;
    }
    let file = to.join(format!("pkgconfig/lib{}.pc", library.name));
    write(&file, capi::package_config(library, &format!("/{prefix}"), lib)?, 0o644)
}

/// The examples, as people expect them to lie.
fn examples(tree: &Path) -> Result<()> {
    for library in capi::LIBRARIES {
        let directory = library.directory().join("examples");
        let found = fs::read_dir(&directory)
            .with_context(|| format!("no examples in {}", directory.display()))?;
        for example in found {
            let example = example?;
            let to = tree.join("usr/share/doc/cmand/examples").join(example.file_name());
            install(&example.path(), &to, 0o644)?;
        }
    }
    Ok(())
}

/// Pages that only lead to another: one for each other name that a page has.
pub(super) fn names_of_page<'a>(page: &str, text: &'a str) -> Vec<&'a str> {
    let names = text.lines().skip_while(|line| *line != "## NAME").nth(2).unwrap_or_default();
    let names = names.split(" - ").next().unwrap_or_default();
    let is_other = |name: &&str| !name.is_empty() && *name != page && !name.contains(' ');
    names.split(", ").filter(is_other).collect()
}

/// Writes a page that leads to another.
pub(super) fn write_reference(directory: &Path, from: &str, to: &str, section: &str) -> Result<()> {
    let file = directory.join(format!("{from}.{section}"));
    fs::write(&file, format!(".so man{section}/{to}.{section}\n"))
        .with_context(|| format!("cannot write {}", text_of(&file).unwrap_or(from)))?;
    super::compress(&file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_package_has_no_rest_of_an_interrupted_build() {
        let base = std::env::temp_dir().join(format!("cman-library-{}", std::process::id()));
        let (built, tree) = (base.join("capi"), base.join("tree"));
        let library = &capi::COROSYNC[0];
        for file in ["lib/libcpg.so.4", "lib/libcpg.so.77.new", "include/corosync/cpg.h"] {
            let file = built.join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        let installed = install_library(library, &built, &tree, PRIVATE, "lib", 0o644);
        let lib = tree.join("usr/lib/cman/lib");
        let entries = fs::read_dir(&lib).unwrap();
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        fs::remove_dir_all(&base).unwrap();
        installed.unwrap();
        assert_eq!(names, ["libcpg.so", "libcpg.so.4", "pkgconfig"]);
    }

    #[test]
    fn a_page_is_found_by_all_its_names() {
        let text = "# a(3)\n\n## NAME\n\na, b, c - things\n\n## SYNOPSIS\n";
        assert_eq!(names_of_page("a", text), ["b", "c"]);
        assert_eq!(names_of_page("d", "## NAME\n\nd - one thing\n"), [""; 0]);
    }

    #[test]
    fn a_guide_has_no_other_names() {
        assert_eq!(names_of_page("cman-a", "# How to a\n\ntext\n"), [""; 0]);
        assert_eq!(names_of_page("a", "# a(3)\n\n## NAME\n\na, b - two calls\n"), ["b"]);
    }
}
