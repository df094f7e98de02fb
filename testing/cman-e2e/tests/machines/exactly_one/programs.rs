//! Tests real programs, with their units as Debian ships and enables them, through moves and
//! faults.
//!
//! Each program is a service. n1 and n2 run the services: the *holder* runs them now, and the other
//! node is the standby. After each event, every program must be able to write on exactly one node.
//! At the end, PostgreSQL must have all the rows that it has acknowledged.
//!
//! The *guard* (`cman-guard`) fences its own node by letting the watchdog reset it. Containers have
//! no watchdog, so the test has to carry out such a reset.

use super::{
    case::in_parallel,
    service_cluster::{IS_RESET, OPERATOR, PAIR, ServiceCluster, other},
};
use anyhow::{Context, Result, anyhow, ensure};
use cman_e2e::{attempt::expect_words, machines::shared_disk::SharedDisk, timeout::TIMEOUT};
use std::time::Instant;

struct Program {
    service: &'static str,
    unit: &'static str,
    options: &'static str,
    /// Phrases that `cman service add` must print.
    remarks: &'static [&'static str],
    /// Its processes and mounts, which only one node may have. The first entry is its main process.
    traces: &'static [&'static str],
    /// Succeeds if the program writes on this machine.
    write: &'static str,
}

const PROGRAMS: [Program; 6] = [
    Program {
        service: "postgresql",
        unit: "postgresql",
        options: "",
        remarks: &["-main.service", "var-lib-postgresql.mount", "only a wrapper"],
        traces: &["postgres", "/var/lib/postgresql"],
        write: "sql 'create table if not exists writes (id serial)' && \
                sql 'insert into writes default values returning id' >>acknowledged",
    },
    Program {
        service: "mariadb",
        unit: "mariadb",
        options: "--fencing off",
        remarks: &["consists of", "mariadb.service", "need not disable"],
        traces: &["mariadbd"],
        write: "mariadb -e 'create database if not exists lab; use lab; \
                create table if not exists writes (id int); insert into writes values (1)'",
    },
    Program {
        service: "redis",
        unit: "redis",
        options: "--fencing off",
        remarks: &["consists of redis-server.service.", "need not disable"],
        traces: &["redis-server"],
        write: "redis-cli -e incr writes",
    },
    Program {
        service: "cron",
        unit: "cron",
        options: "--fencing off",
        remarks: &["consists of cron.service."],
        traces: &["cron", "cronjob"],
        write: "writes cronjob",
    },
    Program {
        service: "backup",
        unit: "backup.timer",
        options: "--fencing off",
        remarks: &["backup.timer", "backup.service"],
        traces: &["backup"],
        write: "writes backup",
    },
    Program {
        service: "stack",
        unit: "stack",
        options: "--fencing off --stop-time 15 --check 'pgrep -x -r D,R,S stack'",
        remarks: &["consists of stack.service."],
        traces: &["stack"],
        write: "writes stack",
    },
];

/// Shell functions for [`Program::write`]. `writes NAME` succeeds if the dummy program NAME is
/// writing to its file on this machine.
const FUNCTIONS: &str = r#"sql() { (cd / && runuser -u postgres -- psql -qAtc "$1"); }
writes() { rm -f /var/tmp/$1; sleep 1; test -e /var/tmp/$1; }"#;

/// Creates three dummy programs with the functions of `units.sh`: `backup` is started by a timer,
/// `stack` runs in an imitation of Docker, and `cronjob` is started by cron. Also prepares
/// PostgreSQL for the shared disk. cron runs an `@reboot` job only if `/run/crond.reboot` is
/// missing, so the job removes that file in order to run at each start of cron.
const UNITS: &str = "timer backup; compose stack; writer cronjob
systemctl stop cron; rm -f /run/crond.reboot
echo '@reboot root rm /run/crond.reboot; exec /usr/local/bin/cronjob' >/etc/cron.d/job
mv /var/lib/postgresql data; mkdir /var/lib/postgresql
echo /shared-disk /var/lib/postgresql ext4 noauto >>/etc/fstab
systemctl enable postgresql mariadb redis-server backup.timer stack";

