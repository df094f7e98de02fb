//! `dist`: the packages.
//!
//! The files of [`files`] are put into a tree, at the places of a [`layout`]. The tools of each
//! format make the package from that tree, and from the scripts in `packaging`.
//!
//! | module | content |
//! |---|---|
//! | [`programs`] | builds the programs and libraries |
//! | [`flags`] | the compiler flags of a release |
//! | [`linked`], [`copyright`] | the code of others in the package, and its licence notices |
//! | [`files`] | the list of files, and the tree |
//! | [`layout`] | the places that differ between the formats |
//! | [`library`] | the C libraries in the package |
//! | [`manual`] | manual pages and documents, made from those of the repository |
//! | [`mod@deb`], [`rpm`], [`tarball`] | the formats |
//! | [`version`] | the version of the package |
//! | [`checks`] | `dist-check`: what is checked before a release |
//! | [`hardening`], [`reproducible`] | two of these checks |
//! | [`fresh`] | a fresh system in a directory |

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
    /// The profile of the programs.
    programs: &'static str,
    /// The profile of the C libraries.
    libraries: &'static str,
    directory: &'static str,
    /// From 1 to 9. The best one takes longer than a test.
    compression: u8,
}

/// The package that is installed.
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

/// The packages to build.
#[derive(Debug)]
pub(crate) struct Order {
    toolchains: Vec<Toolchain>,
    formats: Vec<Format>,
}

impl Order {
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
        let mut order =
            if options.all { Self::all() } else { Self::for_host(&[Format::of_this_machine()]) };
        if !options.arch.is_empty() {
            let asked = Architecture::ALL.into_iter().filter(|it| options.arch.contains(it));
            order.toolchains = asked.map(Toolchain::Portable).collect();
        }
        if !options.format.is_empty() {
            let asked = Format::ALL.into_iter().filter(|it| options.format.contains(it));
            order.formats = asked.collect();
        }
        order
    }

    /// Builds the packages, and the list of their checksums. Returns their files: all formats of
    /// the first toolchain, then those of the next one.
    pub(crate) fn build(&self, how: &Build) -> Result<Vec<PathBuf>> {
        packages::ensure(NEEDS)?;
        self.formats.iter().try_for_each(|format| packages::ensure(format.needs()))?;
        // Before the long build, so that sources without git fail at once.
        let version = version::current()?;
        let time = &version::commit_time()?;
        let built = self.toolchains.iter().map(|&toolchain| Programs::build(toolchain, how));
        let built = built.collect::<Result<Vec<_>>>()?;
        // The modes in a package must not depend on the user who builds it.
        rustix::process::umask(Mode::WGRP | Mode::WOTH);
        let output = &repository::target().join(how.directory);
        // Packages of earlier builds go too, so that `cmand_*.deb` names one.
        make_empty(output)?;
        let (version, compression, mut made) = (&version, how.compression, Vec::new());
        for programs in &built {
            for format in &self.formats {
                let work = output.join("work");
                let job = Job { programs, version, time, compression, work, output };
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
    for package in Order::of(options).build(&RELEASE)? {
        println!("{}", package.display());
    }
    Ok(())
}

/// Builds the Debian package for this machine. Returns its file.
pub(crate) fn deb(how: &Build) -> Result<PathBuf> {
    Order::for_host(&[Format::Deb]).build(how)?.pop().context("no package was built")
}

fn make_empty(directory: &Path) -> Result<()> {
    if directory.exists() {
        let removed = fs::remove_dir_all(directory);
        removed.with_context(|| format!("cannot clear {}", directory.display()))?;
    }
    fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))
}

/// A text file of the repository.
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
