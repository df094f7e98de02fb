//! Prepares a file system for test machines in which the package is already installed.
//!
//! The machines are containers that start from a common read-only file system, the *base*. The
//! tests boot some 150 of them, and installing the package on each would take minutes. So it is
//! installed once, with `dpkg` under a running systemd, and that machine's changes become a further
//! layer of the base.

use super::Machines;
use crate::{command::run, lab::Lab};
use anyhow::Result;
use cman_lab::repository::text_of;
use std::{
    env::join_paths,
    fs,
    path::{Path, PathBuf},
};

/// Installs the package on a machine with this base, and stores what has changed in `layer`.
/// Returns the base for further machines: both directories, as an overlay mount lists them.
pub fn with_package(base: &Path, package: &Path, layer: &Path) -> Result<PathBuf> {
    let machines = Machines::new(Lab::new(1)?, base);
    machines.boot(&[1])?;
    machines.install(&[1], package)?;
    machines.shut_down(1)?;

    if layer.exists() {
        fs::remove_dir_all(layer)?;
    }
    // Unlike a plain copy, this keeps owners and the overlay's marks for deleted files.
    run("cp", &["--archive", text_of(&machines.disk(1))?, text_of(layer)?])?;
    // Tests search the journal, so it must not contain this boot.
    fs::remove_dir_all(layer.join("var/log/journal"))?;
    Ok(join_paths([layer, base])?.into())
}
