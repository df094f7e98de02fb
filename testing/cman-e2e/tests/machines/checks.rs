//! Tests the health checks that the package ships for MariaDB, HAProxy, Redis and PostgreSQL.
//!
//! A failover cuts all sessions, so a check must tell a server that is only busy from one that is
//! broken (KP-43). It does that through its exit status, or by hanging until cman's timeout. These
//! tests run the checks by hand against Debian's programs. `half_broken` runs two of them in a
//! cluster.
//!
//! cman describes the service to a check in environment variables: `CMAN_UNITS` lists its units,
//! `CMAN_MOUNTS` its mounted directories, and `CMAN_PORT_CHECK` has the result of cman's own test
//! of its port.

use crate::installed;
use anyhow::{Result, ensure};
use cman_e2e::{lab::Lab, machines::Machines, timeout::TIMEOUT};

const CHECKS: &str = "/usr/lib/cman/checks";

const PASSES: u8 = 0;
/// The check has failed for an unknown reason, which leads to a failover.
const FAILS: u8 = 1;
/// This node is at fault, which leads to a failover.
const NODE_FAULT: u8 = 198;
/// The program is busy or needs an administrator, so cman only raises an alarm.
const BUSY: u8 = 199;
/// Another instance of the program has answered, so the service has to stay on its node.
const WRONG_INSTANCE: u8 = 197;

/// Waits until a check has this exit status. `check` includes its arguments, and `prefix` goes
/// before it on the command line, usually to set variables.
fn expect(machines: &Machines, prefix: &str, check: &str, status: u8) -> Result<()> {
    let script = format!("{prefix} {CHECKS}/{check} && status=0 || status=$?");
    machines.repeat(1, &format!("{script}; test $status = {status}"), TIMEOUT)
}

/// The check blames the node if the program's data `directory` is not on a mount of the service.
/// `/run` stands for any mount that does not contain the data.
fn expect_disk_is_checked(machines: &Machines, check: &str, directory: &str) -> Result<()> {
    expect(machines, &format!("CMAN_MOUNTS='/run\n{directory}'"), check, PASSES)?;
    expect(machines, "CMAN_MOUNTS=/run", check, NODE_FAULT)
}

/// Repeated checks must not add lines to the program's log, which the command `log` prints.
fn expect_silence(machines: &Machines, check: &str, log: &str) -> Result<()> {
    let lines = || machines.run(1, &format!("sleep 1; {log} | wc -l"));
    let before = lines()?;
    machines.run(1, &format!("for run in $(seq 10); do {CHECKS}/{check}; done"))?;
    ensure!(lines()? == before, "{check} fills the log: {}", machines.run(1, log)?);
    Ok(())
}

/// Expects the check to time out, twice in a row. 124 is the status with which `timeout` reports
/// that.
fn expect_hang(machines: &Machines, check: &str) -> Result<()> {
    let times_out = format!("timeout 2 {CHECKS}/{check} || status=$?");
    let script = format!("for run in 1 2; do status=0; {times_out}; test $status = 124; done");
    machines.repeat(1, &script, TIMEOUT)
}

/// The check must notice when it reaches the wrong instance of the program. The instance that
/// answers runs in `unit`, and a dummy process of the same name runs in `other.service`.
fn expect_instance_is_checked(machines: &Machines, check: &str, unit: &str) -> Result<()> {
    machines.run(
        1,
        &format!(
            "name=$(cat /proc/$(systemctl show --property MainPID --value {unit})/comm)
            cp /bin/sleep /root/$name; systemd-run --unit other /root/$name 600"
        ),
    )?;

    // The service has its own process of that name, but another one has answered.
    expect(machines, "CMAN_UNITS=other.service", check, WRONG_INSTANCE)?;
    // The instance that answers belongs to the service.
    expect(machines, &format!("CMAN_UNITS='other.service\n{unit}.service'"), check, PASSES)?;
    // The service has no such process, so it only accompanies a program that runs on all nodes.
    expect(machines, "CMAN_UNITS=cron.service", check, PASSES)?;
    machines.run(1, "systemctl stop other").map(drop)
}

/// `check` has arguments with which its login is refused. That raises only an alarm, unless cman's
/// test of the port has failed too, or the data, which is under `/var/lib`, is not on a mount of
/// the service.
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

