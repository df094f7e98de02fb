//! Derives a package's version and dates from git. A package of newer sources gets a higher
//! version, so that the package manager upgrades to it.

use crate::repository;
use anyhow::{Context, Result};
use cman_e2e::command::run as run_command;
use std::path::Path;

/// How many digits of the commit id are in the version.
const COMMIT_DIGITS: usize = 9;

/// The maintainer of all packages. `packaging/debian/control` is the only file with the address.
pub(super) fn maintainer() -> Result<String> {
    let control = super::source("packaging/debian/control")?;
    let maintainer = control.lines().find_map(|line| line.strip_prefix("Maintainer: "));
    Ok(maintainer.context("packaging/debian/control names no maintainer")?.to_owned())
}

/// The time of the last commit in UTC, in this format of `strftime`, with English names.
pub(super) fn date(format: &str) -> Result<String> {
    let root = super::text_of(repository::root())?;
    let format = format!("--date=format-local:{format}");
    let git = ["TZ=UTC", "LC_ALL=C", "git", "-C", root, "log", "-1", "--format=%cd", &format];
    Ok(run_command("env", &git)?.trim().to_owned())
}

/// The time of the last commit, in seconds since 1970.
pub(super) fn commit_time() -> Result<String> {
    let git = ["-C", super::text_of(repository::root())?, "log", "-1", "--format=%ct"];
    Ok(run_command("git", &git)?.trim().to_owned())
}

/// The version of a package that is built from the sources as they are now.
pub(super) fn current() -> Result<String> {
    of_sources(env!("CARGO_PKG_VERSION"), repository::root())
}

/// Returns `BASE+TIME.COMMIT`. The time is that of the commit, so that each machine builds the same
/// version from the same commit. Sources with changes that are not committed have the time of the
/// build: they are newer than their commit and older than the next.
fn of_sources(base: &str, repository: &Path) -> Result<String> {
    let directory = repository.to_str().context("the path of the repository is not UTF-8")?;
    let git = |arguments: &[&str]| run_command("git", &[&["-C", directory], arguments].concat());
    // `--short` would not do: git lengthens an ambiguous id, so the result could differ between
    // clones.
    let mut commit = git(&["rev-parse", "HEAD"])?;
    commit.truncate(COMMIT_DIGITS);

    let changed = !git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty();
    let seconds =
        if changed { run_command("date", &["+%s"])? } else { git(&["log", "-1", "--format=%ct"])? };
    let since_epoch = format!("--date=@{}", seconds.trim());
    let time = run_command("date", &["--utc", &since_epoch, "+%Y%m%d%H%M%S"])?;
    let suffix = if changed { ".changed" } else { "" };
    Ok(format!("{base}+{}.{commit}{suffix}", time.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, process::Command};

    /// Commits everything in a directory, at a time in seconds since the epoch.
    fn commit(directory: &Path, seconds: u32) {
        let date = format!("@{seconds} +0000");
        let identity = ["-c", "user.name=n", "-c", "user.email=e", "-c", "commit.gpgsign=false"];
        for arguments in [&["init", "--quiet"][..], &["add", "."], &["commit", "-qm", "c"]] {
            let mut git = Command::new("git");
            git.args(identity).args(arguments).current_dir(directory);
            git.env("GIT_AUTHOR_DATE", &date).env("GIT_COMMITTER_DATE", &date);
            assert!(git.status().unwrap().success());
        }
    }

    /// Whether the package manager upgrades from one version to the other.
    fn is_upgrade(from: &str, to: &str) -> bool {
        let compare = Command::new("dpkg").args(["--compare-versions", to, "gt", from]).status();
        // Where there is no such package manager, the order of the texts has to do.
        compare.map_or(to > from, |status| status.success())
    }

    #[test]
    fn a_package_of_newer_sources_is_an_upgrade() {
        let directory = std::env::temp_dir().join(format!("cman-version-{}", std::process::id()));
        fs::create_dir(&directory).unwrap();
        let version = || of_sources("0.1.0", &directory).unwrap();

        fs::write(directory.join("a"), "1").unwrap();
        commit(&directory, 1_700_000_000);
        let first = version();
        let again = version();

        fs::write(directory.join("a"), "2").unwrap();
        let changed = version();

        commit(&directory, 1_700_000_001);
        let second = version();
        fs::remove_dir_all(&directory).unwrap();

        assert!(first.starts_with("0.1.0+20231114221320."), "{first}");
        assert_eq!(first, again, "the same sources make the same version");
        assert!(is_upgrade(&first, &second), "{first} to {second}");
        assert!(is_upgrade(&first, &changed), "{first} to {changed}");
        assert!(is_upgrade("0.1.0", &first) && is_upgrade(&second, "0.1.1"));
    }
}
