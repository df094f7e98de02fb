//! Tests the RPM and the tarball: their installation, upgrade and removal. Most other tests use the
//! Debian package.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::{daemon, handbook::follow_tutorial, installed_from};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    machines::{Machines, PACKAGE, RPM, TARBALL, from_environment},
};

/// The files that have to do with cman.
const FILES: &str = "find /etc /usr -xdev ! -type d \\( -path '*cman*' -o -name 'ccs_*' \\) | sort";

#[test]
fn the_tutorial_runs_from_the_rpm() -> Result<()> {
    follow_tutorial(installed_from(RPM, 3)?)
}

#[test]
fn the_tutorial_runs_from_the_tarball() -> Result<()> {
    follow_tutorial(installed_from(TARBALL, 3)?)
}

/// Checks that only `cman init` enables the daemon, that the command `again` reinstalls cman
/// without restarting it, and that `remove` stops it but leaves the key and the state.
fn install_again_and_remove(machines: &Machines, again: &str, remove: &str) -> Result<()> {
    machines.run(1, "! ls /etc/systemd/system/*.wants | grep cman && getent group cman")?;
    machines.run(1, "cman init alpha n1 && systemctl is-enabled cman && cman-libraries enable")?;

    let daemon_pid = daemon(machines, 1)?;
    expect_words(&machines.run(1, again)?, &["systemctl restart cman"])?;
    ensure!(daemon(machines, 1)? == daemon_pid, "the installation restarted the daemon");

    machines.run(1, &format!("{remove} && ! pidof cmand && ls /var/lib/cman/state"))?;
    let left = machines.run(1, FILES)?;
    ensure!(left == "/etc/cluster/cman.key\n", "the removal leaves {left}");
    Ok(())
}

#[test]
fn the_rpm_follows_its_distributions() -> Result<()> {
    let machines = installed_from(RPM, 1)?;
    // The package must not offer its replacements of corosync's libraries to other packages.
    let provides = machines.run(1, "rpm --query --provides cmand")?;
    let is_private =
        ["cpg", "quorum", "cmap", "corosync"].iter().all(|name| !provides.contains(name));
    ensure!(provides.contains("libcman.so.3") && is_private, "{provides}");
    machines.run(1, "rpm --verify --nodeps cmand && ls /usr/lib64/libcman.so.3")?;

    // No file refers to Debian's paths, except for the health checks, which are found under both
    // paths.
    let has_no_debian_paths = "! rpm --query --list cmand | grep -v cman-installation |
        xargs zgrep -s -e /etc/default/cman -e /usr/lib/cman | grep -v /usr/lib/cman/checks";
    machines.run(1, has_no_debian_paths)?;
    for directory in ["/usr/lib/cman/checks", "/usr/lib64/cman/checks"] {
        machines.run(1, &format!("{directory}/redis 2>&1 | grep 'Connection refused'"))?;
    }
    let libraries = machines.run(1, "cman-run ldd /usr/sbin/pacemakerd")?;
    expect_words(&libraries, &["/usr/lib64/cman/lib/libcpg.so.4"])?;

    let again = "rpm --upgrade --replacepkgs --nodeps cmand-*.rpm";
    install_again_and_remove(&machines, again, "rpm --erase cmand")
}

#[test]
fn the_tarball_is_upgraded_and_removed() -> Result<()> {
    let machines = installed_from(TARBALL, 1)?;
    machines.run(1, "ldconfig -p | grep libcman.so.3")?;

    // The upgrade removes a file that only an earlier release had.
    let again = "touch /usr/sbin/cman-old; echo /usr/sbin/cman-old >>/usr/lib/cman/installed-files
        cmand-*/install && test ! -e /usr/sbin/cman-old";
    // This policy forbids Debian's packages to stop services. The tarball must ignore it.
    let remove = "rm /usr/sbin/policy-rc.d && echo exit 101 >/usr/sbin/policy-rc.d && \
        chmod +x /usr/sbin/policy-rc.d && /usr/lib/cman/uninstall";
    install_again_and_remove(&machines, again, remove)?;
    // An installation after the removal says how to start the node again.
    expect_words(&machines.run(1, "cmand-*/install")?, &["systemctl enable --now cman"])
}

#[test]
fn no_format_damages_another_one() -> Result<()> {
    let machines = installed_from(PACKAGE, 1)?;
    // Tries to install the file that an environment variable names, and returns the error.
    let refusal = |variable| {
        let refused = machines.install(&[1], &from_environment(variable)?).err();
        refused.map(|error| error.to_string()).context("it was installed")
    };

    // The tarball refuses to be installed over the Debian package.
    expect_words(&refusal(TARBALL)?, &["remove it first"])?;

    // A purge of the removed package spares the files of the tarball.
    machines.run(1, "dpkg --remove cmand && cmand-*/install && cman init alpha n1")?;
    machines.run(1, "dpkg --purge cmand && ls /var/lib/cman /run/cman && cman wait --quorum")?;
    // Both packages refuse to be installed over the tarball.
    for package in [PACKAGE, RPM] {
        expect_words(&refusal(package)?, &["uninstall first"])?;
    }
    Ok(())
}
