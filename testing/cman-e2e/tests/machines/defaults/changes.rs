//! Tests that a change which cman knows to be unsafe is refused, and that a change takes effect
//! whole or not at all.

use super::{HAS_STANDBY, NEED_DISK, expect_refusal, fenced_cluster};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    machines::{Machines, shared_disk::SharedDisk},
    timeout::TIMEOUT,
};

/// `cman` asks only at a terminal, which `script` provides.
fn decline(machines: &Machines, command: &str) -> Result<String> {
    machines.run(3, &format!("echo n | script -qc '{command}' /dev/null"))
}

#[test]
fn unsafe_changes_leave_the_configuration_as_it_is() -> Result<()> {
    let machines = fenced_cluster()?;
    let _disks = (SharedDisk::attach(&machines)?, SharedDisk::attach_as(&machines, "plain")?);
    let prepare = r"
        mkdir -m 777 /opt/open; cp /bin/true /opt/open/check; cp /bin/true /usr/local/bin/check
        chgrp staff /usr/local/bin; chmod 2775 /usr/local/bin
        printf '[Service]\nExecStart=sleep infinity\nStateDirectory=leases\n' \
            >/etc/systemd/system/leases.service";
    machines.run_on(&machines.all(), &format!("{prepare}\n{NEED_DISK}"))?;
    machines.run(1, "mkfs.ext2 -qF /dev/plain")?;
    let configuration = || machines.run(3, "cat /etc/cluster/cluster.conf");
    let before = configuration()?;

    for (arguments, words) in [
        ("service add db --unit app --fencing off", "needs the disk on /srv/db"),
        ("service add db --unit app --check /opt/open/check", "users other than root can change"),
        ("service add db --mount /dev/plain:/srv/plain", "journal"),
        (r#"service add db --mount "$(printf '/dev/shared:/srv/\033')""#, "control character"),
        ("fence watchdog postgers", "No node has a program"),
    ] {
        expect_refusal(&machines, 3, &format!("cman --yes {arguments}"), &[words])?;
    }
    let question = decline(&machines, "cman service add dhcp --unit leases")?;
    expect_words(&question, &["/var/lib/leases", "cman copies no data"])?;
    ensure!(configuration()? == before, "the configuration has changed");

    // Nobody is in the group `staff`, so only root can change this check.
    machines.run(3, "cman service add db --unit app --check /usr/local/bin/check --nodes n1,n2")?;
    let question = decline(&machines, "cman service set db --unit leases")?;
    expect_words(&question, &["This removes", "app", "from the service db"])?;
    machines.run(1, "pidof app").map(drop)
}

#[test]
fn an_interrupted_change_does_not_return_at_the_next_start() -> Result<()> {
    let mut machines = fenced_cluster()?;
    machines.run(1, "cman service add db --unit app --nodes n1,n2")?;
    machines.repeat(3, HAS_STANDBY, TIMEOUT)?;
    let before = machines.run(3, "cat /etc/cluster/cluster.conf")?;

    machines.lab_mut().partition(&[&[1, 2], &[3]])?;
    machines.run(3, "! timeout --signal INT 2 cman --yes service stop db")?;
    machines.repeat(3, "! cman wait --quorum --timeout 1", TIMEOUT)?;
    ensure!(machines.run(3, "cat /etc/cluster/cluster.conf")? == before, "the file has changed");

    machines.shut_down(3)?;
    machines.lab_mut().heal()?;
    machines.boot(&[3])?;
    machines.repeat(3, "cman check", TIMEOUT)?;
    machines.run(1, "pidof app").map(drop)
}
