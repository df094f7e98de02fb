//! Follows the manual's guide for a load balancer exactly as printed, including its section on
//! Redis.
//!
//! HAProxy and Redis run on all nodes, and the services `lb` and `cache` only move an address. A
//! *ready* command decides which nodes may have it: one whose proxy works, or the one with the
//! primary of Redis (KP-21). If no node is ready, `lb` keeps its address (KP-22), while `cache`
//! gives it up (KP-23).
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::handbook::{Reader, steps};
use anyhow::{Result, ensure};
use cman_e2e::{machines::Machines, timeout::TIMEOUT};

const NODES: [usize; 3] = [1, 2, 3];

/// n2 is the primary, and the others are replicas.
const REDIS: &str = r"cd /etc/redis
printf 'bind *\nprotected-mode no\nrepl-diskless-sync-delay 0\n' >>redis.conf
test $(hostname) = n2 || echo replicaof 10.77.0.2 6379 >>redis.conf
systemctl start redis-server";

/// Takes all connections for a few runs of the `--ready` command.
const FILL_REDIS: &str = r"redis-cli config set maxclients 20
bash -c 'for client in $(seq 25); do exec {fd}</dev/tcp/127.0.0.1/6379; done; sleep 8'";

/// Waits until this node has the address of `cache`, and a client can write through it.
fn wait_for_primary(machines: &Machines, node: usize) -> Result<()> {
    machines.repeat(node, "ip address | grep 10.77.0.61/", TIMEOUT)?;
    machines.repeat(1, "timeout 2 redis-cli -h 10.77.0.61 set a b | grep OK", TIMEOUT)
}

#[test]
fn addresses_follow_a_working_proxy_and_the_primary() -> Result<()> {
    let mut reader = Reader::with_bare_machines(NODES.len())?;
    reader.machines.run_on(&NODES, REDIS)?;

    // The section on Redis needs all machines, so the power cut comes last.
    let (power_cut, others): (Vec<_>, Vec<_>) = steps("haproxy")?
        .into_iter()
        .partition(|step| step.section.title.ends_with("Test a failure of the machine"));
    ensure!(!power_cut.is_empty(), "the guide tests no failure of a machine");
    for step in &others {
        reader.follow(step)?;
    }
    let machines = &reader.machines;
    wait_for_primary(machines, 2)?;
    machines.repeat(1, "cman check", TIMEOUT)?;

    // A rush of clients locks the commands out, and must not take the address away.
    machines.run(2, FILL_REDIS)?;
    machines.run(2, "! journalctl -t cman-services | grep 'cache: stops'")?;
    wait_for_primary(machines, 2)?;

    // The address follows a planned failover of Redis.
    for (old, new) in [(2, 3), (3, 2)] {
        machines.repeat(
            old,
            &format!("redis-cli failover to 10.77.0.{new} 6379 | grep OK"),
            TIMEOUT,
        )?;
        wait_for_primary(machines, new)?;
    }

    // n2 loses its power while it has both `lb` and the primary of Redis.
    reader.unplug(2, "lb")?;
    for step in &power_cut {
        reader.follow(step)?;
    }
    reader.wait_for_mail("and moved from n2 to n1")?;

    // Only replicas are left, so `cache` stays down until one is promoted. It must not start even
    // briefly when cman's service manager restarts.
    let machines = &reader.machines;
    machines.run(1, "systemctl restart cman-services")?;
    let is_down = "cman service list | grep 'cache  *down.*n1: not ready.*n3: not ready'";
    machines.repeat(3, is_down, TIMEOUT)?;
    machines.run(3, "redis-cli replicaof no one")?;
    wait_for_primary(machines, 3)?;

    // n1, a replica throughout, has started `lb` but never `cache`. The text of the ready command,
    // which could contain a password, is not logged.
    let log = machines.run(1, "journalctl -t cman-services -t cmand")?;
    ensure!(log.contains("lb: starts") && !log.contains("cache: starts"), "on a replica: {log}");
    ensure!(!log.contains("redis-cli"), "the log has the command: {log}");
    Ok(())
}
