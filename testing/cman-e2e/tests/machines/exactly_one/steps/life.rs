//! Tests a service through its whole life: moves, restarts, maintenance, reboots, a change and its
//! removal.
//!
//! A service is a list of *steps* (mounts, systemd units and OCF agents), which start in order and
//! stop in reverse. The usual service, `db`, consists of the mount `/srv/db`, the unit `database`,
//! and a test agent whose process is called `export`. cman generates the unit `cman-service-db-N`
//! for step N if it is a mount or an agent.
//!
//! n1 and n2 run the services, and n3 gives the commands. The *holder* is the node that runs the
//! service now. `expect_only_on` waits until a node has the given processes and mounts, and checks
//! that the two nodes never had one of them at the same time.

use super::{STEPS, TRACES, with_shared_disk};
use crate::exactly_one::service_cluster::{PAIR, ServiceCluster, other};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;
use std::time::{Duration, Instant};

/// Processes outside of the service that keep its file system busy, each in a different way. A stop
/// of the service has to find and end them.
const MOUNT_USERS: [&str; 8] = [
    // A working directory, of a process that ignores SIGTERM.
    "cd /srv/db; exec env --ignore-signal=TERM sleep infinity",
    // An open file on a detached bind mount.
    "mount --bind /srv/db /mnt; exec 3>/mnt/file; umount --lazy /mnt; exec sleep infinity",
    // A bind mount in another mount namespace.
    "exec unshare -m sh -c 'mount --bind /srv/db /mnt; exec sleep infinity'",
    // A mount below the directory.
    "mkdir -p /srv/db/sub; mount -t tmpfs none /srv/db/sub; cd /srv/db/sub; exec sleep infinity",
    // A library that is mapped into memory.
    "cp /lib/*/libm.so.6 /srv/db; exec env LD_PRELOAD=/srv/db/libm.so.6 sleep infinity",
    // A socket in another network namespace, whose relative path no longer exists.
    r#"cd /srv/db; exec unshare -n perl -MSocket -e '$^F = 9; socket(S, AF_UNIX, SOCK_STREAM, 0);
        bind(S, pack_sockaddr_un("s")) or die; unlink "s"; chdir "/"; exec "sleep", "infinity"'"#,
    // A layer of an overlay file system.
    "mkdir -p /srv/db/layer /srv/union; mount -t overlay -o lowerdir=/srv/db/layer:/dev/shm x \
     /srv/union && cd /srv/union && exec sleep infinity",
    // The image of a loop device.
    "cd /srv/db; mkfs.ext4 -qF image 4M; \
     test -e /dev/loop-control || mknod /dev/loop-control c 10 237; \
     for n in $(seq 0 63); do test -e /dev/loop$n || mknod /dev/loop$n b 7 $n; done; \
     mount -m -o loop image /srv/image && cd /srv/image && exec sleep infinity",
];

/// Succeeds if none of the files that cman generates for steps is left.
const NO_FILES: &str =
    "! find /run/systemd/system /run/cman/steps | grep -e cman-service- -e steps/";

/// Starts a script in the background, and waits until it has replaced itself with `sleep`. Returns
/// a command that succeeds while that process lives.
pub(super) fn start_process(cluster: &ServiceCluster, node: usize, script: &str) -> Result<String> {
    let pid = cluster.machines.run(node, &format!("({script}) >/dev/null 2>&1 & echo $!"))?;
    let lives = format!("grep '(sleep) S' /proc/{}/stat", pid.trim());
    cluster.wait_until(node, &lives)?;
    Ok(lives)
}

/// The steps start and stop together (KP-30), each stop is verified (KP-31, KP-32), and a standby
/// removes what was started there by hand (KP-35).
#[test]
fn steps_have_one_holder_all_their_life() -> Result<()> {
    with_shared_disk(|cluster| {
        cluster.machines.run_on(&PAIR, "systemctl enable --no-reload database")?;

        // Two processes only seem to use the file system, and must survive the move. One is in the
        // directory that the mount covers. The other one has inherited the mount in its namespace.
        let covered_lives =
            start_process(cluster, 1, "mkdir /srv/db; cd /srv/db; exec sleep infinity")?;
        let printed = cluster.add("db", STEPS)?;
        expect_words(&printed, &["consists of mount /srv/db, database.service, agent daemon."])?;
        let inheritor_lives = start_process(cluster, 1, "exec unshare -m sleep infinity")?;
        let to_n2: &[&str] = &MOUNT_USERS;
        let back_without_users: &[&str] = &[];
        move_with_users(cluster, &[to_n2, back_without_users])?;
        cluster.run(1, &format!("{covered_lives} && {inheritor_lives}"))?;

        restart_and_start_by_hand(cluster)?;
        unmount_in_a_maintenance(cluster)?;
        restart_in_a_maintenance(cluster)?;
        reboot_the_holder(cluster)?;
        change_and_remove(cluster)
    })
}

