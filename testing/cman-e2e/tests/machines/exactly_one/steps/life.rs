//! A list of steps from `add` to `remove`.

use super::{STEPS, TRACES, on_site};
use crate::exactly_one::site::{PAIR, Site, other};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;
use std::time::{Duration, Instant};

/// Each command keeps the file system busy in another way, until its `sleep` is ended.
const USERS: [&str; 8] = [
    "cd /srv/db; exec env --ignore-signal=TERM sleep infinity",
    "mount --bind /srv/db /mnt; exec 3>/mnt/file; umount --lazy /mnt; exec sleep infinity",
    "exec unshare -m sh -c 'mount --bind /srv/db /mnt; exec sleep infinity'",
    "mkdir -p /srv/db/sub; mount -t tmpfs none /srv/db/sub; cd /srv/db/sub; exec sleep infinity",
    "cp /lib/*/libm.so.6 /srv/db; exec env LD_PRELOAD=/srv/db/libm.so.6 sleep infinity",
    // The socket has a relative path that no longer exists, in another network namespace.
    r#"cd /srv/db; exec unshare -n perl -MSocket -e '$^F = 9; socket(S, AF_UNIX, SOCK_STREAM, 0);
        bind(S, pack_sockaddr_un("s")) or die; unlink "s"; chdir "/"; exec "sleep", "infinity"'"#,
    "mkdir -p /srv/db/layer /srv/union; mount -t overlay -o lowerdir=/srv/db/layer:/dev/shm x \
     /srv/union && cd /srv/union && exec sleep infinity",
    "cd /srv/db; mkfs.ext4 -qF image 4M; \
     test -e /dev/loop-control || mknod /dev/loop-control c 10 237; \
     for n in $(seq 0 63); do test -e /dev/loop$n || mknod /dev/loop$n b 7 $n; done; \
     mount -m -o loop image /srv/image && cd /srv/image && exec sleep infinity",
];

const NO_FILES: &str =
    "! find /run/systemd/system /run/cman/steps | grep -e cman-service- -e steps/";

/// Returns a command that succeeds while the process lives.
pub(super) fn start_process(site: &Site, node: usize, script: &str) -> Result<String> {
    let pid = site.machines.run(node, &format!("({script}) >/dev/null 2>&1 & echo $!"))?;
    let lives = format!("grep '(sleep) S' /proc/{}/stat", pid.trim());
    site.wait(node, &lives).map(|()| lives)
}

/// KP-30, KP-31, KP-32, KP-35
#[test]
fn steps_have_one_holder_all_their_life() -> Result<()> {
    on_site(|site| {
        site.machines.run_on(&PAIR, "systemctl enable --no-reload database")?;
        let hidden = start_process(site, 1, "mkdir /srv/db; cd /srv/db; exec sleep infinity")?;
        let printed = site.add("db", STEPS)?;
        expect_words(&printed, &["consists of mount /srv/db, database.service, agent daemon."])?;
        let heir = start_process(site, 1, "exec unshare -m sleep infinity")?;
        move_with_users(site, &[&USERS, &[]])?;
        site.run(1, &format!("{hidden} && {heir}"))?;
        restart_and_start_by_hand(site)?;
        unmount_in_a_maintenance(site)?;
        maintain(site)?;
        reboot_the_holder(site)?;
        change_and_remove(site)
    })
}

/// KP-32
#[test]
#[ignore = "takes minutes"]
fn fifty_moves_never_leave_two_mounts() -> Result<()> {
    on_site(|site| {
        site.add("db", STEPS)?;
        let users = USERS.chunks(1).cycle().take(25).chain([&[][..]; 25]);
        move_with_users(site, &Vec::from_iter(users))
    })
}

