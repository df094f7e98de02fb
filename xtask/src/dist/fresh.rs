//! Installs a minimal Debian system into a directory, with `mmdebstrap`. Tests use it as the root
//! file system of their machines.

use super::text_of;
use anyhow::Result;
use cman_e2e::{command::run as run_command, machines::debian::Debian};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Returns the root directory of a system with these packages. The system is cached below
/// `directory`, and is made again only when the release, the packages or the options change.
pub(crate) fn kept(
    directory: &Path,
    debian: Debian,
    packages: &[&str],
    options: &[&str],
) -> Result<PathBuf> {
    let base = directory.join("base");
    // This file describes the system that is cached in `base`.
    let recipe = directory.join("recipe");
    let wanted = format!("{debian:?}\n{packages:?}\n{options:?}\n");
    if base.exists() && fs::read_to_string(&recipe).is_ok_and(|made| made == wanted) {
        return Ok(base);
    }

    // The system gets its final name only when it is complete.
    let new = directory.join("new");
    for old in [&base, &new] {
        if old.exists() {
            fs::remove_dir_all(old)?;
        }
    }
    fs::create_dir_all(directory)?;
    make(&new, debian.suite(), packages, options)?;
    fs::rename(&new, &base)?;
    fs::write(&recipe, wanted)?;
    Ok(base)
}

/// Makes a system with `packages` besides what is essential, and more options for `mmdebstrap`.
fn make(directory: &Path, suite: &str, packages: &[&str], options: &[&str]) -> Result<()> {
    println!("making a fresh {suite} system");
    let target = text_of(directory)?;
    let include = format!("--include={}", packages.join(","));
    let mut arguments = vec!["--variant=essential", "--quiet", &include];
    arguments.extend(options);
    arguments.extend([suite, target]);
    run_command("mmdebstrap", &arguments).map(drop)
}