/// Half of the moves have to end a process that uses the mount, and half do not (KP-32).
#[test]
#[ignore = "takes minutes"]
fn fifty_moves_never_leave_two_mounts() -> Result<()> {
    with_shared_disk(|cluster| {
        cluster.add("db", STEPS)?;
        // 25 moves with one process each, and then 25 without any.
        let users = MOUNT_USERS.chunks(1).cycle().take(25).chain([&[][..]; 25]);
        move_with_users(cluster, &Vec::from_iter(users))
    })
}

/// Moves the service back and forth, beginning on n1. Each entry of `moves` lists the processes
/// that use the mount before that move, and must be gone after it.
fn move_with_users(cluster: &ServiceCluster, moves: &[&[&str]]) -> Result<()> {
    let reloads = || cluster.machines.run_on(&PAIR, "journalctl -t systemd | grep -c Reloading");
    let before = reloads()?;

    for (users, holder) in moves.iter().zip(PAIR.into_iter().cycle()) {
        let users = users.iter().map(|user| start_process(cluster, holder, user));
        let users = users.collect::<Result<Vec<_>>>()?;
        cluster.move_to("db", other(holder))?;
        cluster.expect_only_on(other(holder), TRACES)?;
        for lives in &users {
            cluster.run(holder, &format!("! {lives}"))?;
        }
    }

    ensure!(reloads()? == before, "a move has reloaded systemd");
    Ok(())
}

/// Neither a restart on the holder nor a start on the standby moves the service. The holder has a
/// cluster-wide lock for it, whose token would change if the holder gave the lock up.
fn restart_and_start_by_hand(cluster: &ServiceCluster) -> Result<()> {
    let token = || cluster.machines.run(1, "grep TOKEN /run/cman/services/db");
    let before = token()?;

    for unit in ["database", "cman-service-db-1", "cman-service-db-3", "cman-service-db.target"] {
        cluster.run(1, &format!("systemctl restart {unit}"))?;
        cluster.run(2, &format!("systemctl start {unit}"))?;
        cluster.expect_only_on(1, TRACES)?;
    }

    // The standby removes a mount that was made by hand.
    cluster.run(2, "mount /shared-disk /srv/db")?;
    cluster.wait_until(2, "! mountpoint /srv/db")?;
    cluster.wait_for_standby("db")?;
    ensure!(token()? == before, "the service has given up its lock");
    // The test itself has made both nodes have the mount.
    cluster.forget_overlap("/srv/db");
    Ok(())
}

/// During a maintenance, cman leaves the service alone. The administrator stops the unit, which
/// also stops the agent after it, and starts only the unit again. The end of the maintenance starts
/// the agent, and leaves the mount and its user alone.
fn restart_in_a_maintenance(cluster: &ServiceCluster) -> Result<()> {
    let user_lives = start_process(cluster, 1, MOUNT_USERS[0])?;
    cluster.cman("--yes maintenance begin --service db")?;
    cluster.run(1, "systemctl stop database && systemctl daemon-reload")?;
    cluster.wait_until_listed("db", ".*database.service")?;
    ensure!(
        !cluster.has_trace(1, "database") && !cluster.has_trace(1, "export"),
        "a stopped step runs"
    );

    cluster.run(1, "systemctl start database")?;
    // The command may return before the process of the unit has its name.
    cluster.expect_only_on(1, &["database"])?;

    cluster.expect_undisturbed(1, "database", || {
        cluster.cman("--yes maintenance end")?;
        cluster.expect_only_on(1, TRACES)?;
        cluster.wait_for_standby("db")
    })?;
    // The process in the mount still lives.
    cluster.run(1, &user_lives)
}

/// The unit cannot start while the administrator has unmounted its disk.
fn unmount_in_a_maintenance(cluster: &ServiceCluster) -> Result<()> {
    cluster.cman("--yes maintenance begin --service db")?;
    cluster.run(1, "systemctl stop database && umount /srv/db && ! systemctl start database")?;
    cluster.wait_until_listed("db", ".*database.service")?;
    cluster.cman("--yes maintenance end")?;
    cluster.move_to("db", 1)?;
    cluster.expect_only_on(1, TRACES)
}

