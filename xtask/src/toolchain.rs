//! Provides the compilers that build cman: either those of this machine, or portable ones.
//!
//! Programs from this machine's compilers run only on its own distribution. The packages of a
//! release must also run on older ones, so they are built with *portable* compilers from
//! conda-forge. These are the oldest supported Rust, and for each architecture a C compiler that
//! links against glibc 2.28, the version of RHEL 8.

use crate::{packages, repository, runner::in_terminal};
use anyhow::{Context, Result, ensure};
use cman_e2e::command::{system_command, system_path};
use std::{
    env::{join_paths, split_paths},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The oldest glibc on which portable programs run.
pub(crate) const GLIBC: &str = "2.28";

const RUST: &str = env!("CARGO_PKG_RUST_VERSION");
const GCC: &str = "14";

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Architecture {
    #[value(name = "x86_64")]
    X86_64,
    Aarch64,
}

impl Architecture {
    pub(crate) const ALL: [Self; 2] = [Self::X86_64, Self::Aarch64];

    /// The name that Rust, RPM and the kernel use.
    const fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        }
    }

    const fn debian_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }

    fn triple(self) -> String {
        format!("{}-unknown-linux-gnu", self.name())
    }

    fn conda_packages(self) -> [String; 3] {
        let platform = if self == Self::X86_64 { "linux-64" } else { "linux-aarch64" };
        [
            format!("rust-std-{}={RUST}", self.triple()),
            format!("gcc_impl_{platform}={GCC}"),
            format!("sysroot_{platform}={GLIBC}"),
        ]
    }
}

/// The choice of compilers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Toolchain {
    /// The programs run on this machine, and on others with its distribution.
    Host,
    /// The programs run on every distribution with [`GLIBC`] or a later one.
    Portable(Architecture),
}

impl Toolchain {
    /// Installs the portable compilers in `target/tools`, unless they are there.
    pub(crate) fn ensure(self) -> Result<()> {
        let mut wanted = vec![format!("rust={RUST}")];
        wanted.extend(Architecture::ALL.into_iter().flat_map(Architecture::conda_packages));
        if self == Self::Host { Ok(()) } else { fetch(&prefix(), &wanted) }
    }

    /// Returns the target architecture, as Rust, RPM and the kernel name it.
    pub(crate) const fn architecture(self) -> &'static str {
        match self {
            Self::Host => std::env::consts::ARCH,
            Self::Portable(architecture) => architecture.name(),
        }
    }

    /// Returns the target architecture as Debian names it, and its multiarch directory in
    /// `/usr/lib`.
    pub(crate) fn debian_architecture(self) -> Result<(String, String)> {
        let ask = |variable| {
            let answer = cman_e2e::command::run("dpkg-architecture", &["--query", variable])?;
            anyhow::Ok(answer.trim().to_owned())
        };
        match self {
            Self::Host => Ok((ask("DEB_HOST_ARCH")?, ask("DEB_HOST_MULTIARCH")?)),
            Self::Portable(architecture) => Ok((
                architecture.debian_name().into(),
                format!("{}-linux-gnu", architecture.name()),
            )),
        }
    }

    /// Returns the name or path of a program of the C toolchain, such as `cc` or `strip`.
    pub(crate) fn program(self, name: &str) -> String {
        match self {
            Self::Host => name.to_owned(),
            Self::Portable(architecture) => {
                format!("{}/bin/{}-conda-linux-gnu-{name}", prefix().display(), architecture.name())
            }
        }
    }

    pub(crate) fn rustc(self) -> String {
        match self {
            Self::Host => "rustc".to_owned(),
            Self::Portable(_) => format!("{}/bin/rustc", prefix().display()),
        }
    }

    /// Returns the command that runs cargo with these compilers. `arguments` must be those of a
    /// build.
    pub(crate) fn cargo(self, arguments: &[&str]) -> Result<Command> {
        let Self::Portable(architecture) = self else {
            return Ok(repository::cargo_with(arguments));
        };
        let bin = prefix().join("bin");
        let triple = architecture.triple();
        let path = join_paths([bin.clone()].into_iter().chain(split_paths(&system_path())))?;
        let target = triple.replace('-', "_");

        let mut cargo = Command::new(bin.join("cargo"));
        cargo.current_dir(repository::root()).args(arguments);
        cargo.args(["--locked", "--target", &triple, "--target-dir"]).arg(target_directory());
        cargo.env("PATH", path).env("RUSTC", self.rustc()).env_remove("LD_LIBRARY_PATH");
        cargo.env(format!("CARGO_TARGET_{}_LINKER", target.to_uppercase()), self.program("cc"));
        cargo.env(format!("CC_{target}"), self.program("cc"));
        cargo.env(format!("AR_{target}"), self.program("ar"));
        // The packages have no debug information.
        cargo.env("CARGO_PROFILE_RELEASE_DEBUG", "false");
        Ok(cargo)
    }

    /// Returns the directory in which [`Self::cargo`] puts the results of a profile.
    pub(crate) fn output(self, profile: &str) -> PathBuf {
        match self {
            Self::Host => repository::output(profile),
            Self::Portable(architecture) => {
                target_directory().join(architecture.triple()).join(profile)
            }
        }
    }
}

/// Installs an emulator that runs ARM programs. Returns a directory with the emulator in
/// `bin/qemu-execve-aarch64`, and with the libraries that those programs need in `sysroot`.
pub(crate) fn arm_emulator() -> Result<PathBuf> {
    let directory = repository::target().join("tools/emulator");
    // Debian 12's own qemu-user, version 7, would not do: it refuses an option of multicast
    // sockets.
    fetch(&directory, &["qemu-execve-aarch64=10".to_owned()])?;

    let script = "mkdir -p \"$1/lib64\" && ln -sfn lib64 \"$1/lib\" && cd \"$0\" && \
        cp -L aarch64-*/sysroot/lib64/*.so* lib/gcc/aarch64-*/*/libgcc_s.so.1 \"$1/lib64\"";
    let directories = [prefix(), directory.join("sysroot")];
    in_terminal(system_command("sh").args(["-c", script]).args(directories))?;
    Ok(directory)
}

/// Installs packages of conda-forge into a directory, unless they are there.
fn fetch(directory: &Path, wanted: &[String]) -> Result<()> {
    // This file lists the packages of the last complete installation.
    let recipe = directory.join("recipe");
    let listed = wanted.join("\n");
    if fs::read_to_string(&recipe).is_ok_and(|installed| installed == listed) {
        return Ok(());
    }

    ensure!(
        packages::installed("micromamba"),
        "this needs packages of conda-forge: put `micromamba` into the PATH"
    );
    println!("fetching {} once", wanted.join(", "));
    let mut create = system_command("micromamba");
    create.args(["create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix"]);
    in_terminal(create.arg(directory).args(wanted))?;
    fs::write(&recipe, listed).with_context(|| format!("cannot write {}", recipe.display()))
}

/// Where the portable compilers are installed.
fn prefix() -> PathBuf {
    repository::target().join("tools/portable")
}

/// The portable builds have their own target directory, because two compilers that share one would
/// keep rebuilding each other's results.
fn target_directory() -> PathBuf {
    repository::target().join("portable")
}
