//! Measures how much processor time cman spends on watching the disks of a service.
//!
//! The *keeper* (`cman-services`) is the program on each node that starts, checks and stops
//! services. It regularly reads the device of each mount, both on the *holder*, which runs the
//! service, and on the standby. The test compares the keepers' load without mounts and with ten of
//! them.

use crate::cluster;
use anyhow::{Result, ensure};
use cman_e2e::{
    machines::{
        Machines,
        disk_path::{DiskPath, WITNESS_URL},
        shared_disk::SharedDisk,
        watchdog::FAKE_WATCHDOG,
    },
    timeout::TIMEOUT,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const NODES: [usize; 2] = [1, 2];
const MOUNTS: usize = 10;
const MEASURED_TIME: Duration = Duration::from_secs(60);
const PERCENT_MAX: f64 = 1.0;

const IDLE_UNIT: &str = r"
printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/idle.service
systemctl daemon-reload";

/// Prints the seconds of processor time of the keeper and its children, whether they still run or
/// have ended. A child may end between being listed and being read. Fields 14 to 17 of `stat` are
/// the user and system time of a process and of its ended children.
const KEEPER_SECONDS: &str = r#"
keeper=$(systemctl show --property MainPID --value cman-services)
{
    cat /proc/$keeper/stat
    for child in $(pgrep --parent $keeper); do cat /proc/$child/stat 2>/dev/null || true; done
} | awk -v rate=$(getconf CLK_TCK) '{ ticks += $14 + $15 + $16 + $17 } END { print ticks / rate }'
"#;

/// The share of a core that the keeper of each node uses, in percent.
fn keeper_percent(machines: &Machines) -> Result<Vec<f64>> {
    let seconds = || -> Result<Vec<f64>> {
        let printed = machines.run_on(&NODES, KEEPER_SECONDS)?;
        printed.iter().map(|seconds| Ok(seconds.trim().parse()?)).collect()
    };
    machines.repeat(1, "cman service list | grep 'running.*standby: n2'", TIMEOUT)?;

    let before = seconds()?;
    let began = Instant::now();
    sleep(MEASURED_TIME);
    let after = seconds()?;
    let length = began.elapsed().as_secs_f64();

    Ok(before.iter().zip(after).map(|(before, after)| 100.0 * (after - before) / length).collect())
}

#[test]
#[ignore = "takes minutes"]
fn ten_mounts_cost_an_idle_node_less_than_a_percent_of_a_core() -> Result<()> {
    let machines = cluster(NODES.len())?;
    machines.run_on(&NODES, &format!("{IDLE_UNIT}\n{FAKE_WATCHDOG}"))?;
    // A service with mounts needs fencing. In a pair, watchdog fencing needs a third vote, which a
    // *witness* on a shared disk provides.
    let mut witness = DiskPath::default();
    for node in NODES {
        witness.attach_witness(&machines, node)?;
    }
    machines.run(1, &format!("cman --yes witness add {WITNESS_URL}; cman --yes fence watchdog"))?;
    machines.run(1, "cman service add idle --unit idle --nodes n1,n2")?;
    let without_mounts = keeper_percent(&machines)?;

    let names: Vec<_> = (1..=MOUNTS).map(|number| format!("data{number}")).collect();
    let disks = names.iter().map(|name| SharedDisk::attach_as(&machines, name));
    let disks = disks.collect::<Result<Vec<_>>>()?;
    // n2 gets devices of its own for the same data. The containers share a kernel, so otherwise n2
    // would see the mounts of n1, and would not be a standby.
    let _own_devices =
        disks.iter().map(|disk| disk.separate(&machines, 2)).collect::<Result<Vec<_>>>()?;
    // In a container, a standby searches all processes for users of its devices, because a busy
    // device may be that of the holder. n2 does not need that costly search, so remove the file by
    // which its keeper recognizes a container.
    machines.run(2, "rm /run/systemd/container")?;
    let mounts: Vec<_> =
        names.iter().map(|name| format!("--mount /dev/{name}:/srv/{name}")).collect();
    let add = format!("cman service add idle {} --unit idle --nodes n1,n2", mounts.join(" "));
    machines.run(1, &format!("cman service remove idle; {add}"))?;
    let with_mounts = keeper_percent(&machines)?;

    for (role, (without, with)) in
        ["holder", "standby"].iter().zip(without_mounts.iter().zip(with_mounts))
    {
        println!(
            "the {role}'s keeper: {without:.2} % of a core, and {with:.2} % with {MOUNTS} mounts"
        );
        ensure!(with - without < PERCENT_MAX, "the mounts cost the {role} too much");
    }
    Ok(())
}
