//! A pair with a witness and guards needs no person after a boot (FR-19).

use crate::wait_for_members;
use anyhow::{Context, Result};
use cman_e2e::{
    conf::Conf,
    lab::Lab,
    machines::{INSTALLED, Machines, from_environment, watchdog::FAKE_WATCHDOG},
    timeout::TIMEOUT,
};

const PAIR: [usize; 2] = [1, 2];

const PREPARE: &str = r"echo f /dev/watchdog >/etc/tmpfiles.d/fake.conf
printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/database.service
systemctl daemon-reload; systemctl enable --now cman";

const SET_UP: &str = r#"set -ex
cman witness add file:///mnt/shared/pair
cman --yes fence watchdog pacemakerd
grep -q 'post_join_delay="180"' /etc/cluster/cluster.conf
cman service add db --unit database --nodes n1,n2
cman status | grep 'cman config level 3'
cman config level 3
! cman status | grep 'cman config level 3'"#;

fn runs_on(machines: &Machines, node: usize) -> Result<()> {
    let report = || machines.diagnose(node, "cman status; journalctl -b -n 60");
    machines.repeat(node, "systemctl is-active database", TIMEOUT).with_context(report)
}

#[test]
fn the_service_returns_after_a_power_failure_and_after_a_boot_of_the_survivor() -> Result<()> {
    let machines = Machines::new(Lab::new(2)?, &from_environment(INSTALLED)?);
    machines.share_directory()?;
    machines.boot(&PAIR)?;
    machines.configure(&Conf::new(2))?;
    machines.run_on(&PAIR, &format!("{FAKE_WATCHDOG}\n{PREPARE}"))?;
    wait_for_members(&machines, 2)?;
    machines.run(1, SET_UP)?;
    // Each start waits for the vote, so the stop of the other node costs no quorum.
    for (node, other) in [(2, 1), (1, 2)] {
        machines.run(node, "systemctl stop cman")?;
        machines.run(other, "cman wait --quorum --timeout 1")?;
        machines.run(
            node,
            "cman start --quorum --timeout 60 && ! cman status --json | grep 'not count yet'",
        )?;
    }
    machines.run(1, "setpriv --reuid=65534 --regid=cman --clear-groups cman witness status")?;
    // Each grant waits for the disk of the other node.
    for node in [2, 1] {
        machines.repeat(1, &format!("cman service move db n{node}"), TIMEOUT)?;
        runs_on(&machines, node)?;
    }

    // n1 must not take the witness in the moment that it outlives n2.
    machines.run(1, "systemctl kill --signal=STOP cman-witness")?;
    machines.cut_power(2)?;
    machines.cut_power(1)?;
    machines.boot(&[2])?;
    runs_on(&machines, 2)?;
    machines.run(2, "cman log | grep 'n1 was fenced by fence_cman'")?;

    // The promise of n1's guard is about other settings now, so only the stored fencing helps.
    machines.run(2, r#"EDITOR="sed -i s/pacemakerd/another/" ccs_tool edit"#)?;
    machines.shut_down(2)?;
    machines.boot(&[2])?;
    runs_on(&machines, 2)?;
    machines.run(2, "cman --yes fence confirm --former 1 2>&1 | grep 'No service is waiting'")?;

    let new_id = "systemd-id128 new >/run/id; mount --bind /run/id /etc/machine-id";
    machines.run(2, &format!("{new_id}; systemctl restart cman; umount /etc/machine-id"))?;
    machines.repeat(2, "journalctl --merge -u cman | grep 'machine-id has changed'", TIMEOUT)?;
    machines.ensure_no_reset()
}