/// A server that has no free connection is normally only busy. If one of its threads is stuck, it
/// may be full because of that, so the check must time out. This holds the thread up in its next
/// system call.
fn expect_hang_with_stuck_thread(machines: &Machines, check: &str, thread: &str) -> Result<()> {
    let hold_up = format!("strace -p {thread} -o /dev/null -e inject=all:delay_enter=600s");
    machines.run(1, &format!("systemd-run --collect --unit stall -p KillSignal=KILL {hold_up}"))?;
    expect_hang(machines, check)?;
    machines.run(1, "systemctl stop stall").map(drop)
}

const INSERT_IN_MARIADB: &str = "mariadb --user app -e 'INSERT INTO shop.orders VALUES (1)'";

/// The server speaks German, because the check must not depend on the language of its errors.
const START_MARIADB: &str = r"
    printf '[mariadbd]\nlc_messages=de_DE\nmax_connections=10\nlog_bin\n' \
        >/etc/mysql/conf.d/test.cnf
    systemctl start mariadb
    mariadb -e 'CREATE DATABASE shop; CREATE TABLE shop.orders (id INT);
        CREATE USER app@localhost; GRANT ALL ON shop.* TO app@localhost'";

#[test]
fn the_check_for_mariadb_tells_a_busy_server_from_a_broken_one() -> Result<()> {
    let machines = &installed(1)?;
    // The program has not been started yet.
    expect(machines, "", "mariadb", NODE_FAULT)?;
    expect(machines, "", "mariadb --host 127.0.0.1", NODE_FAULT)?;
    machines.run(1, START_MARIADB)?;
    expect_disk_is_checked(machines, "mariadb", "/var/lib/mysql")?;
    expect_instance_is_checked(machines, "mariadb", "mariadb")?;
    expect_login_proves_nothing(machines, "mariadb --user nobody --password=wrong", "mariadb")?;
    expect(machines, "", "mariadb --user app", PASSES)?;
    expect(machines, "", "mariadb --no-such-option", FAILS)?;
    expect_silence(machines, "mariadb", "journalctl -u mariadb")?;

    // cman runs checks without HOME. A run by hand must give the same result, so it has to ignore
    // the settings in that directory.
    machines.run(1, r"printf '[client]\nsocket=/nowhere\n' >.my.cnf")?;
    expect(machines, "", "mariadb", PASSES)?;
    machines.run(1, "rm .my.cnf")?;

    // The check passes during a backup. The client takes the backup's lock, and runs the check
    // while it holds that lock. `rm` fails unless the check has passed.
    for lock in ["FLUSH TABLES WITH READ LOCK", "BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT"] {
        let input = format!("{lock};\nsystem timeout 30 {CHECKS}/mariadb && touch passed");
        machines.run(1, &format!("echo '{input}' | mariadb; rm passed"))?;
    }

    // Commits wait for a replica that does not exist.
    let semi_sync =
        "SET GLOBAL rpl_semi_sync_master_timeout = 600000, rpl_semi_sync_master_enabled";
    machines.run(1, &format!("mariadb -e '{semi_sync} = ON'"))?;
    start_clients(machines, 1, INSERT_IN_MARIADB)?;
    expect(machines, "", "mariadb", BUSY)?;
    machines.run(1, &format!("systemctl stop 'client*'; mariadb -e '{semi_sync} = OFF'"))?;
    expect(machines, "", "mariadb", PASSES)?;

    // Ten ordinary clients leave only the connection that is reserved for root. Error 1040 means
    // "too many connections".
    start_clients(machines, 10, "mariadb --user app -e 'DO SLEEP(600)'")?;
    machines.repeat(1, "mariadb --user app -e 'DO 1' 2>&1 | grep 1040", TIMEOUT)?;
    expect(machines, "", "mariadb", BUSY)?;
    expect(machines, "", "mariadb --user app", BUSY)?;

    // Now one of the clients' threads hangs.
    let last_thread = "$(ls /proc/$(pidof mariadbd)/task | sort -n | tail -n 1)";
    expect_hang_with_stuck_thread(machines, "mariadb", last_thread)?;
    machines.run(1, "systemctl stop 'client*'; mariadb -e 'KILL USER app'")?;

    // The disk hangs, and the clients use up all connections.
    hold_up_flushes(machines, "mariadbd")?;
    start_clients(machines, 10, INSERT_IN_MARIADB)?;
    expect_hang(machines, "mariadb")?;
    expect_hang(machines, "mariadb --user app")?;
    machines.run(1, "systemctl stop 'client*' flushes")?;
    expect(machines, "", "mariadb", PASSES)
}

