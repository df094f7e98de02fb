//! `dist`: the Debian package.
//!
//! It consists of the files in the table [`FILES`], the manual pages in `docs/manual`, and the
//! control files in `packaging/debian`. The building machine adds only the compiler, and the names
//! of the packages that the programs need.
//!
//! | module | content |
//! |---|---|
//! | [`library`] | the C libraries in the package |
//! | [`manual`] | manual pages and documents, made from those of the repository |
//! | [`fresh`] | a fresh system in a directory |
//! | [`version`] | the version of the package |

pub(crate) mod fresh;
mod library;
mod manual;
#[cfg(test)]
mod scripts_tests;
mod version;

use crate::{capi, packages, repository};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::command::{run as run_command, system_command};
use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

/// The files that the package contains unchanged: the source (relative to the repository, or to the
/// release build if it has no directory), the destination, and the mode.
const FILES: &[(&str, &str, u32)] = &[
    ("cmand", "usr/sbin/cmand", 0o755),
    ("cman", "usr/sbin/cman", 0o755),
    ("cman_bench", "usr/sbin/cman_bench", 0o755),
    ("cman-guard", "usr/sbin/cman-guard", 0o755),
    ("cman-services", "usr/sbin/cman-services", 0o755),
    ("cman-web", "usr/sbin/cman-web", 0o755),
    ("cman-witness", "usr/sbin/cman-witness", 0o755),
    ("packaging/cman-run", "usr/bin/cman-run", 0o755),
    ("packaging/cman-libraries", "usr/sbin/cman-libraries", 0o755),
    ("packaging/cman.service", "usr/lib/systemd/system/cman.service", 0o644),
    ("packaging/cman-fence.service", "usr/lib/systemd/system/cman-fence.service", 0o644),
    ("packaging/cman-guard.service", "usr/lib/systemd/system/cman-guard.service", 0o644),
    (
        "packaging/pacemaker-guard.conf",
        "usr/lib/systemd/system/pacemaker.service.d/cman-guard.conf",
        0o644,
    ),
    ("packaging/cman-services.service", "usr/lib/systemd/system/cman-services.service", 0o644),
    ("packaging/cman-notify.service", "usr/lib/systemd/system/cman-notify.service", 0o644),
    (
        "packaging/cman-key-rotation.service",
        "usr/lib/systemd/system/cman-key-rotation.service",
        0o644,
    ),
    ("packaging/cman-key-rotation.timer", "usr/lib/systemd/system/cman-key-rotation.timer", 0o644),
    ("packaging/cman-metrics.socket", "usr/lib/systemd/system/cman-metrics.socket", 0o644),
    ("packaging/cman-metrics@.service", "usr/lib/systemd/system/cman-metrics@.service", 0o644),
    ("packaging/cman-web.service", "usr/lib/systemd/system/cman-web.service", 0o644),
    ("packaging/cman-witness.service", "usr/lib/systemd/system/cman-witness.service", 0o644),
    ("packaging/corosync-generator", "usr/lib/systemd/system-generators/cman-corosync", 0o755),
    ("packaging/corosync.service", "usr/lib/cman/corosync.service", 0o644),
    ("packaging/policy-rc.d", "usr/lib/cman/policy-rc.d", 0o755),
    ("packaging/preset", "usr/lib/systemd/system-preset/80-cman.preset", 0o644),
    ("packaging/sysusers.conf", "usr/lib/sysusers.d/cman.conf", 0o644),
    ("packaging/needrestart.conf", "etc/needrestart/conf.d/cman.conf", 0o644),
    ("packaging/tmpfiles.conf", "usr/lib/tmpfiles.d/cman.conf", 0o644),
    ("docs/monitoring/grafana.json", "usr/share/doc/cmand/examples/grafana.json", 0o644),
    ("docs/monitoring/alerts.yml", "usr/share/doc/cmand/examples/alerts.yml", 0o644),
    ("packaging/debian/copyright", "usr/share/doc/cmand/copyright", 0o644),
];

/// Files that belong to the administrator as soon as they are changed.
const CONFIGURATION: &[&str] = &["/etc/needrestart/conf.d/cman.conf"];

/// Other names of programs: the link, and what it leads to.
const LINKS: &[(&str, &str)] = &[
    ("usr/sbin/ccs_config_validate", "cman"),
    ("usr/sbin/ccs_tool", "cman"),
    ("usr/sbin/cman_tool", "cman"),
    ("usr/sbin/fence_node", "cman"),
    ("usr/sbin/fence_cman", "cman-guard"),
];

