//! Tests that nothing of a service remains after a planned stop, and that its successor waits until
//! then.
//!
//! systemd may consider a unit stopped while its processes still run or its disk is still mounted.
//! So cman verifies each stop (KP-06), and also stops the units that belong to the configured one,
//! such as its sockets and mounts (KP-14).
//!
//! Each case is a service of its own, which begins on n1 with n2 as its standby. `expect_only_on`
//! waits until a node has the given processes and mounts, and checks that the two nodes never had
//! one of them at the same time.
//!
//! The scripts use shell functions from `units.sh`:
//!
//! - `unit FILE LINE...` writes a unit file.
//! - `idler NAME` installs `sleep` under that name.
//! - `plain NAME LINE...` creates a unit whose process NAME only sleeps.
//! - `volume NAME` creates a mount unit for `/srv/NAME`.
//! - `timer NAME` creates a timer that starts an endless job.

use super::{
    case::{self, Case},
    service_cluster::ServiceCluster,
};
use anyhow::Result;
use cman_e2e::attempt::expect_words;

#[test]
#[ignore = "takes minutes"]
fn a_successor_starts_when_nothing_of_the_service_remains() -> Result<()> {
    case::run_all(&[CHILDREN, TIMER, SOCKET, MOUNT, OWN_MOUNT, ALIAS, BY_HAND, SLOW, FAILED, UNFIT])
}

#[test]
fn work_that_systemd_does_not_see_ends_too() -> Result<()> {
    case::run_all(&[HALF_STARTED, CLIENT, BIND_MOUNT, SYMLINK])
}

/// On n2 the start fails after it has launched a process outside of the unit. systemd runs no stop
/// command after a failed start, so cman has to run it.
const HALF_STARTED: Case = Case {
    service: "half",
    units: "idler half; unit half.service [Service] Type=oneshot RemainAfterExit=yes \
            'ExecStart=systemd-run --unit outside half infinity' Environment=WORK=outside \
            'ExecStartPost=test ! -e /root/half' 'ExecStop=systemctl stop $WORK'",
    options: "--unit half",
    test: |cluster| {
        cluster.run(2, "touch half")?;
        expect_words(&cluster.cman_fails("service move half n2")?, &["running on n1"])?;
        cluster.expect_only_on(1, &["half"])
    },
};

/// The main process is only a client of a container engine, and is killed. systemd runs no stop
/// command then either, so cman has to run it in order to end the container `payload`.
const CLIENT: Case = Case {
    service: "client",
    units: "idler payload; plain client 'ExecStartPre=systemd-run --unit payload payload infinity' \
            'ExecStop=systemctl stop payload' [Unit] After=docker.service",
    options: "--unit client",
    test: |cluster| {
        cluster.run(1, "systemctl daemon-reload && systemctl kill --signal=KILL client")?;
        cluster.expect_only_on(2, &["client", "payload"])
    },
};

/// A bind mount would keep the file system alive after the service has unmounted it, so cman must
/// remove that too.
const BIND_MOUNT: Case = Case {
    service: "bound",
    units: "volume bound; plain bound [Unit] RequiresMountsFor=/srv/bound",
    options: "--unit bound",
    test: |cluster| {
        cluster.run(1, "mkdir /srv/bound/a /mnt/bound && mount --bind /srv/bound/a /mnt/bound")?;
        cluster.move_to("bound", 2)?;
        cluster.run(1, "! grep bound /proc/mounts")
    },
};

/// The stop command unmounts through a symbolic link, so the kernel lists the mount under another
/// name. cman must still notice that the unmount has failed.
const SYMLINK: Case = Case {
    service: "linked",
    units: "mkdir /srv/linked; ln -s /srv/linked /linked
            plain linked 'ExecStartPre=mount -t tmpfs tmpfs /linked' 'ExecStopPost=umount /linked'",
    options: "--unit linked",
    test: |cluster| {
        // A process in the directory makes the unmount fail.
        let pid = cluster.occupy(1, "/linked")?;
        cluster.cman_fails("service move linked --timeout 1")?;
        cluster.wait_until_listed("linked", "down .*/srv/linked is still mounted")?;

        cluster.run(1, &format!("kill {pid}"))?;
        cluster.wait_until(1, "umount /linked")?;
        cluster.expect_only_on(2, &["linked", "/srv/linked"])
    },
};

/// Moves a service in both directions, because the nodes differ in their layout of control groups.
/// All these processes and mounts must move with it.
fn move_there_and_back(cluster: &ServiceCluster, service: &str, traces: &[&str]) -> Result<()> {
    for node in [1, 2, 1] {
        cluster.move_to(service, node)?;
        cluster.expect_only_on(node, traces)?;
    }
    Ok(())
}

/// With `KillMode=process`, systemd leaves the children running. One of them needs 2 s to end after
/// SIGTERM, and must get that time. The other one ignores the signal, and must be killed.
const CHILDREN: Case = Case {
    service: "parent",
    units: r#"idler deaf
cat >parent <<'END'
(trap 'sleep 2; touch /root/in-order; exit' TERM; sleep infinity & wait) &
setsid env --ignore-signal=TERM deaf infinity &
wait
END
unit parent.service [Service] KillMode=process 'ExecStart=sh /root/parent'"#,
    options: "--unit parent",
    test: |cluster| {
        move_there_and_back(cluster, "parent", &["deaf"])
            .and_then(|()| cluster.run(1, "ls in-order"))
    },
};

/// The job that a timer has started must stop together with the timer.
const TIMER: Case = Case {
    service: "backup",
    units: "timer backup",
    options: "--unit backup.timer",
    test: |cluster| move_there_and_back(cluster, "backup", &["backup"]),
};

