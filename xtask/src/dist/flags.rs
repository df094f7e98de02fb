//! Sets the compiler flags for a release. They harden its C code, and keep the directories of the
//! build machine out of its programs.

use super::text_of;
use crate::{repository, toolchain::Toolchain};
use anyhow::{Context, Result};
use cman_e2e::command::run as run_command;
use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
};

/// The flags with which Debian 13 hardens C code on every architecture. Some compilers define
/// `_FORTIFY_SOURCE` themselves, and would warn of a second definition. No linker flags are needed,
/// because rustc already links with those that Debian asks for.
const HARDENING: &str = "-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2 -fstack-protector-strong \
                         -fstack-clash-protection -Wformat -Werror=format-security";

/// What separates the flags in `CARGO_ENCODED_RUSTFLAGS`, so that they may contain spaces.
const FLAG_SEPARATOR: &str = "\x1f";

/// Returns the command that runs cargo with these arguments and the flags for a release.
pub(crate) fn release_cargo(toolchain: Toolchain, arguments: &[&str]) -> Result<Command> {
    let architecture = toolchain.architecture();
    let mut cargo = toolchain.cargo(arguments)?;
    cargo.env(format!("CFLAGS_{architecture}_unknown_linux_gnu"), c_flags(architecture));
    cargo.env("CARGO_ENCODED_RUSTFLAGS", rust_flags(toolchain)?.join(FLAG_SEPARATOR));
    // The repository configures a wrapper for rustc, which only tests need. Cargo hashes its
    // absolute path into the names of symbols, and these names decide the order of the code, so the
    // build would not be reproducible.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "");
    Ok(cargo)
}

/// The directory in which cargo keeps the sources of dependencies.
pub(super) fn cargo_home() -> Result<PathBuf> {
    let default = || env::var_os("HOME").map(|home| Path::new(&home).join(".cargo"));
    let chosen = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(default);
    chosen.context("neither CARGO_HOME nor HOME is set")
}

/// The directory in which the Rust compiler is installed.
pub(super) fn sysroot(toolchain: Toolchain) -> Result<PathBuf> {
    Ok(run_command(&toolchain.rustc(), &["--print", "sysroot"])?.trim().into())
}

fn c_flags(architecture: &str) -> String {
    match architecture {
        "x86_64" => format!("{HARDENING} -fcf-protection"),
        "aarch64" => format!("{HARDENING} -mbranch-protection=standard"),
        _ => HARDENING.to_owned(),
    }
}

/// The builder's own flags, and fixed names for the directories of all sources. Without those, each
/// possible panic would put the absolute path of its source file into the program.
fn rust_flags(toolchain: Toolchain) -> Result<Vec<String>> {
    let version = run_command(&toolchain.rustc(), &["--version", "--verbose"])?;
    let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: "));
    let commit = commit.context("rustc does not name its commit")?;
    // If several directories contain a file, the last of them counts.
    let names = [
        (repository::root().to_owned(), ".".to_owned()),
        (repository::target(), "target".to_owned()),
        (cargo_home()?, "/cargo".to_owned()),
        // The standard library has this name unless its sources are installed.
        (sysroot(toolchain)?.join("lib/rustlib/src/rust"), format!("/rustc/{commit}")),
    ];

    let own_flags = env::var("RUSTFLAGS").unwrap_or_default();
    let mut flags: Vec<_> = own_flags.split_whitespace().map(str::to_owned).collect();
    for (directory, name) in names {
        flags.push(format!("--remap-path-prefix={}={name}", text_of(&directory)?));
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_hardened_and_has_fixed_names_for_its_directories() {
        let cargo = release_cargo(Toolchain::Host, &["build"]).unwrap();
        let variable = |prefix: &str| {
            let mut all = cargo.get_envs();
            let (_, value) = all.find(|(name, _)| name.to_str().unwrap().starts_with(prefix))?;
            value?.to_str()
        };

        assert!(variable("CFLAGS_").unwrap().contains("-fstack-protector-strong"));
        assert_eq!(variable("RUSTC_WORKSPACE_WRAPPER"), Some(""));
        let rust_flags = variable("CARGO_ENCODED_RUSTFLAGS").unwrap();
        for directory in [repository::root(), &cargo_home().unwrap()] {
            let flag = format!("--remap-path-prefix={}=", directory.display());
            assert!(rust_flags.contains(&flag), "{rust_flags}");
        }
    }
}
