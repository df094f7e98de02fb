//! The beginning of a trial with release 0.3.0: its service, and the upgrade under that service.

use super::site::Site;
use crate::machines::database::{ADDRESS, MOUNT_UNIT, WAIT_MAX};
use anyhow::Result;
use std::path::Path;

const REMOVE_UNITS: &str = "cd /etc/systemd/system &&
    rm srv-db.mount postgresql@17-main.service.d/mount.conf && systemctl daemon-reload";

/// Adds the witness, the fencing and the database as the release can.
pub(super) fn set_up_release(site: &Site) -> Result<()> {
    if site.has_disk_witness() {
        site.cman(1, "witness add file:///mnt/shared/witness")?;
    } else {
        site.add_witness()?;
    }
    site.cman(1, "fence watchdog pacemakerd")?;
    site.machines().run_on(&site.servers(), MOUNT_UNIT)?;
    site.cman(1, &format!("service add db --unit postgresql@17-main --address {ADDRESS}")).map(drop)
}

/// Upgrades one server as the manual describes.
pub(super) fn upgrade(site: &Site, server: usize, package: &Path) -> Result<()> {
    let machines = site.machines();
    machines.repeat(server, &format!("cman config explain --without n{server}"), WAIT_MAX)?;
    machines.run(server, "systemctl stop cman")?;
    machines.install(&[server], package)?;
    site.cman(server, "start --quorum --timeout 60").map(drop)
}

/// Replaces what the release needed by the features of today's guides.
pub(super) fn use_new_features(site: &Site) -> Result<()> {
    site.cman(1, "config level 3")?;
    if site.has_disk_witness() {
        site.cman(1, "witness remove")?;
        site.add_witness()?;
    }
    Ok(())
}

/// Replaces the handwritten units by the steps of the guide. The database stops for that.
pub(super) fn use_steps(site: &Site) -> Result<()> {
    site.cman(1, "service remove db")?;
    site.machines().run_on(&site.servers(), REMOVE_UNITS)?;
    site.database.follow("Add the service")
}
