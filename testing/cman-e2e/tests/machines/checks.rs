//! The health checks of the package tell "busy" from "broken" for Debian's programs (KP-43).
//! `half_broken` runs those for PostgreSQL and Redis under a keeper.

use crate::{SOON, installed};
use anyhow::{Result, ensure};
use cman_e2e::machines::Machines;

const PASSES: u8 = 0;
const FAILS: u8 = 1;
const NODE_FAULT: u8 = 198;
const BUSY: u8 = 199;

/// Waits until a check, with its arguments and its variables, has this exit status.
fn expect(machines: &Machines, variables: &str, check: &str, status: u8) -> Result<()> {
    let script = format!("{variables} /usr/lib/cman/checks/{check} && status=0 || status=$?");
    machines.repeat(1, &format!("{script}; test $status = {status}"), SOON)
}

fn expect_disk_is_checked(machines: &Machines, check: &str, directory: &str) -> Result<()> {
    expect(machines, &format!("CMAN_MOUNTS='/run\n{directory}'"), check, PASSES)?;
    expect(machines, "CMAN_MOUNTS=/run", check, NODE_FAULT)
}

/// `log` prints the log of the program.
fn expect_silence(machines: &Machines, check: &str, log: &str) -> Result<()> {
    let lines = || machines.run(1, &format!("sleep 1; {log} | wc -l"));
    let before = lines()?;
    machines.run(1, &format!("for run in $(seq 10); do /usr/lib/cman/checks/{check}; done"))?;
    ensure!(lines()? == before, "{check} fills the log: {}", machines.run(1, log)?);
    Ok(())
}

fn test_mariadb(machines: &Machines) -> Result<()> {
    expect(machines, "", "mariadb", NODE_FAULT)?;
    machines.run(1, "systemctl start mariadb")?;
    expect_disk_is_checked(machines, "mariadb", "/var/lib/mysql")?;
    expect(machines, "", "mariadb --user nobody --password=wrong", BUSY)?;
    expect(machines, "", "mariadb --no-such-option", FAILS)?;
    expect_silence(machines, "mariadb", "journalctl -u mariadb")?;
    machines.run(
        1,
        "mariadb -e 'SET GLOBAL max_connections = 10'
        for client in $(seq 11); do systemd-run -p Restart=always mariadb -e 'DO SLEEP(600)'; done",
    )?;
    expect(machines, "", "mariadb", BUSY)?;
    machines.run(1, "systemctl stop mariadb").map(drop)
}

fn test_haproxy(machines: &Machines) -> Result<()> {
    let with_page = "haproxy http://localhost/up";
    expect(machines, "", "haproxy", NODE_FAULT)?;
    expect(machines, "", with_page, NODE_FAULT)?;
    let frontend = r"frontend web\n bind :80\n maxconn 2\n monitor-uri /up\n";
    machines.run(
        1,
        &format!("printf '{frontend}' >>/etc/haproxy/haproxy.cfg; systemctl start haproxy"),
    )?;
    expect(machines, "", with_page, PASSES)?;
    expect_silence(machines, with_page, "journalctl -u haproxy")?;
    expect(machines, "", "haproxy http://localhost:81/", FAILS)?;
    machines.run(
        1,
        "for client in 1 2; do systemd-run bash -c 'exec sleep 600 </dev/tcp/127.0.0.1/80'; done",
    )?;
    expect(machines, "", with_page, BUSY)?;
    expect(machines, "", "haproxy", PASSES)
}

fn test_redis(machines: &Machines) -> Result<()> {
    expect(machines, "", "redis", NODE_FAULT)?;
    machines.run(1, "systemctl start redis-server")?;
    expect_disk_is_checked(machines, "redis", "/var/lib/redis")?;
    expect_silence(machines, "redis", "cat /var/log/redis/*")?;
    machines.run(1, "test $(redis-cli dbsize) = 0; redis-cli config set maxmemory 1")?;
    expect(machines, "", "redis", BUSY)?;
    machines.run(1, "redis-cli config set maxmemory 0; redis-cli replicaof 127.0.0.1 1")?;
    expect(machines, "", "redis", NODE_FAULT)
}

fn test_postgresql(machines: &Machines) -> Result<()> {
    expect(machines, "", "postgresql", NODE_FAULT)?;
    machines.run(1, "set -- $(pg_lsclusters -h); pg_ctlcluster $1 $2 start")?;
    expect_disk_is_checked(machines, "postgresql", "/var/lib/postgresql")?;
    expect(machines, "", "postgresql --username nobody", FAILS)?;
    expect_silence(machines, "postgresql", "cat /var/log/postgresql/*")
}

#[test]
fn each_check_tells_a_busy_program_from_a_broken_one() -> Result<()> {
    let machines = installed(1)?;
    [test_postgresql, test_mariadb, test_redis, test_haproxy]
        .iter()
        .try_for_each(|test| test(&machines))
}
