//! Tests that the commands which set up or join a cluster start the daemon through its systemd
//! unit, and not beside it. `daemon` returns the pid of the unit's process, or "0" if there is
//! none.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::{daemon, installed, wait_for_members};
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, conf::Conf, timeout::TIMEOUT};

#[test]
fn an_accepted_invitation_starts_the_unit() -> Result<()> {
    let machines = installed(2)?;
    machines.run(1, "ccs_tool create alpha n1 && cman_tool keygen && systemctl start cman")?;
    machines.run(1, "cman_tool wait --quorum --timeout 60")?;
    let line = machines.run(1, "cman_tool invite n2")?;
    machines.run(2, &format!("cman_tool accept --wait {}", line.trim()))?;
    ensure!(daemon(&machines, 2)? != "0", "the daemon was started beside its unit");
    wait_for_members(&machines, 2)?;

    // The node returns after a boot, without another command.
    machines.shut_down(2)?;
    machines.boot(&[2])?;
    machines.wait("the machine is back in the cluster", TIMEOUT, || {
        Ok(machines.run(1, "cman_tool nodes -n n2")?.contains(" M "))
    })
}

#[test]
fn a_join_starts_the_unit_unless_its_options_say_otherwise() -> Result<()> {
    let machines = installed(1)?;
    machines.configure(&Conf::new(1))?;

    // The unit could not pass this option on, so the command starts the daemon by itself.
    machines.run(1, "cman_tool join --wait --no-realtime && cman_tool leave --wait")?;
    ensure!(daemon(&machines, 1)? == "0", "the unit started a daemon without the option");

    machines.run(1, "cman_tool join --wait")?;
    ensure!(daemon(&machines, 1)? != "0", "the daemon was started beside its unit");
    Ok(())
}

#[test]
fn a_start_fails_if_the_unit_runs_without_its_run_directory() -> Result<()> {
    let machines = installed(1)?;
    machines.configure(&Conf::new(1))?;
    machines.run(1, "cman start --quorum && rm -r /run/cman/*")?;
    let refusal = machines.run(1, "! cman start 2>&1")?;
    expect_words(&refusal, &["has no socket", "systemctl restart cman"])?;
    machines.run(1, "systemctl restart cman && cman_tool wait").map(drop)
}

/// The daemon finds its node by the address, so the unit needs no option.
#[test]
fn nodes_that_are_named_by_their_addresses_start_by_the_unit() -> Result<()> {
    let machines = installed(2)?;
    let addresses = machines.run(1, "getent hosts n1 n2 | cut -d ' ' -f 1 | xargs")?;
    let line = machines.run(1, &format!("cman init alpha {} | tail -n 1", addresses.trim()))?;
    machines.run(2, &line)?;
    for machine in machines.all() {
        ensure!(daemon(&machines, machine)? != "0", "the daemon was started beside its unit");
    }
    Ok(())
}

#[test]
fn a_wait_outlasts_the_start_of_the_unit() -> Result<()> {
    let machines = installed(1)?;
    machines.configure(&Conf::new(1))?;

    // `cman_tool wait` fails while the unit is stopped, but keeps waiting while it is starting.
    let script = "mkdir /etc/systemd/system/cman.service.d && \
                  printf '[Service]\\nExecStartPre=sleep 2\\n' \
                  >/etc/systemd/system/cman.service.d/slow.conf && systemctl daemon-reload && \
                  ! cman_tool wait && systemctl start --no-block cman && cman_tool wait -t 60";
    machines.run(1, script).map(drop)
}
