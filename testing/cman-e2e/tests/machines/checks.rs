//! The health checks of the package tell "busy" from "broken" for Debian's programs (KP-43).
//! `half_broken` runs those for PostgreSQL and Redis under a keeper.

use crate::installed;
use anyhow::{Result, ensure};
use cman_e2e::{lab::Lab, machines::Machines, timeout::TIMEOUT};

const CHECKS: &str = "/usr/lib/cman/checks";

const PASSES: u8 = 0;
const FAILS: u8 = 1;
const NODE_FAULT: u8 = 198;
const BUSY: u8 = 199;

/// Waits until a check, with its arguments and its variables, has this exit status.
fn expect(machines: &Machines, variables: &str, check: &str, status: u8) -> Result<()> {
    let script = format!("{variables} {CHECKS}/{check} && status=0 || status=$?");
    machines.repeat(1, &format!("{script}; test $status = {status}"), TIMEOUT)
}

fn expect_disk_is_checked(machines: &Machines, check: &str, directory: &str) -> Result<()> {
    expect(machines, &format!("CMAN_MOUNTS='/run\n{directory}'"), check, PASSES)?;
    expect(machines, "CMAN_MOUNTS=/run", check, NODE_FAULT)
}

/// `log` prints the log of the program.
fn expect_silence(machines: &Machines, check: &str, log: &str) -> Result<()> {
    let lines = || machines.run(1, &format!("sleep 1; {log} | wc -l"));
    let before = lines()?;
    machines.run(1, &format!("for run in $(seq 10); do {CHECKS}/{check}; done"))?;
    ensure!(lines()? == before, "{check} fills the log: {}", machines.run(1, log)?);
    Ok(())
}

/// A hang must make a check time out, however often it runs.
fn expect_hang(machines: &Machines, check: &str) -> Result<()> {
    let times_out = format!("timeout 2 {CHECKS}/{check} || status=$?");
    let script = format!("for run in 1 2; do status=0; {times_out}; test $status = 124; done");
    machines.repeat(1, &script, TIMEOUT)
}

/// The program that `unit` runs answers the check. It counts as foreign if the service has another
/// process of the same name, and not if the service only follows a program that runs on all nodes.
fn expect_instance_is_checked(machines: &Machines, check: &str, unit: &str) -> Result<()> {
    machines.run(
        1,
        &format!(
            "name=$(cat /proc/$(systemctl show --property MainPID --value {unit})/comm)
            cp /bin/sleep /root/$name; systemd-run --unit other /root/$name 600"
        ),
    )?;
    expect(machines, "CMAN_UNITS=other.service", check, BUSY)?;
    expect(machines, &format!("CMAN_UNITS='other.service\n{unit}.service'"), check, PASSES)?;
    expect(machines, "CMAN_UNITS=cron.service", check, PASSES)?;
    machines.run(1, "systemctl stop other").map(drop)
}

/// A refused login raises only an alarm, unless the port or the data directory shows a fault.
fn expect_login_proves_nothing(machines: &Machines, check: &str, unit: &str) -> Result<()> {
    expect(machines, "", check, BUSY)?;
    expect(machines, "CMAN_PORT_CHECK=failed", check, FAILS)?;
    expect(machines, "CMAN_PORT_CHECK=timed-out", check, FAILS)?;
    expect(machines, &format!("CMAN_UNITS={unit}.service CMAN_MOUNTS=/var/lib"), check, BUSY)?;
    expect(machines, &format!("CMAN_UNITS={unit}.service CMAN_MOUNTS=/run"), check, NODE_FAULT)
}

/// Keeps this many clients running until `systemctl stop 'client*'`.
fn start_clients(machines: &Machines, count: usize, client: &str) -> Result<()> {
    let start =
        "systemd-run --collect --unit client$number -p Restart=always -p StartLimitIntervalSec=0";
    machines.run(1, &format!("for number in $(seq {count}); do {start} {client}; done")).map(drop)
}

