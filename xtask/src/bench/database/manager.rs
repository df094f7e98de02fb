//! The commands with which cman and Pacemaker each run PostgreSQL as a failover service, so that a
//! benchmark can treat both alike.
//!
//! The machines are containers. Two or three of them are servers, and another one runs the client.

use anyhow::Result;
use cman_e2e::machines::{
    START_PACEMAKER,
    database::{Database, WAIT_MAX},
};
use std::{path::PathBuf, time::Duration};

/// The agent `Filesystem` demands `modprobe`, but a container loads no modules.
const PREPARE_PACEMAKER: &str = "set -e
command -v modprobe || ln -s /bin/true /usr/sbin/modprobe
mkdir -p /srv/db
systemctl unmask pacemaker
systemctl enable corosync pacemaker";

/// Pacemaker's equivalent of the service in cman's guide for PostgreSQL. `pcs` adds the operations
/// that the agents advertise. The stickiness keeps a returning node from causing a second outage.
const RESOURCES: &str = "set -e
pcs resource defaults update resource-stickiness=100
pcs stonith create power fence_mock pcmk_host_list=n1,n2,n3
pcs resource create address ocf:heartbeat:IPaddr2 ip=10.77.0.50 cidr_netmask=24 --group db
pcs resource create disk ocf:heartbeat:Filesystem device=/dev/disk/by-id/virtio-db \
    directory=/srv/db fstype=ext4 --group db
pcs resource create postgres ocf:heartbeat:pgsql pgctl=/usr/lib/postgresql/17/bin/pg_ctl \
    pgdata=/srv/db/main config=/etc/postgresql/17/main/postgresql.conf \
    socketdir=/var/run/postgresql op monitor interval=${monitor}s timeout=30s --group db";

/// A cluster of two gets `corosync-qdevice` as its third vote, with the default timeouts. Its
/// server runs on the machine of the client.
const QUORUM_DEVICE: &str = "NODES='1 2'
QUORUM_SETTINGS='device {
model: net
votes: 1
net {
host: n3
algorithm: ffsplit
tls: off
}
}'";
const QUORUM_SERVER: &str =
    "systemd-run --property RuntimeDirectory=corosync-qnetd corosync-qnetd -f -s off";
const START_QUORUM_DEVICE: &str = "systemctl enable --now corosync-qdevice";
/// Succeeds when all votes are present: those of three nodes, or of two and their quorum device.
const HAS_ALL_VOTES: &str = "corosync-quorumtool -s | grep 'Total votes: *3'";

/// Returns a script that succeeds when Pacemaker lists all servers as online.
fn all_online(database: &Database) -> String {
    let names: Vec<_> = database.servers().iter().map(|server| format!("n{server}")).collect();
    format!("crm_mon --one-shot | grep -F 'Online: [ {} ]'", names.join(" "))
}

/// Returns a script that succeeds when cman runs the database, and every other server could take
/// over.
///
/// A node on which the database has crashed is no standby for a while, and `service start` ends
/// that pause. The problem `witness-vote-new` means that the vote of the witness, cman's
/// tie-breaker, does not count yet. The status is one line of JSON, so `grep -v` fails while it has
/// that problem. The last `grep` looks for text such as `"running",...,"standby":["n2","n3"`.
fn all_stand_by(database: &Database) -> String {
    let standbys = vec![r#""n.""#; database.servers().len() - 1].join(",");
    format!(
        r#"cman service start db && cman status --json | grep -v witness-vote-new &&
        cman service list --json | grep '"running"[^}}]*"standby":.{standbys}'"#
    )
}

/// The cluster manager that runs the database.
#[derive(Debug)]
pub(super) enum Manager {
    Cman { package: PathBuf },
    Pacemaker { monitor: Duration },
}

impl Manager {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Cman { .. } => "cman",
            Self::Pacemaker { .. } => "Pacemaker",
        }
    }

    /// How often the manager checks for a crash. cman does not poll: it gets an event from systemd.
    pub(super) const fn monitor_interval(&self) -> Duration {
        match self {
            Self::Cman { .. } => Duration::ZERO,
            Self::Pacemaker { monitor } => *monitor,
        }
    }

    /// Forms a cluster that runs the database.
    pub(super) fn start(&self, database: &Database) -> Result<()> {
        let machines = &database.machines;
        match self {
            Self::Cman { package } => database.start_cman(package)?,
            Self::Pacemaker { monitor } => {
                let mut script = format!("{PREPARE_PACEMAKER}\n{START_PACEMAKER}");
                if database.servers().len() == 2 {
                    machines.run(database.client(), QUORUM_SERVER)?;
                    script = format!("{QUORUM_DEVICE}\n{script}\n{START_QUORUM_DEVICE}");
                }
                machines.run_on(database.servers(), &script)?;
                machines.repeat(1, &all_online(database), WAIT_MAX)?;
                machines.run(1, &format!("monitor={}; {RESOURCES}", monitor.as_secs()))?;
            }
        }
        self.settle(database)
    }

    /// Waits until the manager has nothing to do, and each node could take the database.
    pub(super) fn settle(&self, database: &Database) -> Result<()> {
        let script = match self {
            Self::Cman { .. } => all_stand_by(database),
            Self::Pacemaker { .. } => format!(
                "{} && {HAS_ALL_VOTES} && crm_resource --resource db --clear && \
                 crm_resource --wait --timeout 60s",
                all_online(database)
            ),
        };
        for &server in database.servers() {
            database.machines.repeat(server, &script, WAIT_MAX)?;
        }
        Ok(())
    }

    /// Returns as soon as this machine has quorum.
    pub(super) fn wait_for_quorum(&self, database: &Database, server: usize) -> Result<()> {
        let script = match self {
            Self::Cman { .. } => "cman wait --quorum --timeout 10",
            Self::Pacemaker { .. } => "corosync-quorumtool -s | grep 'Quorate: *Yes'",
        };
        database.machines.repeat(server, script, WAIT_MAX)
    }

    /// Moves the database to this server, and waits until that has mounted its disk.
    pub(super) fn move_to(&self, database: &Database, server: usize) -> Result<()> {
        let script = match self {
            Self::Cman { .. } => format!("cman service move db n{server}"),
            Self::Pacemaker { .. } => format!("crm_resource --resource db --move --node n{server}"),
        };
        database.machines.run(1, &script)?;
        database.machines.repeat(server, "mountpoint /srv/db", WAIT_MAX)
    }
}
