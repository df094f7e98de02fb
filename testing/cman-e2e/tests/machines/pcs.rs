//! pcs, unmodified, makes and changes a cluster.

use crate::{installed, wait_for_members};
use anyhow::{Result, ensure};

/// Debian enables corosync, with an example of a configuration. For pcs that is a cluster. At its
/// first start pcsd generates a key, which can exceed the usual timeout on a busy host.
const PREPARE: &str = "systemctl enable corosync
    mkdir /etc/systemd/system/pcsd.service.d
    printf '[Service]\\nTimeoutStartSec=10min\\n' >/etc/systemd/system/pcsd.service.d/test.conf
    systemctl unmask pacemaker pcsd pcsd-ruby
    cman-libraries enable
    rm /etc/corosync/corosync.conf
    echo hacluster:secret | chpasswd
    systemctl start pcsd";

#[test]
#[ignore = "takes minutes"]
fn pcs_manages_the_cluster() -> Result<()> {
    let machines = installed(2)?;
    machines.run_on(&machines.all(), PREPARE)?;
    machines.run(1, "pcs host auth n1 n2 -u hacluster -p secret")?;
    machines.run(1, "pcs cluster setup lab n1 n2 && pcs cluster start --all")?;
    wait_for_members(&machines, 2)?;
    // Its resources would outlive a crash, so the guard knows of it until it has stopped in order.
    let mark = "test -e /run/cman-guard/programs/pacemaker";
    let crash = "kill -s KILL $(systemctl show --property=MainPID --value pacemaker) && sleep 0.5";
    [mark, crash, mark].into_iter().try_for_each(|script| machines.run(2, script).map(drop))?;
    // Whether the node joins after a boot.
    machines.run(1, "! systemctl is-enabled cman && pcs cluster enable")?;
    machines.run(1, "systemctl is-enabled corosync cman")?;
    let refused = machines.run(1, "pcs cluster config update totem consensus=9000 2>&1 || true")?;
    ensure!(refused.contains("totem.consensus is not needed"), "{refused}");

    // pcs destroys the cluster on that machine, where the next boot would start the daemon.
    machines.run(1, "pcs cluster node remove n2 --force")?;
    wait_for_members(&machines, 1)?;
    machines.run(2, "! systemctl start cman")?;
    machines.run(2, "ls /etc/cluster/cluster.conf.old")?;
    machines.run(2, "! ls /etc/cluster/cluster.conf && ! systemctl is-active cman")?;
    // Pacemaker may still be starting, and pcs would like to read its configuration.
    machines.run(1, "pcs cluster node add n2 --start --force")?;
    wait_for_members(&machines, 2)
}
