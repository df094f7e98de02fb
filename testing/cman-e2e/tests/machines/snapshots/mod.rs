//! Keeps the complete output of all commands that change nothing, in typical states of a cluster.
//!
//! The files in `texts` are there to be read. After a change of a message, run
//! `REWRITE=1 cargo xtask machines test snapshots`, and read the difference as a new user would.
//!
//! Each state is held still while the commands run. What varies all the same, such as the time of
//! day, is replaced by the rules in `masks.sed`. `snapshots.take(2, STATE)` runs the commands on
//! n2, and compares their output with the stored text for that state.

mod commands;
mod comparison;

use crate::installed_with_shared_directory;
use anyhow::{Result, ensure};
use cman_e2e::{
    machines::{Machines, watchdog::FAKE_WATCHDOG},
    timeout::TIMEOUT,
};
use comparison::Snapshots;
use std::fs;

/// The service of the manual's guides.
const ADD_SERVICE: &str = "cman service add web --address 10.77.0.50 --unit nginx \
    --check 'curl --fail --silent http://$CMAN_URL_HOST/'";

/// Keeps each fencing by `fence_mock` in progress until a file such as `/mnt/shared/n1.off` exists.
const SLOW_FENCE_DEVICE: &str =
    r#"echo 'until test -e /mnt/shared/$node.off; do sleep 0.2; done' >/mnt/shared/fence-device"#;

/// Keeps each start of nginx in progress until the file `may-start` exists.
const SLOW_START: &str = r#"mkdir /etc/systemd/system/nginx.service.d
    printf '[Service]\nExecStartPre=sh -c "until test -e /root/may-start; do sleep 0.2; done"\n' \
        >/etc/systemd/system/nginx.service.d/slow.conf
    systemctl daemon-reload"#;

/// Runs `cman init` on n1, and the commands that it prints on the other machines.
fn create_cluster(machines: &Machines, arguments: &str) -> Result<()> {
    let joins = machines.run(1, &format!("cman init {arguments} | grep 'cman join'"))?;
    for (machine, join) in (2..).zip(joins.lines()) {
        machines.run(machine, join)?;
    }
    machines.run(1, "cman wait --quorum --timeout 60").map(drop)
}

/// Waits until a command prints a line that matches a pattern.
fn wait_for(machines: &Machines, machine: usize, command: &str, pattern: &str) -> Result<()> {
    let script = format!("{command} | grep -E '{pattern}' || {{ {command}; false; }}");
    machines.repeat(machine, &script, TIMEOUT)
}

#[test]
fn three_nodes_with_fence_devices() -> Result<()> {
    let machines = installed_with_shared_directory(3)?;
    create_cluster(&machines, "alpha n1 n2 n3")?;
    for machine in machines.all() {
        let agent = machines.path(machine, "usr/sbin/fence_mock")?;
        fs::write(agent, include_str!("../../../src/machines/fence_mock"))?;
    }
    machines.run_on(&machines.all(), "chmod +x /usr/sbin/fence_mock")?;
    machines.run(1, "for node in n1 n2 n3; do cman fence add $node fence_mock plug=$node; done")?;
    machines.run(1, &format!("{ADD_SERVICE} --nodes n1,n2,n3"))?;

    let mut snapshots = Snapshots::new(&machines, "three");
    wait_for(&machines, 2, "cman service list", "running .*standby: n2 n3")?;
    wait_for(&machines, 2, "cman check", "^OK")?;
    snapshots.take(2, "healthy")?;

    // n1 dies, and its fencing does not finish.
    machines.run(2, SLOW_FENCE_DEVICE)?;
    machines.cut_power(1)?;
    wait_for(&machines, 2, "cman log", "service web is down.*waiting for the fence device")?;
    snapshots.take(2, "failover")?;

    // The failover completes, and then n3 dies too.
    machines.run(2, "touch /mnt/shared/n1.off")?;
    wait_for(&machines, 2, "cman log", "service web runs on n2")?;
    machines.cut_power(3)?;
    // n2 keeps n3 as a silent member for a while, and gets no acknowledgements from it. n2 must not
    // conclude that n3 cannot write to its disk.
    machines.wait("n2 has removed n3", 2 * TIMEOUT, || {
        let status = machines.run(2, "cman status")?;
        ensure!(!status.contains("cannot write"), "a dead node is taken for a bad disk: {status}");
        Ok(machines.run(2, "cman node list | grep 'n3 .* absent'").is_ok())
    })?;
    snapshots.take(2, "no-quorum")?;
    snapshots.finish()
}

/// The pair of `docs/manual/two-nodes.md`. Its witness is a log on shared storage that provides the
/// third vote.
#[test]
fn a_pair_with_a_witness_and_watchdogs() -> Result<()> {
    let machines = installed_with_shared_directory(2)?;
    machines.run_on(&machines.all(), FAKE_WATCHDOG)?;
    machines.run(1, "echo f /dev/watchdog >/etc/tmpfiles.d/fake.conf")?;
    machines.run(2, SLOW_START)?;
    create_cluster(&machines, "pair n1 n2")?;
    machines.run(1, "cman witness add file:///mnt/shared/pair")?;
    machines.run(1, "cman --yes fence watchdog")?;
    machines.run(1, &format!("{ADD_SERVICE} --nodes n1,n2"))?;

    let mut snapshots = Snapshots::new(&machines, "pair");
    wait_for(&machines, 2, "cman service list", "running .*standby: n2")?;
    wait_for(&machines, 2, "cman check", "^OK")?;
    snapshots.take(2, "healthy")?;

    machines.cut_power(1)?;
    wait_for(&machines, 2, "cman service list", "starting +n2")?;
    wait_for(&machines, 2, "cman node show", "^Fencing: .* service-web")?;
    snapshots.take(2, "failover")?;

    // n1 returns alone, and cannot know what n2 has done in the meantime.
    machines.run(2, "touch may-start")?;
    wait_for(&machines, 2, "cman service list", "running +n2")?;
    machines.cut_power(2)?;
    machines.boot(&[1])?;
    wait_for(&machines, 1, "cman status --json", "witness-behind")?;
    wait_for(&machines, 1, "cman node list", "n1 .* member")?;
    wait_for(&machines, 1, "cman node show", "^Fencing: ")?;
    wait_for(&machines, 1, "cman lock list", "service/web +n1")?;
    snapshots.take(1, "no-quorum")?;
    snapshots.finish()
}
