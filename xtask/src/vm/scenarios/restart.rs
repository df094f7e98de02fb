//! The daemon or a whole guest stops and starts again, as an administrator requests it.

use super::{Outcome, death::come_back};
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster},
    load::{Load, seconds},
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

const RESTART: &str =
    "systemctl restart cman && until mountpoint -q /srv/shared; do sleep 0.2; done";

/// The longest time for which the others may wait for a lock.
const GAP_MAX: Duration = Duration::from_secs(20);

/// After this time a guest that did not leave would have been fenced.
const WATCHED: Duration = Duration::from_secs(10);

/// The programs of the scenario belong to the unit of the agent. Until the next boot, that has the
/// line which the page requires of each unit that uses the file system.
const ORDER_UNIT: &str = "set -e; unit=/run/systemd/system/qemu-guest-agent.service.d; mkdir $unit
    printf '[Unit]\nRequiresMountsFor=/srv/shared\n' >$unit/mount.conf; systemctl daemon-reload";

/// Without that line, the file system would still be busy when systemd unmounts it.
const SLOW_PROGRAM: &str =
    "cd /srv/shared; trap 'sleep 5; exit' TERM; while true; do sleep 1; done 2>/dev/null";

/// A guest is switched off in the usual way. Nobody fences it, and the others continue.
pub(super) fn power_off(cluster: &mut Cluster<'_>) -> Outcome {
    const VICTIM: usize = 2;
    cluster.run_on(VICTIM, ORDER_UNIT)?;
    cluster.guest(VICTIM)?.agent()?.start(SLOW_PROGRAM)?;
    let load = Load::start(cluster, "poweroff")?;
    let start = Instant::now();
    cluster.guest(VICTIM)?.agent()?.start("systemctl poweroff")?;
    cluster.wait("the guest is off", COMMAND_MAX, |c| Ok(c.power.process(VICTIM).is_none()))?;
    let off = start.elapsed();
    cluster.pass(WATCHED)?;
    let requests = cluster.power.requests(VICTIM, start);
    ensure!(requests.is_empty(), "n{VICTIM} was to be fenced, although it had left: {requests:?}");
    let others = [1, 3];
    let longest = longest_gap(cluster, &others, start)?;
    load.check(cluster, &others)?;
    come_back(cluster, "after-poweroff", &[VICTIM])?;
    Ok(format!("off after {}, the others waited for at most {}", seconds(off), seconds(longest)))
}

/// The longest time in which one of these guests did not write.
pub(super) fn longest_gap(
    cluster: &mut Cluster<'_>,
    guests: &[usize],
    start: Instant,
) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    for &guest in guests {
        longest = longest.max(cluster.longest_gap(guest, start)?.unwrap_or(GAP_MAX));
    }
    ensure!(longest < GAP_MAX, "another guest waited for {}", seconds(longest));
    Ok(longest)
}

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    let load = Load::start(cluster, "restart")?;
    let mut longest = Duration::ZERO;
    for guest in ALL {
        let start = Instant::now();
        // The program that uses the file system is stopped first.
        cluster.run_on(
            guest,
            "pkill -x shared_counter || true; while pidof shared_counter; do sleep 0.1; done",
        )?;
        // The command returns when the daemon works, and systemd restarts what needs it.
        cluster.run_on(guest, RESTART)?;
        let end = Instant::now();
        load.start_on(cluster, guest)?;
        load.wait_for_reports(cluster, &ALL, end)?;
        let others: Vec<usize> = ALL.into_iter().filter(|&other| other != guest).collect();
        longest = longest.max(longest_gap(cluster, &others, start)?);
    }
    load.check(cluster, &ALL)?;
    Ok(format!("the others waited for at most {}", seconds(longest)))
}
