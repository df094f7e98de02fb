//! Reads the list of cman's releases from `releases.toml`, and builds the last one from git, so
//! that tests and benchmarks can run it beside this checkout.

use crate::{
    repository::{self, text_of},
    runner::in_terminal,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::command::run;
use serde::Deserialize;
use std::{
    fs,
    path::{Path, PathBuf},
};

const FILE: &str = "releases.toml";

/// In every release, `cargo xtask dist` builds optimised programs, which would take too long for a
/// test. So before a release is built, one call in this file of its sources is replaced.
const DIST_SOURCE: &str = "xtask/src/dist/mod.rs";
const OPTIMIZED_BUILD: &str = "build(&RELEASE)";
const QUICK_BUILD: &str = "build(&TESTED)";

#[derive(Debug, Deserialize)]
struct Releases {
    #[cfg(test)]
    checkout: tests::Checkout,
    release: Vec<Release>,
}

/// An entry of `releases.toml`.
#[derive(Debug, Deserialize)]
pub(crate) struct Release {
    version: String,
    pub(crate) commit: String,
    /// The version of the datagrams between nodes.
    pub(crate) wire_version: u8,
    /// The versions of the file formats that it writes.
    #[cfg(test)]
    formats: tests::Formats,
}

fn read() -> Result<Releases> {
    let text = fs::read_to_string(repository::root().join(FILE))?;
    toml::from_str(&text).with_context(|| format!("{FILE} cannot be read"))
}

pub(crate) fn last() -> Result<Release> {
    read()?.release.pop().with_context(|| format!("{FILE} names no release"))
}

/// The number of releases so far.
pub(crate) fn count() -> Result<usize> {
    Ok(read()?.release.len())
}

/// Reads the version of the datagrams between nodes from this checkout's sources.
pub(crate) fn wire_version() -> Result<u8> {
    let text = fs::read_to_string(repository::root().join("crates/cman-wire/src/codec.rs"))?;
    let value = text.lines().find_map(|line| line.strip_prefix("pub const WIRE_VERSION: u8 = "));
    let value = value.context("cman-wire has no WIRE_VERSION")?;
    Ok(value.trim_end_matches(';').parse()?)
}

impl Release {
    /// Returns the release's Debian package, and builds it from git the first time.
    pub(crate) fn package(&self) -> Result<PathBuf> {
        let package = directory().join(format!("{}.deb", self.commit));
        if package.exists() {
            return Ok(package);
        }
        let built =
            self.with_sources(|sources| self.build(sources, &directory().join("target")))?;
        fs::rename(built, &package)?;
        Ok(package)
    }

    /// Returns a directory with the release's optimised programs from these cargo packages. They
    /// are built in the target directory of the checkout, and overwrite its programs there.
    pub(crate) fn programs(&self, packages: &[&str]) -> Result<PathBuf> {
        let kept = directory().join(&self.commit);
        if kept.exists() {
            return Ok(kept);
        }
        self.with_sources(|sources| {
            let mut cargo = repository::cargo();
            cargo.args(["build", "--release"]).args(packages.iter().flat_map(|name| ["-p", name]));
            in_terminal(cargo.current_dir(sources).env("CARGO_TARGET_DIR", repository::target()))
        })?;

        // The directory gets its final name only when it is complete.
        let new = kept.with_extension("new");
        fs::create_dir_all(&new)?;
        for program in packages.iter().chain(&["cman_tool"]) {
            fs::copy(repository::target().join("release").join(program), new.join(program))?;
        }
        fs::rename(new, &kept)?;
        Ok(kept)
    }

    /// Returns a directory with the release's optimised C libraries, and builds them the first
    /// time.
    pub(crate) fn libraries(&self) -> Result<PathBuf> {
        let kept = directory().join(format!("{}.lib", self.commit));
        if kept.exists() {
            return Ok(kept);
        }
        let target = directory().join("target");
        self.with_sources(|sources| {
            let mut cargo = repository::cargo();
            cargo.args(["xtask", "capi"]).current_dir(sources).env("CARGO_TARGET_DIR", &target);
            in_terminal(&mut cargo)
        })?;
        fs::rename(target.join("capi/lib"), &kept)?;
        Ok(kept)
    }

    /// Calls `build` with a temporary git worktree of the release's commit.
    fn with_sources<T>(&self, build: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        fs::create_dir_all(directory())?;
        let sources = directory().join("sources");
        println!("building release {} ({}), which takes some minutes", self.version, self.commit);
        check_out(&self.commit, &sources)
            .context("a shallow clone needs `git fetch --unshallow`")?;
        let built = build(&sources);
        run("git", &["worktree", "remove", "--force", text_of(&sources)?])?;
        built
    }

    /// Builds the package from the release's checked-out sources, and returns its path.
    fn build(&self, sources: &Path, target: &Path) -> Result<PathBuf> {
        // If git reported the following edit, the package would get the current time as its
        // version, and an upgrade to a later commit would count as a downgrade.
        run("git", &["-C", text_of(sources)?, "update-index", "--assume-unchanged", DIST_SOURCE])?;
        let file = sources.join(DIST_SOURCE);
        let code = fs::read_to_string(&file)?;
        ensure!(code.contains(OPTIMIZED_BUILD), "release {} has another `dist`", self.commit);
        fs::write(&file, code.replace(OPTIMIZED_BUILD, QUICK_BUILD))?;

        let mut cargo = repository::cargo();
        cargo.args(["xtask", "dist"]).current_dir(sources).env("CARGO_TARGET_DIR", target);
        in_terminal(&mut cargo)?;

        let built = fs::read_dir(target.join("dist-tested"))?.filter_map(Result::ok);
        let package =
            built.map(|entry| entry.path()).find(|path| path.extension() == Some("deb".as_ref()));
        package.context("the release was built without a package")
    }
}

/// Where the packages are kept.
fn directory() -> PathBuf {
    repository::target().join("releases")
}

fn check_out(commit: &str, sources: &Path) -> Result<()> {
    if sources.exists() {
        // An earlier build was interrupted.
        fs::remove_dir_all(sources)?;
    }
    run("git", &["worktree", "prune"])?;
    let root = text_of(repository::root())?;
    run("git", &["-C", root, "worktree", "add", "--detach", text_of(sources)?, commit]).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// The version of each stored format.
    pub(super) type Formats = BTreeMap<String, u32>;

    #[derive(Debug, Deserialize)]
    pub(super) struct Checkout {
        formats: Formats,
    }

    /// Each format, the file that writes it, and the code just before its version there.
    const WRITERS: &[(&str, &str, &str)] = &[
        ("state", "crates/cman-io/src/state_file.rs", "const VERSION: u32 = "),
        ("history", "bins/cmand/src/events/history.rs", "head: \"cman-history-\", version: "),
        ("token", "bins/cmand/src/configuration/storage.rs", "head: \"cman-token-\", version: "),
        ("outages", "bins/cmand/src/events/outages.rs", "head: \"cman-outages-\", version: "),
        ("overlaps", "bins/cmand/src/events/overlaps.rs", "head: \"cman-overlaps-\", version: "),
        ("memory", "crates/cman-io/src/memory_file.rs", "b\"cman-memory-"),
        ("feature_level", "crates/cman-config/src/feature_level.rs", "const LEVEL_MAX: u16 = "),
        ("key", "crates/cman-crypto/src/key.rs", "b\"cman-key-"),
        ("lease", "crates/cman-io/src/lease_page.rs", "const VERSION: u32 = "),
        ("witness_disk", "crates/cman-witness-log/src/disk/layout.rs", "b\"cman-witness-disk-"),
        ("dirty", "bins/cmand/src/flag_files/dirty_flag.rs", "const HEAD: &str = \"cman-dirty-"),
    ];

    fn code_of(file: &str) -> String {
        fs::read_to_string(repository::root().join(file)).unwrap()
    }

    #[test]
    fn the_formats_of_the_checkout_are_those_of_the_code() {
        let written = WRITERS.iter().map(|&(format, file, before)| {
            let code = code_of(file);
            let (_, rest) =
                code.split_once(before).unwrap_or_else(|| panic!("{file}: no {before}"));
            let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
            (format.to_owned(), digits.parse().unwrap())
        });

        // Before you raise a version in `releases.toml`, make sure that the program can still read
        // the earlier ones.
        assert_eq!(written.collect::<Formats>(), read().unwrap().checkout.formats);
    }

    #[test]
    fn no_version_falls_and_no_format_is_dropped() {
        let Releases { checkout, release } = read().unwrap();
        let formats = release.iter().map(|release| &release.formats).chain([&checkout.formats]);
        for (earlier, later) in formats.clone().zip(formats.skip(1)) {
            let is_kept = |(format, version)| later.get(format) >= Some(version);
            assert!(earlier.iter().all(is_kept), "{earlier:?} before {later:?}");
        }

        let wire =
            release.iter().map(|release| release.wire_version).chain([wire_version().unwrap()]);
        assert!(wire.is_sorted());

        let versions =
            release.iter().map(|release| &*release.version).chain([env!("CARGO_PKG_VERSION")]);
        let numbers = |version: &str| -> Vec<u32> {
            version.split(['.', '-']).map_while(|number| number.parse().ok()).collect()
        };
        assert!(versions.map(numbers).is_sorted());
    }

    /// This checkout may become a release, and then [`Release::build`] must be able to patch it.
    #[test]
    fn the_package_of_these_sources_can_be_built_for_tests() {
        let file = DIST_SOURCE;
        let code = code_of(file);
        assert!(code.contains(OPTIMIZED_BUILD) && code.contains("const TESTED: Build"), "{file}");
        assert!(code.contains("directory: \"dist-tested\""), "{file}");
    }
}
