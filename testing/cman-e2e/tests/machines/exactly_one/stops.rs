//! After a planned stop nothing of a service remains. Until then its successor waits.

use super::{
    case::{self, Case},
    site::Site,
};
use anyhow::Result;
use cman_e2e::attempt::expect_words;

/// KP-06, KP-14
#[test]
#[ignore = "takes minutes"]
fn a_successor_starts_when_nothing_of_the_service_remains() -> Result<()> {
    case::run_all(&[CHILDREN, TIMER, SOCKET, MOUNT, OWN_MOUNT, ALIAS, BY_HAND, SLOW, FAILED, UNFIT])
}

/// KP-06
#[test]
fn work_that_systemd_does_not_see_ends_too() -> Result<()> {
    case::run_all(&[HALF_STARTED, CLIENT, BIND_MOUNT, SYMLINK])
}

/// systemd runs no stop command after a failed start.
const HALF_STARTED: Case = Case {
    service: "half",
    units: "idler half; unit half.service [Service] Type=oneshot RemainAfterExit=yes \
            'ExecStart=systemd-run --unit outside half infinity' Environment=WORK=outside \
            'ExecStartPost=test ! -e /root/half' 'ExecStop=systemctl stop $WORK'",
    options: "--unit half",
    test: |site| {
        site.run(2, "touch half")?;
        expect_words(&site.cman_fails("service move half n2")?, &["running on n1"])?;
        site.only_on(1, &["half"])
    },
};

/// Nor does it run one when the main process was killed, which was only a client of the engine.
const CLIENT: Case = Case {
    service: "client",
    units: "idler payload; plain client 'ExecStartPre=systemd-run --unit payload payload infinity' \
            'ExecStop=systemctl stop payload' [Unit] After=docker.service",
    options: "--unit client",
    test: |site| {
        site.run(1, "systemctl daemon-reload && systemctl kill --signal=KILL client")?;
        site.only_on(2, &["client", "payload"])
    },
};

const BIND_MOUNT: Case = Case {
    service: "bound",
    units: "volume bound; plain bound [Unit] RequiresMountsFor=/srv/bound",
    options: "--unit bound",
    test: |site| {
        site.run(1, "mkdir /srv/bound/a /mnt/bound && mount --bind /srv/bound/a /mnt/bound")?;
        site.move_to("bound", 2)?;
        site.run(1, "! grep bound /proc/mounts")
    },
};

/// The kernel has another directory than the stop command names.
const SYMLINK: Case = Case {
    service: "linked",
    units: "mkdir /srv/linked; ln -s /srv/linked /linked
            plain linked 'ExecStartPre=mount -t tmpfs tmpfs /linked' 'ExecStopPost=umount /linked'",
    options: "--unit linked",
    test: |site| {
        let pid = site.occupy(1, "/linked")?;
        site.cman_fails("service move linked --timeout 1")?;
        site.wait_listed("linked", "down .*/srv/linked is still mounted")?;
        site.run(1, &format!("kill {pid}"))?;
        site.wait(1, "umount /linked")?;
        site.only_on(2, &["linked", "/srv/linked"])
    },
};

/// Moves a service there and back, because the nodes differ in their control groups.
fn moves_whole(site: &Site, service: &str, traces: &[&str]) -> Result<()> {
    [1, 2, 1].into_iter().try_for_each(|node| {
        site.move_to(service, node)?;
        site.only_on(node, traces)
    })
}

/// systemd leaves the children. One ends in order at SIGTERM, and one ignores it.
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
    test: |site| moves_whole(site, "parent", &["deaf"]).and_then(|()| site.run(1, "ls in-order")),
};

const TIMER: Case = Case {
    service: "backup",
    units: "timer backup",
    options: "--unit backup.timer",
    test: |site| moves_whole(site, "backup", &["backup"]),
};

/// A socket would start the unit again.
const SOCKET: Case = Case {
    service: "listener",
    units: "plain listener [Unit] Requires=listener.socket
            unit listener.socket [Socket] ListenStream=/run/listener",
    options: "--unit listener",
    test: |site| {
        moves_whole(site, "listener", &["listener"])?;
        site.run(2, "systemctl start listener.socket && ! ss -lx | grep /run/listener")
    },
};

