//! Tests that a successor mounts a shared disk only after a fencing for which there is evidence
//! (FR-15, FR-21, FR-23, FR-24). The lost machine stands still, and later continues.
//!
//! The test machines share one kernel, so n2 could see that n1 has the disk mounted, which a real
//! successor cannot. `disk.separate` prevents that by giving n2 its own loop device on the same
//! data. The tests keep that device in `_device` until they end.

use super::{HAS_STANDBY, INSTALL_APP, expect_refusal, fenced_cluster, wait_for_status};
use crate::cluster;
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    machines::{
        Machines,
        shared_disk::SharedDisk,
        watchdog::{APPEAR_VIRTUAL, PASS_TEST},
    },
    timeout::TIMEOUT,
};

const ADD_SERVICE: &str = "cman service add db --mount /dev/shared:/srv/db --unit app --nodes n1,n2
cman alert set 'cat >>/root/alerts'";

/// Installs agents that note each action in `/root/actions`. They report every machine as on unless
/// `/root/lie` exists, and fail to switch it off while `/root/locked` exists.
const INSTALL_AGENTS: &str = r#"cat >/usr/sbin/fence_virsh <<'END'
#!/bin/sh
action=$(sed -n 's/^action=//p')
case "$* $action" in
*metadata*) echo '<resource-agent><actions><action name="status"/></actions></resource-agent>' ;;
*status) test ! -e /root/lie || exit 2 ;;
*) echo "${action:-reboot}" >>/root/actions; test ! -e /root/locked ;;
esac
END
chmod +x /usr/sbin/fence_virsh; cp /usr/sbin/fence_virsh /usr/sbin/fence_scsi
touch /root/actions"#;

const ADD_HYPERVISOR: &str =
    "for node in n1 n2 n3; do cman fence add $node fence_virsh plug=$node; done";

/// Pauses n1 until the other nodes have given up fencing it, and have told the operator what to do.
/// Fails if n2 has used the disk meanwhile.
fn expect_no_takeover(machines: &Machines) -> Result<()> {
    machines.repeat(3, HAS_STANDBY, TIMEOUT)?;
    machines.set_paused(1, true)?;
    let alerted = machines.wait("an alert has the command", TIMEOUT, || {
        let alerts = machines.run_on(&[2, 3], "tr -s ' \\n' ' ' </root/alerts")?;
        Ok(alerts.concat().contains("cman node confirm-off n1"))
    });
    // A watchdog that counted would have let n2 take over by now.
    let waited = machines.run(2, "sleep 15; ! mountpoint /srv/db");
    machines.set_paused(1, false)?;
    waited.and(alerted)?;

    machines.repeat(3, HAS_STANDBY, TIMEOUT)
}

fn actions(machines: &Machines) -> Result<String> {
    Ok(machines.run_on(&[2, 3], "cat /root/actions")?.concat())
}

#[test]
fn the_watchdog_of_a_virtual_machine_is_no_fallback_for_its_hypervisor() -> Result<()> {
    let machines = fenced_cluster()?;
    let all = machines.all();
    let disk = SharedDisk::attach(&machines)?;
    let _device = disk.separate(&machines, 2)?;
    machines.run_on(&all, &format!("{APPEAR_VIRTUAL}\nsystemctl restart cman-guard"))?;
    machines.run(1, ADD_SERVICE)?;

    wait_for_status(&machines, "paused together with this virtual machine")?;
    let explained = machines.run(3, "cman config explain")?;
    expect_words(&explained, &["the watchdog does not count as fencing for n1, n2, n3"])?;
    expect_refusal(&machines, 3, "cman check", &["does not count as fencing"])?;

    machines.run_on(&all, &format!("{INSTALL_AGENTS}\ntouch /root/locked"))?;
    machines.run(1, ADD_HYPERVISOR)?;
    expect_no_takeover(&machines)?;

    // With a hypervisor that answers, the service fails over, and no machine is started.
    machines.run_on(&all, "rm /root/locked")?;
    machines.run(3, "cman service move db n1")?;
    machines.repeat(3, HAS_STANDBY, TIMEOUT)?;
    // The fault: n1 is killed, as a reset by its watchdog would do.
    machines.act_as_watchdog(1)?;
    machines.repeat(2, "pidof app", TIMEOUT)?;
    let actions = actions(&machines)?;
    ensure!(actions.lines().all(|action| action == "off"), "{actions}");
    Ok(())
}