/// From now on, each flush of these processes hangs, until `systemctl stop flushes`.
fn hold_up_flushes(machines: &Machines, process: &str) -> Result<()> {
    let script = format!(
        "systemd-run --collect --unit flushes -p KillSignal=KILL \
            strace -f -p \"$(pidof {process})\" -o /dev/null \
            -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=600s"
    );
    machines.run(1, &script)?;
    let is_traced = format!("grep 'TracerPid:.[1-9]' /proc/$(pgrep --oldest -x {process})/status");
    machines.repeat(1, &is_traced, TIMEOUT)
}

/// Holds one thread of a full server up in its next system call, and expects the check to time out.
fn expect_stopped_thread_is_no_rush(machines: &Machines, check: &str, thread: &str) -> Result<()> {
    let hold_up = format!("strace -p {thread} -o /dev/null -e inject=all:delay_enter=600s");
    machines.run(1, &format!("systemd-run --collect --unit stall -p KillSignal=KILL {hold_up}"))?;
    expect_hang(machines, check)?;
    machines.run(1, "systemctl stop stall").map(drop)
}

const INSERT_IN_MARIADB: &str = "mariadb --user app -e 'INSERT INTO shop.orders VALUES (1)'";

const START_MARIADB: &str = r"
    printf '[mariadbd]\nlc_messages=de_DE\nmax_connections=10\nlog_bin\n' \
        >/etc/mysql/conf.d/test.cnf
    systemctl start mariadb
    mariadb -e 'CREATE DATABASE shop; CREATE TABLE shop.orders (id INT);
        CREATE USER app@localhost; GRANT ALL ON shop.* TO app@localhost'";

#[test]
fn the_check_for_mariadb_tells_a_busy_server_from_a_broken_one() -> Result<()> {
    let machines = &installed(1)?;
    expect(machines, "", "mariadb", NODE_FAULT)?;
    machines.run(1, START_MARIADB)?;
    expect_disk_is_checked(machines, "mariadb", "/var/lib/mysql")?;
    expect_instance_is_checked(machines, "mariadb", "mariadb")?;
    expect_login_proves_nothing(machines, "mariadb --user nobody --password=wrong", "mariadb")?;
    expect(machines, "", "mariadb --user app", PASSES)?;
    expect(machines, "", "mariadb --no-such-option", FAILS)?;
    expect_silence(machines, "mariadb", "journalctl -u mariadb")?;

    // cman has no HOME, so this file must have no effect by hand either.
    machines.run(1, r"printf '[client]\nsocket=/nowhere\n' >.my.cnf")?;
    expect(machines, "", "mariadb", PASSES)?;
    machines.run(1, "rm .my.cnf")?;

    // The client holds the lock of a backup while it runs the check.
    for lock in ["FLUSH TABLES WITH READ LOCK", "BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT"] {
        let input = format!("{lock};\nsystem timeout 30 {CHECKS}/mariadb && touch passed");
        machines.run(1, &format!("echo '{input}' | mariadb; rm passed"))?;
    }

    let semi_sync =
        "SET GLOBAL rpl_semi_sync_master_timeout = 600000, rpl_semi_sync_master_enabled";
    machines.run(1, &format!("mariadb -e '{semi_sync} = ON'"))?;
    start_clients(machines, 1, INSERT_IN_MARIADB)?;
    expect(machines, "", "mariadb", BUSY)?;
    machines.run(1, &format!("systemctl stop 'client*'; mariadb -e '{semi_sync} = OFF'"))?;
    expect(machines, "", "mariadb", PASSES)?;

    // The ordinary clients leave only the connection that is reserved for root.
    start_clients(machines, 10, "mariadb --user app -e 'DO SLEEP(600)'")?;
    machines.repeat(1, "mariadb --user app -e 'DO 1' 2>&1 | grep 1040", TIMEOUT)?;
    expect(machines, "", "mariadb", BUSY)?;
    expect(machines, "", "mariadb --user app", BUSY)?;

    // One thread hangs, but the check does not need it. The server may be full because of that.
    let last_thread = "$(ls /proc/$(pidof mariadbd)/task | sort -n | tail -n 1)";
    expect_stopped_thread_is_no_rush(machines, "mariadb", last_thread)?;
    machines.run(1, "systemctl stop 'client*'; mariadb -e 'KILL USER app'")?;

    hold_up_flushes(machines, "mariadbd")?;
    start_clients(machines, 10, INSERT_IN_MARIADB)?;
    expect_hang(machines, "mariadb")?;
    expect_hang(machines, "mariadb --user app")?;
    machines.run(1, "systemctl stop 'client*' flushes")?;
    expect(machines, "", "mariadb", PASSES)
}