const MOUNT: Case = Case {
    service: "needy",
    units: "volume needy; plain needy [Unit] RequiresMountsFor=/srv/needy/below",
    options: "--unit needy",
    test: |site| moves_whole(site, "needy", &["needy", "/srv/needy"]),
};

/// The unit mounts by itself, and its unmount fails.
const OWN_MOUNT: Case = Case {
    service: "mounter",
    units: "mkdir /srv/mounter; plain mounter 'ExecStartPre=mount -t tmpfs tmpfs /srv/mounter' \
            'ExecStopPost=/bin/umount /srv/mounter'",
    options: "--unit mounter",
    test: |site| {
        let pid = site.occupy(1, "/srv/mounter")?;
        site.cman_fails("service move mounter --timeout 8")?;
        site.wait_listed("mounter", &format!("down .*sleep .pid {pid}"))?;
        site.only_on(1, &["/srv/mounter"])?;
        site.run(1, &format!("kill {pid}"))?;
        site.only_on(2, &["mounter", "/srv/mounter"])
    },
};

/// The name in the configuration disappears while the unit runs.
const ALIAS: Case = Case {
    service: "redis",
    units: "systemctl enable redis-server",
    options: "--unit redis",
    test: |site| {
        site.run(1, "systemctl disable redis-server")?;
        site.cman("service move redis n2")?;
        site.only_on(2, &["redis-server"])
    },
};

const BY_HAND: Case = Case {
    service: "manual",
    units: "plain manual 'ExecStartPre=touch /root/manual'",
    options: "--unit manual",
    test: |site| {
        site.run(1, "systemctl stop manual && rm manual")?;
        site.only_on(2, &["manual"])?;
        site.run(1, "systemctl start manual && test ! -e manual")?;
        site.only_on(2, &["manual"])
    },
};

/// A stop that takes long is an alarm, and is not cut short.
const SLOW: Case = Case {
    service: "slow",
    units: "plain slow TimeoutStopSec=infinity \
            'ExecStop=sh -c \"while test -e /root/slow; do sleep 1; done\"'",
    options: "--unit slow",
    test: |site| {
        site.undisturbed(1, "slow", || {
            site.run(1, "touch slow")?;
            site.cman_fails("service move slow --timeout 3")?;
            site.wait_listed("slow", "down")?;
            site.wait_alarm("service slow")
        })?;
        site.run(1, "rm slow")?;
        site.only_on(2, &["slow"])
    },
};

/// Only the administrator knows whether the work has ended after a failed stop command.
const FAILED: Case = Case {
    service: "stuck",
    units: "unit stuck.service [Service] Type=oneshot RemainAfterExit=yes \
            'ExecStart=touch /root/stuck' 'ExecStop=rm /root/stuck'",
    options: "--unit stuck",
    test: |site| {
        site.run(1, "rm stuck")?;
        expect_words(&site.cman_fails("service move stuck")?, &["cannot stop"])?;
        // After a reload systemd no longer shows the status of the stop command.
        site.run(1, "systemctl daemon-reload && sleep 5")?;
        site.wait_alarm("service stuck")?;
        site.run(2, "test ! -e stuck")?;
        site.run(1, "systemctl reset-failed stuck")?;
        site.wait(2, "test -e stuck")
    },
};

/// Commands that make a node unfit, the word in the refusal, and the repairs.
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

/// A move to a node that cannot take the service stops nothing.
const UNFIT: Case = Case {
    service: "picky",
    units: "touch /dev/picky; volume picky What=/dev/picky
            plain picky [Unit] RequiresMountsFor=/srv/picky
            mv /etc/systemd/system/picky.service /lib/systemd/system",
    options: "--unit picky",
    test: |site| {
        DEFECTS.into_iter().try_for_each(|(damage, word, repair)| {
            site.undisturbed(1, "picky", || {
                site.run(2, damage)?;
                expect_words(&site.cman_fails("service move picky n2")?, &["cannot move", word])?;
                site.run(2, repair)?;
                site.wait_ready("picky")
            })
        })
    },
};
