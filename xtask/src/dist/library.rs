//! Copies cman's C libraries, with their headers and examples, into the *tree*: the directory from
//! which a package is made.

use super::{install, layout::Layout, write};
use crate::capi;
use anyhow::{Context, Result};
use std::{collections::BTreeSet, fs, os::unix::fs::symlink, path::Path};

/// Where the replacements for corosync's libraries are installed. They have a directory of their
/// own, so that the package can be installed together with corosync. The scripts `cman-run` and
/// `cman-libraries` make programs load them from there.
const PRIVATE: &str = "usr/lib/cman";

/// Puts the libraries and their headers from the directory `built` into the package.
pub(super) fn fill(tree: &Path, layout: &Layout, built: &Path) -> Result<()> {
    let private = layout.adapted(PRIVATE);
    let mode = layout.library_mode();
    for library in capi::LIBRARIES {
        install_library(library, built, tree, "usr", &layout.lib, mode)?;
    }
    for library in capi::COROSYNC {
        install_library(library, built, tree, &private, "lib", mode)?;
    }
    install_examples(tree)
}

/// Installs a library and its development files below `prefix`. The files are copied by name,
/// because an interrupted build may have left incomplete ones in `built`.
fn install_library(
    library: &capi::Library,
    built: &Path,
    tree: &Path,
    prefix: &str,
    lib: &str,
    mode: u32,
) -> Result<()> {
    let to = tree.join(prefix).join(lib);
    let include = tree.join(prefix).join("include");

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

fn install_examples(tree: &Path) -> Result<()> {
    let libraries = capi::LIBRARIES.iter().chain(capi::COROSYNC);
    let crates: BTreeSet<_> = libraries.map(capi::Library::directory).collect();
    for directory in crates.iter().map(|directory| directory.join("examples")) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leftovers_of_an_interrupted_build_are_not_packaged() {
        let base = std::env::temp_dir().join(format!("cman-library-{}", std::process::id()));
        let built = base.join("capi");
        let tree = base.join("tree");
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
}
