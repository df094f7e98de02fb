//! Which mount is that of a step, and which storage a step may mount.

use super::{life::start_process, on_site};
use crate::exactly_one::site::{PAIR, Site};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, machines::shared_disk::SharedDisk};

const MAKE_BTRFS: &str = "mkfs.btrfs -qf /dev/one /dev/two
    mount -o device=/dev/one,device=/dev/two /dev/one /mnt
    btrfs subvolume create /mnt/data && umount /mnt";

/// The kernel lists the first device of the file system, so the step names the second one.
const BTRFS_MOUNT: &str = "/dev/two:/srv/db:btrfs:device=/dev/one,subvol=data";

/// Only the number of its subvolume reveals what this process uses.
const HIDDEN_USER: &str =
    "mount --bind /srv/db /mnt; exec 3>/mnt/file; umount --lazy /mnt; exec sleep infinity";

/// These behave like the programs of util-linux 2.32.
const OLD_PROGRAMS: &str = r#"for program in mount umount; do
    printf '#!/bin/sh\ncase "$*" in *--namespace*) exit 1 ;; esac\nexec /usr/bin/%s "$@"\n' \
        $program >/usr/local/sbin/$program
    chmod +x /usr/local/sbin/$program
done"#;

/// The kernel of the tests has no md, so sysfs is made to show the shared disk as an array.
const SHOW_AS_MD: &str = "mkdir -p /root/md7/md && mount -t tmpfs none /sys/dev/block
    ln -s /root/md7 /sys/dev/block/$(stat -L -c %Hr:%Lr /shared-disk)";

/// KP-32
#[test]
#[ignore = "takes minutes"]
fn a_mount_is_recognized_under_any_name_and_unsafe_storage_is_named() -> Result<()> {
    on_site(|site| {
        site.machines.run_on(&PAIR, OLD_PROGRAMS)?;
        follow_a_btrfs(site)?;
        name_unsafe_storage(site)
    })
}

fn follow_a_btrfs(site: &Site) -> Result<()> {
    let _disks = ["one", "two", "spare"]
        .into_iter()
        .map(|name| SharedDisk::attach_as(&site.machines, name))
        .collect::<Result<Vec<_>>>()?;
    site.run(1, MAKE_BTRFS)?;
    site.add("db", &format!("--mount {BTRFS_MOUNT}"))?;
    let second = site.cman_fails("service add web --nodes n2 --mount /dev/one:/srv/web")?;
    expect_words(&second, &["The steps of web are refused"])?;

    let user = start_process(site, 1, HIDDEN_USER)?;
    let bystander = start_process(site, 1, "exec unshare -m sleep infinity")?;
    site.run(1, "echo written >/srv/db/note && mv /dev/one /dev/renamed")?;
    site.move_to("db", 2)?;
    site.only_on(2, &["/srv/db"])?;
    site.run(1, &format!("mv /dev/renamed /dev/one; {bystander}; ! {user}"))?;

    site.run(2, "btrfs replace start -Bf /dev/two /dev/spare /srv/db")?;
    site.cman("service stop db")?;
    ensure!(!site.has(2, "/srv/db"), "the file system has outlived its service");
    site.cman("service set db --mount /dev/spare:/srv/db:btrfs:device=/dev/one,subvol=data")?;
    let second = site.cman_fails("service add web --nodes n2 --mount /dev/one:/srv/web")?;
    expect_words(&second, &["has the same btrfs as /dev/spare, which the service db mounts"])?;
    site.run(
        1,
        "mount -o device=/dev/one /dev/spare /mnt; grep written /mnt/data/note; umount /mnt",
    )?;
    site.cman("--yes service remove db").map(drop)
}

fn name_unsafe_storage(site: &Site) -> Result<()> {
    let words = ["uses an md array", "--agent 'Raid1 raiddev=/dev/md7 "];
    site.add("db", "--mount /shared-disk:/srv/db --unit database")?;
    site.undisturbed(1, "database", || {
        site.machines.run_on(&PAIR, SHOW_AS_MD)?;
        site.wait_alarm("service db is at risk.*uses an md array")?;
        site.wait_ready("db")
    })?;
    site.cman("--yes service remove db")?;
    // An earlier step does not help if the array is active without it.
    for earlier in ["", "--agent 'lab:daemon program=volume'"] {
        let add = format!("service add db --nodes n1,n2 {earlier} --mount /shared-disk:/srv/db");
        expect_words(&site.cman_fails(&add)?, &words)?;
    }
    let activation = r#"echo 'ln -sf shared /dev/array' >volume.start
        echo 'rm -f /dev/array' >volume.stop"#;
    site.machines.run_on(&PAIR, activation)?;
    site.add("db", "--agent 'lab:daemon program=volume' --mount /dev/array:/srv/db")?;
    site.move_to("db", 2)?;
    site.wait(2, "! cman check | grep 'at risk'")
}
