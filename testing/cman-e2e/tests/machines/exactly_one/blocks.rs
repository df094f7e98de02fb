//! On a node without the lock, systemd starts nothing of a service.

use super::site::{OPERATOR, PAIR, Site};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, machines::shared_disk::SharedDisk};

/// Redis requires a shared disk, and a file system that the boot mounts. Each start leaves a file.
const UNITS: &str = "mkdir /srv/data /srv/local
printf '/shared-disk /srv/data ext4 noauto\\ntmpfs /srv/local tmpfs defaults\\n' >>/etc/fstab
mount /srv/local
unit redis-server.service.d/data.conf [Unit] 'RequiresMountsFor=/srv/data /srv/local' \
    [Service] 'ExecStartPre=+touch /var/lib/redis/started'
unit inside.service [Service] Type=oneshot WorkingDirectory=/srv/data 'ExecStart=touch intruder'
unit wanting.service [Unit] Wants=redis-server.service After=redis-server.service \
    [Service] Type=oneshot ExecStart=true
systemctl enable redis-server";

const REINSTALL: &str = "test ! -e /usr/sbin/policy-rc.d && dpkg --install redis-server_*.deb";

/// What an administrator does on the standby. Each script must succeed.
const ATTEMPTS: [&str; 6] = [
    "! systemctl start inside",
    "systemctl start wanting",
    "! systemctl start /srv/data",
    "! systemctl restart redis && ! systemctl is-active redis",
    REINSTALL,
    "systemctl stop cman && systemctl daemon-reload && systemctl start wanting",
];

/// KP-15
#[test]
fn nothing_starts_on_a_standby() -> Result<()> {
    let site = Site::new()?;
    let _disk = SharedDisk::attach(&site.machines)?;
    site.test(|site| {
        site.prepare(UNITS)?;
        let printed = site.add("db", "--unit redis-server --fencing off")?;
        site.run(2, "rm -f /var/lib/redis/started")?;
        let mut failures = Vec::new();
        let mut judge = |name: &str, attempt: Result<()>| {
            let result = nothing_has_started(site).and(attempt);
            failures.extend(result.err().map(|why| format!("FAILED {name}: {why:#}")));
        };
        site.undisturbed(1, "redis-server", || {
            judge("a boot", reboot(site).and_then(|()| site.wait_ready("db")));
            for script in ATTEMPTS {
                judge(script, site.run(2, script));
            }
            site.run(2, "systemctl disable cman")?;
            judge("a boot without cman", reboot(site));
            Ok(())
        })?;
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        expect_words(&printed, &["Service db consists of", "srv-data.mount", "need not disable"])?;
        ensure!(!printed.contains("srv-local"), "{printed}");

        // The refused starts are no obstacle.
        site.run(2, "systemctl start cman")?;
        site.move_to("db", 2)?;
        site.only_on(2, &["redis-server", "/srv/data"])?;
        site.run(1, "mountpoint /srv/local")?;
        site.run(2, REINSTALL)?;
        site.only_on(2, &["redis-server", "/srv/data"])
    })
}

fn reboot(site: &Site) -> Result<()> {
    site.machines.shut_down(2)?;
    site.machines.boot(&[2])?;
    site.run(2, "mountpoint /srv/local && systemctl is-active multi-user.target")
}

/// Removes the evidence, so that each attempt is judged by itself.
fn nothing_has_started(site: &Site) -> Result<()> {
    let results = [
        site.run(1, "! rm /srv/data/intruder"),
        site.run(2, "! rm /srv/data/intruder && ! rm /var/lib/redis/started"),
        site.only_on(1, &["redis-server"]),
        site.only_on(1, &["/srv/data"]),
    ];
    results.into_iter().collect()
}

const IS_BLOCKED: &str = "grep redis-server.service /etc/cluster/blocked-units && \
                          systemctl start redis-server && ! pidof redis-server";
const IS_FREE: &str =
    "systemctl start redis-server && redis-cli ping && systemctl stop redis-server";

/// KP-15
#[test]
#[ignore = "takes minutes"]
fn a_block_ends_with_the_service_the_node_the_package_or_by_hand() -> Result<()> {
    Site::new()?.test(|site| {
        site.add("db", "--unit redis-server --fencing off")?;
        site.run(2, IS_BLOCKED)?;
        site.run(2, &format!("systemctl enable redis-server && {REINSTALL}"))?;
        site.only_on(1, &["redis-server"])?;
        site.run(OPERATOR, IS_FREE)?;

        site.run(2, "systemctl stop cman; rm /etc/cluster/blocked-units; systemctl daemon-reload")?;
        site.run(2, &format!("{IS_FREE} && systemctl start cman"))?;
        site.wait(2, "systemctl show --property=DropInPaths redis-server | grep cman")?;
        site.run(2, IS_BLOCKED)?;

        site.cman("service stop db")?;
        site.run(1, IS_BLOCKED)?;
        site.cman("service remove db")?;
        site.machines.run_on(&PAIR, IS_FREE)?;

        site.cman("service add db --unit redis-server --fencing off --nodes 'n3,*'")?;
        site.wait_ready("db")?;
        site.run(2, IS_BLOCKED)?;
        site.cman("--yes node remove n2")?;
        site.wait(2, IS_FREE)?;

        site.run(1, IS_BLOCKED)?;
        site.run(1, &format!("dpkg --remove cmand && {IS_FREE}"))?;
        // Without a block, this test has started Redis on both nodes.
        site.forget_overlap("redis-server");
        site.run(1, "dpkg --purge cmand && test ! -e /etc/cluster/blocked-units")
    })
}
