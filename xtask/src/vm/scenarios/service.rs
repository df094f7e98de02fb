//! A service that mounts ext4 on a shared disk moves, with the guard as the only fencing.

use super::{Outcome, death, guard};
use crate::vm::{
    cluster::{ALL, Cluster},
    guest::NETWORKS,
    load::{Load, seconds},
};
use anyhow::{Result, ensure};
use cman_e2e::lab::Network;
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
    guard::protect(cluster, 0)?;
    cluster.run(&ALL, UNITS)?;
    // A record has a file and a block of its own.
    cluster.run_on(1, &format!("mkfs.ext4 -q -i 4096 {DISK}"))?;
    let mut results = Vec::new();
    for (name, is_cut) in [("a power cut", false), ("a cut", true)] {
        let (resumed, count) = fail(cluster, is_cut)?;
        results.push(format!("{name} {} ({count} numbers are there)", seconds(resumed)));
    }
    guard::unprotect(cluster)?;
    Ok(format!("writing resumed after: {}", results.join(", ")))
}

/// The holder fails while it writes. Returns when another guest wrote, and how many acknowledged
/// numbers were checked.
fn fail(cluster: &mut Cluster<'_>, is_cut: bool) -> Result<(Duration, usize)> {
    let load = Load::of_service(DIRECTORY);
    cluster.run_on(1, "cman service add db --unit database.service")?;
    let victim = cluster.writer(&ALL, Instant::now())?;
    load.wait_for_reports(cluster, &[victim], Instant::now())?;
    let survivors: Vec<_> = ALL.into_iter().filter(|&guest| guest != victim).collect();
    if is_cut {
        Network::all(NETWORKS).try_for_each(|network| {
            cluster.lab.change_on(network, |faults| faults.partition(&[&survivors, &[victim]]))
        })?;
    } else {
        cluster.power.off(victim)?;
    }
    let failed = Instant::now();
    let heir = cluster.writer(&survivors, failed)?;
    // Its lockspace of GFS2 keeps the guard from sparing the guest.
    ensure!(cluster.power.process(victim).is_none(), "n{heir} writes while n{victim} runs");
    let resumed = load.wait_for_reports(cluster, &[heir], failed)?;

    cluster.run_on(heir, &format!("cman service remove db && ! mountpoint {DIRECTORY}"))?;
    cluster.run_on(heir, &format!("fsck.ext4 -fn {DISK} && mount {DISK} {DIRECTORY}"))?;
    let count = load.check(cluster, &[heir])?;
    cluster.run_on(heir, &format!("umount {DIRECTORY}"))?;
    cluster.lab.heal_all()?;
    death::come_back(cluster, &format!("after-service-{is_cut}"), &[victim])?;
    Ok((resumed - failed, count))
}
