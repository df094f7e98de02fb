//! Fencing without a power switch: the watchdog of a guest that has lost its quorum resets it.

use super::{Outcome, death};
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster},
    guest::NETWORKS,
    load::{Load, seconds},
};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    lab::Network,
    page::{self, Section},
};
use std::time::{Duration, Instant};

const VICTIM: usize = 3;
const SURVIVORS: [usize; 2] = [1, 2];

/// After this time the others no longer work with locks that they had before.
const LAST_LOCKS: Duration = Duration::from_secs(4);

/// The token of the guests. A kernel whose daemon is stopped exchanges locks for so long.
const TOKEN: Duration = Duration::from_secs(10);

/// What the lock manager and GFS2 may need after the fencing, on emulated processors.
const RECOVERY_MAX: Duration = Duration::from_secs(15);

/// What step 2 of the page adds to the configuration, and before which text. That command cannot
/// set the long timeout that the slow guests need.
const ADDITIONS: [(&str, &str); 3] = [
    (r#"<guard timeout=\"30\"/>"#, "</cluster>"),
    (r#"<fencedevice name=\"guard\" agent=\"fence_cman\"/>"#, "</fencedevices>"),
    (r#"<method name=\"guard\"><device name=\"guard\"/></method>"#, "</fence>"),
];

/// Changes the configuration of the cluster by a command for `sed`.
pub(super) fn edit(cluster: &mut Cluster<'_>, command: &str) -> Result<()> {
    let script = format!("EDITOR=\"sed -i {command}\" ccs_tool edit");
    cluster.run_on(1, &script).map(drop)
}

/// The blocks of commands in one step of the page that sets the guard up.
pub(super) fn step(number: char) -> Result<Vec<Section>> {
    let mut sections = page::read("docs/manual/watchdog.md")?;
    sections.retain(|section| section.title.starts_with(number));
    ensure!(!sections.is_empty(), "the page has no step {number}");
    Ok(sections)
}

/// The watchdogs become the second method. The first one fails after this many seconds.
pub(super) fn protect(cluster: &mut Cluster<'_>, fails_after: u32) -> Result<()> {
    step('1')?.iter().try_for_each(|section| cluster.follow(section))?;
    let additions = ADDITIONS.map(|(text, before)| format!("-e 's|{before}|{text}&|' ")).concat();
    edit(cluster, &format!("{additions} -e 's| lanplus| fails_after=\\\"{fails_after}\\\"&|'"))?;
    cluster.run(&ALL, "until cman_tool status | grep -q 'is reset by'; do sleep 1; done").map(drop)
}

pub(super) fn unprotect(cluster: &mut Cluster<'_>) -> Result<()> {
    let removals = ADDITIONS.map(|(text, _)| format!("-e 's|{text}||' ")).concat();
    edit(cluster, &format!("{removals} -e 's| fails_after=.[0-9]*.||'"))?;
    let stop = "while test -e /run/cman-guard/armed; do sleep 1; done; \
                rm /etc/modules-load.d/watchdog.conf";
    cluster.run(&ALL, stop).map(drop)
}

/// How a guest fails.
#[derive(Clone, Copy, Debug)]
enum Failure {
    Disconnected,
    DaemonStopped,
    Killed,
}

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    protect(cluster, 0)?;
    let explained = cluster.run_on(1, "ccs_tool explain")?;
    let printed = explained.split("counts as reset after ").nth(1);
    let printed = printed.and_then(|rest| rest.split(' ').next()?.parse().ok());
    let printed = Duration::from_secs_f64(printed.context("ccs_tool explain prints no time")?);
    let mut results = Vec::new();
    for failure in [Failure::Disconnected, Failure::DaemonStopped, Failure::Killed] {
        let earlier_stalls = stalls(cluster)?;
        let (resumed, count) = fail(cluster, failure)?;
        let (time, stalls) = (seconds(resumed), stalls(cluster)?.saturating_sub(earlier_stalls));
        // FR-09: a node that could not observe its quorum waits anew.
        let bound = printed * (1 + stalls) + RECOVERY_MAX;
        ensure!(resumed <= bound, "{failure:?}: writing resumed after {time}, {stalls} stalls");
        results.push(format!("{failure:?} {time} ({stalls} stalls, {count} numbers are there)"));
    }
    unprotect(cluster)?;
    Ok(format!("{} are printed; writing resumed after: {}", seconds(printed), results.join(", ")))
}

/// How often the emulator has stopped a survivor for so long that its daemon noticed.
fn stalls(cluster: &mut Cluster<'_>) -> Result<u32> {
    let count = "journalctl --unit cman | grep 'this node was stopped for' | wc -l";
    SURVIVORS.iter().map(|guest| Ok(cluster.run_on(*guest, count)?.trim().parse::<u32>()?)).sum()
}

/// A guest fails while all write, and comes back. Returns when the others wrote again, and how many
/// acknowledged numbers were checked.
fn fail(cluster: &mut Cluster<'_>, failure: Failure) -> Result<(Duration, usize)> {
    let load = Load::start(cluster, &format!("guard-{failure:?}"))?;
    match failure {
        Failure::Disconnected => Network::all(NETWORKS).try_for_each(|network| {
            cluster.lab.change_on(network, |faults| faults.partition(&[&SURVIVORS, &[VICTIM]]))
        })?,
        Failure::DaemonStopped => {
            // Otherwise systemd restarts the daemon before the patient watchdog resets the guest.
            let stop = "systemctl service-watchdogs no && \
                        kill -STOP $(systemctl show --property=MainPID --value cman)";
            cluster.run_on(VICTIM, stop).map(drop)?;
        }
        Failure::Killed => cluster.power.off(VICTIM)?,
    }
    let failed = Instant::now();
    // QEMU ends when the guest is reset.
    cluster.wait("the watchdog resets the guest", COMMAND_MAX, |cluster| {
        Ok(cluster.power.process(VICTIM).is_none())
    })?;
    let connected = if matches!(failure, Failure::DaemonStopped) { TOKEN } else { Duration::ZERO };
    let (off, locked) = (Instant::now(), failed + connected + LAST_LOCKS);
    let alone = cluster.reports(VICTIM, locked)?.len();
    ensure!(alone == 0, "n{VICTIM} wrote {alone} times after it was separated");
    for guest in SURVIVORS {
        let early = cluster.reports(guest, locked)?.iter().filter(|report| report.at < off).count();
        ensure!(early == 0, "n{guest} wrote {early} times before n{VICTIM} was reset");
    }
    let resumed = load.wait_for_reports(cluster, &SURVIVORS, off.max(locked));
    let resumed = resumed.context("nobody writes")?;
    let count = load.check(cluster, &SURVIVORS)?;
    cluster.lab.heal_all()?;
    death::come_back(cluster, &format!("after-guard-{failure:?}"), &[VICTIM])?;
    Ok((resumed - failed, count))
}
