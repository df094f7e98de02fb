//! `cargo xtask capi` builds cman's C libraries, which are written in Rust, in the directory
//! `capi`.
//!
//! rustc builds a static archive of each crate, and the C compiler links that into a shared
//! library. This detour lets a *map*, the linker's version script, decide exactly which symbols are
//! exported. [`check`] then verifies each library and its headers.
//!
//! The results go to `target/capi/{lib,include}`. The variant for the end-to-end tests goes to
//! `target/debug/capi`.

mod check;

use crate::{dist::release_cargo, packages, repository, toolchain::Toolchain};
use anyhow::{Context, Result, ensure};
use cman_e2e::command::run as run_command;
use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// The programs that the build needs.
pub(crate) const NEEDS: &[packages::Need] =
    &[("cc", "gcc"), ("g++", "g++"), ("nm", "binutils"), ("readelf", "binutils")];

/// The cargo profile of the C libraries that are installed.
pub(crate) const INSTALLED: &str = "c-library";

/// Options of `cargo xtask capi`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Build them as the end-to-end tests use them: with assertions, in the profile of all tests
    #[arg(long)]
    tested: bool,
}

/// A C library.
#[derive(Debug)]
pub(crate) struct Library {
    /// The crate, and its directory in `capi`.
    pub(crate) package: &'static str,
    /// The archive that the compiler builds from the crate, without `lib`.
    archive: &'static str,
    /// The name for `-l`.
    pub(crate) name: &'static str,
    /// The ABI versions under which it is installed, as in `libcman.so.3`. New programs link
    /// against the first.
    pub(crate) versions: &'static [u32],
    /// The version script that lists its exported symbols, in the directory of the crate.
    map: &'static str,
    /// Its headers, in `include`.
    pub(crate) headers: &'static [&'static str],
    /// The template of its file for `pkg-config`, in the directory of the crate.
    package_config: &'static str,
}

/// The libraries that are installed in the system's library directory.
pub(crate) const LIBRARIES: &[Library] = &[Library {
    package: "libcman",
    archive: "cman",
    name: "cman",
    versions: &[3, 2],
    map: "libcman.map",
    headers: &["libcman.h"],
    package_config: "libcman.pc.in",
}];

/// The replacements for corosync's libraries. All are linked from the same archive.
pub(crate) const COROSYNC: &[Library] = &[
    corosync("cpg", &[4], "maps/libcpg.map", &["corosync/cpg.h"]),
    corosync("quorum", &[5], "maps/libquorum.map", &["corosync/quorum.h"]),
    corosync("votequorum", &[8], "maps/libvotequorum.map", &["corosync/votequorum.h"]),
    corosync("cmap", &[4], "maps/libcmap.map", &["corosync/cmap.h", "corosync/hdb.h"]),
    corosync("cfg", &[7], "maps/libcfg.map", &["corosync/cfg.h"]),
    corosync("sam", &[4], "maps/libsam.map", &["corosync/sam.h"]),
    corosync(
        "corosync_common",
        &[4],
        "maps/libcorosync_common.map",
        &["corosync/corotypes.h", "corosync/corodefs.h"],
    ),
];

const fn corosync(
    name: &'static str,
    versions: &'static [u32],
    map: &'static str,
    headers: &'static [&'static str],
) -> Library {
    Library {
        package: "libcorosync",
        archive: "corosync",
        name,
        versions,
        map,
        headers,
        package_config: "corosync.pc.in",
    }
}

impl Library {
    pub(crate) fn directory(&self) -> PathBuf {
        repository::root().join("capi").join(self.package)
    }

    /// The name without a version, for the linker.
    pub(crate) fn link_name(&self) -> String {
        format!("lib{}.so", self.name)
    }

    /// The names with a version, by which programs load the library.
    pub(crate) fn sonames(&self) -> impl Iterator<Item = String> {
        self.versions.iter().map(|version| format!("{}.{version}", self.link_name()))
    }

    fn map(&self) -> PathBuf {
        self.directory().join(self.map)
    }
}

/// Builds and checks all libraries, and prints their directory.
pub(crate) fn run(options: &Options) -> Result<()> {
    let directory = build(if options.tested { repository::PROFILE } else { INSTALLED })?;
    println!("{}", directory.display());
    Ok(())
}

/// Builds and checks all libraries with this cargo profile, and returns their directory.
pub(crate) fn build(profile: &str) -> Result<PathBuf> {
    build_with(Toolchain::Host, profile)
}

/// Like [`build`], but with a choice of compilers.
pub(crate) fn build_with(toolchain: Toolchain, profile: &str) -> Result<PathBuf> {
    packages::ensure(NEEDS)?;
    let archives = toolchain.output(profile);
    let target =
        if toolchain == Toolchain::Host { directory(profile) } else { archives.join("capi") };

    // The libraries of each list share one crate, so its first library can stand for all.
    for libraries in [LIBRARIES, COROSYNC] {
        let Some(first) = libraries.first() else { continue };
        build_archive(toolchain, first, profile)?;
        for library in libraries {
            build_library(toolchain, library, &archives, &target)
                .with_context(|| format!("lib{} cannot be built", library.name))?;
            check::library(library, &target)?;
        }
        check::headers(first, &target)?;
    }
    Ok(target)
}

