//! The units of Debian, unchanged and enabled, through moves and faults.

use super::{
    case::side_by_side,
    site::{IS_RESET, OPERATOR, PAIR, Site, other},
};
use anyhow::{Context, Result, anyhow, ensure};
use cman_e2e::{attempt::expect_words, machines::shared_disk::SharedDisk, timeout::TIMEOUT};
use std::time::Instant;

struct Program {
    service: &'static str,
    unit: &'static str,
    options: &'static str,
    /// What `cman service add` prints.
    remarks: &'static [&'static str],
    /// Its processes and mounts. The first one is the process that crashes.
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

const FUNCTIONS: &str = r#"sql() { (cd / && runuser -u postgres -- psql -qAtc "$1"); }
writes() { rm -f /var/tmp/$1; sleep 1; test -e /var/tmp/$1; }"#;

/// Without its file in `/run`, cron runs the job at each of its starts.
const UNITS: &str = "timer backup; compose stack; writer cronjob
systemctl stop cron; rm -f /run/crond.reboot
echo '@reboot root rm /run/crond.reboot; exec /usr/local/bin/cronjob' >/etc/cron.d/job
mv /var/lib/postgresql data; mkdir /var/lib/postgresql
echo /shared-disk /var/lib/postgresql ext4 noauto >>/etc/fstab
systemctl enable postgresql mariadb redis-server backup.timer stack";

/// Each begins while the given node runs all programs, and the other one is ready.
type Event = fn(&mut Site, usize) -> Result<()>;

const EVENTS: [(&str, usize, Event); 7] = [
    ("a move", 1, |site, holder| gather(site, other(holder))),
    ("a start on the standby", 2, start_on_standby),
    ("a restart by hand", 2, restart),
    ("a cut", 2, cut),
    ("a reboot", 1, reboot),
    ("a crash", 2, crash),
    ("a power cut", 2, cut_power),
];

#[test]
#[ignore = "takes minutes"]
fn the_programs_of_debian_run_on_exactly_one_machine() -> Result<()> {
    let mut site = Site::with_fencing()?;
    let _disk = SharedDisk::attach(&site.machines)?;
    site.prepare(UNITS)?;
    site.run(1, "mount /shared-disk /mnt && cp -a data/. /mnt && umount /mnt")?;
    site.restart_watch();
    site.test(|site| {
        let add =
            |it: &Program| site.add(it.service, &format!("--unit {} {}", it.unit, it.options));
        let printed = PROGRAMS.iter().map(add).collect::<Result<Vec<_>>>()?;
        all_work_on(site, 1)?;
        for (name, holder, event) in EVENTS {
            let began = Instant::now();
            each(site, |it| site.wait_ready(it.service))
                .with_context(|| format!("before {name}"))?;
            event(site, holder).context(name)?;
            println!("{name}: {:.0?}", began.elapsed());
        }
        no_write_is_lost(site, 1)?;
        PROGRAMS.iter().zip(printed).try_for_each(|(it, text)| expect_words(&text, it.remarks))
    })
}

fn each(site: &Site, work: impl Fn(&Program) -> Result<()> + Sync) -> Result<()> {
    side_by_side(&PROGRAMS, |it| {
        work(it)
            .map_err(|why| anyhow!("FAILED {}: {why:#}\n{}", it.service, site.report(it.service)))
    })
}

impl Program {
    fn works_on(&self, site: &Site, node: usize) -> Result<()> {
        let write = format!("{FUNCTIONS}\n{}", self.write);
        site.wait(node, &write)?;
        ensure!(site.run(other(node), &write).is_err(), "both nodes write");
        site.only_on(node, self.traces)
    }
}

fn all_work_on(site: &Site, node: usize) -> Result<()> {
    each(site, |it| it.works_on(site, node))
}

fn gather(site: &Site, node: usize) -> Result<()> {
    each(site, |it| site.move_to(it.service, node).and_then(|()| it.works_on(site, node)))
}

fn start_on_standby(site: &mut Site, holder: usize) -> Result<()> {
    each(site, |it| {
        site.undisturbed(holder, it.traces[0], || {
            site.run(other(holder), &format!("systemctl start {}", it.unit))?;
            it.works_on(site, holder)
        })
    })
}

fn restart(site: &mut Site, holder: usize) -> Result<()> {
    each(site, |it| {
        site.run(holder, &format!("systemctl restart {}", it.unit))?;
        it.works_on(site, holder)
    })
}

fn cut(site: &mut Site, holder: usize) -> Result<()> {
    site.cut_off(holder)?;
    // On a busy host PostgreSQL may stop too late for the guard. Then the test acts as watchdog.
    site.wait(holder, &format!("! mountpoint /var/lib/postgresql || {IS_RESET}"))?;
    reset_if_due(site, holder)?;
    all_work_on(site, other(holder))?;
    reset_if_due(site, holder)?;
    site.machines.lab_mut().heal()?;
    come_back(site, holder)
}

fn reset_if_due(site: &Site, node: usize) -> Result<()> {
    if site.run(node, IS_RESET).is_ok() {
        println!("the guard resets n{node}");
        site.machines.act_as_watchdog(node)?;
    }
    Ok(())
}

fn reboot(site: &mut Site, holder: usize) -> Result<()> {
    site.machines.shut_down(holder)?;
    site.run(OPERATOR, r#"cman node list --json | grep '"left_reason":"left"'"#)?;
    all_work_on(site, other(holder))?;
    come_back(site, holder)
}

/// systemd restarts some of the programs, and cman moves the others.
fn crash(site: &mut Site, holder: usize) -> Result<()> {
    each(site, |it| {
        let process = it.traces[0];
        // A child may end with its parent, before the signal reaches it.
        let kill = format!(
            "pids=$(pgrep -d, -x {process}); kill -KILL $(echo $pids | tr , ' ') || true; \
             while ps -o state= -p $pids | grep -v Z; do sleep 0.1; done"
        );
        site.run(holder, &kill)?;
        let write = format!("{FUNCTIONS}\n{}", it.write);
        let works = |node| site.has(node, process) && site.run(node, &write).is_ok();
        site.machines.wait("it works again", TIMEOUT, || Ok(PAIR.into_iter().any(works)))
    })?;
    gather(site, holder)
}

fn cut_power(site: &mut Site, holder: usize) -> Result<()> {
    site.machines.cut_power(holder)?;
    all_work_on(site, other(holder))?;
    come_back(site, holder)
}

fn come_back(site: &Site, node: usize) -> Result<()> {
    site.machines.boot(&[node])?;
    each(site, |it| site.wait_ready(it.service).and_then(|()| site.only_on(other(node), it.traces)))
}

fn no_write_is_lost(site: &Site, holder: usize) -> Result<()> {
    let stored = site.machines.run(holder, &format!("{FUNCTIONS}\nsql 'select id from writes'"))?;
    let acknowledged = site.machines.run_on(&PAIR, "cat acknowledged")?.concat();
    ensure!(acknowledged.lines().count() > EVENTS.len(), "too few writes: {acknowledged}");
    let mut stored: std::collections::BTreeSet<_> = stored.lines().collect();
    let lost: Vec<_> = acknowledged.lines().filter(|id| !stored.remove(id)).collect();
    ensure!(lost.is_empty(), "PostgreSQL has lost the rows {lost:?}");
    Ok(())
}