/// The programs that print completion scripts, with the option for that.
const COMPLETED: &[(&str, &str)] = &[
    ("cman", "completions"),
    ("cman_tool", "completions"),
    ("ccs_tool", "completions"),
    ("fence_node", "--completions"),
];

/// The shells, and the paths where they expect the scripts for `@`.
const COMPLETIONS: &[(&str, &str)] = &[
    ("bash", "usr/share/bash-completion/completions/@"),
    ("fish", "usr/share/fish/vendor_completions.d/@.fish"),
    ("zsh", "usr/share/zsh/vendor-completions/_@"),
];

/// Directories that the package owns, and their modes.
const DIRECTORIES: &[(&str, u32)] =
    &[("etc/cluster", 0o755), ("etc/cluster/notify.d", 0o755), ("var/lib/cman", 0o700)];

/// Where the control files are: `control` with fields to fill in, and the scripts.
const CONTROL: &str = "packaging/debian";

/// Scripts that Debian runs, as far as they exist.
const SCRIPTS: &[&str] = &["preinst", "postinst", "prerm", "postrm"];

/// The programs that the build of the package needs.
const NEEDS: &[packages::Need] = &[
    ("dpkg-deb", "dpkg"),
    ("cc", "gcc"),
    ("dpkg-shlibdeps", "dpkg-dev"),
    ("gzip", "gzip"),
    ("lowdown", "lowdown"),
    ("strip", "binutils"),
];

/// How a package is built, and where in the target directory it goes.
#[derive(Debug)]
pub(crate) struct Build {
    /// The profile of the programs.
    programs: &'static str,
    /// The profile of the C libraries.
    libraries: &'static str,
    directory: &'static str,
}

/// The package that is installed.
pub(crate) const RELEASE: Build =
    Build { programs: "release", libraries: capi::INSTALLED, directory: "dist" };

/// The same package with assertions, built in the profile of all tests.
pub(crate) const TESTED: Build = Build {
    programs: repository::PROFILE,
    libraries: repository::PROFILE,
    directory: "dist-tested",
};

/// Builds the package. `cargo xtask machines` tests it.
pub(crate) fn run() -> Result<()> {
    let package = build(&RELEASE)?;
    println!("{}", package.display());
    Ok(())
}

/// Builds the package. Returns its file.
pub(crate) fn build(how: &Build) -> Result<PathBuf> {
    packages::ensure(NEEDS)?;
    build_programs(how)?;
    let version = version::current()?;
    let architecture = run_command("dpkg", &["--print-architecture"])?.trim().to_owned();
    let base = repository::target().join(how.directory);
    let name = format!("cmand_{version}_{architecture}");
    let tree = base.join(&name);
    // Packages of earlier builds go too, so that `cmand_*.deb` names one.
    if base.exists() {
        fs::remove_dir_all(&base).with_context(|| format!("cannot clear {}", base.display()))?;
    }
    fill(&tree, &repository::target().join(how.programs))?;
    let libraries = library::fill(&tree, how.libraries)?;
    manual::fill(&tree)?;
    write_control(&tree, &base, &version, &architecture, &libraries)?;
    let package = base.join(format!("{name}.deb"));
    let (from, to) = (text_of(&tree)?, text_of(&package)?);
    let mut arguments = vec!["--root-owner-group", "--build", from, to];
    if how.programs == repository::PROFILE {
        // The best compression takes longer than the installation.
        arguments.splice(0..0, ["-Zgzip", "-z1"]);
    }
    run_command("dpkg-deb", &arguments)?;
    Ok(package)
}

fn build_programs(how: &Build) -> Result<()> {
    let programs = FILES.iter().map(|(from, ..)| *from).filter(|from| !from.contains(['/', '.']));
    let mut cargo = if how.programs == repository::PROFILE {
        repository::build(&[])
    } else {
        let mut cargo = repository::cargo_with(&["build", "--profile", how.programs]);
        // Without the other packages, no feature for tests is built in.
        let package = |program| if program == "cman-services" { "cman-keeper" } else { program };
        cargo.args(programs.clone().flat_map(|program| ["--package", package(program)]));
        cargo
    };
    cargo.args(programs.flat_map(|program| ["--bin", program]));
    let status = cargo.status().context("cannot run cargo")?;
    ensure!(status.success(), "the programs do not build");
    Ok(())
}

