//! Builds the programs that the benchmarks run: those of cman, its C libraries, and the C clients
//! in `benches/peer`.

use crate::{
    capi, dist, interrupt::Interrupt, packages::Need, releases, repository, toolchain::Toolchain,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::node;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The programs and the header that must be installed, each with its Debian packages.
pub(crate) const NEEDS: &[Need] = &[
    ("corosync", "corosync"),
    ("cc", "gcc libc6-dev"),
    ("nsenter", "util-linux"),
    ("strace", "strace"),
    ("vde_switch", "vde-switch"),
    ("wirefilter", "vde-wirefilter"),
    ("/usr/include/corosync/cpg.h", "libcpg-dev"),
];

/// The paths of the built programs.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    /// Our daemon and tools.
    pub(crate) cman: node::Programs,
    /// A client for corosync's `libcpg`, which sends and counts messages.
    pub(crate) cpg_load: PathBuf,
    /// A client for `libcpg` in an overloaded cluster. It floods, reads slowly, or measures how
    /// other traffic suffers.
    pub(crate) cpg_overload: PathBuf,
    /// The directory with our `libcpg`.
    pub(crate) libraries: PathBuf,
    /// A program that measures the network with plain datagrams.
    pub(crate) wire: PathBuf,
}

/// Builds everything. `CMAN_BIN_DIR` and `CMAN_CAPI_DIR` replace our own builds.
pub(crate) fn build(interrupt: &Interrupt) -> Result<Programs> {
    let cman = build_ours(interrupt)?;
    let cman_bench = cman.cmand.with_file_name("cman_bench");
    ensure!(cman_bench.is_file(), "{} is missing: build it first", cman_bench.display());

    let directory = repository::target().join("bench-peer");
    fs::create_dir_all(&directory)
        .with_context(|| format!("cannot make {}", directory.display()))?;
    let cpg_load = compile("cpg_load", &["-lcpg", "-lpthread"], &directory, interrupt)?;
    let cpg_overload = compile("cpg_overload", &["-lcpg", "-lpthread"], &directory, interrupt)?;
    let wire = compile("wire", &[], &directory, interrupt)?;

    let libraries = match std::env::var_os("CMAN_CAPI_DIR") {
        Some(directory) => PathBuf::from(directory),
        None => capi::build(capi::INSTALLED)?,
    };
    Ok(Programs { cman, cpg_load, cpg_overload, libraries: libraries.join("lib"), wire })
}

/// Builds the optimised programs and C libraries of the last release, unless they were built
/// before. Returns the programs, and the directory with its `libcpg`.
pub(crate) fn build_last_release() -> Result<(node::Programs, PathBuf)> {
    let release = releases::last()?;
    let directory = release.programs(&["cmand", "cman", "cman_bench"])?;
    Ok((node::Programs::in_directory(&directory)?, release.libraries()?))
}

/// Builds the programs of cman, unless `CMAN_BIN_DIR` has them.
pub(crate) fn build_ours(interrupt: &Interrupt) -> Result<node::Programs> {
    if std::env::var_os("CMAN_BIN_DIR").is_some() {
        return node::Programs::find();
    }
    let mut cargo = dist::build_programs(Toolchain::Host, &dist::RELEASE)?;
    // In the package `cman_tool` is only a link, so it has to be requested here.
    cargo.args(["--bin", "cman_tool"]);
    ensure!(interrupt.run(&mut cargo)?.success(), "the build failed");
    node::Programs::in_directory(&repository::target().join("release"))
}

/// Compiles one of the C programs into `directory`, and returns its path.
fn compile(
    name: &str,
    libraries: &[&str],
    directory: &Path,
    interrupt: &Interrupt,
) -> Result<PathBuf> {
    let program = directory.join(name);
    let source = repository::root().join("benches/peer").join(name).with_extension("c");
    let mut cc = Command::new("cc");
    cc.args(["-O2", "-Wall", "-Wextra", "-o"]).arg(&program).arg(&source).args(libraries);
    ensure!(interrupt.run(&mut cc)?.success(), "cannot compile {}", source.display());
    Ok(program)
}