/// The socket would start the unit again, so it stops with the unit. On the standby, starting the
/// socket has no effect.
const SOCKET: Case = Case {
    service: "listener",
    units: "plain listener [Unit] Requires=listener.socket
            unit listener.socket [Socket] ListenStream=/run/listener",
    options: "--unit listener",
    test: |cluster| {
        move_there_and_back(cluster, "listener", &["listener"])?;
        cluster.run(2, "systemctl start listener.socket && ! ss -lx | grep /run/listener")
    },
};

/// A mount that the unit requires moves with it.
const MOUNT: Case = Case {
    service: "needy",
    units: "volume needy; plain needy [Unit] RequiresMountsFor=/srv/needy/below",
    options: "--unit needy",
    test: |cluster| move_there_and_back(cluster, "needy", &["needy", "/srv/needy"]),
};

/// The unit mounts a file system by itself, and its unmount fails because the directory is busy.
/// cman names the process, and finishes the move when that process has ended.
const OWN_MOUNT: Case = Case {
    service: "mounter",
    units: "mkdir /srv/mounter; plain mounter 'ExecStartPre=mount -t tmpfs tmpfs /srv/mounter' \
            'ExecStopPost=/bin/umount /srv/mounter'",
    options: "--unit mounter",
    test: |cluster| {
        let pid = cluster.occupy(1, "/srv/mounter")?;
        cluster.cman_fails("service move mounter --timeout 8")?;
        cluster.wait_until_listed("mounter", &format!("down .*sleep .pid {pid}"))?;
        cluster.expect_only_on(1, &["/srv/mounter"])?;

        cluster.run(1, &format!("kill {pid}"))?;
        cluster.expect_only_on(2, &["mounter", "/srv/mounter"])
    },
};

/// The service is configured under an alias of its unit, and the alias disappears while the unit
/// runs. The move must still stop the unit.
const ALIAS: Case = Case {
    service: "redis",
    units: "systemctl enable redis-server",
    options: "--unit redis",
    test: |cluster| {
        cluster.run(1, "systemctl disable redis-server")?;
        cluster.cman("service move redis n2")?;
        cluster.expect_only_on(2, &["redis-server"])
    },
};

/// An administrator stops the unit, so the service moves. A later start on the old node has no
/// effect.
const BY_HAND: Case = Case {
    service: "manual",
    units: "plain manual 'ExecStartPre=touch /root/manual'",
    options: "--unit manual",
    test: |cluster| {
        cluster.run(1, "systemctl stop manual && rm manual")?;
        cluster.expect_only_on(2, &["manual"])?;
        cluster.run(1, "systemctl start manual && test ! -e manual")?;
        cluster.expect_only_on(2, &["manual"])
    },
};

/// A stop that takes long raises an alarm, but is not cut short.
const SLOW: Case = Case {
    service: "slow",
    units: "plain slow TimeoutStopSec=infinity \
            'ExecStop=sh -c \"while test -e /root/slow; do sleep 1; done\"'",
    options: "--unit slow",
    test: |cluster| {
        cluster.expect_undisturbed(1, "slow", || {
            cluster.run(1, "touch slow")?;
            cluster.cman_fails("service move slow --timeout 3")?;
            cluster.wait_until_listed("slow", "down")?;
            cluster.wait_for_alarm("service slow")
        })?;
        cluster.run(1, "rm slow")?;
        cluster.expect_only_on(2, &["slow"])
    },
};

/// After a failed stop command, only the administrator knows whether the work has ended. The
/// successor waits until the administrator resets the unit.
const FAILED: Case = Case {
    service: "stuck",
    units: "unit stuck.service [Service] Type=oneshot RemainAfterExit=yes \
            'ExecStart=touch /root/stuck' 'ExecStop=rm /root/stuck'",
    options: "--unit stuck",
    test: |cluster| {
        // Without this file, the stop command fails.
        cluster.run(1, "rm stuck")?;
        expect_words(&cluster.cman_fails("service move stuck")?, &["cannot stop"])?;

        // After a reload systemd no longer shows the status of the stop command.
        cluster.run(1, "systemctl daemon-reload && sleep 5")?;
        cluster.wait_for_alarm("service stuck")?;
        cluster.run(2, "test ! -e stuck")?;

        cluster.run(1, "systemctl reset-failed stuck")?;
        cluster.wait_until(2, "test -e stuck")
    },
};

/// Ways to make a node unable to run the service: the command that does the damage, a phrase in the
/// refusal of a move, and the command that repairs it.
const DEFECTS: [(&str, &str, &str); 4] = [
    ("mv /usr/local/bin/picky .", "/usr/local/bin/picky", "mv picky /usr/local/bin"),
    ("rm /dev/picky", "/dev/picky", "touch /dev/picky"),
    ("systemctl mask picky", "masked", "systemctl unmask picky"),
    (
        "mv /lib/systemd/system/picky.service . && systemctl daemon-reload",
        "does not exist",
        "mv picky.service /lib/systemd/system && systemctl daemon-reload",
    ),
];

/// A move to a node that cannot run the service is refused, and stops nothing.
const UNFIT: Case = Case {
    service: "picky",
    units: "touch /dev/picky; volume picky What=/dev/picky
            plain picky [Unit] RequiresMountsFor=/srv/picky
            mv /etc/systemd/system/picky.service /lib/systemd/system",
    options: "--unit picky",
    test: |cluster| {
        for (damage, word, repair) in DEFECTS {
            cluster.expect_undisturbed(1, "picky", || {
                cluster.run(2, damage)?;
                expect_words(
                    &cluster.cman_fails("service move picky n2")?,
                    &["cannot move", word],
                )?;
                cluster.run(2, repair)?;
                cluster.wait_for_standby("picky")
            })?;
        }
        Ok(())
    },
};
