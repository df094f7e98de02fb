//! A service that mounts ext4 on a shared disk fails over between virtual machines, or *guests*.
//! Two mounts at once would destroy the file system, so the old guest must be off before the new
//! one writes.
//!
//! The only fencing that works is the *guard*, which lets the watchdog reset a machine that has
//! lost its quorum. The service increments a counter, and *reports* each stored number to the host.

use super::{Outcome, death, guard};
use crate::vm::{
    cluster::{ALL, Cluster},
    load::{Load, seconds},
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

const DISK: &str = "/dev/vdd";
const DIRECTORY: &str = "/srv/data";

/// The units of the guide for a service. The program reports each number that is on the disk.
const UNITS: &str = r#"set -e; cd /etc/systemd/system
cat >srv-data.mount <<END
[Mount]
What=/dev/vdd
Where=/srv/data
END
cat >database.service <<END
[Unit]
RequiresMountsFor=/srv/data
[Service]
ExecStart=shared_counter flock /srv/data 1000000 %H
StandardOutput=file:/dev/virtio-ports/org.cman.reports
StandardError=journal
END
systemctl daemon-reload"#;

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    guard::enable(cluster, guard::FAIL_AT_ONCE)?;
    cluster.run(&ALL, UNITS)?;
    // Each number has a file of its own, so the file system needs an inode for each block.
    cluster.run_on(1, &format!("mkfs.ext4 -q -i 4096 {DISK}"))?;

    let mut results = Vec::new();
    for (name, is_cut) in [("a power cut", false), ("a cut", true)] {
        let (resumed, count) = fail(cluster, is_cut)?;
        results.push(format!("{name} {} ({count} numbers are there)", seconds(resumed)));
    }
    guard::disable(cluster)?;
    Ok(format!("writing resumed after: {}", results.join(", ")))
}

/// Adds the service, and lets its guest fail while it writes: by a cut of its networks if `is_cut`,
/// and otherwise by a power cut. Returns the time until another guest wrote, and how many reported
/// numbers were checked.
fn fail(cluster: &mut Cluster<'_>, is_cut: bool) -> Result<(Duration, usize)> {
    let load = Load::of_service(DIRECTORY);
    cluster.run_on(1, "cman service add db --unit database.service")?;
    let victim = cluster.wait_for_writer(&ALL, Instant::now())?;
    load.wait_for_reports(cluster, &[victim], Instant::now())?;
    let survivors: Vec<_> = ALL.into_iter().filter(|&guest| guest != victim).collect();

    if is_cut {
        cluster.partition(&[&survivors, &[victim]])?;
    } else {
        cluster.power.off(victim)?;
    }
    let failed = Instant::now();
    let successor = cluster.wait_for_writer(&survivors, failed)?;
    // The guard avoids a reset if it can stop all that uses shared storage. Here it cannot, because
    // the guest also has GFS2 mounted.
    ensure!(!cluster.is_on(victim), "n{successor} writes while n{victim} runs");
    let resumed = load.wait_for_reports(cluster, &[successor], failed)?;

    cluster.run_on(successor, &format!("cman service remove db && ! mountpoint {DIRECTORY}"))?;
    cluster.run_on(successor, &format!("fsck.ext4 -fn {DISK} && mount {DISK} {DIRECTORY}"))?;
    let count = load.check(cluster, &[successor])?;
    cluster.run_on(successor, &format!("umount {DIRECTORY}"))?;
    cluster.lab.heal_all()?;
    death::boot_and_verify(cluster, &format!("after-service-{is_cut}"), &[victim])?;
    Ok((resumed - failed, count))
}
