//! Follows the manual's guides for running Pacemaker on cman, exactly as printed. Between their
//! steps, these tests only cause failures, and wait where a reader would.

use crate::{installed, restart_switch, seconds_from_environment, wait_for_members};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    machines::{Machines, PACKAGE, START_PACEMAKER, from_environment, watchdog::FAKE_WATCHDOG},
    page::{self, Place, Section},
};
use std::time::Duration;

/// The machines that run Pacemaker.
pub(crate) const WORKERS: [usize; 3] = [1, 2, 3];

/// The timeout of each wait. Pacemaker needs 20 s to elect its controller, and much longer on a
/// busy machine.
const SETTLED: Duration = Duration::from_secs(180);

const HAS_ADDRESS: &str = "ip -o address | grep -F ' 10.77.0.50/24 '";
pub(crate) const ALL_ONLINE: &str = "crm_mon --one-shot | grep -F 'Online: [ n1 n2 n3 ]'";

/// Puts the units into the state in which Debian installs them. The image of the test machines has
/// them switched off.
pub(crate) const AS_INSTALLED: &str = "systemctl enable corosync && systemctl unmask pacemaker";

const RESOURCE: &str = "
pcs property set stonith-enabled=false
pcs resource create address ocf:heartbeat:IPaddr2 ip=10.77.0.50 cidr_netmask=24";

/// Reads the blocks of commands of a guide. Each must say on which machines it runs.
pub(crate) fn guide(name: &str) -> Result<Vec<Section>> {
    let name = format!("docs/manual/{name}");
    let sections = page::read(&name)?;
    let text = std::fs::read_to_string(format!("{}/../../{name}", env!("CARGO_MANIFEST_DIR")))?;
    ensure!(text.matches("```sh").count() == sections.len(), "a block of commands has no place");
    Ok(sections)
}

/// Runs a block, and returns what it printed. `--no-capture` shows that, for updating the guides.
pub(crate) fn follow(machines: &Machines, section: &Section) -> Result<String> {
    let places = match section.place {
        Place::Every => WORKERS.to_vec(),
        Place::One(machine) => vec![machine],
    };
    let printed = machines.run_on(&places, &section.typed(""));
    let printed = printed.with_context(|| format!("in section {:?}", section.title))?.concat();
    println!("{}{printed}", section.script);
    Ok(printed)
}

pub(crate) fn wait(machines: &Machines, machine: usize, script: &str) -> Result<()> {
    machines.wait(script, SETTLED, || Ok(machines.run(machine, script).is_ok()))
}

/// Waits until exactly one of these machines has the address, and returns that machine.
pub(crate) fn holder(machines: &Machines, candidates: &[usize]) -> Result<usize> {
    let has_address = |&machine: &usize| machines.run(machine, HAS_ADDRESS).is_ok();
    let mut holders = Vec::new();
    machines.wait("a machine has the address", SETTLED, || {
        holders = candidates.iter().copied().filter(has_address).collect();
        Ok(!holders.is_empty())
    })?;
    ensure!(holders.len() == 1, "the machines {holders:?} have the address");
    Ok(holders[0])
}

/// Takes the network away during a maintenance, for `OUTAGE` seconds. Pacemaker must run no
/// operation because of that, and the membership must not change.
fn expect_announced_outage_has_no_effect(machines: &mut Machines) -> Result<()> {
    let outage = seconds_from_environment("OUTAGE", 10)?;
    // Each operation of Pacemaker has a call id, and cman counts the changes of the membership.
    let history = "crm_resource --wait && cibadmin --query --scope status | \
                   grep -o 'call-id=[^ ]*' && cman metrics | grep ^cman_view_changes";
    let before = machines.run_on(&WORKERS, history)?;

    // The command also mentions Pacemaker's own maintenance mode.
    let begin = format!("cman maintenance begin --outage {} 2>&1", outage.as_secs());
    expect_words(&machines.run(1, &begin)?, &["maintenance-mode=true"])?;
    restart_switch(machines, outage)?;
    machines.run(1, "cman maintenance end")?;

    let after = machines.run_on(&WORKERS, history)?;
    ensure!(before == after, "{before:?} has become {after:?}");
    Ok(())
}

