//! Installs the Debian packages that a test or a task needs.

use crate::command::{run, system_command, system_path};
use anyhow::{Context, Result, bail};
use std::{env::split_paths, path::Path, process::Stdio};

/// A program, and the Debian package that brings it.
pub type Need = (&'static str, &'static str);

/// The programs for network namespaces with faults.
pub const LAB: &[Need] = &[("ip", "iproute2"), ("nft", "nftables")];

/// The programs of other projects that tests run together with cman.
pub const OTHER_PROGRAMS: &[Need] = &[
    ("corosync", "corosync"),
    ("corosync-notifyd", "corosync-notifyd"),
    ("corosync-qdevice", "corosync-qdevice"),
    ("corosync-qnetd", "corosync-qnetd"),
    // This library has another path on other architectures. There, apt-get is called needlessly.
    ("/usr/lib/x86_64-linux-gnu/libsam.so.4", "libsam4"),
    ("aiosmtpd", "python3-aiosmtpd"),
    ("chromium", "chromium"),
    ("ctdbd", "ctdb"),
    ("curl", "curl"),
    ("openssl", "openssl"),
    ("promtool", "prometheus"),
    ("s-nail", "s-nail"),
    ("vde_switch", "vde-switch"),
    ("wirefilter", "vde-wirefilter"),
];

/// Installs missing packages if this is root on a Debian machine. Otherwise the error contains
/// advice.
pub fn ensure(needs: &[Need]) -> Result<()> {
    install_missing(needs)?;
    // Installing one package may have removed a conflicting one that had another needed program.
    install_missing(needs)
}

fn install_missing(needs: &[Need]) -> Result<()> {
    let missing: Vec<_> = needs
        .iter()
        .filter(|(program, _)| !installed(program))
        .map(|(_, package)| *package)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }

    let packages = missing.join(" ");
    if !installed("apt-get") {
        bail!("install the packages that Debian calls {packages}");
    }
    if !is_root() {
        bail!("packages are missing; install them with `sudo apt-get install {packages}`");
    }

    println!("installing {packages}");
    // If the update fails, the old package lists may still be good enough.
    let _ = apt_get(&["update", "--quiet", "--quiet"]);
    let install = ["install", "--quiet", "--quiet", "--yes", "--no-install-recommends"];
    let outcome = apt_get(&[&install, missing.as_slice()].concat())
        .with_context(|| format!("cannot install {packages}"));
    // Even after a failure, some packages may have been installed, so disable their services.
    outcome.and(missing.into_iter().try_for_each(disable_service))
}

/// Keeps the service of a package that was installed just now from starting at the next boot.
fn disable_service(package: &str) -> Result<()> {
    let unit = format!("{package}.service");
    if installed("systemctl") && Path::new("/lib/systemd/system").join(&unit).exists() {
        run("systemctl", &["disable", &unit])?;
    }
    Ok(())
}

/// Fails if this is not root. `otherwise` is the advice in that case.
pub fn ensure_root(what: &str, otherwise: &str) -> Result<()> {
    if !is_root() {
        bail!("{what} needs root: {otherwise}");
    }
    Ok(())
}

/// Whether this process is root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Whether a program is anywhere in the path of the system.
pub fn installed(program: &str) -> bool {
    split_paths(&system_path()).any(|directory| directory.join(program).is_file())
}

fn apt_get(arguments: &[&str]) -> Result<()> {
    let status = system_command("apt-get")
        .args(["-o", "DPkg::Lock::Timeout=120"])
        .args(arguments)
        .env("DEBIAN_FRONTEND", "noninteractive")
        // With these, neither systemd nor the classic init starts the services of the packages.
        .envs([("SYSTEMD_OFFLINE", "1"), ("RUNLEVEL", "1")])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .context("cannot run apt-get")?;
    if !status.success() {
        bail!("`apt-get {}` failed: {status}", arguments.join(" "));
    }
    Ok(())
}