/// Where the libraries of a profile are.
pub(crate) fn directory(profile: &str) -> PathBuf {
    let parent =
        if profile == INSTALLED { repository::target() } else { repository::output(profile) };
    parent.join("capi")
}

fn build_archive(toolchain: Toolchain, library: &Library, profile: &str) -> Result<()> {
    let mut command = if profile == INSTALLED {
        let arguments = ["build", "--profile", profile, "--lib", "--package", library.package];
        release_cargo(toolchain, &arguments)?
    } else {
        repository::build(&["--lib"])
    };
    let status = command.arg("--quiet").status().context("cannot run cargo")?;
    ensure!(status.success(), "{} does not build", library.package);
    Ok(())
}

/// Links the archive once for each ABI version, and adds the development files: the unversioned
/// link, the headers, and the file for `pkg-config`.
fn build_library(
    toolchain: Toolchain,
    library: &Library,
    archives: &Path,
    target: &Path,
) -> Result<()> {
    let lib = target.join("lib");
    let include = target.join("include");
    fs::create_dir_all(lib.join("pkgconfig"))?;

    let archive = archives.join(format!("lib{}.a", library.archive));
    for soname in library.sonames() {
        replace(&lib.join(&soname), |to| link(toolchain, &archive, &library.map(), &soname, to))?;
    }
    let newest = library.sonames().next().context("a library without a version")?;
    replace(&lib.join(library.link_name()), |to| Ok(symlink(newest, to)?))?;

    for header in library.headers {
        let from = library.directory().join("include").join(header);
        let to = include.join(header);
        fs::create_dir_all(to.parent().unwrap_or(&include))?;
        replace(&to, |to| Ok(fs::copy(&from, to).map(drop)?))?;
    }

    let prefix = target.to_str().context("the target directory is not UTF-8")?;
    let file = lib.join(format!("pkgconfig/lib{}.pc", library.name));
    let text = package_config(library, prefix, "lib")?;
    replace(&file, |to| Ok(fs::write(to, &text)?))
}

/// Writes a file under another name, and renames it when it is complete. Tests that run meanwhile
/// thus never see a missing or partial file.
fn replace(file: &Path, make: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let new = file.with_extension(format!("{}.new", std::process::id()));
    // A killed process with the same id may have left such a file behind.
    if new.symlink_metadata().is_ok() {
        fs::remove_file(&new)?;
    }
    make(&new)?;
    fs::rename(&new, file).with_context(|| format!("cannot replace {}", file.display()))
}

/// The file for `pkg-config`, for a library in the directory `lib` below a prefix.
pub(crate) fn package_config(library: &Library, prefix: &str, lib: &str) -> Result<String> {
    let template = library.directory().join(library.package_config);
    let template = fs::read_to_string(&template)
        .with_context(|| format!("cannot read {}", template.display()))?;
    let text = template.replace("@NAME@", library.name);
    Ok(text.replace("@PREFIX@", prefix).replace("@LIBDIR@", &format!("${{prefix}}/{lib}")))
}

fn link(toolchain: Toolchain, archive: &Path, map: &Path, soname: &str, to: &Path) -> Result<()> {
    let script = format!("-Wl,--version-script={}", map.display());
    let archive = archive.display().to_string();
    let soname = format!("-Wl,-soname,{soname}");
    let to = to.display().to_string();

    let arguments = [
        "-shared",
        "-o",
        &to,
        &soname,
        &script,
        "-Wl,--whole-archive",
        &archive,
        "-Wl,--no-whole-archive",
        // The linker drops all code that the exported names do not need, and reports missing
        // symbols at once.
        "-Wl,--gc-sections,--strip-all,--as-needed",
        "-Wl,-z,defs,-z,relro,-z,now,-z,noexecstack",
        // SUSE expects the old SysV hash table in addition to the GNU one.
        "-Wl,--hash-style=both",
        // The library should need nothing but glibc.
        "-static-libgcc",
        // Before version 2.34, glibc has these parts in files of their own.
        "-lpthread",
        "-ldl",
        "-lrt",
    ];
    run_command(&toolchain.program("cc"), &arguments).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_file_stays_until_its_replacement_is_complete() {
        let directory = std::env::temp_dir().join(format!("cman-capi-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let file = directory.join("libcman.so.3");
        fs::write(&file, "old").unwrap();

        let made = replace(&file, |to| {
            fs::write(to, "new")?;
            assert_eq!(fs::read_to_string(&file)?, "old");
            Ok(())
        });
        let now = fs::read_to_string(&file).unwrap();
        let files = fs::read_dir(&directory).unwrap().count();
        fs::remove_dir_all(&directory).unwrap();

        made.unwrap();
        assert_eq!((now.as_str(), files), ("new", 1));
    }
}
