//! Tests that other packages do not restart cman's daemon, which would take the node out of the
//! cluster.
//!
//! `cman-libraries enable` lets cman stand in for corosync: programs get cman's libraries, and
//! `corosync.service` becomes a placeholder that starts and stops together with `cman.service`.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::{cluster, daemon, installed};
use anyhow::{Result, ensure};
use cman_e2e::timeout::TIMEOUT;

#[test]
fn an_upgrade_of_corosync_leaves_the_node_in_the_cluster() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, "systemctl enable --now corosync")?;
    machines.run(1, "cman-libraries enable && systemctl start corosync")?;
    let daemon_pid = daemon(&machines, 1)?;

    machines.run(1, "systemctl restart corosync")?;
    ensure!(daemon(&machines, 1)? == daemon_pid, "a restart of corosync.service restarted cman");
    machines.run(1, "systemctl is-active corosync cman")?;

    // A unit that requires corosync is not disturbed by an upgrade of corosync.
    let unit = "[Unit]\\nRequires=corosync.service\\nAfter=corosync.service\\n\
        [Service]\\nExecStart=sleep infinity\\n";
    machines.run(1, &format!("printf '{unit}' >/etc/systemd/system/user.service"))?;
    machines.run(1, "systemctl daemon-reload && systemctl start user")?;
    let user_pid = || machines.run(1, "systemctl show --property=MainPID --value user");
    let first_pid = user_pid()?;
    machines.run(1, "apt-get install --yes --reinstall ./corosync_*.deb")?;
    ensure!(daemon(&machines, 1)? == daemon_pid, "the upgrade of corosync restarted cman");
    ensure!(user_pid()? == first_pid, "the upgrade of corosync restarted a unit that requires it");

    // That unit follows cman instead: it restarts with the daemon, and its start brings the daemon
    // back.
    machines.run(1, "systemctl restart cman && systemctl is-active user corosync cman")?;
    ensure!(user_pid()? != first_pid, "a unit that requires corosync continues without the daemon");
    machines.run(1, "cman_tool leave --wait")?;
    let ended = "! systemctl is-active corosync";
    machines.wait("the unit ends after cman", TIMEOUT, || Ok(machines.run(1, ended).is_ok()))?;
    machines.run(1, "systemctl restart user && cman_tool status")?;

    // Programs that were written for corosync stop and start the cluster under that name.
    machines.run(1, "systemctl stop corosync")?;
    machines
        .wait("cman ends", TIMEOUT, || Ok(machines.run(1, "! systemctl is-active cman").is_ok()))?;
    machines.run(1, "systemctl start corosync && systemctl is-active cman")?;
    machines.run(1, "journalctl --unit cman | grep -q 'cmand.*quorum'")?;
    Ok(())
}

/// Imitates `pve-cluster.service` of Proxmox VE, which provides `corosync.conf` only when it has
/// started.
const BRINGS_CONFIGURATION: &str = "[Unit]\\nWants=corosync.service\\nBefore=corosync.service\\n\
    [Service]\\nType=oneshot\\nRemainAfterExit=yes\\n\
    ExecStart=sh -c 'sleep 1; cp /root/corosync.conf /etc/corosync'\\n";

#[test]
fn the_daemon_starts_after_the_service_that_brings_its_configuration() -> Result<()> {
    let machines = installed(1)?;
    let conf = "totem {\\n cluster_name: a\\n secauth: on\\n}\\n\
        nodelist {\\n node {\\n nodeid: 1\\n name: n1\\n ring0_addr: 10.77.0.1\\n }\\n}\\n";
    let unit = "/etc/systemd/system/pve-cluster.service";
    machines.run(1, "systemctl enable corosync && rm /etc/corosync/corosync.conf")?;
    machines.run(1, "corosync-keygen -l && cman-libraries enable")?;
    machines.run(1, &format!("printf '{conf}' >corosync.conf"))?;
    machines.run(1, &format!("printf \"{BRINGS_CONFIGURATION}\" >{unit}"))?;

    machines.run(1, "systemctl daemon-reload && systemctl restart corosync pve-cluster")?;
    let active = "systemctl is-active corosync cman";
    machines.wait("both have started", TIMEOUT, || Ok(machines.run(1, active).is_ok()))
}

/// `needrestart` restarts the services that still use a replaced library. It must spare the daemon,
/// and also `cman-witness`, on whose vote the node's quorum may depend.
#[test]
fn needrestart_leaves_the_node_in_the_cluster() -> Result<()> {
    let machines = cluster(1)?;
    let witness = || machines.run(1, "systemctl show --property=MainPID cman-witness");
    let witness_before = witness()?;
    let daemon_pid = daemon(&machines, 1)?;

    // An update replaces libraries that the daemon uses.
    machines.run(1, "cd /lib/x86_64-linux-gnu && cp -a libc.so.6 new && mv new libc.so.6")?;
    let printed = machines.run(1, "needrestart -r a -v 2>&1 || true")?;

    ensure!(daemon(&machines, 1)? == daemon_pid, "needrestart restarted cman: {printed}");
    ensure!(witness()? == witness_before, "needrestart restarted cman-witness: {printed}");
    ensure!(printed.contains("cman.service"), "needrestart did not look at cman: {printed}");
    Ok(())
}