/// n4 only votes. Pacemaker must not see it, because it would wait for its programs there.
#[test]
fn the_address_moves_after_fencing() -> Result<()> {
    let mut machines = installed(4)?;
    machines.run_on(&machines.all(), AS_INSTALLED)?;
    machines.run_on(&WORKERS, FAKE_WATCHDOG)?;
    let invitations = machines.run(1, "cman init alpha n1 n2 n3 n4 --votes-only n4")?;
    let lines = invitations.lines().filter(|line| line.contains("cman join"));
    for (machine, line) in (2..).zip(lines) {
        machines.run(machine, line)?;
    }
    wait_for_members(&machines, 4)?;

    let sections = guide("pacemaker.md")?;
    // The last block of the guide shows the state after a failure.
    let (after_failure, setup) = sections.split_last().context("the guide is empty")?;
    for section in setup {
        follow(&machines, section)?;
        wait(&machines, 1, ALL_ONLINE)?;
    }
    expect_words(&machines.run(1, "crm_mon --one-shot")?, &["3 nodes configured"])?;

    // In the guide, n2 has the address when it fails.
    if holder(&machines, &WORKERS)? != 2 {
        machines.run(1, "crm_resource --resource address --move --node n2")?;
        wait(&machines, 2, HAS_ADDRESS)?;
        machines.run(1, "crm_resource --resource address --clear")?;
    }
    expect_announced_outage_has_no_effect(&mut machines)?;

    machines.cut_power(2)?;
    let successor = holder(&machines, &[1, 3])?;
    machines.run(successor, "stonith_admin --history n2 | grep -E 'succe|was able'")?;
    wait(&machines, 1, "crm_resource --resource address --locate | grep 'running on: n[13]'")?;
    expect_words(
        &follow(&machines, after_failure)?,
        &["fenced", &format!("Started n{successor}")],
    )?;
    machines.ensure_no_reset()
}

#[test]
#[ignore = "takes minutes"]
fn a_cluster_moves_from_corosync_and_back_and_keeps_its_address() -> Result<()> {
    let machines = Machines::boot_new(3)?;
    let package = from_environment(PACKAGE)?;
    for machine in WORKERS {
        machines.copy(machine, &package, "root")?;
    }
    machines.run_on(&WORKERS, AS_INSTALLED)?;
    // At real-time priority, the start of corosync would pause the daemons of other tests.
    let settings = "MORE_SETTINGS='system {\nsched_rr: no\n}'";
    machines.run_on(&WORKERS, &format!("{settings}\n{START_PACEMAKER}"))?;
    wait(&machines, 1, ALL_ONLINE)?;
    machines.run(1, RESOURCE)?;
    let holder = holder(&machines, &WORKERS)?;

    // The guide first migrates to cman, and then back to corosync.
    let mut managers = ["cmand", "corosync"].into_iter();
    for section in guide("from-corosync.md")? {
        let ends_migration = section.title.ends_with("End the maintenance");
        if ends_migration {
            wait(&machines, 1, ALL_ONLINE)?;
        }
        follow(&machines, &section)?;
        if ends_migration {
            let manager = managers.next().context("the guide moves more than twice")?;
            let running = "ps -e -o comm= | grep -Ex 'cmand|corosync' | sort -u";
            for found in machines.run_on(&WORKERS, running)? {
                ensure!(found.trim() == manager, "expected only {manager}, found {found}");
            }
            machines.run(1, "crm_resource --wait")?;
        }
        machines.run(holder, HAS_ADDRESS).with_context(|| format!("after {:?}", section.title))?;
    }
    ensure!(managers.next().is_none(), "the guide does not move back");
    Ok(())
}
