//! The releases in `releases.toml`, and their packages.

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

/// The file that names them.
const FILE: &str = "releases.toml";

/// What every release has: `cargo xtask dist` makes the package with optimised programs. For a test
/// that would take too long.
const OPTIMIZED: (&str, &str) = ("xtask/src/dist/mod.rs", "build(&RELEASE)");
const TESTED: &str = "build(&TESTED)";

/// Nodes of the releases with this version form no cluster with later ones.
const BEFORE_MIXING: &str = "0.1.0";

#[derive(Debug, Deserialize)]
struct Releases {
    #[cfg(test)]
    checkout: tests::Checkout,
    release: Vec<Release>,
}

/// A version that people use.
#[derive(Debug, Deserialize)]
pub(crate) struct Release {
    version: String,
    pub(crate) commit: String,
    /// The version of the datagrams between nodes.
    pub(crate) wire_version: u8,
    /// The formats of what it stored.
    #[cfg(test)]
    formats: tests::Formats,
}

fn read() -> Result<Releases> {
    let text = fs::read_to_string(repository::root().join(FILE))?;
    toml::from_str(&text).with_context(|| format!("{FILE} cannot be read"))
}

/// The last release.
pub(crate) fn last() -> Result<Release> {
    read()?.release.pop().with_context(|| format!("{FILE} names no release"))
}

/// The number of releases so far.
pub(crate) fn count() -> Result<usize> {
    Ok(read()?.release.len())
}

/// The release with this version.
pub(crate) fn named(version: &str) -> Result<Release> {
    let found = read()?.release.into_iter().rfind(|release| release.version == version);
    found.with_context(|| format!("{FILE} names no release {version}"))
}

/// The releases with which these sources form a cluster, oldest first.
pub(crate) fn mixing() -> Result<Vec<Release>> {
    Ok(read()?.release.into_iter().filter(|release| release.version != BEFORE_MIXING).collect())
}

/// The oldest of them.
pub(crate) fn first_mixing() -> Result<Release> {
    let found = mixing()?.into_iter().next();
    found.with_context(|| format!("{FILE} names no release after {BEFORE_MIXING}"))
}

/// The last release whose upgrade needs a stop of all nodes.
pub(crate) fn last_before_mixing() -> Result<Release> {
    named(BEFORE_MIXING)
}

/// The version of the datagrams in these sources.
pub(crate) fn wire_version() -> Result<u8> {
    let text = fs::read_to_string(repository::root().join("crates/cman-wire/src/codec.rs"))?;
    let value = text.lines().find_map(|line| line.strip_prefix("pub const WIRE_VERSION: u8 = "));
    let value = value.context("cman-wire has no WIRE_VERSION")?;
    Ok(value.trim_end_matches(';').parse()?)
}

impl Release {
    /// Its package, which is built from git the first time.
    pub(crate) fn package(&self) -> Result<PathBuf> {
        if let Some(package) = self.built_package() {
            return Ok(package);
        }
        let package = self.path();
        let built =
            self.with_sources(|sources| self.build(sources, &directory().join("target")))?;
        fs::rename(built, &package)?;
        Ok(package)
    }

    /// A directory with the optimised programs of these packages. They are built in the target
    /// directory of the checkout, and overwrite its programs there.
    pub(crate) fn programs(&self, packages: &[&str]) -> Result<PathBuf> {
        let kept = directory().join(&self.commit);
        if kept.exists() {
            return Ok(kept);
        }
        self.with_sources(|sources| {
            let mut cargo = repository::cargo();
            cargo.args(["build", "--release"]).args(packages.iter().flat_map(|it| ["-p", it]));
            in_terminal(cargo.current_dir(sources).env("CARGO_TARGET_DIR", repository::target()))
        })?;
        let new = kept.with_extension("new");
        fs::create_dir_all(&new)?;
        for program in packages.iter().chain(&["cman_tool"]) {
            fs::copy(repository::target().join("release").join(program), new.join(program))?;
        }
        fs::rename(new, &kept)?;
        Ok(kept)
    }

    fn with_sources<T>(&self, build: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        fs::create_dir_all(directory())?;
        let sources = directory().join("sources");
        println!("building release {} ({}), which takes some minutes", self.version, self.commit);
        check_out(&self.commit, &sources)
            .context("a shallow clone needs `git fetch --unshallow`")?;
        let built = build(&sources);
        let git = ["worktree", "remove", "--force"];
        run("git", &[&git[..], &[text_of(&sources)?]].concat())?;
        built
    }

    /// Its package, if it was built before.
    fn built_package(&self) -> Option<PathBuf> {
        Some(self.path()).filter(|package| package.exists())
    }

    fn path(&self) -> PathBuf {
        directory().join(format!("{}.deb", self.commit))
    }

    fn build(&self, sources: &Path, target: &Path) -> Result<PathBuf> {
        let (file, optimized) = OPTIMIZED;
        // Changed sources get the time of the build as their version, which is above that of any
        // later commit.
        run("git", &["-C", text_of(sources)?, "update-index", "--assume-unchanged", file])?;
        let file = sources.join(file);
        let code = fs::read_to_string(&file)?;
        ensure!(code.contains(optimized), "release {} has another `dist`", self.commit);
        fs::write(&file, code.replace(optimized, TESTED))?;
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
        let level = cman_types::FeatureLevel::HIGHEST.0.into();
        let written = written.chain([("feature_level".to_owned(), level)]);
        // A program that writes a new format has to read the earlier ones, too.
        assert_eq!(written.collect::<Formats>(), read().unwrap().checkout.formats);
    }

    #[test]
    fn no_version_falls_and_no_format_is_dropped() {
        let Releases { checkout, release } = read().unwrap();
        let formats = release.iter().map(|it| &it.formats).chain([&checkout.formats]);
        for (earlier, later) in formats.clone().zip(formats.skip(1)) {
            let is_kept = |(format, version)| later.get(format) >= Some(version);
            assert!(earlier.iter().all(is_kept), "{earlier:?} before {later:?}");
        }
        let wire = release.iter().map(|it| it.wire_version).chain([wire_version().unwrap()]);
        assert!(wire.is_sorted());
        let versions = release.iter().map(|it| &*it.version).chain([env!("CARGO_PKG_VERSION")]);
        let numbers = |version: &str| -> Vec<u32> {
            version.split(['.', '-']).map_while(|number| number.parse().ok()).collect()
        };
        assert!(versions.map(numbers).is_sorted());
    }

    /// These sources may become a release, whose package later ones build in this way.
    #[test]
    fn the_package_of_these_sources_can_be_built_for_tests() {
        let (file, optimized) = OPTIMIZED;
        let code = code_of(file);
        assert!(code.contains(optimized) && code.contains("const TESTED: Build"), "{file}");
        assert!(code.contains("directory: \"dist-tested\""), "{file}");
    }
}
