//! One guest loses the file system, but stays a member. The others have to say so.

use super::{Outcome, death, formation};
use crate::vm::{
    cluster::{COMMAND_MAX, Cluster},
    load::{Load, MOUNT},
};
use anyhow::Result;

/// The page names this guest.
const VICTIM: usize = 3;
const HEALTHY: &str = "until cman check; do sleep 1; done";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    formation::follow(cluster, "Add a machine")?;
    cluster.run_on(1, HEALTHY)?;
    cluster.run_on(VICTIM, &format!("umount {MOUNT}"))?;
    expect_alarm(cluster, "is not mounted")?;
    cluster.run_on(VICTIM, &format!("systemctl start {MOUNT}"))?;
    cluster.run_on(1, HEALTHY)?;

    let load = Load::start(cluster, "withdrawn")?;
    cluster.guest(VICTIM)?.agent()?.start("echo 1 >/sys/fs/gfs2/alpha:shared/withdraw")?;
    expect_alarm(cluster, "has withdrawn")?;
    formation::follow(cluster, "When the file system has withdrawn")?;
    cluster.wait("the guest is off", COMMAND_MAX, |c| Ok(c.power.process(VICTIM).is_none()))?;
    let count = load.check(cluster, &[1, 2])?;
    death::come_back(cluster, "after-withdrawn", &[VICTIM])?;
    cluster.run_on(1, HEALTHY)?;
    Ok(format!("n1 has shown both alarms; {count} numbers are there"))
}

fn expect_alarm(cluster: &mut Cluster<'_>, words: &str) -> Result<()> {
    let shows = format!("cman status --json | grep 'on n{VICTIM}: the GFS2 [^\"]*{words}'");
    cluster.run_on(1, &format!("until {shows}; do sleep 1; done")).map(drop)
}
