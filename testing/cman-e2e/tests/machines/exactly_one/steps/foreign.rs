//! Tests what happens when programs outside of a service use its disk, or have mounts near it.
//!
//! If an administrator mounts or checks the disk on the standby, the service must not mount it on
//! another node (KP-37). And a stop must not unmount or kill what does not belong to the service
//! (KP-32).
//!
//! n1 and n2 run the services, and n3 gives the commands. The *keeper* (`cman-services`) is the
//! program on each node that starts and stops services.

use super::{life::start_process, with_shared_disk};
use crate::exactly_one::service_cluster::{PAIR, ServiceCluster};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, loop_device::LoopDevice};

/// Ways in which a process on n2 uses the disk, and the reason that cman then shows.
const USES: [(&str, &str); 3] = [
    ("mount /shared-disk /mnt; exec sleep infinity", "is mounted on /mnt"),
    ("mount /shared-disk /mnt; cd /mnt; umount -l /mnt; exec sleep infinity", "in use by sleep"),
    // An exclusive open, as by fsck. `$^F` keeps the descriptor open across `exec`.
    (
        r#"exec perl -MFcntl -e '$^F = 9; sysopen(D, "/shared-disk", O_RDWR | O_EXCL) or die;
            exec "sleep", "infinity"'"#,
        "in use by sleep",
    ),
];

/// Creates the unit `slow`, whose start waits until `/srv/db` is mounted, and whose stop command
/// fails. `plain` is a function of `units.sh`.
const SLOW_UNIT: &str = r#"plain slow ExecStop=false \
    'ExecStartPre=sh -c "until mountpoint /srv/db; do sleep 0.1; done"'"#;

/// Makes the next `mount` fail, because another program has opened the disk exclusively at that
/// moment.
const CLAIM_ONCE: &str = r#"cat >/usr/local/bin/mount <<'END'
#!/usr/bin/perl
use Fcntl;
unlink $0;
sysopen(DISK, "/shared-disk", O_RDONLY | O_EXCL) or die;
exit(system("/usr/bin/mount", @ARGV) >> 8);
END
chmod +x /usr/local/bin/mount"#;

#[test]
fn foreign_work_is_neither_joined_nor_harmed() -> Result<()> {
    with_shared_disk(|cluster| {
        // The containers share one kernel, so a device that is busy on n1 would be busy on n2 too.
        // So n2 gets its own device under the same name. The keepers recognize a container by
        // `/run/systemd/container`, so without that file they act as on real machines.
        let twin =
            LoopDevice::attach(&cluster.machines.lab().directory().join("shared-disk"), &[])?;
        cluster.run(
            2,
            &format!("{} && ln -sf /dev/twin /shared-disk", twin.script_for_machine("twin")?),
        )?;
        cluster.prepare(SLOW_UNIT)?;
        cluster.machines.run_on(&PAIR, "rm /run/systemd/container && ln -s /srv /link")?;

        // The service comes up although its directory is not empty and is named through a symbolic
        // link, and although the first mount fails.
        cluster.run(1, "mkdir -p /srv/db/hidden")?;
        cluster.run(1, CLAIM_ONCE)?;
        cluster.add("db", "--mount /shared-disk:/link/db")?;
        cluster.run(1, "test ! -e /usr/local/bin/mount && mountpoint /srv/db")?;

        for (script, reason) in USES {
            refuse_to_start_during_use(cluster, script, reason)?;
        }

        // A mount on the service's own directory is different: the standby unmounts it.
        cluster.move_to("db", 1)?;
        cluster.run(
            2,
            "echo /shared-disk /srv/db ext4 noauto,ro,noload >>/etc/fstab && mount -m /srv/db",
        )?;
        cluster.wait_until(2, "! mountpoint /srv/db && sed -i /shared-disk/d /etc/fstab")?;

        stop_with_a_jail(cluster)?;
        ignore_the_mount_of_another_service(cluster)
    })
}

/// While `script` uses the disk on n2, the service must not start on n1. It starts once the script
/// is killed.
fn refuse_to_start_during_use(cluster: &ServiceCluster, script: &str, reason: &str) -> Result<()> {
    cluster.cman("service stop db")?;
    // `lives` is a command that succeeds while the process lives. Its output begins with the pid.
    let lives = start_process(cluster, 2, script)?;
    expect_words(&cluster.cman_fails("service start db")?, &["n2 uses its disk", reason])?;
    ensure!(!cluster.has_trace(1, "/srv/db"), "n1 has mounted the disk beside `{script}`");
    cluster.run(2, &format!("kill $({lives} | cut -d' ' -f1) && {{ umount /mnt || true; }}"))?;
    cluster.wait_for_standby("db")
}

/// Someone has bound `/mnt` recursively into the service's directory, as for a chroot. The stop
/// must not propagate its unmounts to the original mounts, or kill their users.
fn stop_with_a_jail(cluster: &ServiceCluster) -> Result<()> {
    cluster.run(1, "mount -m -t tmpfs x /mnt/own && mount -m --rbind /mnt /srv/db/jail")?;
    let lives = start_process(cluster, 1, "cd /mnt/own; exec sleep infinity")?;
    cluster.cman("service stop db")?;
    cluster.run(1, &format!("mountpoint /mnt/own && {lives}"))
}

/// The mount of `db` appears while the unit of another service starts. That service must not take
/// the mount for its own. If it did, its stop would wait for an unmount that never comes (KP-06).
fn ignore_the_mount_of_another_service(cluster: &ServiceCluster) -> Result<()> {
    cluster.cman("service set db --nodes n1")?;
    cluster.cman_fails("service add slow --unit slow --nodes n1 --timeout 1")?;
    cluster.wait_until(1, "systemctl is-active slow | grep activating")?;
    cluster.cman("service start db")?;
    cluster.wait_until_listed("slow", "running")?;
    cluster.cman("service stop slow").map(drop)
}
