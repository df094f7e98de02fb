//! Measures how much an idle node writes to its state directory while it runs a service. Constant
//! writes would wear out a small flash disk.
//!
//! The state directory gets a disk of its own, so that the figure includes the journal of the file
//! system. Even a change of a file's time causes writes there.

use crate::{installed, wait_for_members};
use anyhow::{Result, ensure};
use cman_e2e::{conf::Conf, machines::shared_disk::SharedDisk, timeout::TIMEOUT};
use std::{thread::sleep, time::Duration};

const NODES: usize = 3;
const MEGABYTES_A_DAY_MAX: f64 = 20.0;

/// By default, the kernel writes a changed page back within 35 s. After this time, the start of the
/// cluster and of the service no longer causes any writes.
const SETTLE_TIME: Duration = Duration::from_secs(60);
const MEASURED_TIME: Duration = Duration::from_secs(300);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Without `noinit_itable`, a new ext4 initializes its inode tables in the background.
const MOUNT_STATE_DISK: &str =
    "mount --mkdir -o noinit_itable /dev/state /var/lib/cman; rmdir /var/lib/cman/lost+found";

const IDLE_UNIT: &str = r"
printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/idle.service
systemctl daemon-reload";

#[test]
#[ignore = "takes minutes"]
fn an_idle_node_with_a_service_writes_little() -> Result<()> {
    let machines = installed(NODES)?;
    let disk = SharedDisk::attach_to(&machines, &[1], "state")?;
    machines.run(1, MOUNT_STATE_DISK)?;
    machines.configure(&Conf::new(NODES))?;
    machines.run_on(&machines.all(), &format!("{IDLE_UNIT}\nsystemctl start cman"))?;
    wait_for_members(&machines, NODES)?;
    machines.run(1, "cman service add idle --unit idle --fencing off --nodes n1,n2")?;
    machines.repeat(1, "systemctl is-active idle", TIMEOUT)?;
    sleep(SETTLE_TIME);

    let before = disk.bytes_written()?;
    sleep(MEASURED_TIME);
    let megabytes = (disk.bytes_written()? - before) as f64 / 1e6;

    let megabytes_a_day = megabytes * DAY.div_duration_f64(MEASURED_TIME);
    println!("the node writes {megabytes_a_day:.1} MB a day");
    machines.run(1, "systemctl is-active idle && test -s /var/lib/cman/state")?;
    ensure!(megabytes_a_day <= MEGABYTES_A_DAY_MAX, "more than {MEGABYTES_A_DAY_MAX} MB a day");
    Ok(())
}
