//! Tests which files remain when the package is removed, and which units are enabled on a machine
//! that is made from an image with the package.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::{daemon, installed};
use anyhow::{Result, ensure};
use std::collections::BTreeSet;

/// All files that a package could leave behind.
const FILES: &str = "find /etc /usr /var /run /lib/systemd -xdev \
    -not -path '/var/lib/dpkg*' -not -path '/var/cache/*' -not -path '/var/log/*' \
    -not -path '/run/systemd/*' -not -path '/run/udev/*' -not -path '/var/lib/systemd/*' \
    -not -path '/var/lib/apt/*' -not -name 'group*' -not -name 'gshadow*' | sort";

#[test]
fn a_purge_leaves_the_configuration_and_the_key() -> Result<()> {
    let machines = installed(1)?;
    let package = "/root/cmand_*.deb";
    machines.run(1, "apt-get purge --yes cmand && rm -rf /etc/cluster")?;
    let before = machines.run(1, FILES)?;

    machines.run(1, &format!("apt-get install --yes {package}"))?;
    machines.run(1, "ccs_tool create alpha n1 && cman_tool keygen && systemctl start cman")?;
    machines.run(1, "systemctl enable --now cman cman-key-rotation.timer")?;
    machines.run(1, "cman-libraries enable")?;

    // A removal keeps the key, and the daemon starts when the package is installed again.
    machines.run(1, "apt-get remove --yes cmand")?;
    machines.run(1, "! ls /usr/sbin/cmand && ls /etc/cluster/cman.key && ! pidof cmand")?;
    machines.run(1, &format!("apt-get install --yes {package}"))?;
    let daemon_pid = daemon(&machines, 1)?;
    ensure!(daemon_pid != "0", "it does not start after it was installed again");

    // A purge leaves only the configuration and the key. It even removes a temporary copy of the
    // key.
    machines.run(1, "touch /etc/cluster/.cman.key.1.new")?;
    machines.run(1, "apt-get purge --yes cmand")?;
    let after = machines.run(1, FILES)?;
    let before: BTreeSet<_> = before.lines().collect();
    let left: Vec<_> = after.lines().filter(|line| !before.contains(line)).collect();
    let wanted = ["/etc/cluster", "/etc/cluster/cluster.conf", "/etc/cluster/cman.key"];
    ensure!(left == wanted, "a purge leaves {left:?}");
    Ok(())
}

#[test]
fn the_first_boot_from_an_image_enables_the_daemon_only() -> Result<()> {
    let machines = installed(1)?;
    machines.shut_down(1)?;
    // This makes systemd treat the next boot as the first one, and apply its presets to all units.
    std::fs::write(machines.disk(1).join("etc/machine-id"), "uninitialized\n")?;
    machines.boot(&[1])?;
    machines
        .run(1, "systemctl is-enabled cman && ! systemctl is-enabled cman-key-rotation.timer")?;
    Ok(())
}
