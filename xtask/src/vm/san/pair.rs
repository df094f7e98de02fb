//! The fixture of the suite `--san`: two virtual machines, or *guests*, and a third one that is
//! their iSCSI array.
//!
//! Each guest has two paths to two disks: one for the service, and one for the witness, which is
//! the tie-breaker of a cluster of two. The service `db` increments a counter on its disk, and
//! *reports* each stored number to the host. The reports show which guest is writing, and what must
//! not be lost.

use crate::vm::{
    cluster::{Cluster, PAIR},
    guides::{LONG_TOKEN, PATIENT_READER, set_poll},
    load::{Load, seconds},
    suite::Outcome,
};
use anyhow::{Result, ensure};
use cman_e2e::page::{self, Section};
use std::time::{Duration, Instant};

const PAGE: &str = "docs/manual/san.md";

/// The guest that is the storage array.
pub(super) const ARRAY: usize = 3;
/// Its address in each network.
pub(super) const PORTALS: [&str; 2] = ["10.77.0.3", "10.78.0.3"];

pub(super) const DISK: &str = "/dev/mapper/db";
/// The file system ends at this megabyte, so that a scenario can write behind it.
pub(super) const FILE_SYSTEM_MB: u32 = 240;
const DIRECTORY: &str = "/srv/db";
/// Where a scenario mounts the disk, because cman would unmount it from the service's directory.
const INSPECTION_MOUNT: &str = "/mnt";

/// Creates the unit of the service. Its CPU quota leaves time for the fence agents, which need
/// seconds for each run on an emulated processor.
const COUNTER_UNIT: &str = "cat >/etc/systemd/system/counter.service <<END
[Service]
ExecStart=shared_counter flock /srv/db 1000000 %H
StandardOutput=file:/dev/virtio-ports/org.cman.reports
StandardError=journal
CPUQuota=5%
END
systemctl daemon-reload";

/// An emulated array does not always answer within the period that `cman witness add` has chosen.
const WITNESS_POLL: Duration = Duration::from_secs(3);

/// Whether a guest has both paths to both disks.
const HAS_ALL_PATHS: &str =
    "test $(multipathd show paths format '%t %T' | grep -c 'active *ready') = 4";
/// Whether the cluster could survive a failure. It does not demand that all is well, because an
/// alarm about a SCSI key that the array had forgotten may still be shown.
const IS_READY: &str =
    "cman wait --fenced --timeout 5 && cman status | grep -qi 'one .*node may fail'";

/// Prints the state and the log of a guest, after a scenario has failed.
const DIAGNOSTICS: &str = "set +e; multipath -ll; cman status
    journalctl --no-pager --boot | grep -v qemu-ga | tail -n 80; true";

/// The blocks of the guide that install packages, and the others.
pub(in crate::vm) fn pages() -> Result<(Vec<Section>, Vec<Section>)> {
    let installs = |section: &Section| section.script.starts_with("apt");
    Ok(page::read(PAGE)?.into_iter().partition(installs))
}

#[derive(Debug)]
pub(in crate::vm) struct SanPair<'a, 'b> {
    pub(super) cluster: &'a mut Cluster<'b>,
    load: Load,
}

impl<'a, 'b> SanPair<'a, 'b> {
    pub(super) fn new(cluster: &'a mut Cluster<'b>) -> Self {
        Self { cluster, load: Load::of_service(INSPECTION_MOUNT) }
    }

    /// Takes two bare guests to a running service.
    pub(super) fn set_up(&mut self, steps: &[Section]) -> Outcome {
        let start = Instant::now();
        self.start_array()?;
        self.cluster.run(&PAIR, "mkdir /var/log/journal; journalctl --flush")?;

        for step in steps {
            let began = Instant::now();
            if step.script.contains("witness add") {
                self.cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;
            }
            let script = format!("{PATIENT_READER}\n{}", step.script);
            self.cluster.follow(&Section { script, ..step.clone() })?;
            println!("  {}: {}", step.title, seconds(began.elapsed()));
        }

        self.cluster.run_on(1, &set_poll(WITNESS_POLL))?;
        self.cluster.run(&PAIR, COUNTER_UNIT)?;
        // Each number has a file of its own, so the file system needs many inodes.
        let add = format!(
            "{PATIENT_READER}
            mkfs.ext4 -q -i 2048 {DISK} {FILE_SYSTEM_MB}M
            cman service add db --mount {DISK}:{DIRECTORY} --unit counter"
        );
        self.cluster.run_on(1, &add)?;
        Ok(format!("the service ran {} after the guests had booted", seconds(start.elapsed())))
    }

