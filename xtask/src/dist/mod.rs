//! `cargo xtask dist` builds cman's packages: Debian packages, RPMs and tarballs.
//!
//! For each format, the programs and all other files are first copied into a *tree*: a directory
//! that mirrors the root of the target system. The tools of the format then make the package from
//! that tree, and from the scripts in `packaging`.
//!
//! | module | content |
//! |---|---|
//! | [`programs`] | builds the programs and libraries |
//! | [`flags`] | the compiler flags of a release |
//! | [`linked`], [`copyright`] | the third-party code in the package, and its licence notices |
//! | [`files`] | the list of files, and the tree |
//! | [`layout`] | the paths that differ between the formats |
//! | [`library`] | the C libraries in the package |
//! | [`manual`] | manual pages and documents, made from those of the repository |
//! | [`mod@deb`], [`rpm`], [`tarball`] | the formats |
//! | [`version`] | the version of the package |
//! | [`checks`] | `dist-check`: what is checked before a release |
//! | [`hardening`], [`reproducible`] | two of these checks |
//! | [`fresh`] | a minimal Debian system in a directory, for tests |

pub(crate) mod checks;
mod copyright;
mod deb;
mod files;
mod flags;
pub(crate) mod fresh;
mod hardening;
mod layout;
mod library;
mod linked;
mod manual;
mod programs;
mod reproducible;
mod rpm;
#[cfg(test)]
mod scripts_tests;
mod tarball;
mod version;

use crate::{
    capi,
    packages::{self, Need},
    repository::{self, text_of},
    toolchain::{Architecture, Toolchain},
};
use anyhow::{Context, Result};
use cman_e2e::command::run as run_command;
pub(crate) use flags::release_cargo;
use programs::Programs;
pub(crate) use programs::build_programs;
use rustix::fs::Mode;
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The programs that all formats need.
const NEEDS: &[Need] = &[("gzip", "gzip"), ("lowdown", "lowdown"), ("strip", "binutils")];

/// Options of `cargo xtask dist`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Build all formats for both architectures, against glibc 2.28
    #[arg(long, conflicts_with_all = ["arch", "format"])]
    all: bool,
    /// Build for these architectures, against glibc 2.28, instead of for this machine
    #[arg(long, value_delimiter = ',')]
    arch: Vec<Architecture>,
    /// Build these formats instead of the format of this machine
    #[arg(long, value_delimiter = ',')]
    format: Vec<Format>,
}

/// A kind of package.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Format {
    Deb,
    Rpm,
    Tar,
}

impl Format {
    pub(crate) const ALL: [Self; 3] = [Self::Deb, Self::Rpm, Self::Tar];

    fn of_this_machine() -> Self {
        match (Path::new("/etc/debian_version").exists(), packages::installed("rpm")) {
            (true, _) => Self::Deb,
            (false, true) => Self::Rpm,
            (false, false) => Self::Tar,
        }
    }

    const fn needs(self) -> &'static [Need] {
        match self {
            Self::Deb => &[("dh_builddeb", "debhelper")],
            Self::Rpm => &[("rpmbuild", "rpm")],
            Self::Tar => &[("tar", "tar")],
        }
    }
}

/// How a package is built, and where in the target directory it goes.
#[derive(Debug)]
pub(crate) struct Build {
    /// The cargo profile of the programs.
    programs: &'static str,
    /// The cargo profile of the C libraries.
    libraries: &'static str,
    directory: &'static str,
    /// The level of compression, from 1 to 9. High levels are slow.
    compression: u8,
}

/// The package for users.
pub(crate) const RELEASE: Build =
    Build { programs: "release", libraries: capi::INSTALLED, directory: "dist", compression: 2 };

/// The same package with assertions, built in the profile of all tests.
pub(crate) const TESTED: Build = Build {
    programs: repository::PROFILE,
    libraries: repository::PROFILE,
    directory: "dist-tested",
    compression: 1,
};

/// What a format needs to make its package.
struct Job<'a> {
    programs: &'a Programs,
    version: &'a str,
    /// The time of all files in the package, in seconds since 1970.
    time: &'a str,
    compression: u8,
    /// An empty directory.
    work: PathBuf,
    /// Where the package goes.
    output: &'a Path,
}

