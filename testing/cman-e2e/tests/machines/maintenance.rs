//! The guide for maintenance, exactly as printed. `STOPPED` is the seconds for which the unit stays
//! stopped, and `OUTAGE` those without a network.

use crate::{
    handbook::{Reader, steps},
    installed, wait_for_members,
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

/// Debian enables the unit, and only then its package tries to start the server.
const PREPARE: &str =
    "mv /var/lib/postgresql data; mkdir /var/lib/postgresql; systemctl enable postgresql";

const SET_UP: &str = "
mount /shared-disk /mnt; cp -a data/. /mnt; umount /mnt
cman --yes fence watchdog pacemakerd
cman service add db --nodes n1,n2 --address 10.77.0.50 \
    --mount /dev/shared:/var/lib/postgresql --unit postgresql@17-main";

/// The lock, the address and the disk are here.
const HOLDS: &str = "mountpoint /var/lib/postgresql && ip address | grep -F 10.77.0.50/ && \
                     cat /run/cman/services/db";

/// None of these starts the unit, or lengthens the token timeout.
const WHILE_STOPPED: &str = "
cman service set db --address 10.77.0.51 2>&1 | grep 'this would start'
cman service set db --check true
cman maintenance begin --for 2h | grep 'db is not monitored'";

pub(crate) fn seconds(variable: &str, default: u64) -> Result<Duration> {
    Ok(Duration::from_secs(std::env::var(variable).map_or(Ok(default), |text| text.parse())?))
}

/// All machines lose their carrier for this time.
pub(crate) fn restart_switch(machines: &mut Machines, length: Duration) -> Result<()> {
    let (all, lab) = (machines.all(), machines.lab_mut());
    all.iter().try_for_each(|&machine| lab.plug(machine, false))?;
    sleep(length);
    all.iter().try_for_each(|&machine| lab.plug(machine, true))
}

fn sql(machines: &Machines, statement: &str) -> Result<String> {
    machines.run(1, &format!("cd / && runuser -u postgres -- psql -qAtc '{statement}'"))
}

#[test]
#[ignore = "takes minutes"]
fn postgresql_stays_on_its_node_through_a_reinstallation_and_an_outage() -> Result<()> {
    let machines = installed(3)?;
    // A busy host pauses for a second at times, which would cost quorum outside of a maintenance.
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
    let [begin, look, end, of_db, standby, holder, stop, last] = steps.as_slice() else {
        bail!("the guide has other steps");
    };
    let (watch, held) =
        (OverlapWatch::start(&reader.machines, &[1, 2]), reader.machines.run(1, HOLDS)?);
    let started = |reader: &Reader| sql(&reader.machines, "select pg_postmaster_start_time()");
    sql(&reader.machines, "create table kept as select 42")?;

    let before = started(reader)?;
    reader.follow(begin)?;
    restart_switch(&mut reader.machines, seconds("OUTAGE", 8)?)?;
    reader.follow(look)?;
    reader.follow(end)?;
    ensure!(started(reader)? == before, "the outage has restarted PostgreSQL");

    [of_db, standby, holder].into_iter().try_for_each(|step| reader.follow(step))?;
    ensure!(started(reader)? != before, "the package has not restarted PostgreSQL");
    reader.follow(stop)?;
    reader.machines.repeat(3, "cman service list | grep stopped", TIMEOUT)?;
    // Nothing retries a start during a maintenance, so the command must not wait for that.
    reader.machines.run(1, "pg_conftool 17 main set shared_buffers 12XB")?;
    let failed = reader.machines.run(3, "! cman service start db 2>&1")?;
    ensure!(failed.contains("db is stopped on n1") && !failed.contains("Timed out"), "{failed}");
    reader.machines.run(1, "pg_conftool 17 main set shared_buffers 128MB")?;
    reader.machines.run(3, "! cman service restart db && cman service start db")?;
    started(reader)?;
    reader.follow(stop)?;
    reader.machines.repeat(3, "cman service list | grep stopped", TIMEOUT)?;
    reader.machines.run(3, WHILE_STOPPED)?;
    sleep(seconds("STOPPED", 5)?);
    reader.machines.run_on(&[1, 2], "! pgrep -x -r D,R,S postgres")?;
    reader.machines.run(1, HOLDS)?;
    reader.machines.run(3, "cman status | grep -z '^MAINTENANCE.*db is in maintenance on n1'")?;
    reader.follow(last)?;

    ensure!(sql(&reader.machines, "select * from kept")?.trim() == "42");
    ensure!(reader.machines.run(1, HOLDS)? == held, "the service has had another grant");
    watch.ensure_none(["postgres", "/var/lib/postgresql"])?;
    reader.machines.ensure_no_reset()?;
    let is_undisturbed = "cman log >log; ! grep -E 'quorum lost| left:|fencing of' log";
    reader.machines.run_on(&reader.machines.all(), is_undisturbed).map(drop)
}

/// Fencing stays on. The address is the first thing that the successor adds.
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