    /// Lets the guest of the array, which must have booted, export its disks.
    pub(super) fn start_array(&mut self) -> Result<()> {
        self.cluster.run_on(ARRAY, include_str!("../guest/iscsi-target")).map(drop)
    }

    /// Repairs what an earlier scenario has left, and moves the service to n1.
    pub(super) fn prepare(&mut self) -> Result<()> {
        for guest in PAIR {
            self.block_portals(guest, &[])?;
        }
        self.cluster.boot_missing()?;
        self.wait_for_paths()?;
        self.cluster.wait_for(&PAIR, IS_READY)?;
        self.move_to(1).map(drop)
    }

    pub(super) fn wait_for_paths(&mut self) -> Result<()> {
        self.cluster.wait_for(&PAIR, HAS_ALL_PATHS)
    }

    /// Drops all packets between a guest and these addresses of the array. This replaces any
    /// earlier block, so an empty list restores all paths.
    pub(super) fn block_portals(&self, guest: usize, portals: &[&str]) -> Result<()> {
        let rule = |portal| format!("ip daddr {portal} drop; ip saddr {portal} drop;");
        self.cluster.set_filter(guest, &portals.iter().map(rule).collect::<String>())
    }

    /// Moves the service, and returns how long it took until that guest wrote.
    pub(super) fn move_to(&mut self, guest: usize) -> Result<Duration> {
        let start = Instant::now();
        self.cluster.run_on(guest, &format!("cman --yes service move db n{guest}"))?;
        self.first_write(guest, start)
    }

    /// Waits until a guest writes, and returns how long after this moment it began.
    pub(super) fn first_write(&mut self, guest: usize, moment: Instant) -> Result<Duration> {
        Ok(self.load.wait_for_reports(self.cluster, &[guest], moment)? - moment)
    }

    /// Waits until either guest writes, and returns that guest.
    pub(super) fn wait_for_writer(&mut self) -> Result<usize> {
        self.cluster.wait_for_writer(&PAIR, Instant::now())
    }

    /// Waits until n2 has taken over from n1, and returns how long after the failure it wrote.
    pub(super) fn wait_for_failover(&mut self, failed: Instant) -> Result<Duration> {
        let resumed = self.first_write(2, failed)?;
        let late = self.cluster.reports(1, failed + resumed)?;
        ensure!(late.is_empty(), "n1 has written after n2 had begun");
        Ok(resumed)
    }

    /// Stops the service, and checks the disk. Returns how many numbers were acknowledged.
    pub(super) fn check_numbers(&mut self) -> Result<usize> {
        let writer = self.wait_for_writer()?;
        let inspect = format!(
            "cman --yes service stop db
            fsck.ext4 -fn {DISK}
            mount {DISK} {INSPECTION_MOUNT}"
        );
        self.cluster.run_on(writer, &inspect)?;
        let numbers = self.load.check(self.cluster, &[writer])?;

        // An empty directory keeps the next check short.
        let clear =
            format!("find {INSPECTION_MOUNT}/records -type f -delete; umount {INSPECTION_MOUNT}");
        self.cluster.run_on(writer, &clear)?;
        self.load = Load::of_service(INSPECTION_MOUNT);
        // For a moment, cman still believes that the disk is mounted by hand.
        self.cluster.wait_for(&[writer], "cman service start db")?;
        Ok(numbers)
    }

    /// Prints the state of the two guests.
    pub(super) fn print_state(&mut self) {
        self.cluster.print_state(&PAIR, DIAGNOSTICS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A block that does not say on which machine it runs is not read, and would go untested.
    #[test]
    fn every_block_of_the_guide_is_run() {
        let (installation, steps) = pages().unwrap();
        let printed = include_str!("../../../../docs/manual/san.md").matches("```sh").count();
        assert_eq!(installation.len() + steps.len(), printed);
    }
}
