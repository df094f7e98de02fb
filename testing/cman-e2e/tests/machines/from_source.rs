//! Tests the programs as `cargo install` builds them, without a package or its units. `cargo xtask
//! dist-check install` runs this.

use crate::wait_for_members;
use anyhow::{Result, ensure};
use cman_e2e::machines::{FROM_SOURCE, Machines, from_environment};
use std::fs;

#[test]
fn the_daemon_and_the_tool_make_a_cluster_without_a_package() -> Result<()> {
    let machines = Machines::boot_new(3)?;
    for program in fs::read_dir(from_environment(FROM_SOURCE)?)? {
        let program = program?.path();
        for machine in machines.all() {
            machines.copy(machine, &program, "usr/local/bin")?;
        }
    }

    let printed = machines.run(1, "cman init alpha n1 n2 n3")?;
    let lines = printed.lines().filter(|line| line.contains("cman join cman-invite"));
    for (line, machine) in lines.zip(2..) {
        machines.run(machine, line)?;
    }
    wait_for_members(&machines, 3)?;
    machines.run(2, "cman run job -- true")?;

    // Without a unit, the daemon has to be started by hand after a boot.
    machines.shut_down(3)?;
    machines.boot(&[3])?;
    machines.run(3, "cman start --quorum --timeout 60")?;
    let status = machines.run(1, "cman status || true")?;
    ensure!(status.contains("All 3 nodes are up"), "{status}");
    Ok(())
}
