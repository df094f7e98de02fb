//! Paths in the repository, and the commands that build it.

use anyhow::{Context, Result};
use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// The root of the repository.
pub fn root() -> &'static Path {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).unwrap_or(here)
}

/// The cargo that runs this program.
pub fn cargo() -> Command {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.current_dir(root());
    command
}

/// The same with these arguments.
pub fn cargo_with(arguments: &[&str]) -> Command {
    let mut command = cargo();
    command.args(arguments);
    command
}

/// The cargo profile for tests, simulations and the sandbox. It has assertions.
pub const PROFILE: &str = "dev";

/// Where cargo puts what it builds for this machine with a profile.
pub fn output(profile: &str) -> PathBuf {
    target().join(if profile == PROFILE { "debug" } else { profile })
}

const TESTED_TARGETS: [&str; 4] = ["--lib", "--bins", "--tests", "--examples"];

/// Builds all that tests need.
pub fn build_tested() -> Command {
    build(&TESTED_TARGETS)
}

/// Builds these targets so that the tests can reuse the result. For that, a small example is built
/// too: it brings in the dev-dependencies, without which cargo would choose other features.
pub fn build(targets: &[&str]) -> Command {
    let mut command = cargo_with(&["build", "--workspace"]);
    command.args(["--example", "group_chat"]).args(targets);
    command
}

/// A random seed that is derived from the commit, so that a run can be repeated, and each commit
/// tries something new. It is 0 in sources without git.
pub fn seed() -> u64 {
    let commit = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root()).output();
    let commit = commit.ok().and_then(|output| String::from_utf8(output.stdout).ok());
    commit.and_then(|commit| u64::from_str_radix(commit.get(..12)?, 16).ok()).unwrap_or(0)
}

/// A program of this repository with these arguments, with assertions. It is chosen by `--bin`, not
/// by `--package`: then its dependencies have the features that the whole workspace needs, and are
/// those that the tests have built.
pub fn checked_program(name: &str, arguments: &[&str]) -> Command {
    let mut command = cargo();
    command.args(["run", "--quiet", "--bin", name, "--"]);
    command.args(arguments);
    command
}

/// Where cargo puts what it builds.
pub fn target() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(directory) => root().join(directory),
        None => root().join("target"),
    }
}

/// The files under version control, with those not yet added but not ignored either, relative to
/// the root.
pub fn files() -> Result<Vec<PathBuf>> {
    let listed = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(root())
        .output()
        .context("cannot run git: is it installed?")?;
    anyhow::ensure!(
        listed.status.success(),
        "git cannot list the files: {}",
        String::from_utf8_lossy(&listed.stderr).trim()
    );
    let listed = String::from_utf8(listed.stdout).context("a file name is not UTF-8")?;
    let mut files: Vec<_> =
        listed.split('\0').filter(|name| !name.is_empty()).map(PathBuf::from).collect();
    // Git still lists a deleted file until the deletion is staged.
    files.retain(|file| root().join(file).is_file());
    files.sort();
    files.dedup();
    Ok(files)
}

/// A path as the argument of a command.
pub fn text_of(path: &Path) -> Result<&str> {
    path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The CI script has to list the targets itself, because `xtask` is not built yet. If the two
    /// lists differed, CI would build twice.
    #[test]
    fn ci_builds_the_targets_that_the_tests_need() {
        let script = std::fs::read_to_string(root().join(".ci/run")).unwrap();
        let command = format!("cargo build --workspace {}", TESTED_TARGETS.join(" "));
        assert!(script.lines().any(|line| line == command), "{command}");
    }
}
