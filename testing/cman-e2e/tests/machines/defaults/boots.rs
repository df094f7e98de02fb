//! Tests that a unit which has belonged to a service starts on no second node by itself (KP-50).
//! The unit is enabled, and needs the shared disk.

use super::{NEED_DISK, expect_refusal, fenced_cluster};
use anyhow::{Context, Result};
use cman_e2e::{
    machines::{Machines, shared_disk::SharedDisk},
    timeout::TIMEOUT,
};

const ADD: &str = "cman service add db --unit app --nodes n1,n2,n3";
const IS_BLOCKED: &str = "grep '^app.service ' /etc/cluster/blocked-units";

/// Reboots n3, and fails if it has touched the disk.
fn reboot(machines: &Machines) -> Result<()> {
    machines.shut_down(3)?;
    machines.boot(&[3])?;
    machines
        .run(3, "systemctl is-active multi-user.target && ! pidof app && ! mountpoint /srv/db")?;
    machines.run(1, "! grep n3 /srv/db/writers").map(drop)
}

#[test]
fn a_block_ends_only_by_a_command_that_says_so() -> Result<()> {
    let machines = fenced_cluster()?;
    let _disk = SharedDisk::attach(&machines)?;
    machines.run_on(&machines.all(), NEED_DISK)?;

    machines.run(3, "systemctl enable app")?;
    let without_n3 = "cman service add db --unit app --nodes n1,n2";
    expect_refusal(&machines, 1, without_n3, &["is enabled on n3"])?;
    let service = r#"<service name="db" unit="app.service" nodes="n1,n2" fencing="on"/>"#;
    let add = format!("sed 's|</cluster>|<services>{service}</services>&|'");
    machines.run(1, &format!("cman config show | {add} >new.conf"))?;
    expect_refusal(&machines, 1, "cman --yes config apply new.conf", &["is enabled on n3"])?;

    machines.run(3, "systemctl stop cman")?;
    expect_refusal(&machines, 1, ADD, &["cannot block app", "n3", "--include-absent"])?;
    machines.run(3, "systemctl start cman; cman wait --quorum")?;
    machines.run(1, ADD)?;
    machines.repeat(3, IS_BLOCKED, TIMEOUT)?;
    machines.run_on(&machines.all(), "systemctl enable app")?;
    expect_refusal(&machines, 3, "cman --yes service unblock app", &["belongs to a service"])?;

    for (machine, command) in [
        (1, "cman service set db --nodes n1,n2"),
        (1, "cman --yes node remove n3"),
        (3, "cman --yes reset"),
        (3, "dpkg --purge cmand"),
    ] {
        machines.run(machine, &format!("{command}; sleep 1"))?;
        reboot(&machines).with_context(|| format!("after {command}"))?;
    }

    machines
        .run(3, "dpkg --install cmand_*.deb; cman --yes service unblock app | grep app.service")?;
    machines.run(3, "systemctl disable app; ! systemctl cat app | grep cman-permits")?;

    machines.run(1, "cman --yes service remove db")?;
    machines.run_on(&[1, 2], "systemctl start app || true; ! pidof app")?;
    machines.run(1, "cman --yes service unblock app && systemctl start app")?;
    machines.repeat(1, "pidof app", TIMEOUT)?;
    machines.run(2, "systemctl start app || true; ! pidof app").map(drop)
}
