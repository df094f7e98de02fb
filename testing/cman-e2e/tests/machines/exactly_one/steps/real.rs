//! Tests real file systems and the distribution's OCF agents through a move, a power cut and a
//! network cut.
//!
//! Each service first mounts a disk, and most then start further *steps*: agents or systemd units.
//! After each event, the test appends a line to the file `history` on each disk, and checks that
//! the earlier lines are still there.
//!
//! n1 and n2 run the services, and the *holder* is the one that runs them now. The *guard*
//! (`cman-guard`) fences its own node by letting the watchdog reset it.

use crate::exactly_one::{
    case::in_parallel,
    service_cluster::{IS_RESET, LONG_TIMEOUT, PAIR, ServiceCluster, other},
};
use anyhow::{Context, Result, ensure};
use cman_e2e::loop_device::LoopDevice;

/// XFS needs 300 MiB. The files are sparse.
const DISK_BYTES: u64 = 320 << 20;

/// A service whose first step mounts its last disk on `/srv/SERVICE`.
struct Service {
    name: &'static str,
    /// The names of its disks in `/dev`.
    disks: &'static [&'static str],
    /// The command that makes the file system, without the disks.
    format: &'static str,
    /// Runs on both nodes before the service is added.
    prepare: &'static str,
    /// The options for its further steps.
    steps: &'static str,
    /// The processes that only its holder may have.
    processes: &'static [&'static str],
    /// Succeeds on a node that does the work of the service, and only there.
    works: &'static str,
}

const ISCSI_STEPS: &str = "--unit tgt \
    --agent 'iSCSITarget implementation=tgt iqn=iqn.2027-01.test:san tid=1' \
    --agent 'iSCSILogicalUnit implementation=tgt target_iqn=iqn.2027-01.test:san lun=1 \
             path=/srv/san/first' \
    --agent 'iSCSILogicalUnit implementation=tgt target_iqn=iqn.2027-01.test:san lun=2 \
             path=/srv/san/second'";

const SERVICES: &[Service] = &[
    Service {
        name: "web",
        disks: &["web"],
        format: "mkfs.ext4 -q",
        prepare: "ln -s /srv/web/history /var/www/html",
        steps: "--agent apache",
        processes: &["apache2"],
        works: "curl -f http://127.0.0.1/history | grep added",
    },
    Service {
        name: "job",
        disks: &["job"],
        format: "mkfs.xfs -q",
        // This installs `sleep` under the name `worker`.
        prepare: "idler worker",
        steps: "--agent 'anything binfile=/usr/local/bin/worker cmdline_options=infinity \
                workdir=/srv/job'",
        processes: &["worker"],
        works: "grep added /proc/$(pgrep -x worker)/cwd/history",
    },
    Service {
        name: "link",
        disks: &["link"],
        format: "mkfs.btrfs -q",
        prepare: "",
        steps: "--agent 'symlink link=/etc/history target=/srv/link/history'",
        processes: &[],
        works: "test -L /etc/history",
    },
    Service {
        name: "mirror",
        disks: &["left", "right"],
        // mkfs tells the kernel about both disks through `/dev/btrfs-control`, as udev would.
        format: "test -e /dev/btrfs-control || mknod /dev/btrfs-control c 10 234; \
                 mkfs.btrfs -q --data raid1",
        prepare: "",
        steps: "",
        processes: &[],
        works: "grep added /srv/mirror/history",
    },
    Service {
        name: "san",
        disks: &["san"],
        format: "mkdir san; truncate -s 1M san/first san/second; mkfs.ext4 -q -d san",
        prepare: "",
        steps: ISCSI_STEPS,
        processes: &["tgtd"],
        works: "tgtadm --mode target --op show | grep /srv/san/second",
    },
];

impl Service {
    /// Gives both nodes the disks, and formats them. The disks exist until the result is dropped.
    fn attach(&self, cluster: &ServiceCluster) -> Result<Vec<LoopDevice>> {
        let mut devices = Vec::new();
        for disk in self.disks {
            let image = cluster.machines.lab().directory().join(format!("{disk}-disk"));
            let device = LoopDevice::create(&image, DISK_BYTES)?;
            cluster.machines.run_on(&PAIR, &device.script_for_machine(disk)?)?;
            devices.push(device);
        }
        cluster.run(1, &format!("{} /dev/{}", self.format, self.disks.join(" /dev/")))?;
        Ok(devices)
    }

    fn add(&self, cluster: &ServiceCluster) -> Result<()> {
        let Self { name: service, disks, steps, .. } = self;
        // The kernel lists a btrfs under its first disk. Mounting the last one tests that cman
        // still recognizes the mount.
        let disk = disks.last().context("no disk")?;
        cluster.add(service, &format!("--mount /dev/{disk}:/srv/{service} {steps}")).map(drop)
    }