/// The packages to build: one of each format for each toolchain.
#[derive(Debug)]
pub(crate) struct PackageSet {
    toolchains: Vec<Toolchain>,
    formats: Vec<Format>,
}

impl PackageSet {
    /// These formats, for this machine.
    pub(crate) fn for_host(formats: &[Format]) -> Self {
        Self { toolchains: vec![Toolchain::Host], formats: formats.to_vec() }
    }

    /// All packages of a release.
    fn all() -> Self {
        let toolchains = Architecture::ALL.map(Toolchain::Portable).to_vec();
        Self { toolchains, formats: Format::ALL.to_vec() }
    }

    fn of(options: &Options) -> Self {
        let mut set =
            if options.all { Self::all() } else { Self::for_host(&[Format::of_this_machine()]) };
        if !options.arch.is_empty() {
            let asked = Architecture::ALL.into_iter().filter(|arch| options.arch.contains(arch));
            set.toolchains = asked.map(Toolchain::Portable).collect();
        }
        if !options.format.is_empty() {
            let asked = Format::ALL.into_iter().filter(|format| options.format.contains(format));
            set.formats = asked.collect();
        }
        set
    }

    /// Builds the packages, and the list of their checksums. Returns their files: all formats of
    /// the first toolchain, then those of the next one.
    pub(crate) fn build(&self, how: &Build) -> Result<Vec<PathBuf>> {
        packages::ensure(NEEDS)?;
        for format in &self.formats {
            packages::ensure(format.needs())?;
        }

        // The version comes from git. It is read before the long build, so that a failure shows at
        // once.
        let version = &version::current()?;
        let time = &version::commit_time()?;
        let built = self.toolchains.iter().map(|&toolchain| Programs::build(toolchain, how));
        let built = built.collect::<Result<Vec<_>>>()?;

        // The modes in a package must not depend on the user who builds it.
        rustix::process::umask(Mode::WGRP | Mode::WOTH);
        let output = &repository::target().join(how.directory);
        // This also deletes the packages of earlier builds, so that `cmand_*.deb` matches only new
        // ones.
        make_empty(output)?;

        let mut made = Vec::new();
        for programs in &built {
            for format in &self.formats {
                let work = output.join("work");
                let job =
                    Job { programs, version, time, compression: how.compression, work, output };
                make_empty(&job.work)?;
                made.push(match format {
                    Format::Deb => deb::make(&job),
                    Format::Rpm => rpm::make(&job),
                    Format::Tar => tarball::make(&job),
                }?);
                fs::remove_dir_all(&job.work)?;
            }
        }

        let list = "cd \"$0\" && sha256sum cmand* >SHA256SUMS";
        run_command("sh", &["-c", list, text_of(output)?])?;
        Ok(made)
    }
}

/// Builds the requested packages. `cargo xtask machines` tests them.
pub(crate) fn run(options: &Options) -> Result<()> {
    for package in PackageSet::of(options).build(&RELEASE)? {
        println!("{}", package.display());
    }
    Ok(())
}

/// Builds the Debian package for this machine. Returns its file.
pub(crate) fn deb(how: &Build) -> Result<PathBuf> {
    PackageSet::for_host(&[Format::Deb]).build(how)?.pop().context("no package was built")
}

fn make_empty(directory: &Path) -> Result<()> {
    if directory.exists() {
        let removed = fs::remove_dir_all(directory);
        removed.with_context(|| format!("cannot clear {}", directory.display()))?;
    }
    fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))
}

/// Reads a text file of the repository.
fn source(name: &str) -> Result<String> {
    fs::read_to_string(repository::root().join(name)).with_context(|| format!("cannot read {name}"))
}

/// Writes a file, and the directories above it.
fn write(to: &Path, content: impl AsRef<[u8]>, mode: u32) -> Result<()> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    fs::write(to, content).with_context(|| format!("cannot write {}", to.display()))?;
    Ok(fs::set_permissions(to, fs::Permissions::from_mode(mode))?)
}

fn install(from: &Path, to: &Path, mode: u32) -> Result<()> {
    let content = fs::read(from).with_context(|| format!("cannot read {}", from.display()))?;
    write(to, content, mode)
}

/// Compresses a file as Debian requires: with the best compression, and without the time of the
/// build.
fn compress(file: &Path) -> Result<()> {
    run_command("gzip", &["-9", "--no-name", "--force", text_of(file)?]).map(drop)
}
