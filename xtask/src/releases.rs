//! The releases in `releases.toml`, and the package of the last one.

use crate::{repository, runner::in_terminal};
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

#[derive(Debug, Deserialize)]
struct Releases {
    release: Vec<Release>,
}

/// A version that people use.
#[derive(Debug, Deserialize)]
pub(crate) struct Release {
    commit: String,
    /// The version of the datagrams between nodes.
    pub(crate) wire_version: u8,
    /// The formats of what it stored.
    #[cfg(test)]
    formats: Formats,
}

/// Each has a version.
#[cfg(test)]
#[derive(Debug, Deserialize)]
struct Formats {
    state: u8,
    key: u8,
    lease: u8,
}

/// The last release.
pub(crate) fn last() -> Result<Release> {
    let text = fs::read_to_string(repository::root().join(FILE))?;
    let mut releases: Releases =
        basic_toml::from_str(&text).with_context(|| format!("{FILE} cannot be read"))?;
    releases.release.pop().with_context(|| format!("{FILE} names no release"))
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
        let directory = directory();
        let package = self.path();
        fs::create_dir_all(&directory)?;
        let (sources, target) = (directory.join("sources"), directory.join("target"));
        println!("building release {}, which takes some minutes", self.commit);
        check_out(&self.commit, &sources)
            .context("a shallow clone needs `git fetch --unshallow`")?;
        let built = self.build(&sources, &target);
        let git = ["worktree", "remove", "--force"];
        run("git", &[&git[..], &[text(&sources)?]].concat())?;
        fs::rename(built?, &package)?;
        Ok(package)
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
        run("git", &["-C", text(sources)?, "update-index", "--assume-unchanged", file])?;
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
    let root = text(repository::root())?;
    run("git", &["-C", root, "worktree", "add", "--detach", text(sources)?, commit]).map(drop)
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wire_version_never_falls() {
        assert!(last().unwrap().wire_version <= wire_version().unwrap());
    }

    /// A program that writes a new format has to read the old one, too.
    #[test]
    fn the_formats_are_those_of_the_last_release() {
        let Formats { state, key, lease } = last().unwrap().formats;
        for (file, text) in [
            ("crates/cman-io/src/state_file.rs", format!("{{TITLE}}\\nversion {state}\\n")),
            ("crates/cman-crypto/src/key.rs", format!("b\"cman-key-{key}\"")),
            ("crates/cman-io/src/lease_page.rs", format!("const VERSION: u32 = {lease};")),
        ] {
            let code = fs::read_to_string(repository::root().join(file)).unwrap();
            assert!(code.contains(&text), "{file} has no {text}");
        }
    }
}