    fn directory(&self) -> String {
        format!("/srv/{}", self.name)
    }

    /// Checks that the service works on the holder and only there. Appends the last entry of
    /// `history` to the file on the disk, which must then equal `history`.
    fn verify(&self, cluster: &ServiceCluster, holder: usize, history: &[&str]) -> Result<()> {
        cluster.wait_until_listed(self.name, &format!("running +n{holder}"))?;
        let directory = self.directory();
        cluster.expect_only_on(holder, &[&[directory.as_str()], self.processes].concat())?;

        let event = history.last().context("no event")?;
        let append = format!("cd {directory}; echo {event} >>history; sync -f .; cat history");
        let found = cluster.machines.run(holder, &append)?;
        ensure!(found.lines().eq(history.iter().copied()), "{directory} has {found:?}");

        cluster.wait_until(holder, self.works)?;
        if cluster.machines.is_on(other(holder))? {
            cluster.run(other(holder), &format!("! {{ {}; }}", self.works))?;
        }
        Ok(())
    }
}

/// Runs an action for all services in parallel.
fn for_all(action: impl Fn(&Service) -> Result<()> + Sync) -> Result<()> {
    in_parallel(SERVICES, |service| {
        action(service).with_context(|| format!("service {}", service.name))
    })
}

/// Covers mounts (KP-32), agents (KP-33), their probes on the standby (KP-35), and their instance
/// names (KP-38).
#[test]
#[ignore = "takes minutes"]
fn real_agents_and_file_systems_survive_a_move_a_crash_and_a_cut() -> Result<()> {
    ServiceCluster::with_fencing()?.test(|cluster| {
        cluster
            .prepare(&Vec::from_iter(SERVICES.iter().map(|service| service.prepare)).join("\n"))?;
        let _disks =
            SERVICES.iter().map(|service| service.attach(cluster)).collect::<Result<Vec<_>>>()?;
        for service in SERVICES {
            service.add(cluster)?;
        }
        let history = ["added", "moved", "crashed", "cut"];
        for_all(|service| service.verify(cluster, 1, &history[..1]))?;
        luns_keep_their_serial_numbers(cluster)?;

        for_all(|service| cluster.move_to(service.name, 2))?;
        for_all(|service| service.verify(cluster, 2, &history[..2]))?;

        for_all(|service| cluster.wait_for_standby(service.name))?;
        cluster.machines.cut_power(2)?;
        for_all(|service| service.verify(cluster, 1, &history[..3]))?;

        cluster.machines.boot(&[2])?;
        for_all(|service| cluster.wait_until_listed(service.name, "running +n1"))?;
        for_all(|service| cluster.wait_for_standby(service.name))?;
        cluster.cut_off(1)?;
        await_stop_or_reset(cluster, 1)?;
        for_all(|service| service.verify(cluster, 2, &history))
    })
}

/// The iSCSI agent derives the serial number of a LUN from its instance name, such as `san-4` for
/// step 4. Inserting a step before it must not change that name.
fn luns_keep_their_serial_numbers(cluster: &ServiceCluster) -> Result<()> {
    let show = "tgtadm --mode target --op show | grep -e 'LUN: ' -e 'SCSI ID' -e 'SCSI SN'";
    let before = cluster.machines.run(1, show)?;
    cluster.cman(&format!(
        "--yes service set san --mount /dev/san:/srv/san --agent Dummy {ISCSI_STEPS}"
    ))?;
    cluster.move_to("san", 1)?;
    let after = cluster.machines.run(1, show)?;
    ensure!(before.contains("san-4") && before == after, "{before}\nhas become\n{after}");
    Ok(())
}

/// A node that is cut off has a few seconds for all its stops. If a busy machine needs longer, its
/// guard rightly lets the watchdog reset it, which the test has to carry out.
fn await_stop_or_reset(cluster: &ServiceCluster, node: usize) -> Result<()> {
    cluster.machines.wait("the node stops its services", LONG_TIMEOUT, || {
        // The guard has a file for each service that still runs. It may decide on a reset just
        // before the last stop ends, so check for a reset after checking for the stop.
        let has_stopped = cluster.run(node, "! ls /run/cman-guard/programs/service-*").is_ok();
        if cluster.run(node, &format!("journalctl --sync; {IS_RESET}")).is_ok() {
            return cluster.machines.act_as_watchdog(node).map(|()| true);
        }
        Ok(has_stopped)
    })
}
