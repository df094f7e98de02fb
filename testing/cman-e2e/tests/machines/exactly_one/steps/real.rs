//! Real file systems and the agents of the distribution, through a move, a crash and a cut.

use crate::exactly_one::{
    case::side_by_side,
    site::{IS_RESET, LATE, PAIR, Site, other},
};
use anyhow::{Context, Result, ensure};
use cman_e2e::loop_device::LoopDevice;

/// XFS needs 300 MiB. The files are sparse.
const DISK_BYTES: u64 = 320 << 20;

/// A service whose first step mounts its last disk on `/srv/SERVICE`.
struct Row {
    service: &'static str,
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

const ROWS: &[Row] = &[
    Row {
        service: "web",
        disks: &["web"],
        format: "mkfs.ext4 -q",
        prepare: "ln -s /srv/web/history /var/www/html",
        steps: "--agent apache",
        processes: &["apache2"],
        works: "curl -f http://127.0.0.1/history | grep added",
    },
    Row {
        service: "job",
        disks: &["job"],
        format: "mkfs.xfs -q",
        prepare: "idler worker",
        steps: "--agent 'anything binfile=/usr/local/bin/worker cmdline_options=infinity \
                workdir=/srv/job'",
        processes: &["worker"],
        works: "grep added /proc/$(pgrep -x worker)/cwd/history",
    },
    Row {
        service: "link",
        disks: &["link"],
        format: "mkfs.btrfs -q",
        prepare: "",
        steps: "--agent 'symlink link=/etc/history target=/srv/link/history'",
        processes: &[],
        works: "test -L /etc/history",
    },
    Row {
        service: "mirror",
        disks: &["left", "right"],
        // mkfs tells the kernel about both disks through that file, as udev would.
        format: "test -e /dev/btrfs-control || mknod /dev/btrfs-control c 10 234; \
                 mkfs.btrfs -q --data raid1",
        prepare: "",
        steps: "",
        processes: &[],
        works: "grep added /srv/mirror/history",
    },
    Row {
        service: "san",
        disks: &["san"],
        format: "mkdir san; truncate -s 1M san/first san/second; mkfs.ext4 -q -d san",
        prepare: "",
        steps: ISCSI_STEPS,
        processes: &["tgtd"],
        works: "tgtadm --mode target --op show | grep /srv/san/second",
    },
];

impl Row {
    /// Gives both nodes the disks, which last as long as the result.
    fn attach(&self, site: &Site) -> Result<Vec<LoopDevice>> {
        let mut devices = Vec::new();
        for disk in self.disks {
            let image = site.machines.lab().directory().join(format!("{disk}-disk"));
            let device = LoopDevice::create(&image, DISK_BYTES)?;
            site.machines.run_on(&PAIR, &device.script_for_machine(disk)?)?;
            devices.push(device);
        }
        site.run(1, &format!("{} /dev/{}", self.format, self.disks.join(" /dev/")))?;
        Ok(devices)
    }

    fn add(&self, site: &Site) -> Result<()> {
        let Self { service, disks, steps, .. } = self;
        // For a btrfs, the kernel then lists another disk than the one that was mounted.
        let disk = disks.last().context("no disk")?;
        site.add(service, &format!("--mount /dev/{disk}:/srv/{service} {steps}")).map(drop)
    }

    fn directory(&self) -> String {
        format!("/srv/{}", self.service)
    }

    /// Checks that only this node works, and that it has what was written before. The last entry of
    /// `history` is written now.
    fn verify(&self, site: &Site, holder: usize, history: &[&str]) -> Result<()> {
        site.wait_listed(self.service, &format!("running +n{holder}"))?;
        let directory = self.directory();
        site.only_on(holder, &[&[directory.as_str()], self.processes].concat())?;
        let event = history.last().context("no event")?;
        let append = format!("cd {directory}; echo {event} >>history; sync -f .; cat history");
        let found = site.machines.run(holder, &append)?;
        ensure!(found.lines().eq(history.iter().copied()), "{directory} has {found:?}");
        site.wait(holder, self.works)?;
        if site.machines.is_on(other(holder))? {
            site.run(other(holder), &format!("! {{ {}; }}", self.works))?;
        }
        Ok(())
    }
}

fn for_all(step: impl Fn(&Row) -> Result<()> + Sync) -> Result<()> {
    side_by_side(ROWS, |row| step(row).with_context(|| format!("service {}", row.service)))
}

/// KP-32, KP-33, KP-35, KP-38
#[test]
#[ignore = "takes minutes"]
fn real_agents_and_file_systems_survive_a_move_a_crash_and_a_cut() -> Result<()> {
    Site::with_fencing()?.test(|site| {
        site.prepare(&Vec::from_iter(ROWS.iter().map(|row| row.prepare)).join("\n"))?;
        let _disks = ROWS.iter().map(|row| row.attach(site)).collect::<Result<Vec<_>>>()?;
        ROWS.iter().try_for_each(|row| row.add(site))?;
        let history = ["added", "moved", "crashed", "cut"];
        for_all(|row| row.verify(site, 1, &history[..1]))?;
        luns_keep_their_serial_numbers(site)?;

        for_all(|row| site.move_to(row.service, 2))?;
        for_all(|row| row.verify(site, 2, &history[..2]))?;

        for_all(|row| site.wait_ready(row.service))?;
        site.machines.cut_power(2)?;
        for_all(|row| row.verify(site, 1, &history[..3]))?;

        site.machines.boot(&[2])?;
        for_all(|row| site.wait_listed(row.service, "running +n1"))?;
        for_all(|row| site.wait_ready(row.service))?;
        site.cut_off(1)?;
        await_stop_or_reset(site, 1)?;
        for_all(|row| row.verify(site, 2, &history))
    })
}

/// The agent derives them from its instance name.
fn luns_keep_their_serial_numbers(site: &Site) -> Result<()> {
    let show = "tgtadm --mode target --op show | grep -e 'LUN: ' -e 'SCSI ID' -e 'SCSI SN'";
    let before = site.machines.run(1, show)?;
    site.cman(&format!("service set san --mount /dev/san:/srv/san --agent Dummy {ISCSI_STEPS}"))?;
    site.move_to("san", 1)?;
    let after = site.machines.run(1, show)?;
    ensure!(before.contains("san-4") && before == after, "{before}\nhas become\n{after}");
    Ok(())
}

/// A node that is cut off has a few seconds for all its stops. If a busy machine needs longer, its
/// guard rightly lets the watchdog reset it, which the test has to carry out.
fn await_stop_or_reset(site: &Site, node: usize) -> Result<()> {
    site.machines.wait("the node stops its services", LATE, || {
        // The guard may decide just before the last stop ends, so it is asked afterwards.
        let has_stopped = site.run(node, "! ls /run/cman-guard/programs/service-*").is_ok();
        if site.run(node, &format!("journalctl --sync; {IS_RESET}")).is_ok() {
            return site.machines.act_as_watchdog(node).map(|()| true);
        }
        Ok(has_stopped)
    })
}