/// Two frontends that are easy to overload: one allows two connections, and one a session per
/// second.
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
    // The program has not been started yet.
    expect(machines, "", "haproxy", NODE_FAULT)?;
    expect(machines, "", with_page, NODE_FAULT)?;
    machines.run(1, &format!("{FRONTENDS}\nsystemctl start haproxy"))?;
    expect(machines, "", with_page, PASSES)?;
    expect_instance_is_checked(machines, with_page, "haproxy")?;
    expect_silence(machines, with_page, "journalctl -u haproxy")?;
    expect_silence(machines, "haproxy", "journalctl -u haproxy")?;
    // Nothing listens on port 81. A name that does not resolve is not the fault of HAProxy.
    expect(machines, "", "haproxy http://localhost:81/", FAILS)?;
    expect(machines, "", "haproxy http://no-name-server.invalid/up", BUSY)?;

    // The check ignores the user's settings for curl, which would send it to the closed port 81.
    machines.run(1, "echo 'connect-to = ::127.0.0.1:81' >.curlrc")?;
    expect(machines, "http_proxy=http://127.0.0.1:81", with_page, PASSES)?;

    // A request also times out if a firewall drops it, and that is a failure. Connections that wait
    // for some other program must not make HAProxy look busy.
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

    // The frontends are overloaded. That shows only if the check is given a URL to request.
    start_clients(machines, 2, "bash -c 'exec sleep 600 </dev/tcp/127.0.0.1/80'")?;
    expect(machines, "", with_page, BUSY)?;
    machines.run(1, "bash -c 'for client in $(seq 100); do true </dev/tcp/127.0.0.1/82; done'")?;
    expect(machines, "", "haproxy http://localhost:82/up", BUSY)?;
    expect(machines, "", "haproxy", PASSES)?;

    machines.run(1, "systemctl kill --signal STOP haproxy")?;
    expect_hang(machines, "haproxy")?;

    // A second HAProxy takes the socket over, and ends. The first one is still serving.
    machines.run(1, "systemctl kill --signal CONT haproxy")?;
    machines.run(1, "timeout 1 haproxy -db -f /etc/haproxy/haproxy.cfg || true")?;
    expect(machines, "", "haproxy", BUSY)
}

#[test]
fn the_check_for_redis_tells_a_busy_server_from_a_broken_one() -> Result<()> {
    let machines = &installed(1)?;
    // The program has not been started yet.
    expect(machines, "", "redis", NODE_FAULT)?;
    machines.run(1, "echo 'bind *' >>/etc/redis/redis.conf; systemctl start redis-server")?;
    expect_disk_is_checked(machines, "redis", "/var/lib/redis")?;
    expect_instance_is_checked(machines, "redis", "redis-server")?;
    expect_silence(machines, "redis", "cat /var/log/redis/*")?;
    // The checks have left no key behind.
    machines.run(1, "test $(redis-cli dbsize) = 0")?;

    // In protected mode, Redis rejects the clients that connect to the address of the service.
    let with_address = format!("CMAN_PORT_CHECK=passed CMAN_ADDRESS={}", Lab::address(1));
    expect(machines, &with_address, "redis", NODE_FAULT)?;
    machines.run(1, "redis-cli config set protected-mode no")?;
    expect(machines, &with_address, "redis", PASSES)?;

    machines.run(1, "redis-cli config set requirepass hush")?;
    expect_login_proves_nothing(machines, "redis", "redis-server")?;
    expect(machines, "REDISCLI_AUTH=hush", "redis", PASSES)?;
    machines.run(1, "redis-cli -a hush config set requirepass ''")?;

    // Repeated checks of a frozen server leave only one client behind.
    machines.run(1, "systemctl kill --signal STOP redis-server")?;
    expect_hang(machines, "redis")?;
    machines
        .run(1, "test $(pgrep -cx redis-cli) = 1; systemctl kill --signal CONT redis-server")?;

    // While writes are paused, the check must answer "busy" instead of hanging.
    machines.run(1, "redis-cli client pause 600000 write")?;
    expect(machines, "timeout 5", "redis", BUSY)?;
    machines.run(1, "redis-cli client unpause")?;

    // A server that is out of memory is busy, and a replica is a fault of this node.
    machines.run(1, "redis-cli config set maxmemory 1")?;
    expect(machines, "", "redis", BUSY)?;
    machines.run(1, "redis-cli config set maxmemory 0; redis-cli replicaof 127.0.0.1 1")?;
    expect(machines, "", "redis", NODE_FAULT)
}