/// Moves the service back and forth, each time with these foreign processes.
fn move_with_users(site: &Site, moves: &[&[&str]]) -> Result<()> {
    let reloads = || site.machines.run_on(&PAIR, "journalctl -t systemd | grep -c Reloading");
    let before = reloads()?;
    for (users, holder) in moves.iter().zip(PAIR.into_iter().cycle()) {
        let users = users.iter().map(|user| start_process(site, holder, user));
        let users = users.collect::<Result<Vec<_>>>()?;
        site.move_to("db", other(holder))?;
        site.only_on(other(holder), TRACES)?;
        users.iter().try_for_each(|lives| site.run(holder, &format!("! {lives}")))?;
    }
    ensure!(reloads()? == before, "a move has reloaded systemd");
    Ok(())
}

fn restart_and_start_by_hand(site: &Site) -> Result<()> {
    let record = || site.machines.run(1, "grep TOKEN /run/cman/services/db");
    let before = record()?;
    for unit in ["database", "cman-service-db-1", "cman-service-db-3", "cman-service-db.target"] {
        site.run(1, &format!("systemctl restart {unit}"))?;
        site.run(2, &format!("systemctl start {unit}"))?;
        site.only_on(1, TRACES)?;
    }
    site.run(2, "mount /shared-disk /srv/db")?;
    site.wait(2, "! mountpoint /srv/db")?;
    site.wait_ready("db")?;
    ensure!(record()? == before, "the service has given up its lock");
    site.forget_overlap("/srv/db");
    Ok(())
}

/// The administrator stops and starts the unit. The end of the maintenance starts the later step.
fn maintain(site: &Site) -> Result<()> {
    let user = start_process(site, 1, USERS[0])?;
    site.cman("--yes maintenance begin --service db")?;
    site.run(1, "systemctl stop database && systemctl daemon-reload")?;
    site.wait_listed("db", ".*database.service")?;
    ensure!(!site.has(1, "database") && !site.has(1, "export"), "a stopped step runs");
    site.run(1, "systemctl start database")?;
    // The command may return before the process of the unit has its name.
    site.only_on(1, &["database"])?;
    site.undisturbed(1, "database", || {
        site.cman("--yes maintenance end")?;
        site.only_on(1, TRACES)?;
        site.wait_ready("db")
    })?;
    site.run(1, &user)
}

fn unmount_in_a_maintenance(site: &Site) -> Result<()> {
    site.cman("--yes maintenance begin --service db")?;
    site.run(1, "systemctl stop database && umount /srv/db && ! systemctl start database")?;
    site.wait_listed("db", ".*database.service")?;
    site.cman("--yes maintenance end")?;
    site.move_to("db", 1)?;
    site.only_on(1, TRACES)
}

