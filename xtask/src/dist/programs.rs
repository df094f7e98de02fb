//! Builds the programs and libraries of a package.
//!
//! A build uses either the compilers of this machine, or *portable* ones from conda-forge, whose
//! results also run on distributions with an older glibc.

use super::{Build, files, linked::Linked, release_cargo, text_of};
use crate::{
    capi::{self, Library},
    packages, repository,
    runner::in_terminal,
    toolchain::{GLIBC, Toolchain},
};
use anyhow::{Context, Result, ensure};
use cman_e2e::command::run as run_command;
use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// The results of one toolchain.
#[derive(Debug)]
pub(super) struct Programs {
    pub(super) toolchain: Toolchain,
    /// The directory of the programs.
    pub(super) directory: PathBuf,
    /// The directory with `lib` and `include`.
    pub(super) libraries: PathBuf,
    /// A `cman` that runs on this machine, and prints the completion scripts.
    pub(super) native_cman: PathBuf,
    /// The third-party code in the programs and libraries.
    pub(super) linked: Linked,
}

impl Programs {
    pub(super) fn build(toolchain: Toolchain, how: &Build) -> Result<Self> {
        toolchain.ensure()?;
        if toolchain != Toolchain::Host {
            packages::ensure(&[("patchelf", "patchelf")])?;
        }

        // A missing licence should stop the task before the long build.
        let linked = Linked::find(toolchain)?;
        in_terminal(&mut build_programs(toolchain, how)?).context("the programs do not build")?;
        let directory = toolchain.output(how.programs);
        let libraries = capi::build_with(toolchain, how.libraries)?;
        if toolchain != Toolchain::Host {
            let programs = files::PROGRAMS.iter().map(|name| directory.join(name));
            let names = capi::LIBRARIES.iter().chain(capi::COROSYNC).flat_map(Library::sonames);
            for file in programs.chain(names.map(|name| libraries.join("lib").join(name))) {
                make_portable(&file)?;
            }
        }

        let native_cman = if toolchain.architecture() == Toolchain::Host.architecture() {
            directory.join("cman")
        } else {
            in_terminal(&mut repository::build(&["--bin", "cman"]))?;
            Toolchain::Host.output(repository::PROFILE).join("cman")
        };
        Ok(Self { toolchain, directory, libraries, native_cman, linked })
    }
}

/// The command that builds the programs of a package.
pub(crate) fn build_programs(toolchain: Toolchain, how: &Build) -> Result<Command> {
    let mut cargo = if how.programs == repository::PROFILE {
        repository::build(&[])
    } else {
        let mut cargo = release_cargo(toolchain, &["build", "--profile", how.programs])?;
        // Cargo unifies the features of all selected crates. Selecting only these keeps test
        // features out.
        cargo.args(packages().flat_map(|name| ["--package", name]));
        cargo
    };
    cargo.args(files::PROGRAMS.iter().flat_map(|name| ["--bin", name]));
    Ok(cargo)
}

/// The crates that the programs are built from.
pub(super) fn packages<'a>() -> impl Iterator<Item = &'a str> {
    files::PROGRAMS.iter().map(|&name| if name == "cman-services" { "cman-keeper" } else { name })
}

fn make_portable(file: &Path) -> Result<()> {
    // The compilers of conda-forge add their own directory to the search path of each program.
    run_command("patchelf", &["--remove-rpath", text_of(file)?])?;
    let shown = run_command("readelf", &["--dynamic", "--version-info", "--wide", text_of(file)?])?;
    let obstacles = obstacles(&shown);
    ensure!(obstacles.is_empty(), "{} is not portable: it has {obstacles:?}", file.display());
    Ok(())
}

/// Returns the words in the output of `readelf` that tie a file to a newer glibc, or to a directory
/// of this machine.
fn obstacles(shown: &str) -> Vec<&str> {
    let numbers = |version: &str| -> Vec<u32> {
        version.split('.').map(|number| number.parse().unwrap_or(u32::MAX)).collect()
    };
    let is_newer = |word: &str| {
        word.strip_prefix("GLIBC_").is_some_and(|version| numbers(version) > numbers(GLIBC))
    };
    let is_obstacle = |word: &&str| is_newer(word) || matches!(*word, "(RPATH)" | "(RUNPATH)");
    shown.split_whitespace().filter(is_obstacle).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn newer_symbols_and_search_paths_are_not_portable() {
        let shown = "Name: GLIBC_2.3.4 Name: GLIBC_2.28 Name: GLIBC_2.34 Name: GCC_4.2.0\n\
                     Name: GLIBC_ABI_DT_RELR 0x1d (RUNPATH) Library runpath: [/a]";
        assert_eq!(super::obstacles(shown), ["GLIBC_2.34", "GLIBC_ABI_DT_RELR", "(RUNPATH)"]);
    }
}
