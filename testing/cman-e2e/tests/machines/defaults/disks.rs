//! Tests that a service starts only on the data that it last wrote (KP-48, KP-49).
//!
//! `/dev/db` leads to the shared disk, until a test points it to another one on n2.

use super::{HAS_STANDBY, NEED_DISK, expect_refusal, fenced_cluster, wait_for_status};
use anyhow::{Result, ensure};
use cman_e2e::{
    machines::{Machines, shared_disk::SharedDisk},
    timeout::TIMEOUT,
};

const ADD: &str = "cman service add db --mount /dev/db:/srv/db --unit app --nodes n1,n2";
const CLONE: &str = "dd if=/dev/shared of=/dev/other bs=4M conv=sparse,fsync status=none";

fn with_two_disks() -> Result<(Machines, [SharedDisk; 2])> {
    let machines = fenced_cluster()?;
    let disks = [SharedDisk::attach(&machines)?, SharedDisk::attach_as(&machines, "other")?];
    machines.run_on(&machines.all(), "ln -s shared /dev/db")?;
    Ok((machines, disks))
}

/// Fails unless exactly these machines have started the service on the disk that `holder` has.
fn expect_writers(machines: &Machines, holder: usize, expected: &str) -> Result<()> {
    machines.repeat(holder, "pidof app", TIMEOUT)?;
    let writers = machines.run(holder, "uniq /srv/db/writers | xargs")?;
    ensure!(writers.trim() == expected, "the disk was written by {writers}");
    Ok(())
}

#[test]
fn another_disk_and_an_old_clone_are_refused_until_they_are_accepted() -> Result<()> {
    let (machines, _disks) = with_two_disks()?;
    machines.run(2, "ln -sf other /dev/db")?;
    expect_refusal(&machines, 3, ADD, &["/dev/db is not the same disk on all nodes"])?;

    // A standby finds another file system without a failover.
    machines.run(2, "ln -sf shared /dev/db")?;
    machines.run(3, ADD)?;
    let from_disk = "env -C /srv/db cman --yes service test db";
    expect_refusal(&machines, 1, from_disk, &["would kill your shell"])?;
    machines.run(2, "ln -sf other /dev/db")?;
    expect_refusal(&machines, 3, "cman --yes service test db", &["not the disk that the service"])?;
    expect_writers(&machines, 1, "n1")?;

    // A clone has the same UUID, and shows only when it is mounted.
    machines.run(
        3,
        &format!("cman service stop db; wipefs -qa /dev/other; blkdiscard /dev/other; {CLONE}"),
    )?;
    machines.run(3, "cman service start db; cman service move db n1")?;
    machines.run(1, "echo row >/srv/db/rows; sync -f /srv/db")?;
    machines.repeat(3, HAS_STANDBY, TIMEOUT)?;
    machines.cut_power(1)?;
    wait_for_status(&machines, "this is an older copy of the data")?;
    machines.run(2, "! pidof app")?;

    machines.run(3, "cman --yes service start db --accept-disk n2")?;
    expect_writers(&machines, 2, "n1 n2")?;
    machines.run(2, "test ! -e /srv/db/rows").map(drop)
}

#[test]
fn a_snapshot_is_refused_after_one_write_and_under_another_name() -> Result<()> {
    let (machines, _disks) = with_two_disks()?;
    machines.run(3, ADD)?;
    machines.run(1, &format!("sleep 7; fsfreeze -f /srv/db; {CLONE}; fsfreeze -u /srv/db"))?;
    let generation = "cat /run/cman/generations";
    let before = machines.run(2, generation)?;
    machines.run(1, "echo row >/srv/db/rows; sync /srv/db/rows")?;
    machines.wait(
        "the generation grows",
        TIMEOUT,
        || Ok(machines.run(2, generation)? != before),
    )?;

    machines.run(3, "cman --yes service remove db")?;
    machines.run(2, "ln -sf other /dev/db")?;
    let add_again = "cman service add renamed --mount /dev/db:/srv/db --unit app --nodes n2";
    expect_refusal(&machines, 3, add_again, &["older copy"])?;
    machines.run(2, "! pidof app").map(drop)
}

#[test]
fn the_right_disk_is_used_when_it_is_full_or_the_cluster_knows_nothing() -> Result<()> {
    let (machines, _disks) = with_two_disks()?;
    machines.run(3, ADD)?;
    machines.run(1, "! cat /dev/zero >/srv/db/filler")?;
    machines.run(3, "cman service move db n2")?;
    expect_writers(&machines, 2, "n1 n2")?;

    // This is the state after an upgrade, or after the cluster was restored from a backup.
    machines.run(3, "cman service stop db")?;
    machines.run_on(&machines.all(), "systemctl stop cman")?;
    let forget = "rm /run/cman/generations /var/lib/cman/generations; systemctl start cman";
    machines.run_on(&machines.all(), forget)?;
    machines.run(3, "cman wait --quorum; cman service start db")?;
    machines.repeat(3, HAS_STANDBY, TIMEOUT)?;
    machines.run(3, "cman service move db n1")?;
    expect_writers(&machines, 1, "n1 n2 n1")
}

#[test]
fn a_unit_checks_the_disk_that_it_gets_from_fstab() -> Result<()> {
    let (machines, _disks) = with_two_disks()?;
    machines.run_on(&[1, 2], NEED_DISK)?;
    machines.run(3, "cman service add db --unit app --nodes n1,n2")?;
    machines.repeat(3, HAS_STANDBY, TIMEOUT)?;

    machines.run(2, "ln -sf /dev/other /shared-disk")?;
    machines.run(3, "! cman service move db n2")?;
    expect_writers(&machines, 1, "n1")?;
    machines.run(2, "mount /dev/other /mnt; test ! -e /mnt/writers; umount /mnt").map(drop)
}

#[test]
fn a_service_stays_while_its_clients_reach_the_wrong_instance() -> Result<()> {
    let (machines, _disks) = with_two_disks()?;
    machines.run(3, &format!("{ADD} --check 'test ! -e /root/wrong || exit 197'"))?;
    machines.repeat(3, "cman check", TIMEOUT)?;
    machines.run(1, "touch /root/wrong")?;
    wait_for_status(&machines, "wrong-instance")?;

    for command in ["service move db n2", "node drain n1", "service test db", "stop"] {
        expect_refusal(&machines, 1, &format!("cman --yes {command}"), &["would lose the latest"])?;
    }
    machines.run(3, "! cman config explain --without n1")?;
    expect_writers(&machines, 1, "n1")?;

    machines.run(1, "rm /root/wrong")?;
    machines.repeat(3, "cman check", TIMEOUT)?;
    machines.run(3, "cman service move db n2").map(drop)
}