const FRONTENDS: &str = "cat >>/etc/haproxy/haproxy.cfg <<END
frontend few
    bind :80
    maxconn 2
    monitor-uri /up
frontend slow
    bind :82
    rate-limit sessions 1
    monitor-uri /up
END";

#[test]
fn the_check_for_haproxy_tells_a_busy_proxy_from_a_broken_one() -> Result<()> {
    let machines = &installed(1)?;
    let with_page = "haproxy http://localhost/up";
    expect(machines, "", "haproxy", NODE_FAULT)?;
    expect(machines, "", with_page, NODE_FAULT)?;
    machines.run(1, &format!("{FRONTENDS}\nsystemctl start haproxy"))?;
    expect(machines, "", with_page, PASSES)?;
    expect_instance_is_checked(machines, with_page, "haproxy")?;
    expect_silence(machines, with_page, "journalctl -u haproxy")?;
    expect_silence(machines, "haproxy", "journalctl -u haproxy")?;
    expect(machines, "", "haproxy http://localhost:81/", FAILS)?;
    expect(machines, "", "haproxy http://no-name-server.invalid/up", BUSY)?;

    machines.run(1, "echo 'connect-to = ::127.0.0.1:81' >.curlrc")?;
    expect(machines, "http_proxy=http://127.0.0.1:81", with_page, PASSES)?;

    // A firewall makes the request time out as well. The queue of another program is no excuse.
    let never_accepts = r#"perl -MIO::Socket -e '
        $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:9999", Listen => 5);
        $client = IO::Socket::INET->new("127.0.0.1:9999"); sleep'"#;
    machines.run(1, &format!("setsid --fork {never_accepts} >/dev/null 2>&1"))?;
    machines.repeat(1, "ss --listening --tcp --numeric | grep 'LISTEN  *1 .*:9999'", TIMEOUT)?;
    let drop_requests = "add table ip test; \
        add chain ip test input { type filter hook input priority 0; }; \
        add rule ip test input tcp dport 80 drop";
    machines.run(1, &format!("nft '{drop_requests}'"))?;
    expect(machines, "", with_page, FAILS)?;
    machines.run(1, "nft delete table ip test")?;

    start_clients(machines, 2, "bash -c 'exec sleep 600 </dev/tcp/127.0.0.1/80'")?;
    expect(machines, "", with_page, BUSY)?;
    machines.run(1, "bash -c 'for client in $(seq 100); do true </dev/tcp/127.0.0.1/82; done'")?;
    expect(machines, "", "haproxy http://localhost:82/up", BUSY)?;
    expect(machines, "", "haproxy", PASSES)?;

    machines.run(1, "systemctl kill --signal STOP haproxy")?;
    expect_hang(machines, "haproxy")
}

#[test]
fn the_check_for_redis_tells_a_busy_server_from_a_broken_one() -> Result<()> {
    let machines = &installed(1)?;
    expect(machines, "", "redis", NODE_FAULT)?;
    machines.run(1, "echo 'bind *' >>/etc/redis/redis.conf; systemctl start redis-server")?;
    expect_disk_is_checked(machines, "redis", "/var/lib/redis")?;
    expect_instance_is_checked(machines, "redis", "redis-server")?;
    expect_silence(machines, "redis", "cat /var/log/redis/*")?;
    machines.run(1, "test $(redis-cli dbsize) = 0")?;

    let with_address = format!("CMAN_PORT_CHECK=passed CMAN_ADDRESS={}", Lab::address(1));
    expect(machines, &with_address, "redis", NODE_FAULT)?;
    machines.run(1, "redis-cli config set protected-mode no")?;
    expect(machines, &with_address, "redis", PASSES)?;

    machines.run(1, "redis-cli config set requirepass hush")?;
    expect_login_proves_nothing(machines, "redis", "redis-server")?;
    expect(machines, "REDISCLI_AUTH=hush", "redis", PASSES)?;
    machines.run(1, "redis-cli -a hush config set requirepass ''")?;

    machines.run(1, "systemctl kill --signal STOP redis-server")?;
    expect_hang(machines, "redis")?;
    machines
        .run(1, "test $(pgrep -cx redis-cli) = 1; systemctl kill --signal CONT redis-server")?;

    machines.run(1, "redis-cli client pause 600000 write")?;
    expect(machines, "timeout 5", "redis", BUSY)?;
    machines.run(1, "redis-cli client unpause")?;

    machines.run(1, "redis-cli config set maxmemory 1")?;
    expect(machines, "", "redis", BUSY)?;
    machines.run(1, "redis-cli config set maxmemory 0; redis-cli replicaof 127.0.0.1 1")?;
    expect(machines, "", "redis", NODE_FAULT)
}

