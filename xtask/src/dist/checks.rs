//! `cargo xtask dist-check` checks the forms in which cman is distributed: its packages, its
//! published crates, and `cargo install`. These checks take too long for CI, so they run before a
//! release.

use super::{PackageSet, RELEASE, hardening, make_empty, reproducible, source, text_of};
use crate::{
    machines,
    packages::{self, Need},
    releases,
    repository::{self, cargo_with},
    runner::in_terminal,
    stages,
    toolchain::{self, Architecture, Toolchain},
};
use anyhow::{Context, Result, anyhow};
use cman_e2e::{
    command::{self, system_command},
    machines::{ARM_EMULATOR, ARM_TARBALL, FROM_SOURCE, RPM, TARBALL},
};
use std::{
    fs,
    path::{Path, PathBuf},
};

const NEEDS: &[Need] = &[("lintian", "lintian"), ("rpmlint", "rpmlint")];

/// The crates that can be published, each after its dependencies.
pub(crate) const PUBLISHED: [&str; 4] = ["cman-types", "cman-io", "cman-ipc", "cman-client"];

/// Options of `cargo xtask dist-check`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    what: Check,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Check {
    /// Build all packages, check their hardening, run lintian and rpmlint, and try them on machines
    Packages,
    /// Build the last commit twice, in different directories, and compare the packages
    Reproducible,
    /// Compile all code with the oldest supported Rust
    OldestRust,
    /// Package the crates of the client, and compile them from their packages
    Crates,
    /// Build the documentation of all crates; `lint` builds only that of the client
    Rustdoc,
    /// Compile the example programs of the last release with this client library
    Api,
    /// Make a cluster with the programs of `cargo install --git`
    Install,
}

/// Runs one check.
pub(crate) fn run(options: &Options) -> Result<()> {
    match options.what {
        Check::Packages => all_packages(),
        Check::Reproducible => reproducible::check(),
        Check::OldestRust => oldest_rust(),
        Check::Crates => {
            let selected = PUBLISHED.iter().flat_map(|name| ["--package", name]);
            in_terminal(cargo_with(&["package", "--all-features", "--allow-dirty"]).args(selected))
        }
        Check::Rustdoc => in_terminal(&mut stages::rustdoc(&[])),
        Check::Api => api(),
        Check::Install => install(),
    }
}

/// Compiles the example programs of the last release with this checkout's client library. They are
/// the programs of the manual, whose calls we promise to keep.
fn api() -> Result<()> {
    const EXAMPLES: &str = "crates/cman-client/examples";
    let root = repository::root();
    let package = repository::target().join("dist-api");
    make_empty(&package)?;
    fs::create_dir_all(package.join("src/bin"))?;

    let examples = format!("{}:{EXAMPLES}", releases::last()?.commit);
    let git =
        |arguments: &[&str]| command::run("git", &[&["-C", text_of(root)?], arguments].concat());
    for file in git(&["ls-tree", "--name-only", &examples])?.lines() {
        let program = git(&["show", &format!("{examples}/{file}")])?;
        fs::write(package.join("src/bin").join(file), program)?;
    }

    let client = root.join("crates/cman-client");
    let manifest = format!(
        r#"[package]
name = "examples"
edition = "2024"
[workspace]
[dependencies]
cman-client = {{ path = {client:?}, features = ["tokio"] }}
tokio = {{ version = "1", features = ["full"] }}
"#
    );
    fs::write(package.join("Cargo.toml"), manifest)?;
    in_terminal(cargo_with(&["check"]).current_dir(package))
}

fn all_packages() -> Result<()> {
    machines::ensure()?;
    packages::ensure(NEEDS)?;

    let built: Result<[PathBuf; 6], _> = PackageSet::all().build(&RELEASE)?.try_into();
    let [deb, rpm, tarball, arm_deb, arm_rpm, arm_tarball] =
        built.map_err(|built| anyhow!("unexpected packages: {built:?}"))?;

    hardening::check(&deb)?;
    hardening::check(&arm_deb)?;
    lint([&deb, &arm_deb], [&rpm, &arm_rpm])?;

    let mut tests = machines::plain_tests("test(/^formats::|^portable::|the_tutorial_shows/)")?;
    tests.envs(machines::environment(&deb)?);
    tests.envs([(RPM, rpm), (TARBALL, tarball), (ARM_TARBALL, arm_tarball)]);
    in_terminal(tests.env(ARM_EMULATOR, toolchain::arm_emulator()?))
}

fn lint(debs: [&Path; 2], rpms: [&Path; 2]) -> Result<()> {
    in_terminal(system_command("lintian").args(["--allow-root", "--fail-on", "error"]).args(debs))?;
    let mut rpmlint = system_command("rpmlint");
    rpmlint.arg("--config").arg(repository::root().join("packaging/rpm/rpmlint.toml"));
    in_terminal(rpmlint.args(rpms))
}

fn oldest_rust() -> Result<()> {
    let toolchain = Toolchain::Portable(Architecture::X86_64);
    toolchain.ensure()?;
    let check = ["check", "--keep-going", "--workspace", "--all-targets"];
    in_terminal(&mut toolchain.cargo(&check)?)
}

/// Runs the manual's `cargo install` command on the last commit of this repository, and tests the
/// installed programs on machines.
fn install() -> Result<()> {
    machines::ensure()?;
    let page = source("docs/manual/installation.md")?;
    let printed = page.lines().find_map(|line| line.strip_prefix("cargo install "));
    let printed = printed.context("the page on installation has no `cargo install`")?;

    let url = format!("file://{}", text_of(repository::root())?);
    let root = repository::target().join("dist-installed");
    make_empty(&root)?;
    let mut cargo = cargo_with(&["install", "--root", text_of(&root)?]);
    cargo.args(printed.split(' ').map(|word| if word.starts_with("file:") { &url } else { word }));
    // Reusing the target directory saves building the dependencies again.
    in_terminal(cargo.env("CARGO_TARGET_DIR", repository::target()))?;
    in_terminal(machines::plain_tests("test(/^from_source::/)")?.env(FROM_SOURCE, root.join("bin")))
}
