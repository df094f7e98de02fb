//! One virtual machine, or *guest*, can no longer use the GFS2 file system, but stays a member of
//! the cluster. `cman status` on the others has to raise an alarm.
//!
//! First the file system is unmounted there. Then it *withdraws*, which is what GFS2 does after an
//! I/O error or when it finds corruption.

use super::{Outcome, death, formation};
use crate::vm::{
    cluster::{COMMAND_MAX, Cluster},
    load::{Load, MOUNT},
};
use anyhow::Result;

/// The commands of the guide name this guest.
const VICTIM: usize = 3;
const WAIT_UNTIL_HEALTHY: &str = "until cman check; do sleep 1; done";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    formation::follow(cluster, "Add a machine")?;
    cluster.run_on(1, WAIT_UNTIL_HEALTHY)?;
    cluster.run_on(VICTIM, &format!("umount {MOUNT}"))?;
    expect_alarm(cluster, "is not mounted")?;
    cluster.run_on(VICTIM, &format!("systemctl start {MOUNT}"))?;
    cluster.run_on(1, WAIT_UNTIL_HEALTHY)?;

    let load = Load::start(cluster, "withdrawn")?;
    cluster.guest(VICTIM)?.agent()?.start("echo 1 >/sys/fs/gfs2/alpha:shared/withdraw")?;
    expect_alarm(cluster, "has withdrawn")?;
    formation::follow(cluster, "When the file system has withdrawn")?;
    cluster.wait("the guest is off", COMMAND_MAX, |cluster| Ok(!cluster.is_on(VICTIM)))?;
    let count = load.check(cluster, &[1, 2])?;
    death::boot_and_verify(cluster, "after-withdrawn", &[VICTIM])?;
    cluster.run_on(1, WAIT_UNTIL_HEALTHY)?;
    Ok(format!("n1 has shown both alarms; {count} numbers are there"))
}

fn expect_alarm(cluster: &mut Cluster<'_>, words: &str) -> Result<()> {
    let shows = format!("cman status --json | grep 'on n{VICTIM}: the GFS2 [^\"]*{words}'");
    cluster.run_on(1, &format!("until {shows}; do sleep 1; done")).map(drop)
}
