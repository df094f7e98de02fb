//! Tests that systemd starts no part of a service on a node that does not hold the service's lock.
//!
//! A boot, a package upgrade or an administrator could start a unit on the standby, and it might
//! write before anyone could stop it. So cman *blocks* the units with a drop-in, which lets them
//! start only where the lock is held (KP-15).
//!
//! n1 and n2 run the services, and n3 gives the commands. `expect_only_on` waits until a node has
//! the given processes and mounts, and checks that the two nodes never had one of them at the same
//! time. In the scripts, `unit FILE LINE...` writes a unit file.

use super::service_cluster::{OPERATOR, ServiceCluster};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, machines::shared_disk::SharedDisk};

/// Redis requires the shared disk, which belongs to the service, and a local file system, which
/// each boot mounts. Each start of Redis leaves the file `started`. The unit `inside` would mount
/// the shared disk and write the file `intruder`, and `wanting` would pull in Redis.
const UNITS: &str = "mkdir /srv/data /srv/local
printf '/shared-disk /srv/data ext4 noauto\\ntmpfs /srv/local tmpfs defaults\\n' >>/etc/fstab
mount /srv/local
unit redis-server.service.d/data.conf [Unit] 'RequiresMountsFor=/srv/data /srv/local' \
    [Service] 'ExecStartPre=+touch /var/lib/redis/started'
unit inside.service [Service] Type=oneshot WorkingDirectory=/srv/data 'ExecStart=touch intruder'
unit wanting.service [Unit] Wants=redis-server.service After=redis-server.service \
    [Service] Type=oneshot ExecStart=true
systemctl enable redis-server";

/// Installing the package starts Redis, because there is no policy that forbids it.
const REINSTALL: &str = "test ! -e /usr/sbin/policy-rc.d && dpkg --install redis-server_*.deb";

/// Things that an administrator might do on the standby. Each script must succeed without starting
/// a part of the service.
const ATTEMPTS: [&str; 6] = [
    "! systemctl start inside",
    "systemctl start wanting",
    "! systemctl start /srv/data",
    "! systemctl restart redis && ! systemctl is-active redis",
    REINSTALL,
    "systemctl stop cman && systemctl daemon-reload && systemctl start wanting",
];

#[test]
fn nothing_starts_on_a_standby() -> Result<()> {
    let cluster = ServiceCluster::with_fencing()?;
    let _disk = SharedDisk::attach(&cluster.machines)?;
    cluster.test(|cluster| {
        cluster.prepare(UNITS)?;
        let printed = cluster.add("db", "--unit redis-server")?;
        // Only a start on n2 after this point counts.
        cluster.run(2, "rm -f /var/lib/redis/started")?;

        // All attempts are made, even after one of them has gone wrong.
        let mut failures = Vec::new();
        let mut check_attempt = |name: &str, attempt: Result<()>| {
            let result = nothing_has_started(cluster).and(attempt);
            if let Err(why) = result {
                failures.push(format!("FAILED {name}: {why:#}"));
            }
        };
        // Redis on n1 must keep running throughout.
        cluster.expect_undisturbed(1, "redis-server", || {
            check_attempt(
                "a boot",
                reboot_standby(cluster).and_then(|()| cluster.wait_for_standby("db")),
            );
            for script in ATTEMPTS {
                check_attempt(script, cluster.run(2, script));
            }
            cluster.run(2, "systemctl disable cman")?;
            check_attempt("a boot without cman", reboot_standby(cluster));
            Ok(())
        })?;
        ensure!(failures.is_empty(), "{}", failures.join("\n"));

        // `cman service add` has listed the shared disk as a part of the service, but not the local
        // file system.
        expect_words(&printed, &["Service db consists of", "srv-data.mount", "need not disable"])?;
        ensure!(!printed.contains("srv-local"), "{printed}");

        // The refused starts do not keep n2 from taking the service over.
        cluster.run(2, "systemctl start cman")?;
        cluster.move_to("db", 2)?;
        cluster.expect_only_on(2, &["redis-server", "/srv/data"])?;
        cluster.run(1, "mountpoint /srv/local")?;
        cluster.run(2, REINSTALL)?;
        cluster.expect_only_on(2, &["redis-server", "/srv/data"])
    })
}

fn reboot_standby(cluster: &ServiceCluster) -> Result<()> {
    cluster.machines.shut_down(2)?;
    cluster.machines.boot(&[2])?;
    cluster.run(2, "mountpoint /srv/local && systemctl is-active multi-user.target")
}

/// Checks that no attempt has left the file `intruder` or `started`: `! rm` succeeds only if the
/// file is missing. Removing the files lets each attempt be judged by itself.
fn nothing_has_started(cluster: &ServiceCluster) -> Result<()> {
    let results = [
        cluster.run(1, "! rm /srv/data/intruder"),
        cluster.run(2, "! rm /srv/data/intruder && ! rm /var/lib/redis/started"),
        cluster.expect_only_on(1, &["redis-server"]),
        cluster.expect_only_on(1, &["/srv/data"]),
    ];
    results.into_iter().collect()
}

/// systemd skips the start of a blocked unit, so the command succeeds, but no process appears.
const IS_BLOCKED: &str = "grep redis-server.service /etc/cluster/blocked-units && \
                          systemctl start redis-server && ! pidof redis-server";
const IS_NOT_BLOCKED: &str =
    "systemctl start redis-server && redis-cli ping && systemctl stop redis-server";

#[test]
#[ignore = "takes minutes"]
fn a_block_outlasts_an_installation_and_can_be_lifted_by_hand() -> Result<()> {
    ServiceCluster::new()?.test(|cluster| {
        // The block survives an installation of the package. n3 is not one of the service's nodes,
        // so it has no block.
        cluster.add("db", "--unit redis-server --fencing off")?;
        cluster.run(2, IS_BLOCKED)?;
        cluster.run(2, &format!("systemctl enable redis-server && {REINSTALL}"))?;
        cluster.expect_only_on(1, &["redis-server"])?;
        cluster.run(OPERATOR, IS_NOT_BLOCKED)?;

        // An administrator can lift the block while cman is stopped. It returns with cman.
        cluster.run(
            2,
            "systemctl stop cman; rm /etc/cluster/blocked-units; systemctl daemon-reload",
        )?;
        cluster.run(2, &format!("{IS_NOT_BLOCKED} && systemctl start cman"))?;
        cluster.wait_until(2, "systemctl show --property=DropInPaths redis-server | grep cman")?;
        cluster.run(2, IS_BLOCKED)?;

        cluster.cman("service stop db")?;
        cluster.run(1, IS_BLOCKED)?;
        // Without a block, this test has started Redis on both nodes.
        cluster.forget_overlap("redis-server");
        Ok(())
    })
}