/// Imitates a session in which PL/Python has started a thread, which now waits for work.
const START_IDLE_THREAD: &str = r"cp /usr/bin/perl /usr/local/bin/postgres
    echo 'my $work :shared; async { lock $work; cond_wait $work }; sleep' >/run/idle.pl
    systemd-run --unit client-thread /usr/local/bin/postgres -Mthreads -Mthreads::shared \
        /run/idle.pl
    sleep 1; systemctl is-active client-thread";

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
    // The program has not been started yet.
    expect(machines, "", "postgresql", NODE_FAULT)?;
    machines.run(1, START_POSTGRESQL)?;
    expect_disk_is_checked(machines, "postgresql", "/var/lib/postgresql")?;
    expect_instance_is_checked(machines, "postgresql", unit)?;
    expect_login_proves_nothing(machines, "postgresql --username nobody", unit)?;
    expect_login_proves_nothing(machines, "postgresql --username app --dbname app", unit)?;
    // No server has this port. If the port of the service works, the check is only misconfigured.
    expect(machines, "", "postgresql --port 5433", NODE_FAULT)?;
    expect(machines, "CMAN_PORT_CHECK=passed", "postgresql --port 5433", BUSY)?;
    expect_silence(machines, "postgresql", "cat /var/log/postgresql/*")?;

    // Commits wait for a standby that does not exist.
    let reload = format!("systemctl reload {unit}");
    machines
        .run(1, &format!("pg_conftool 17 main set synchronous_standby_names absent; {reload}"))?;
    expect(machines, "", "postgresql", BUSY)?;
    machines.run(1, &format!("pg_conftool 17 main remove synchronous_standby_names; {reload}"))?;
    expect(machines, "", "postgresql", PASSES)?;

    // Five clients take all connections but the three that are reserved for the superuser. The
    // server's messages are in German, hence "reserviert".
    start_clients(machines, 5, "bash -c 'exec psql -U app < <(sleep 600)'")?;
    machines.repeat(1, "psql -U app -c SELECT 2>&1 | grep reserviert", TIMEOUT)?;
    expect(machines, "", "postgresql", BUSY)?;
    machines.run(1, START_IDLE_THREAD)?;
    expect(machines, "timeout 5", "postgresql", BUSY)?;
    let session = "$(pgrep --newest --full '^postgres.* app app')";
    expect_hang_with_stuck_thread(machines, "postgresql", session)?;
    machines.run(1, "systemctl stop 'client*'")?;

    // This lock blocks only the database that the check uses, and not those of the clients.
    let hold_lock = "'BEGIN; LOCK pg_proc' -c 'SELECT pg_sleep(600)'";
    start_clients(machines, 1, &format!("setpriv --reuid postgres psql -Xc {hold_lock}"))?;
    expect(machines, "timeout 5", "postgresql", BUSY)?;
    machines.run(1, &format!("systemctl stop 'client*'; systemctl restart {unit}"))?;

    // The disk hangs. Repeated checks leave only one session behind.
    hold_up_flushes(machines, "postgres")?;
    start_clients(machines, 3, "psql -U app -c 'INSERT INTO orders VALUES (1)'")?;
    expect_hang(machines, "postgresql")?;
    let sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'cman-check'";
    let count = machines.run(1, &format!("psql -U app -Atc \"{sessions}\""))?;
    ensure!(count.trim() == "1", "the check has left {count} sessions");
    // If the check cannot log in, it still sees that the sessions of others make no progress.
    expect_hang(machines, "postgresql --username nobody")?;
    machines.run(1, "systemctl stop 'client*' flushes")?;
    expect(machines, "", "postgresql", PASSES)
}