/// An event begins while the given node runs all programs, and the other one is ready.
type Event = fn(&mut ServiceCluster, usize) -> Result<()>;

/// The name of each event, the holder at its beginning, and the event itself.
const EVENTS: [(&str, usize, Event); 7] = [
    ("a move", 1, |cluster, holder| move_all_to(cluster, other(holder))),
    ("a start on the standby", 2, start_on_standby),
    ("a restart by hand", 2, restart),
    ("a cut", 2, cut_network),
    ("a reboot", 1, reboot),
    ("a crash", 2, crash),
    ("a power cut", 2, cut_power),
];

#[test]
#[ignore = "takes minutes"]
fn the_programs_of_debian_run_on_exactly_one_machine() -> Result<()> {
    let mut cluster = ServiceCluster::with_fencing()?;
    let _disk = SharedDisk::attach(&cluster.machines)?;
    cluster.prepare(UNITS)?;
    // Copy the data of PostgreSQL to the shared disk.
    cluster.run(1, "mount /shared-disk /mnt && cp -a data/. /mnt && umount /mnt")?;
    // The fixture watches for programs that run on both nodes at once. Those that did so during the
    // preparation must not count.
    cluster.restart_watch();

    cluster.test(|cluster| {
        let add = |program: &Program| {
            cluster.add(program.service, &format!("--unit {} {}", program.unit, program.options))
        };
        let printed = PROGRAMS.iter().map(add).collect::<Result<Vec<_>>>()?;
        all_work_on(cluster, 1)?;

        for (name, holder, event) in EVENTS {
            let began = Instant::now();
            for_all_programs(cluster, |program| cluster.wait_for_standby(program.service))
                .with_context(|| format!("before {name}"))?;
            event(cluster, holder).context(name)?;
            println!("{name}: {:.0?}", began.elapsed());
        }

        no_write_is_lost(cluster, 1)?;
        // What `cman service add` printed is checked last.
        for (program, text) in PROGRAMS.iter().zip(printed) {
            expect_words(&text, program.remarks)?;
        }
        Ok(())
    })
}

/// Runs `work` for all programs in parallel.
fn for_all_programs(
    cluster: &ServiceCluster,
    work: impl Fn(&Program) -> Result<()> + Sync,
) -> Result<()> {
    in_parallel(&PROGRAMS, |program| {
        work(program).map_err(|why| {
            anyhow!("FAILED {}: {why:#}\n{}", program.service, cluster.report(program.service))
        })
    })
}

impl Program {
    /// Waits until the program can write on this node, and checks that the other node has no part
    /// of it.
    fn works_on(&self, cluster: &ServiceCluster, node: usize) -> Result<()> {
        let write = format!("{FUNCTIONS}\n{}", self.write);
        cluster.wait_until(node, &write)?;
        ensure!(cluster.run(other(node), &write).is_err(), "both nodes write");
        cluster.expect_only_on(node, self.traces)
    }
}

fn all_work_on(cluster: &ServiceCluster, node: usize) -> Result<()> {
    for_all_programs(cluster, |program| program.works_on(cluster, node))
}

fn move_all_to(cluster: &ServiceCluster, node: usize) -> Result<()> {
    for_all_programs(cluster, |program| {
        cluster.move_to(program.service, node).and_then(|()| program.works_on(cluster, node))
    })
}

/// cman blocks the units on the standby, so `systemctl start` succeeds there without any effect.
fn start_on_standby(cluster: &mut ServiceCluster, holder: usize) -> Result<()> {
    for_all_programs(cluster, |program| {
        cluster.expect_undisturbed(holder, program.traces[0], || {
            cluster.run(other(holder), &format!("systemctl start {}", program.unit))?;
            program.works_on(cluster, holder)
        })
    })
}

