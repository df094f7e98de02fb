//! Tests that a service returns without an operator when only one node of a pair boots after a
//! power failure (FR-19).
//!
//! The *witness* is a log on shared storage that gives a pair its third vote. The *guard*
//! (`cman-guard`) fences its own node by letting the watchdog reset it. The other node may rely on
//! that, because the guard has *promised* it in advance.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::{installed_with_shared_directory, wait_for_members};
use anyhow::{Context, Result};
use cman_e2e::{
    conf::Conf,
    machines::{Machines, watchdog::FAKE_WATCHDOG},
    timeout::TIMEOUT,
};

const PAIR: [usize; 2] = [1, 2];

const PREPARE: &str = r"echo f /dev/watchdog >/etc/tmpfiles.d/fake.conf
printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/database.service
systemctl daemon-reload; systemctl enable --now cman";

/// Sets up the witness, the guard and the service. It also checks that a lost node gets the default
/// of 180 s after a join.
const SET_UP: &str = r#"set -ex
cman witness add file:///mnt/shared/pair
cman --yes fence watchdog pacemakerd
grep -q 'post_join_delay="180"' /etc/cluster/cluster.conf
cman service add db --unit database --nodes n1,n2"#;

fn wait_until_running_on(machines: &Machines, node: usize) -> Result<()> {
    let report = || machines.diagnose(node, "cman status; journalctl -b -n 60");
    machines.repeat(node, "systemctl is-active database", TIMEOUT).with_context(report)
}

#[test]
fn the_service_returns_after_a_power_failure_and_after_a_boot_of_the_survivor() -> Result<()> {
    let machines = installed_with_shared_directory(2)?;
    machines.configure(&Conf::new(2))?;
    machines.run_on(&PAIR, &format!("{FAKE_WATCHDOG}\n{PREPARE}"))?;
    wait_for_members(&machines, 2)?;
    machines.run(1, SET_UP)?;

    // Either node can stop without the other one losing quorum. That holds right after a restart
    // too, because `cman start --quorum` waits until the vote of the witness counts.
    for (node, other) in [(2, 1), (1, 2)] {
        machines.run(node, "systemctl stop cman")?;
        machines.run(other, "cman wait --quorum --timeout 1")?;
        machines.run(
            node,
            "cman start --quorum --timeout 60 && ! cman status --json | grep 'not count yet'",
        )?;
    }

    // A user in the group `cman` may read the status of the witness.
    machines.run(1, "setpriv --reuid=65534 --regid=cman --clear-groups cman witness status")?;

    // A node starts the service only after the other node has recorded that start on its disk. So
    // after these moves, n2 remembers even across a boot that n1 has to be fenced.
    for node in [2, 1] {
        machines.repeat(1, &format!("cman service move db n{node}"), TIMEOUT)?;
        wait_until_running_on(&machines, node)?;
    }

    // Both machines lose power, and only n2 returns. The test can only cut them one after the
    // other, so it first freezes `cman-witness` on n1. Otherwise that program could claim the vote
    // for n1 alone in between.
    machines.run(1, "systemctl kill --signal=STOP cman-witness")?;
    machines.cut_power(2)?;
    machines.cut_power(1)?;
    machines.boot(&[2])?;
    wait_until_running_on(&machines, 2)?;
    machines.run(2, "cman log | grep 'n1 was fenced by fence_cman'")?;

    // After this change of the guard's settings, n1's promise no longer applies. So after another
    // boot, n2 depends on its stored record that n1 was already fenced.
    machines.run(2, r#"EDITOR="sed -i s/pacemakerd/another/" ccs_tool edit"#)?;
    machines.shut_down(2)?;
    machines.boot(&[2])?;
    wait_until_running_on(&machines, 2)?;
    // So n2 has no need for a confirmation that n1 is off.
    machines.run(2, "cman --yes fence confirm --former 1 2>&1 | grep 'No service is waiting'")?;

    // The daemon notices when its state directory is used on a machine with another id.
    let new_id = "systemd-id128 new >/run/id; mount --bind /run/id /etc/machine-id";
    machines.run(2, &format!("{new_id}; systemctl restart cman; umount /etc/machine-id"))?;
    machines.repeat(2, "journalctl --merge -u cman | grep 'machine-id has changed'", TIMEOUT)?;
    machines.ensure_no_reset()
}