fn reboot_the_holder(site: &Site) -> Result<()> {
    site.occupy(1, "/srv/db")?;
    site.machines.shut_down(1)?;
    expect_words(&site.cman("node list --json")?, &[r#""left_reason":"left""#])?;
    site.only_on(2, TRACES)?;
    site.machines.boot(&[1])?;
    site.move_to("db", 1)?;
    site.only_on(1, TRACES)
}

fn change_and_remove(site: &Site) -> Result<()> {
    let printed = site.cman(&format!("service set db {}", STEPS.replace("export", "share")))?;
    expect_words(&printed, &["consists of mount /srv/db, database.service, agent daemon."])?;
    site.move_to("db", 1)?;
    let traces = ["/srv/db", "database", "share"];
    site.only_on(1, &traces)?;
    ensure!(!site.has(1, "export"), "the former agent still runs");
    site.wait_ready("db")?;
    // This policy keeps the package from stopping cman.
    let policy = "/usr/sbin/policy-rc.d";
    site.run(1, &format!("printf '#!/bin/sh\\nexit 101' >{policy} && chmod +x {policy}"))?;
    site.run(1, &format!("dpkg --remove cmand 2>&1 | grep 'db has not stopped' && rm {policy}"))?;
    site.run(1, &format!("dpkg --remove cmand && {NO_FILES}"))?;
    site.only_on(2, &traces)?;
    expect_words(&site.cman("--yes service remove db")?, &["database.service will start"])?;
    ensure!(!traces.iter().any(|trace| site.has(2, trace)), "a step has outlived its service");
    site.wait(2, NO_FILES)
}

/// KP-30: Debian's wrapper starts after its instance, and a socket before all services.
#[test]
#[ignore = "takes a minute"]
fn a_wrapper_and_a_socket_keep_their_places_at_a_shutdown() -> Result<()> {
    on_site(|site| {
        site.prepare(
            "plain door; unit door.socket [Socket] ListenStream=/var/lib/postgresql/door",
        )?;
        site.run(1, "mount /shared-disk /mnt && cp -a /var/lib/postgresql/. /mnt && umount /mnt")?;
        site.machines.run_on(
            &PAIR,
            "rm -r /var/lib/postgresql/* && mkdir -p /var/log/journal && journalctl --flush",
        )?;
        let steps = "--mount /shared-disk:/var/lib/postgresql --unit postgresql --unit door.socket";
        site.add("db", steps)?;
        let traces = &["postgres", "/var/lib/postgresql"];
        site.only_on(1, traces)?;
        site.machines.shut_down(1)?;
        site.only_on(2, traces)?;
        site.machines.boot(&[1])?;
        site.move_to("db", 1)?;
        site.run(1, "journalctl | grep 'Stopped.*Step 1' && test -S /var/lib/postgresql/door")?;
        site.machines.run_on(&PAIR, "! journalctl | grep -e 'ordering cycle' -e 'db: ends'")?;
        site.only_on(1, traces)
    })
}

#[test]
#[ignore = "measures times, so it needs a quiet machine"]
fn three_empty_steps_cost_less_than_a_second() -> Result<()> {
    on_site(|site| {
        site.prepare("plain alone; plain listed")?;
        site.add("alone", "--unit alone")?;
        let agents = ["a", "b", "c"].map(|it| format!("--agent 'Dummy fake={it}'")).join(" ");
        site.add("listed", &format!("{agents} --unit listed"))?;
        let mut times = [("alone", Vec::new()), ("listed", Vec::new())];
        for node in [2, 1].repeat(5) {
            for (service, times) in &mut times {
                site.wait_ready(service)?;
                let began = Instant::now();
                site.cman(&format!("service move {service} n{node}"))?;
                times.push(began.elapsed());
                times.sort();
            }
        }
        let [alone, listed] = times.map(|(_, times)| times[times.len() / 2]);
        println!("median move: {alone:.2?} for a unit, {listed:.2?} with three agents before it");
        ensure!(listed < alone + Duration::from_secs(1), "the steps take too long");
        Ok(())
    })
}

/// KP-33, KP-36
#[test]
#[ignore = "takes a minute"]
fn agents_of_the_distribution_move() -> Result<()> {
    on_site(|site| {
        site.machines.run_on(&PAIR, "ip address add 10.99.0.$(hostname | tr -d n)/24 dev eth0")?;
        let route =
            "'Route destination=10.98.0.0/24 device=eth0 source=10.99.0.54' --address 10.99.0.54";
        let pgsql = "'pgsql pgctl=/usr/lib/postgresql/17/bin/pg_ctl \
                     pgdata=/var/lib/postgresql/17/main socketdir=/var/run/postgresql \
                     config=/etc/postgresql/17/main/postgresql.conf'";
        let mysql = "'mysql binary=/usr/sbin/mariadbd config=/etc/mysql/my.cnf \
                     socket=/run/mysqld/mysqld.sock pid=/run/mysqld/mysqld.pid'";
        for (service, agent, works) in [
            ("route", route, "ip route | grep 10.98"),
            ("web", "'nginx cman_validate=off'", "curl -f http://127.0.0.1"),
            ("pg", pgsql, "runuser -u postgres -- psql -c 'create table t ()'"),
            ("my", mysql, "mysql -e 'create database t'"),
        ] {
            site.add(service, &format!("--agent {agent}"))?;
            site.move_to(service, 2)?;
            site.run(2, works)?;
            site.run(1, &format!("! {works}"))?;
        }
        Ok(())
    })
}