fn restart(cluster: &mut ServiceCluster, holder: usize) -> Result<()> {
    for_all_programs(cluster, |program| {
        cluster.run(holder, &format!("systemctl restart {}", program.unit))?;
        program.works_on(cluster, holder)
    })
}

fn cut_network(cluster: &mut ServiceCluster, holder: usize) -> Result<()> {
    cluster.cut_off(holder)?;
    // On a busy host PostgreSQL may stop too late, so that the guard fences the node.
    cluster.wait_until(holder, &format!("! mountpoint /var/lib/postgresql || {IS_RESET}"))?;
    reset_if_fenced(cluster, holder)?;
    all_work_on(cluster, other(holder))?;
    // The guard may have decided on a reset just before the unmount ended, so look again.
    reset_if_fenced(cluster, holder)?;

    cluster.machines.lab_mut().heal()?;
    boot_as_standby(cluster, holder)
}

fn reset_if_fenced(cluster: &ServiceCluster, node: usize) -> Result<()> {
    if cluster.run(node, IS_RESET).is_ok() {
        println!("the guard resets n{node}");
        cluster.machines.act_as_watchdog(node)?;
    }
    Ok(())
}

fn reboot(cluster: &mut ServiceCluster, holder: usize) -> Result<()> {
    cluster.machines.shut_down(holder)?;
    // The node has left in order, so it need not be fenced.
    cluster.run(OPERATOR, r#"cman node list --json | grep '"left_reason":"left"'"#)?;
    all_work_on(cluster, other(holder))?;
    boot_as_standby(cluster, holder)
}

/// Kills the main process of each program. systemd restarts some of them, and cman moves the
/// others.
fn crash(cluster: &mut ServiceCluster, holder: usize) -> Result<()> {
    for_all_programs(cluster, |program| {
        let process = program.traces[0];
        // A child may end with its parent, before the signal reaches it.
        let kill = format!(
            "pids=$(pgrep -d, -x {process}); kill -KILL $(echo $pids | tr , ' ') || true; \
             while ps -o state= -p $pids | grep -v Z; do sleep 0.1; done"
        );
        cluster.run(holder, &kill)?;

        let write = format!("{FUNCTIONS}\n{}", program.write);
        let works = |node| cluster.has_trace(node, process) && cluster.run(node, &write).is_ok();
        cluster.machines.wait("it works again", TIMEOUT, || Ok(PAIR.into_iter().any(works)))
    })?;
    move_all_to(cluster, holder)
}

fn cut_power(cluster: &mut ServiceCluster, holder: usize) -> Result<()> {
    cluster.machines.cut_power(holder)?;
    all_work_on(cluster, other(holder))?;
    boot_as_standby(cluster, holder)
}

fn boot_as_standby(cluster: &ServiceCluster, node: usize) -> Result<()> {
    cluster.machines.boot(&[node])?;
    for_all_programs(cluster, |program| {
        cluster
            .wait_for_standby(program.service)
            .and_then(|()| cluster.expect_only_on(other(node), program.traces))
    })
}

fn no_write_is_lost(cluster: &ServiceCluster, holder: usize) -> Result<()> {
    let stored =
        cluster.machines.run(holder, &format!("{FUNCTIONS}\nsql 'select id from writes'"))?;
    let acknowledged = cluster.machines.run_on(&PAIR, "cat acknowledged")?.concat();
    ensure!(acknowledged.lines().count() > EVENTS.len(), "too few writes: {acknowledged}");

    // Each stored row is removed when it is matched, so an id that was acknowledged twice counts as
    // lost too.
    let mut stored: std::collections::BTreeSet<_> = stored.lines().collect();
    let lost: Vec<_> = acknowledged.lines().filter(|id| !stored.remove(id)).collect();
    ensure!(lost.is_empty(), "PostgreSQL has lost the rows {lost:?}");
    Ok(())
}