#[test]
fn a_watchdog_counts_once_it_has_passed_its_test() -> Result<()> {
    let machines = fenced_cluster()?;
    let disk = SharedDisk::attach(&machines)?;
    let _device = disk.separate(&machines, 2)?;
    machines.run(1, &format!("rm /var/lib/cman/watchdog-test\n{ADD_SERVICE}"))?;
    wait_for_status(&machines, "run `cman fence watchdog --test`")?;
    expect_no_takeover(&machines)?;

    // Without a device, the test is refused before the node has left.
    machines.run(1, "mv /dev/watchdog /dev/hidden")?;
    expect_refusal(&machines, 1, "cman --yes fence watchdog --test", &["has no /dev/watchdog"])?;
    machines.run(1, "mv /dev/hidden /dev/watchdog; systemctl is-active cman")?;

    machines.run(1, PASS_TEST)?;
    machines.repeat(3, "! cman status --json | grep watchdog-unproven", TIMEOUT)?;
    machines.run(3, "cman service move db n1")?;
    machines.repeat(3, HAS_STANDBY, TIMEOUT)?;
    // The fault: n1 is killed, because its fake watchdog cannot reset it.
    machines.act_as_watchdog(1)?;
    machines.repeat(2, "pidof app", TIMEOUT)
}

#[test]
fn a_device_that_calls_a_member_off_counts_only_when_it_is_right_again() -> Result<()> {
    let machines = cluster(3)?;
    let all = machines.all();
    let disk = SharedDisk::attach(&machines)?;
    let _device = disk.separate(&machines, 2)?;
    machines.run_on(&all, &format!("{INSTALL_APP}\n{INSTALL_AGENTS}\ntouch /root/lie"))?;
    expect_refusal(
        &machines,
        2,
        "cman fence add n1 fence_virsh plug=n1",
        &["Nothing was changed"],
    )?;
    machines.run(2, "! grep fence_virsh /etc/cluster/cluster.conf")?;

    // The devices are checked after each change of the configuration.
    machines.run_on(&all, "rm /root/lie")?;
    machines.run(1, ADD_HYPERVISOR)?;
    machines.run_on(&all, "touch /root/lie")?;
    machines.run(1, ADD_SERVICE)?;
    wait_for_status(&machines, "reports it as off")?;
    expect_no_takeover(&machines)?;
    ensure!(actions(&machines)?.is_empty(), "the device was used");

    machines.run_on(&all, "rm /root/lie; systemctl restart cman-fence")?;
    machines.run(3, "cman service move db n1")?;
    machines.repeat(3, "cman check", TIMEOUT)?;
    machines.cut_power(1)?;
    machines.repeat(2, "pidof app", TIMEOUT)
}

#[test]
fn reservations_count_only_for_the_disks_that_they_cover() -> Result<()> {
    let machines = cluster(3)?;
    let _disks = (SharedDisk::attach(&machines)?, SharedDisk::attach_as(&machines, "other")?);
    machines.run_on(&machines.all(), &format!("{INSTALL_APP}\n{INSTALL_AGENTS}"))?;
    expect_refusal(&machines, 1, "cman --yes fence add n1 fence_scsi", &["needs `devices`"])?;

    // `fence add` can test a `fence_scsi` device only after it has added the device. That test
    // fails, because these disks have no SCSI reservations. So the command fails too, but the
    // device stays in the configuration, which is all that is needed here.
    let add = "for id in 1 2 3; do
        cman --yes fence add n$id fence_scsi devices=/dev/other key=$id || true
    done";
    machines.run(1, &format!("{add}\n{ADD_SERVICE}"))?;
    let plan = machines.run(2, "cman fence now n1 --dry-run 2>&1")?;
    expect_words(&plan, &["does not count: its `devices` lack /dev/shared of the service db"])?;

    expect_refusal(&machines, 2, "cman --yes fence now n1", &["lack /dev/shared"])?;
    ensure!(!actions(&machines)?.contains("off"), "the device was used");
    Ok(())
}
