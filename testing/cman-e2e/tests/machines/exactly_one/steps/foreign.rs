//! Uses of a disk and mounts that are not those of the service.

use super::{life::start_process, on_site};
use crate::exactly_one::site::{PAIR, Site};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, machines::shared_disk::SharedDisk};

/// What a process on n2 does with the disk, and the reason that is shown.
const USES: [(&str, &str); 3] = [
    ("mount /shared-disk /mnt; exec sleep infinity", "is mounted on /mnt"),
    ("mount /shared-disk /mnt; cd /mnt; umount -l /mnt; exec sleep infinity", "in use by sleep"),
    // This opens it as fsck does.
    (
        r#"exec perl -MFcntl -e '$^F = 9; sysopen(D, "/shared-disk", O_RDWR | O_EXCL) or die;
            exec "sleep", "infinity"'"#,
        "in use by sleep",
    ),
];

const SLOW: &str = r#"plain slow ExecStop=false \
    'ExecStartPre=sh -c "until mountpoint /srv/db; do sleep 0.1; done"'"#;

/// Replaces the next `mount` by one during which another program has claimed the disk.
const CLAIM_ONCE: &str = r#"cat >/usr/local/bin/mount <<'END'
#!/usr/bin/perl
use Fcntl;
unlink $0;
sysopen(DISK, "/shared-disk", O_RDONLY | O_EXCL) or die;
exit(system("/usr/bin/mount", @ARGV) >> 8);
END
chmod +x /usr/local/bin/mount"#;

/// KP-32, KP-37
#[test]
fn foreign_work_is_neither_joined_nor_harmed() -> Result<()> {
    on_site(|site| {
        // With one device, the common kernel would refuse the second mount. So n2 gets its own one
        // under the same name, and both keepers act as on real machines.
        let _twin = SharedDisk::attach_as(&site.machines, "twin")?;
        site.run(2, "ln -sf /dev/twin /shared-disk")?;
        site.prepare(SLOW)?;
        site.machines.run_on(&PAIR, "rm /run/systemd/container && ln -s /srv /link")?;
        site.run(1, "mkdir -p /srv/db/hidden")?;
        site.run(1, CLAIM_ONCE)?;
        site.add("db", "--mount /shared-disk:/link/db")?;
        site.run(1, "test ! -e /usr/local/bin/mount && mountpoint /srv/db")?;
        USES.into_iter().try_for_each(|(script, reason)| start_beside(site, script, reason))?;
        site.move_to("db", 1)?;
        site.run(2, "echo /shared-disk /srv/db ext4 noauto >>/etc/fstab && mount -m /srv/db")?;
        site.wait(2, "! mountpoint /srv/db && sed -i /shared-disk/d /etc/fstab")?;
        stop_with_a_jail(site)?;
        fail_to_stop_another_service(site)
    })
}

fn start_beside(site: &Site, script: &str, reason: &str) -> Result<()> {
    site.cman("service stop db")?;
    let lives = start_process(site, 2, script)?;
    expect_words(&site.cman_fails("service start db")?, &["n2 uses its disk", reason])?;
    ensure!(!site.has(1, "/srv/db"), "n1 has mounted the disk beside `{script}`");
    site.run(2, &format!("kill $({lives} | cut -d' ' -f1) && {{ umount /mnt || true; }}"))?;
    site.wait_ready("db")
}

fn stop_with_a_jail(site: &Site) -> Result<()> {
    site.run(1, "mount -m -t tmpfs x /mnt/own && mount -m --rbind /mnt /srv/db/jail")?;
    let lives = start_process(site, 1, "cd /mnt/own; exec sleep infinity")?;
    site.cman("service stop db")?;
    site.run(1, &format!("mountpoint /mnt/own && {lives}"))
}

/// KP-06: the mount appears during the start of a unit whose stop command fails.
fn fail_to_stop_another_service(site: &Site) -> Result<()> {
    site.cman("service set db --nodes n1")?;
    site.cman_fails("service add slow --unit slow --nodes n1 --timeout 1")?;
    site.wait(1, "systemctl is-active slow | grep activating")?;
    site.cman("service start db")?;
    site.wait_listed("slow", "running")?;
    site.cman("service stop slow").map(drop)
}
