//! Follows the manual's guide for maintenance exactly as printed, with PostgreSQL as the service
//! `db` on n1.
//!
//! During an announced maintenance, the cluster tolerates a longer outage of the network, or leaves
//! a service alone while the administrator works on it. The service must stay on its node through
//! all of that.
//!
//! The environment variable `OUTAGE` sets the seconds without a network, and `STOPPED` the seconds
//! for which the database stays stopped.

use crate::{
    handbook::{Reader, steps},
    installed, restart_switch, seconds_from_environment, wait_for_members,
};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    conf::Conf,
    machines::{
        Machines, overlaps::OverlapWatch, shared_disk::SharedDisk, watchdog::FAKE_WATCHDOG,
    },
    timeout::TIMEOUT,
};
use serde_json::Value;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Makes room for the shared disk. Also enables the unit, as Debian does, because only then does
/// the package try to start the server.
const PREPARE: &str =
    "mv /var/lib/postgresql data; mkdir /var/lib/postgresql; systemctl enable postgresql";

const SET_UP: &str = "
mount /shared-disk /mnt; cp -a data/. /mnt; umount /mnt
cman --yes fence watchdog pacemakerd
cman service add db --nodes n1,n2 --address 10.77.0.50 \
    --mount /dev/shared:/var/lib/postgresql --unit postgresql@17-main";

/// Succeeds if this node has the disk, the address and the lock of the service. It prints the
/// lock's fencing token, which changes if the lock is granted again.
const HOLDS: &str = "mountpoint /var/lib/postgresql && ip address | grep -F 10.77.0.50/ && \
                     cat /run/cman/services/db";

/// Commands for the time in which the database is stopped for maintenance. None of them may start
/// it, or lengthen the timeout for detecting a dead node.
const WHILE_STOPPED: &str = "
cman service set db --address 10.77.0.51 2>&1 | grep 'this would start'
cman service set db --check true
cman maintenance begin --for 2h | grep 'db is not monitored'";

fn sql(machines: &Machines, statement: &str) -> Result<String> {
    machines.run(1, &format!("cd / && runuser -u postgres -- psql -qAtc '{statement}'"))
}

#[test]
#[ignore = "takes minutes"]
fn postgresql_stays_on_its_node_through_a_reinstallation_and_an_outage() -> Result<()> {
    let machines = installed(3)?;
    // A busy host pauses for a second at times, which would cost quorum outside of a maintenance.
    // So a node may be silent for 4000 ms before it counts as dead.
    machines.configure(&Conf { cluster: "alpha".into(), ..Conf::new(3).token(4000) })?;
    machines.run_on(&machines.all(), "systemctl start cman")?;
    wait_for_members(&machines, 3)?;

    let _disk = SharedDisk::attach(&machines)?;
    machines.run_on(&machines.all(), FAKE_WATCHDOG)?;
    machines.run_on(&[1, 2], PREPARE)?;
    machines.run(1, SET_UP)?;
    machines.repeat(1, "cman service move db n1", TIMEOUT)?;

    let mut reader = Reader::new(machines, 3);
    follow_guide(&mut reader).and_then(|()| lose_holder(&reader.machines)).with_context(|| {
        let report = "cman status; journalctl -n 60 -t systemd -t cman-services -t cmand";
        [1, 2].map(|machine| reader.machines.diagnose(machine, report)).concat()
    })
}

fn follow_guide(reader: &mut Reader) -> Result<()> {
    let steps = steps("maintenance")?;
    let [
        begin_outage,
        show_status,
        end_outage,
        begin_for_db,
        reinstall_standby,
        reinstall_holder,
        stop_db,
        end_for_db,
    ] = steps.as_slice()
    else {
        bail!("the guide has other steps");
    };
    let watch = OverlapWatch::start(&reader.machines, &[1, 2]);
    let held = reader.machines.run(1, HOLDS)?;
    let start_time = |reader: &Reader| sql(&reader.machines, "select pg_postmaster_start_time()");
    sql(&reader.machines, "create table kept as select 42")?;

    // The network is away during an announced outage.
    let before = start_time(reader)?;
    reader.follow(begin_outage)?;
    restart_switch(&mut reader.machines, seconds_from_environment("OUTAGE", 8)?)?;
    reader.follow(show_status)?;
    reader.follow(end_outage)?;
    ensure!(start_time(reader)? == before, "the outage has restarted PostgreSQL");

    // The package of PostgreSQL is reinstalled on both nodes.
    for step in [begin_for_db, reinstall_standby, reinstall_holder] {
        reader.follow(step)?;
    }
    ensure!(start_time(reader)? != before, "the package has not restarted PostgreSQL");
    reader.follow(stop_db)?;
    reader.machines.repeat(3, "cman service list | grep stopped", TIMEOUT)?;

    // The start fails because of a wrong setting. Nothing retries a start during a maintenance, so
    // the command must report that at once.
    reader.machines.run(1, "pg_conftool 17 main set shared_buffers 12XB")?;
    let failed = reader.machines.run(3, "! cman service start db 2>&1")?;
    ensure!(failed.contains("db is stopped on n1") && !failed.contains("Timed out"), "{failed}");
    reader.machines.run(1, "pg_conftool 17 main set shared_buffers 128MB")?;
    reader.machines.run(3, "! cman service restart db && cman service start db")?;
    // The database answers queries again.
    start_time(reader)?;

    // A database that the administrator has stopped stays stopped, and n1 keeps its resources.
    reader.follow(stop_db)?;
    reader.machines.repeat(3, "cman service list | grep stopped", TIMEOUT)?;
    reader.machines.run(3, WHILE_STOPPED)?;
    sleep(seconds_from_environment("STOPPED", 5)?);
    reader.machines.run_on(&[1, 2], "! pgrep -x -r D,R,S postgres")?;
    reader.machines.run(1, HOLDS)?;
    reader.machines.run(3, "cman status | grep -z '^MAINTENANCE.*db is in maintenance on n1'")?;
    reader.follow(end_for_db)?;

    // The data is intact, n1 has never lost the lock, and no node has noticed a failure.
    ensure!(sql(&reader.machines, "select * from kept")?.trim() == "42");
    ensure!(reader.machines.run(1, HOLDS)? == held, "the service has had another grant");
    watch.ensure_none(["postgres", "/var/lib/postgresql"])?;
    reader.machines.ensure_no_reset()?;
    let is_undisturbed = "cman log >log; ! grep -E 'quorum lost| left:|fencing of' log";
    reader.machines.run_on(&reader.machines.all(), is_undisturbed).map(drop)
}

/// Fencing stays on during a maintenance, so a real failure still causes a failover, only later. It
/// is timed by the address, which is the first thing that n2 adds.
fn lose_holder(machines: &Machines) -> Result<()> {
    let begun = machines.run(2, "cman maintenance begin --outage 10 --json")?;
    let promised = serde_json::from_str::<Value>(&begun)?["takeover_ms"].as_u64();
    let promised = Duration::from_millis(promised.context("no time")?);

    machines.cut_power(1)?;
    let lost = Instant::now();
    machines.repeat(2, "ip address | grep -F 10.77.0.50/", promised + TIMEOUT)?;
    println!("the takeover took {:.1?} of {promised:.1?}", lost.elapsed());

    machines.run(2, "cman log | grep 'n1 was fenced'")?;
    machines.repeat(2, "cd / && runuser -u postgres -- psql -c 'select * from kept'", TIMEOUT)?;
    machines.ensure_no_reset()
}
