//! Tests that cman recognizes the mount of a service when the kernel lists it under another device
//! name, and that it objects to storage which is unsafe in a cluster (KP-32).
//!
//! A service is a list of *steps* (mounts, systemd units and OCF agents), which start in order and
//! stop in reverse. n1 and n2 run the services, and n3 gives the commands. The test agent
//! `lab:daemon program=NAME` runs the file `/root/NAME.start` when it starts, and `/root/NAME.stop`
//! when it stops.

use super::{life::start_process, with_shared_disk};
use crate::exactly_one::service_cluster::{PAIR, ServiceCluster};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, machines::shared_disk::SharedDisk};

const MAKE_BTRFS: &str = "mkfs.btrfs -qf /dev/one /dev/two
    mount -o device=/dev/one,device=/dev/two /dev/one /mnt
    btrfs subvolume create /mnt/data && umount /mnt";

/// The kernel lists this mount under `/dev/one`. The step names `/dev/two`, so that cman cannot
/// recognize the mount by the name of its device.
const BTRFS_MOUNT: &str = "/dev/two:/srv/db:btrfs:device=/dev/one,subvol=data";

/// A process that keeps a file of the service open through a detached mount. Only the device number
/// of the subvolume shows which file system it uses.
const HIDDEN_USER: &str =
    "mount --bind /srv/db /mnt; exec 3>/mnt/file; umount --lazy /mnt; exec sleep infinity";

/// Makes `mount` and `umount` reject `--namespace`, as those of util-linux 2.32 do.
const OLD_PROGRAMS: &str = r#"for program in mount umount; do
    printf '#!/bin/sh\ncase "$*" in *--namespace*) exit 1 ;; esac\nexec /usr/bin/%s "$@"\n' \
        $program >/usr/local/sbin/$program
    chmod +x /usr/local/sbin/$program
done"#;

/// The kernel of the tests has no md, so sysfs is made to show the shared disk as an array.
const SHOW_AS_MD: &str = "mkdir -p /root/md7/md && mount -t tmpfs none /sys/dev/block
    ln -s /root/md7 /sys/dev/block/$(stat -L -c %Hr:%Lr /shared-disk)";

#[test]
#[ignore = "takes minutes"]
fn a_mount_is_recognized_under_any_name_and_unsafe_storage_is_named() -> Result<()> {
    with_shared_disk(|cluster| {
        cluster.machines.run_on(&PAIR, OLD_PROGRAMS)?;
        move_a_btrfs_with_two_devices(cluster)?;
        object_to_an_md_array(cluster)
    })
}

fn move_a_btrfs_with_two_devices(cluster: &ServiceCluster) -> Result<()> {
    let _disks = ["one", "two", "spare"]
        .into_iter()
        .map(|name| SharedDisk::attach_as(&cluster.machines, name))
        .collect::<Result<Vec<_>>>()?;
    cluster.run(1, MAKE_BTRFS)?;

    // A second service may not mount the same file system through its other device.
    cluster.add("db", &format!("--mount {BTRFS_MOUNT}"))?;
    let second = cluster.cman_fails("service add web --nodes n2 --mount /dev/one:/srv/web")?;
    expect_words(&second, &["The steps of web are refused"])?;

    // The move succeeds although a device was renamed. It kills the process that uses the file
    // system, and spares the one that has only inherited the mount in its namespace. Both variables
    // are commands that succeed while their process lives.
    let user_lives = start_process(cluster, 1, HIDDEN_USER)?;
    let bystander_lives = start_process(cluster, 1, "exec unshare -m sleep infinity")?;
    cluster.run(1, "echo written >/srv/db/note && mv /dev/one /dev/renamed")?;
    cluster.move_to("db", 2)?;
    cluster.expect_only_on(2, &["/srv/db"])?;
    cluster.run(1, &format!("mv /dev/renamed /dev/one; {bystander_lives}; ! {user_lives}"))?;

    // The stop still finds the mount after the configured device has been replaced.
    cluster.run(2, "btrfs replace start -Bf /dev/two /dev/spare /srv/db")?;
    cluster.cman("service stop db")?;
    ensure!(!cluster.has_trace(2, "/srv/db"), "the file system has outlived its service");

    // A stopped service still owns its file system, and the data has survived all of this.
    cluster.cman(
        "--yes service set db --mount /dev/spare:/srv/db:btrfs:device=/dev/one,subvol=data",
    )?;
    let second = cluster.cman_fails("service add web --nodes n2 --mount /dev/one:/srv/web")?;
    expect_words(&second, &["has the same btrfs as /dev/spare, which the service db mounts"])?;
    cluster.run(
        1,
        "mount -o device=/dev/one /dev/spare /mnt; grep written /mnt/data/note; umount /mnt",
    )?;
    cluster.cman("--yes service remove db").map(drop)
}

/// An md array that is active on two nodes can corrupt its data, so it must be activated by a step
/// of the service.
fn object_to_an_md_array(cluster: &ServiceCluster) -> Result<()> {
    let words = ["uses an md array", "--agent 'Raid1 raiddev=/dev/md7 "];

    // A running service gets an alarm, but is not stopped.
    cluster.add("db", "--mount /shared-disk:/srv/db --unit database")?;
    cluster.expect_undisturbed(1, "database", || {
        cluster.machines.run_on(&PAIR, SHOW_AS_MD)?;
        cluster.wait_for_alarm("service db is at risk.*uses an md array")?;
        cluster.wait_for_standby("db")
    })?;
    cluster.cman("--yes service remove db")?;

    // A new service is refused. An earlier step does not help if the array is active without it.
    for earlier in ["", "--agent 'lab:daemon program=volume'"] {
        let add = format!("service add db --nodes n1,n2 {earlier} --mount /shared-disk:/srv/db");
        expect_words(&cluster.cman_fails(&add)?, &words)?;
    }

    // The service is accepted if the device exists only while an earlier step is running.
    let activation = r#"echo 'ln -sf shared /dev/array' >volume.start
        echo 'rm -f /dev/array' >volume.stop"#;
    cluster.machines.run_on(&PAIR, activation)?;
    cluster.add("db", "--agent 'lab:daemon program=volume' --mount /dev/array:/srv/db")?;
    cluster.move_to("db", 2)?;
    cluster.wait_until(2, "! cman check | grep 'at risk'")
}