fn fill(tree: &Path, programs: &Path) -> Result<()> {
    for &(directory, mode) in DIRECTORIES {
        let directory = tree.join(directory);
        fs::create_dir_all(&directory)?;
        fs::set_permissions(&directory, fs::Permissions::from_mode(mode))?;
    }
    for &(from, to, mode) in FILES {
        let program = !from.contains(['/', '.']);
        let source = if program { programs.join(from) } else { repository::root().join(from) };
        install(&source, &tree.join(to), mode)?;
        if program {
            run_command("strip", &["--strip-unneeded", text_of(&tree.join(to))?])?;
        }
    }
    for (link, target) in LINKS {
        symlink(target, tree.join(link)).with_context(|| format!("cannot link {link}"))?;
    }
    for (program, request) in COMPLETED {
        for (shell, to) in COMPLETIONS {
            let installed = tree.join("usr/sbin").join(program);
            let script = run_command(text_of(&installed)?, &[request, shell])?;
            let to = tree.join(to.replace('@', program));
            fs::create_dir_all(to.parent().unwrap_or(tree))?;
            fs::write(&to, script).with_context(|| format!("cannot write {}", to.display()))?;
        }
    }
    Ok(())
}

fn install(from: &Path, to: &Path, mode: u32) -> Result<()> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    fs::copy(from, to).with_context(|| format!("cannot install {}", from.display()))?;
    fs::set_permissions(to, fs::Permissions::from_mode(mode))?;
    Ok(())
}

/// Compresses a file as Debian requires: with the best compression, and without the time of the
/// build.
fn compress(file: &Path) -> Result<()> {
    run_command("gzip", &["-9", "--no-name", "--force", text_of(file)?]).map(drop)
}

fn write_control(
    tree: &Path,
    base: &Path,
    version: &str,
    architecture: &str,
    libraries: &[PathBuf],
) -> Result<()> {
    let control = tree.join("DEBIAN");
    fs::create_dir_all(&control)?;
    library::write_control(&control)?;
    let files: String = CONFIGURATION.iter().map(|file| format!("{file}\n")).collect();
    fs::write(control.join("conffiles"), files)?;
    fs::write(control.join("md5sums"), checksums(tree)?)?;
    let template = repository::root().join(CONTROL).join("control");
    let template = fs::read_to_string(&template)
        .with_context(|| format!("cannot read {}", template.display()))?;
    let kilobytes = run_command("du", &["--summarize", "--apparent-size", "-k", text_of(tree)?])?;
    let kilobytes = kilobytes.split_whitespace().next().unwrap_or("0").to_owned();
    let filled = template
        .replace("@VERSION@", version)
        .replace("@ARCHITECTURE@", architecture)
        .replace("@DEPENDS@", &depends(tree, base, libraries)?)
        .replace("@SIZE@", &kilobytes);
    let field = |part: &&str| !part.is_empty() && part.chars().all(|c| c.is_ascii_uppercase());
    if let Some(unknown) = filled.split('@').find(field) {
        bail!("{CONTROL}/control asks for @{unknown}@, which is unknown");
    }
    fs::write(control.join("control"), filled)?;
    for script in SCRIPTS {
        let source = repository::root().join(CONTROL).join(script);
        if source.exists() {
            install(&source, &control.join(script), 0o755)?;
        }
    }
    Ok(())
}

/// The list with which `dpkg --verify` finds damaged files. dpkg makes that of `etc` itself.
fn checksums(tree: &Path) -> Result<String> {
    let script = "cd \"$0\" && find usr -type f -print0 | sort -z | xargs -0 md5sum";
    run_command("sh", &["-c", script, text_of(tree)?])
}

/// The packages that bring the shared libraries the programs need.
fn depends(tree: &Path, base: &Path, libraries: &[PathBuf]) -> Result<String> {
    // The tool insists on being run in a source package.
    let fake = base.join("shlibdeps");
    fs::create_dir_all(fake.join("debian"))?;
    fs::write(fake.join("debian/control"), "Source: cman\n\nPackage: cman\nArchitecture: any\n")?;
    let mut command = system_command("dpkg-shlibdeps");
    command.arg("-O").current_dir(&fake);
    for (from, to, _) in FILES {
        if !from.contains(['/', '.']) {
            command.arg(format!("-e{}", tree.join(to).display()));
        }
    }
    for library in libraries {
        command.arg(format!("-e{}", library.display()));
    }
    let output = command.output().context("cannot run dpkg-shlibdeps")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let found = printed.lines().find_map(|line| line.strip_prefix("shlibs:Depends="));
    let complaint = String::from_utf8_lossy(&output.stderr);
    found.map(str::to_owned).with_context(|| format!("dpkg-shlibdeps found nothing: {complaint}"))
}

fn text_of(path: &Path) -> Result<&str> {
    path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))
}