/// The holder leaves in order at a shutdown, although a process keeps the mount busy.
fn reboot_the_holder(cluster: &ServiceCluster) -> Result<()> {
    cluster.occupy(1, "/srv/db")?;
    cluster.machines.shut_down(1)?;
    expect_words(&cluster.cman("node list --json")?, &[r#""left_reason":"left""#])?;
    cluster.expect_only_on(2, TRACES)?;

    cluster.machines.boot(&[1])?;
    cluster.move_to("db", 1)?;
    cluster.expect_only_on(1, TRACES)
}

fn change_and_remove(cluster: &ServiceCluster) -> Result<()> {
    // A changed agent replaces the old one.
    let printed = cluster.cman(&format!("service set db {}", STEPS.replace("export", "share")))?;
    expect_words(&printed, &["consists of mount /srv/db, database.service, agent daemon."])?;
    cluster.move_to("db", 1)?;
    let traces = ["/srv/db", "database", "share"];
    cluster.expect_only_on(1, &traces)?;
    ensure!(!cluster.has_trace(1, "export"), "the former agent still runs");
    cluster.wait_for_standby("db")?;

    // The package cannot be removed while a policy keeps it from stopping cman. Without the policy,
    // the service moves to n2, and no generated file remains.
    let policy = "/usr/sbin/policy-rc.d";
    cluster.run(1, &format!("printf '#!/bin/sh\\nexit 101' >{policy} && chmod +x {policy}"))?;
    cluster
        .run(1, &format!("dpkg --remove cmand 2>&1 | grep 'db has not stopped' && rm {policy}"))?;
    cluster.run(1, &format!("dpkg --remove cmand && {NO_FILES}"))?;
    cluster.expect_only_on(2, &traces)?;

    expect_words(&cluster.cman("--yes service remove db")?, &["cman service unblock"])?;
    ensure!(
        !traces.iter().any(|trace| cluster.has_trace(2, trace)),
        "a step has outlived its service"
    );
    cluster.wait_until(2, NO_FILES)
}

/// systemd orders Debian's `postgresql.service` after the database that it wraps, and a socket
/// before all services. As steps, both must still stop before the mount at a shutdown, without an
/// ordering cycle (KP-30).
#[test]
#[ignore = "takes a minute"]
fn a_wrapper_and_a_socket_keep_their_places_at_a_shutdown() -> Result<()> {
    with_shared_disk(|cluster| {
        // `plain` and `unit` are shell functions that create a dummy service and a unit file.
        cluster.prepare(
            "plain door; unit door.socket [Socket] ListenStream=/var/lib/postgresql/door",
        )?;
        cluster
            .run(1, "mount /shared-disk /mnt && cp -a /var/lib/postgresql/. /mnt && umount /mnt")?;
        cluster.machines.run_on(
            &PAIR,
            "rm -r /var/lib/postgresql/* && mkdir -p /var/log/journal && journalctl --flush",
        )?;

        let steps = "--mount /shared-disk:/var/lib/postgresql --unit postgresql --unit door.socket";
        cluster.add("db", steps)?;
        let traces = &["postgres", "/var/lib/postgresql"];
        cluster.expect_only_on(1, traces)?;

        cluster.machines.shut_down(1)?;
        cluster.expect_only_on(2, traces)?;
        cluster.machines.boot(&[1])?;
        cluster.move_to("db", 1)?;

        // The shutdown has stopped the mount, which is step 1, and the socket is back on it.
        cluster
            .run(1, "journalctl | grep 'Stopped.*Step 1' && test -S /var/lib/postgresql/door")?;
        cluster
            .machines
            .run_on(&PAIR, "! journalctl | grep -e 'ordering cycle' -e 'db: terminating'")?;
        cluster.expect_only_on(1, traces)
    })
}

#[test]
#[ignore = "measures times, so it needs a quiet machine"]
fn three_empty_steps_cost_less_than_a_second() -> Result<()> {
    with_shared_disk(|cluster| {
        // `plain NAME` creates a unit whose process only sleeps. The agent `Dummy` does nothing.
        cluster.prepare("plain alone; plain listed")?;
        cluster.add("alone", "--unit alone")?;
        let agents = ["a", "b", "c"].map(|name| format!("--agent 'Dummy fake={name}'")).join(" ");
        cluster.add("listed", &format!("{agents} --unit listed"))?;

        let mut times = [("alone", Vec::new()), ("listed", Vec::new())];
        for node in [2, 1].repeat(5) {
            for (service, times) in &mut times {
                cluster.wait_for_standby(service)?;
                let began = Instant::now();
                cluster.cman(&format!("service move {service} n{node}"))?;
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

/// Real agents from the package `resource-agents` pass the check of their settings, and move
/// (KP-33, KP-36).
#[test]
#[ignore = "takes a minute"]
fn agents_of_the_distribution_move() -> Result<()> {
    with_shared_disk(|cluster| {
        cluster
            .machines
            .run_on(&PAIR, "ip address add 10.99.0.$(hostname | tr -d n)/24 dev eth0")?;
        let route =
            "'Route destination=10.98.0.0/24 device=eth0 source=10.99.0.54' --address 10.99.0.54";
        let pgsql = "'pgsql pgctl=/usr/lib/postgresql/17/bin/pg_ctl \
                     pgdata=/var/lib/postgresql/17/main socketdir=/var/run/postgresql \
                     config=/etc/postgresql/17/main/postgresql.conf'";
        let mysql = "'mysql binary=/usr/sbin/mariadbd config=/etc/mysql/my.cnf \
                     socket=/run/mysqld/mysqld.sock pid=/run/mysqld/mysqld.pid'";

        // The last column is a command that succeeds only where the service runs.
        for (service, agent, works) in [
            ("route", route, "ip route | grep 10.98"),
            ("web", "'nginx cman_validate=off'", "curl -f http://127.0.0.1"),
            ("pg", pgsql, "runuser -u postgres -- psql -c 'create table t ()'"),
            ("my", mysql, "mysql -e 'create database t'"),
        ] {
            cluster.add(service, &format!("--agent {agent}"))?;
            cluster.move_to(service, 2)?;
            cluster.run(2, works)?;
            cluster.run(1, &format!("! {works}"))?;
        }
        Ok(())
    })
}
