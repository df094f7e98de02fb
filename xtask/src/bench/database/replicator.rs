//! The commands with which cman and Patroni each keep a synchronous standby of PostgreSQL, so that
//! a benchmark can treat both alike.
//!
//! n1 and n2 have the database. Patroni has no address of its own, so its client tries both
//! machines in turn, which is faster than any proxy.

use crate::machines;
use anyhow::Result;
use cman_e2e::{
    lab::Lab,
    machines::{
        database::{ADDRESS, Database, WAIT_MAX},
        database_pair::{LOCAL_PSQL, PAIR, TieBreaker},
    },
};
use std::{fmt, path::Path};

const PATRONI_PACKAGES: [&str; 3] = ["etcd-server", "patroni", "python3-etcd"];
const ETCD_NODES: [usize; 3] = [1, 2, 3];

/// Replaces the single member that the package has started.
const START_ETCD: &str = r#"name=$(hostname); own=10.77.0.${name#n}
systemctl stop etcd; rm -rf /var/lib/etcd/*
cat >/etc/default/etcd <<END
ETCD_NAME=$name
ETCD_LISTEN_PEER_URLS=http://$own:2380
ETCD_LISTEN_CLIENT_URLS=http://$own:2379
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$own:2380
ETCD_ADVERTISE_CLIENT_URLS=http://$own:2379
ETCD_INITIAL_CLUSTER=n1=http://10.77.0.1:2380,n2=http://10.77.0.2:2380,n3=http://10.77.0.3:2380
END
systemctl start etcd"#;

/// All times are Patroni's defaults.
const START_PATRONI: &str = r#"name=$(hostname); own=10.77.0.${name#n}
cat >/etc/patroni/config.yml <<END
scope: db
name: $name
restapi: {listen: "$own:8008", connect_address: "$own:8008"}
etcd3: {hosts: "10.77.0.1:2379,10.77.0.2:2379,10.77.0.3:2379"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {synchronous_mode: true, postgresql: {use_pg_rewind: true}}
postgresql:
  listen: "0.0.0.0:5432"
  connect_address: "$own:5432"
  data_dir: /var/lib/postgresql/patroni
  bin_dir: /usr/lib/postgresql/17/bin
  parameters: {unix_socket_directories: /run/postgresql}
  pg_hba: [local all all trust, host all all 0.0.0.0/0 trust, host replication all 0.0.0.0/0 trust]
  authentication:
    superuser: {username: postgres, password: bench}
    replication: {username: replicator, password: bench}
END
systemctl enable --now patroni"#;

const PATRONICTL: &str = "patronictl --config-file /etc/patroni/config.yml";

/// Synchronous replication as PostgreSQL's manual sets it up. It uses TLS, as cman's does.
const PLAIN_PRIMARY: &str = "echo hostssl replication all 10.77.0.2/32 trust \
    >>/etc/postgresql/17/main/pg_hba.conf
pg_conftool 17 main set listen_addresses '*'
pg_conftool 17 main set synchronous_standby_names '*'
systemctl restart postgresql@17-main";
const PLAIN_STANDBY: &str =
    "systemctl stop postgresql@17-main; cd /var/lib/postgresql/17; rm -r main
runuser -u postgres -- pg_basebackup --host 10.77.0.1 --pgdata main --write-recovery-conf -c fast
systemctl start postgresql@17-main";

/// The program that looks after the replication.
#[derive(Debug)]
pub(super) enum Replicator<'a> {
    /// The tolerance is in seconds.
    Cman {
        package: &'a Path,
        tie_breaker: TieBreaker,
        tolerance: u32,
    },
    Patroni,
    /// PostgreSQL by itself, which cannot fail over.
    Nothing,
}

impl fmt::Display for Replicator<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cman { tie_breaker, tolerance, .. } => {
                write!(f, "cman, {tie_breaker:?}, {tolerance} s")
            }
            Self::Patroni => f.write_str("Patroni"),
            Self::Nothing => f.write_str("no manager"),
        }
    }
}

impl Replicator<'_> {
    /// Boots new machines, and returns when the client writes.
    pub(super) fn start(&self) -> Result<Database> {
        let database = match *self {
            Self::Cman { package, tie_breaker, tolerance } => {
                let base = machines::base(&[])?;
                let database = Database::boot(&base, tie_breaker.nodes(), &[ADDRESS.to_owned()])?;
                database.machines.install(database.servers(), package)?;
                database.form_cluster_of_pair(tie_breaker)?;
                database.machines.run(1, &format!("cman --yes config tolerate {tolerance}s"))?;
                database.start_pair()?;
                return Ok(database);
            }
            Self::Patroni => {
                let base = machines::base(&PATRONI_PACKAGES.map(str::to_owned))?;
                let database = Database::boot(&base, ETCD_NODES.len(), &PAIR.map(Lab::address))?;
                database.machines.run_on(&ETCD_NODES, START_ETCD)?;
                database.machines.run(database.client(), "systemctl stop etcd")?;
                database.machines.run_on(&PAIR, START_PATRONI)?;
                database
            }
            Self::Nothing => {
                let database =
                    Database::boot(&machines::base(&[])?, PAIR.len(), &[Lab::address(1)])?;
                database.start_ordinary_servers(&PAIR)?;
                database.machines.run(1, PLAIN_PRIMARY)?;
                database.machines.run(2, PLAIN_STANDBY)?;
                database
            }
        };
        self.settle(&database)?;
        database.begin_writing()?;
        Ok(database)
    }

    /// Waits until the standby could take over.
    pub(super) fn settle(&self, database: &Database) -> Result<()> {
        let script = match self {
            Self::Cman { .. } => {
                database.wait_until_paired()?;
                // The vote of a witness does not count for its first seconds.
                "cman status --json | grep -v witness-vote-new".to_owned()
            }
            Self::Patroni => format!("{PATRONICTL} list | grep 'Sync Standby.*streaming'"),
            Self::Nothing => {
                format!(
                    "{LOCAL_PSQL} -c 'SELECT sync_state FROM pg_stat_replication' | grep -x sync"
                )
            }
        };
        database.machines.repeat(1, &script, WAIT_MAX)
    }

    /// Makes this server the primary.
    pub(super) fn move_to(&self, database: &Database, server: usize) -> Result<()> {
        let script = match self {
            Self::Cman { .. } => format!("cman service move db n{server}"),
            Self::Patroni => format!("{PATRONICTL} switchover --force --candidate n{server}"),
            Self::Nothing => anyhow::bail!("nothing moves this database"),
        };
        database.machines.run(1, &script).map(drop)
    }
}
