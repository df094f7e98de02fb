//! Finds the programs under test, such as the daemon and its tools.
//!
//! They belong to other packages, so `cargo test` does not rebuild them. They are therefore built
//! here, once in each test process, when the first test needs them.

use crate::{cluster::Cluster, conf::Conf, lab::Lab, node::Programs};
use anyhow::{Context, Result, ensure};
use std::{
    env,
    path::Path,
    process::Command,
    sync::{Mutex, PoisonError},
};

/// The packages that contain the programs under test.
const PACKAGES: [&str; 8] = [
    "cmand",
    "cman",
    "cman_bench",
    "cman-sim",
    "cman-guard",
    "cman-keeper",
    "cman-web",
    "cman-witness",
];

/// Caches the result of [`programs`].
static FOUND: Mutex<Option<Programs>> = Mutex::new(None);

/// Returns the programs under test. They are taken from the directory `CMAN_BIN_DIR` if that is
/// set. Otherwise they come from the workspace, which is built first if cargo runs this process.
pub fn programs() -> Result<Programs> {
    // A panic during the build leaves the value as it was, so a poisoned lock is usable.
    let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(programs) = &*found {
        return Ok(programs.clone());
    }

    if env::var_os("CMAN_BIN_DIR").is_none() {
        build()?;
    }
    let programs = Programs::find()?;
    *found = Some(programs.clone());
    Ok(programs)
}

/// Builds the programs into the directory, and with the profile, of the running program.
fn build() -> Result<()> {
    let Some(cargo) = env::var_os("CARGO") else { return Ok(()) };

    // This program is in TARGET/PROFILE, or in TARGET/PROFILE/deps if it is a test.
    let this_program = env::current_exe().context("cannot tell where this program is")?;
    let profile_dir = this_program
        .ancestors()
        .skip(1)
        .find(|directory| !directory.ends_with("deps"))
        .context("this program lies nowhere")?;
    let target_dir = profile_dir.parent().context("this program lies nowhere")?;
    let name = profile_dir.file_name().and_then(|name| name.to_str()).unwrap_or("debug");
    // The directory of the profile `dev` is called `debug`.
    let name = if name == "debug" { "dev" } else { name };

    let output = Command::new(cargo)
        .args(["build", "--quiet"])
        .args(PACKAGES.iter().flat_map(|package| ["--package", package]))
        .args(["--profile", name])
        .arg("--target-dir")
        .arg(target_dir)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")))
        .output()
        .context("cannot run cargo")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cannot build the programs under test: {printed}");
    Ok(())
}

/// Prepares a cluster on a test network of its own, with up-to-date programs. Starts no daemon.
pub fn cluster(conf: &Conf) -> Result<Cluster> {
    let lab = Lab::new(conf.nodes)?;
    Cluster::in_lab(lab, &conf.to_xml(), &programs()?)
}
