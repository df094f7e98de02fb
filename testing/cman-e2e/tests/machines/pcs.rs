//! Tests that the unmodified `pcs`, Pacemaker's configuration tool, can create and change a cluster
//! in which cman stands in for corosync.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::{installed, wait_for_members};
use anyhow::{Result, ensure};

/// Debian enables corosync with an example configuration, which pcs would take for an existing
/// cluster, so this removes that file. It also gives pcsd more time, because its first start
/// generates a key.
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

    // The resources of Pacemaker would outlive its crash. cman's guard resets a node that runs
    // Pacemaker without quorum. So the guard must count Pacemaker as running, in a file, until it
    // has stopped in order.
    let is_protected = "test -e /run/cman-guard/programs/pacemaker";
    let crash = "kill -s KILL $(systemctl show --property=MainPID --value pacemaker) && sleep 0.5";
    machines.run(2, is_protected)?;
    machines.run(2, crash)?;
    machines.run(2, is_protected)?;

    // pcs decides whether the node joins after a boot.
    machines.run(1, "! systemctl is-enabled cman && pcs cluster enable")?;
    machines.run(1, "systemctl is-enabled corosync cman")?;

    // A setting of corosync that has no meaning in cman is refused with an explanation.
    let refused = machines.run(1, "pcs cluster config update totem consensus=9000 2>&1 || true")?;
    ensure!(refused.contains("totem.consensus is not needed"), "{refused}");

    // pcs removes the configuration from n2. cman must not start there again with its own copy.
    machines.run(1, "pcs cluster node remove n2 --force")?;
    wait_for_members(&machines, 1)?;
    machines.run(2, "! systemctl start cman")?;
    machines.run(2, "ls /etc/cluster/cluster.conf.old")?;
    machines.run(2, "! ls /etc/cluster/cluster.conf && ! systemctl is-active cman")?;

    // `--force` is needed because Pacemaker may still be starting, and pcs tries to read its
    // configuration.
    machines.run(1, "pcs cluster node add n2 --start --force")?;
    wait_for_members(&machines, 2)
}
