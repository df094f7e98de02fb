//! Lists the files of cman's packages, and copies them into a *tree*: a directory that mirrors the
//! root of the target system, and from which a package is made.
//!
//! The paths here are those of Debian. [`Layout`] adapts them to the other formats.

use super::{
    Format, copyright, install, layout::Layout, library, manual, programs::Programs, source,
    text_of, write,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::command::run as run_command;
use std::{
    fs,
    os::unix::{
        fs::{PermissionsExt, symlink},
        process::CommandExt,
    },
    path::Path,
    process::Command,
};

/// The programs in `usr/sbin`.
pub(super) const PROGRAMS: &[&str] =
    &["cmand", "cman", "cman_bench", "cman-guard", "cman-services", "cman-web", "cman-witness"];

/// Other names of programs: the link, and what it leads to.
const LINKS: &[(&str, &str)] = &[
    ("ccs_config_validate", "cman"),
    ("ccs_tool", "cman"),
    ("cman_tool", "cman"),
    ("fence_node", "cman"),
    ("fence_cman", "cman-guard"),
];

const ALL: &[Format] = &Format::ALL;
/// The tarball may be installed on Debian, too.
const FOR_DEBIAN: &[Format] = &[Format::Deb, Format::Tar];
const FOR_OTHERS: &[Format] = &[Format::Rpm, Format::Tar];

/// The text files: the formats that have them, the source, and the destination. A destination that
/// ends with a slash is a directory. Scripts become executable.
const TEXTS: &[(&[Format], &str, &str)] = &[
    (ALL, "packaging/cman-run", "usr/bin/"),
    (ALL, "packaging/cman-libraries", "usr/sbin/"),
    (ALL, "packaging/cman.service", UNITS),
    (ALL, "packaging/cman-fence.service", UNITS),
    (ALL, "packaging/cman-guard.service", UNITS),
    (ALL, "packaging/cman-key-rotation.service", UNITS),
    (ALL, "packaging/cman-key-rotation.timer", UNITS),
    (ALL, "packaging/cman-metrics.socket", UNITS),
    (ALL, "packaging/cman-metrics@.service", UNITS),
    (ALL, "packaging/cman-notify.service", UNITS),
    (ALL, "packaging/cman-services.service", UNITS),
    (ALL, "packaging/cman-web.service", UNITS),
    (ALL, "packaging/cman-witness.service", UNITS),
    (ALL, "packaging/dlm-devices.conf", "usr/lib/systemd/system/dlm.service.d/cman-devices.conf"),
    (
        ALL,
        "packaging/pacemaker-guard.conf",
        "usr/lib/systemd/system/pacemaker.service.d/cman-guard.conf",
    ),
    (
        ALL,
        "packaging/soft-reboot-guard.conf",
        "usr/lib/systemd/system/systemd-soft-reboot.service.d/cman-guard.conf",
    ),
    (ALL, "packaging/block-generator", "usr/lib/systemd/system-generators/cman-block"),
    (ALL, "packaging/corosync-generator", "usr/lib/systemd/system-generators/cman-corosync"),
    (ALL, "packaging/corosync.service", "usr/lib/cman/"),
    (ALL, "packaging/package-steps", "usr/lib/cman/"),
    (ALL, "packaging/checks/common.sh", CHECKS),
    (ALL, "packaging/checks/haproxy", CHECKS),
    (ALL, "packaging/checks/mariadb", CHECKS),
    (ALL, "packaging/checks/postgresql", CHECKS),
    (ALL, "packaging/checks/redis", CHECKS),
    (ALL, "packaging/preset", "usr/lib/systemd/system-preset/80-cman.preset"),
    (ALL, "packaging/sysusers.conf", "usr/lib/sysusers.d/cman.conf"),
    (ALL, "packaging/tmpfiles.conf", "usr/lib/tmpfiles.d/cman.conf"),
    (ALL, "packaging/firewalld.xml", "usr/lib/firewalld/services/cman.xml"),
    (ALL, "docs/monitoring/grafana.json", "usr/share/doc/cmand/examples/"),
    (ALL, "docs/monitoring/alerts.yml", "usr/share/doc/cmand/examples/"),
    (FOR_DEBIAN, "packaging/policy-rc.d", "usr/lib/cman/"),
    (FOR_DEBIAN, "packaging/needrestart.conf", "etc/needrestart/conf.d/cman.conf"),
    (FOR_OTHERS, "packaging/selinux.cil", "usr/share/selinux/packages/cman.cil"),
    (FOR_OTHERS, "LICENSE-APACHE", "usr/share/licenses/cmand/"),
    (FOR_OTHERS, "LICENSE-MIT", "usr/share/licenses/cmand/"),
    (&[Format::Rpm], "packaging/rpm/sysconfig", "etc/sysconfig/cman"),
    (&[Format::Tar], "packaging/tarball/uninstall", "usr/lib/cman/"),
];

const CHECKS: &str = "usr/lib/cman/checks/";
/// A second path of the health checks for services in the RPM. Stored configurations may name it.
const FORMER_RPM_CHECKS: &str = "usr/lib64/cman/checks/";
const UNITS: &str = "usr/lib/systemd/system/";

/// The commands that have shell completion, each with the argument that makes it print its script.
const COMPLETED: &[(&str, &str)] = &[
    ("cman", "completions"),
    ("cman_tool", "completions"),
    ("ccs_tool", "completions"),
    ("fence_node", "--completions"),
];

/// The shells, and the paths where they expect the scripts. `@` stands for the command's name.
const COMPLETIONS: &[(&str, &str)] = &[
    ("bash", "usr/share/bash-completion/completions/@"),
    ("fish", "usr/share/fish/vendor_completions.d/@.fish"),
    ("zsh", "usr/share/zsh/vendor-completions/_@"),
];

/// Directories that the package has without files, and their modes.
const DIRECTORIES: &[(&str, u32)] =
    &[("etc/cluster", 0o755), ("etc/cluster/notify.d", 0o755), ("var/lib/cman", 0o700)];

/// Puts all files into a tree.
pub(super) fn fill(tree: &Path, layout: &Layout, programs: &Programs) -> Result<()> {
    for &(directory, mode) in DIRECTORIES {
        let directory = tree.join(directory);
        fs::create_dir_all(&directory)?;
        fs::set_permissions(&directory, fs::Permissions::from_mode(mode))?;
    }

    add_programs(&tree.join("usr/sbin"), programs)?;
    add_texts(tree, layout)?;
    if FOR_DEBIAN.contains(&layout.format) {
        // On Debian, only root has `/usr/sbin` in its PATH.
        symlink("../sbin/cman", tree.join("usr/bin/cman")).context("cannot link cman")?;
    }
    if layout.format == Format::Rpm {
        link_former_checks(tree)?;
    }

    add_completions(tree, layout, &programs.native_cman)?;
    copyright::fill(tree, layout.format, &programs.linked)?;
    library::fill(tree, layout, &programs.libraries)?;
    manual::fill(tree, layout)
}

fn add_programs(directory: &Path, programs: &Programs) -> Result<()> {
    for name in PROGRAMS {
        let to = directory.join(name);
        install(&programs.directory.join(name), &to, 0o755)?;
        let options = ["--strip-unneeded", "--remove-section=.comment", text_of(&to)?];
        run_command(&programs.toolchain.program("strip"), &options)?;
    }
    for (link, target) in LINKS {
        symlink(target, directory.join(link)).with_context(|| format!("cannot link {link}"))?;
    }
    Ok(())
}

fn add_texts(tree: &Path, layout: &Layout) -> Result<()> {
    for (_, from, to) in TEXTS.iter().filter(|(formats, ..)| formats.contains(&layout.format)) {
        let name = if to.ends_with('/') { from.rsplit('/').next().unwrap_or_default() } else { "" };
        let text = layout.adapted(&source(from)?);
        let mode = if text.starts_with("#!") { 0o755 } else { 0o644 };
        write(&tree.join(layout.adapted(&format!("{to}{name}"))), text, mode)?;
    }
    Ok(())
}

/// Keeps the paths in [`FORMER_RPM_CHECKS`] working. Each file gets its own link, because an
/// upgrade of an RPM cannot turn a directory into a link.
fn link_former_checks(tree: &Path) -> Result<()> {
    let former = tree.join(FORMER_RPM_CHECKS);
    fs::create_dir_all(&former)?;
    for entry in fs::read_dir(tree.join(CHECKS))? {
        let name = entry?.file_name();
        let target = Path::new("../../../lib/cman/checks").join(&name);
        symlink(target, former.join(name)).context("cannot link a check")?;
    }
    Ok(())
}

fn add_completions(tree: &Path, layout: &Layout, cman: &Path) -> Result<()> {
    for (name, request) in COMPLETED {
        for (shell, to) in COMPLETIONS {
            let printed = Command::new(cman).arg0(name).args([request, shell]).output()?;
            ensure!(printed.status.success(), "`{name} {request} {shell}` failed");
            write(&tree.join(layout.adapted(&to.replace('@', name))), printed.stdout, 0o644)?;
        }
    }
    Ok(())
}