const START_POSTGRESQL: &str = "
    pg_conftool 17 main set lc_messages de_DE.UTF-8
    pg_conftool 17 main set max_connections 8
    sed -i '1i local all app trust' /etc/postgresql/17/main/pg_hba.conf
    systemctl start postgresql@17-main
    setpriv --reuid postgres psql -Xqc 'CREATE USER app' -c 'CREATE DATABASE app OWNER app'
    psql -U app -c 'CREATE TABLE orders (id int)'";

#[test]
fn the_check_for_postgresql_tells_a_busy_server_from_a_broken_one() -> Result<()> {
    let machines = &installed(1)?;
    let unit = "postgresql@17-main";
    expect(machines, "", "postgresql", NODE_FAULT)?;
    machines.run(1, START_POSTGRESQL)?;
    expect_disk_is_checked(machines, "postgresql", "/var/lib/postgresql")?;
    expect_instance_is_checked(machines, "postgresql", unit)?;
    expect_login_proves_nothing(machines, "postgresql --username nobody", unit)?;
    expect_login_proves_nothing(machines, "postgresql --username app --dbname app", unit)?;
    expect(machines, "", "postgresql --port 5433", NODE_FAULT)?;
    expect(machines, "CMAN_PORT_CHECK=passed", "postgresql --port 5433", BUSY)?;
    expect_silence(machines, "postgresql", "cat /var/log/postgresql/*")?;

    let reload = format!("systemctl reload {unit}");
    machines
        .run(1, &format!("pg_conftool 17 main set synchronous_standby_names absent; {reload}"))?;
    expect(machines, "", "postgresql", BUSY)?;
    machines.run(1, &format!("pg_conftool 17 main remove synchronous_standby_names; {reload}"))?;
    expect(machines, "", "postgresql", PASSES)?;

    // Three of the eight connections are reserved for the superuser.
    start_clients(machines, 5, "bash -c 'exec psql -U app < <(sleep 600)'")?;
    machines.repeat(1, "psql -U app -c SELECT 2>&1 | grep reserviert", TIMEOUT)?;
    expect(machines, "", "postgresql", BUSY)?;
    let session = "$(pgrep --newest --full '^postgres.* app app')";
    expect_stopped_thread_is_no_rush(machines, "postgresql", session)?;
    machines.run(1, "systemctl stop 'client*'")?;

    // The lock affects only the database of the check, and not those of the clients.
    let hold_lock = "'BEGIN; LOCK pg_proc' -c 'SELECT pg_sleep(600)'";
    start_clients(machines, 1, &format!("setpriv --reuid postgres psql -Xc {hold_lock}"))?;
    expect(machines, "timeout 5", "postgresql", BUSY)?;
    machines.run(1, &format!("systemctl stop 'client*'; systemctl restart {unit}"))?;

    hold_up_flushes(machines, "postgres")?;
    start_clients(machines, 3, "psql -U app -c 'INSERT INTO orders VALUES (1)'")?;
    expect_hang(machines, "postgresql")?;
    let sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'cman-check'";
    let count = machines.run(1, &format!("psql -U app -Atc \"{sessions}\""))?;
    ensure!(count.trim() == "1", "the check has left {count} sessions");
    // Without a session, the check sees that the sessions of others make no progress.
    expect_hang(machines, "postgresql --username nobody")?;
    machines.run(1, "systemctl stop 'client*' flushes")?;
    expect(machines, "", "postgresql", PASSES)
}
