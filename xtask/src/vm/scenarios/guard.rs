//! Scenarios for fencing without a power switch.
//!
//! On each machine, a program called the *guard* feeds the watchdog. When the machine has lost its
//! quorum, the guard lets the watchdog reset it. The others wait for that time, and then count it
//! as fenced.
//!
//! The virtual machines, or *guests*, share a GFS2 file system. Each runs a workload that
//! increments a counter under a file lock, and *reports* every stored number to the host.

use super::{Outcome, death};
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster},
    load::{Load, seconds},
};
use anyhow::{Context, Result, ensure};
use cman_e2e::page::{self, Section};
use std::time::{Duration, Instant};

const VICTIM: usize = 3;
const SURVIVORS: [usize; 2] = [1, 2];

/// For this long after a failure, a guest may still write under locks that it already had.
const LOCK_GRACE: Duration = Duration::from_secs(4);

/// When the daemon is frozen, its kernel keeps exchanging locks until the others count the node as
/// dead. That takes the *token timeout*, for which the test allows this time.
const TOKEN: Duration = Duration::from_secs(10);

/// What the lock manager and GFS2 may need after the fencing, on emulated processors.
const RECOVERY_MAX: Duration = Duration::from_secs(15);

/// What step 2 of the guide adds to the configuration, each with the text before which it goes. The
/// guide's own command cannot set the long timeout that the slow guests need. They are virtual
/// machines, so their watchdogs need the option that accepts the risk of a pause.
const ADDITIONS: [(&str, &str); 3] = [
    (r#"<guard timeout=\"30\" risk_data_loss=\"1\"/>"#, "</cluster>"),
    (r#"<fencedevice name=\"guard\" agent=\"fence_cman\"/>"#, "</fencedevices>"),
    (r#"<method name=\"guard\"><device name=\"guard\"/></method>"#, "</fence>"),
];

/// For [`enable`]: the power switch reports its failure without a delay.
pub(super) const FAIL_AT_ONCE: u32 = 0;

/// Changes the configuration of the cluster by a command for `sed`.
pub(super) fn edit_config(cluster: &mut Cluster<'_>, command: &str) -> Result<()> {
    let script = format!("EDITOR=\"sed -i {command}\" ccs_tool edit");
    cluster.run_on(1, &script).map(drop)
}

/// Returns the blocks of commands in one step of the guide for watchdogs.
pub(super) fn guide_step(number: char) -> Result<Vec<Section>> {
    let mut sections = page::read("docs/manual/watchdog.md")?;
    sections.retain(|section| section.title.starts_with(number));
    ensure!(!sections.is_empty(), "the page has no step {number}");
    Ok(sections)
}

/// Adds the guard as the second fence method, and makes the first one, the power switch, fail after
/// `fails_after` seconds.
pub(super) fn enable(cluster: &mut Cluster<'_>, fails_after: u32) -> Result<()> {
    for section in &guide_step('1')? {
        cluster.follow(section)?;
    }
    let additions = ADDITIONS.map(|(text, before)| format!("-e 's|{before}|{text}&|' ")).concat();
    edit_config(
        cluster,
        &format!("{additions} -e 's| lanplus| fails_after=\\\"{fails_after}\\\"&|'"),
    )?;
    cluster.run(&ALL, "until cman_tool status | grep -q 'is reset by'; do sleep 1; done").map(drop)
}

/// Undoes [`enable`], and waits until the guards have disarmed their watchdogs.
pub(super) fn disable(cluster: &mut Cluster<'_>) -> Result<()> {
    let removals = ADDITIONS.map(|(text, _)| format!("-e 's|{text}||' ")).concat();
    edit_config(cluster, &format!("{removals} -e 's| fails_after=.[0-9]*.||'"))?;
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
    enable(cluster, FAIL_AT_ONCE)?;
    let explained = cluster.run_on(1, "ccs_tool explain")?;
    let rest = explained.split("counts as reset after ").nth(1);
    let number = rest.and_then(|rest| rest.split(' ').next()?.parse().ok());
    let promised = Duration::from_secs_f64(number.context("ccs_tool explain prints no time")?);

    let mut results = Vec::new();
    for failure in [Failure::Disconnected, Failure::DaemonStopped, Failure::Killed] {
        let earlier_stalls = count_stalls(cluster)?;
        let (resumed, count) = fail(cluster, failure)?;
        let time = seconds(resumed);
        let stalls = count_stalls(cluster)?.saturating_sub(earlier_stalls);
        // A survivor that was stalled cannot be sure that it had quorum throughout, so it starts
        // its wait for the watchdog again (FR-09).
        let bound = promised * (1 + stalls) + RECOVERY_MAX;
        ensure!(resumed <= bound, "{failure:?}: writing resumed after {time}, {stalls} stalls");
        results.push(format!("{failure:?} {time} ({stalls} stalls, {count} numbers are there)"));
    }
    disable(cluster)?;
    Ok(format!("{} are printed; writing resumed after: {}", seconds(promised), results.join(", ")))
}

/// Counts how often a survivor's daemon has noticed that it did not get to run for a while.
fn count_stalls(cluster: &mut Cluster<'_>) -> Result<u32> {
    let count = "journalctl --unit cman | grep 'this node was stopped for' | wc -l";
    SURVIVORS.iter().map(|guest| Ok(cluster.run_on(*guest, count)?.trim().parse::<u32>()?)).sum()
}

/// Lets a guest fail while all write, and boots it again. Returns the time until the others wrote
/// again, and how many reported numbers were checked.
fn fail(cluster: &mut Cluster<'_>, failure: Failure) -> Result<(Duration, usize)> {
    let load = Load::start(cluster, &format!("guard-{failure:?}"))?;
    match failure {
        Failure::Disconnected => cluster.partition(&[&SURVIVORS, &[VICTIM]])?,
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
    cluster
        .wait("the watchdog resets the guest", COMMAND_MAX, |cluster| Ok(!cluster.is_on(VICTIM)))?;

    // Nobody may write between the loss of the victim and its reset.
    let connected = if matches!(failure, Failure::DaemonStopped) { TOKEN } else { Duration::ZERO };
    let off = Instant::now();
    let blocked_from = failed + connected + LOCK_GRACE;
    let alone = cluster.reports(VICTIM, blocked_from)?.len();
    ensure!(alone == 0, "n{VICTIM} wrote {alone} times after it was separated");
    for guest in SURVIVORS {
        let early =
            cluster.reports(guest, blocked_from)?.iter().filter(|report| report.at < off).count();
        ensure!(early == 0, "n{guest} wrote {early} times before n{VICTIM} was reset");
    }

    let resumed = load.wait_for_reports(cluster, &SURVIVORS, off.max(blocked_from));
    let resumed = resumed.context("nobody writes")?;
    let count = load.check(cluster, &SURVIVORS)?;

    cluster.lab.heal_all()?;
    death::boot_and_verify(cluster, &format!("after-guard-{failure:?}"), &[VICTIM])?;
    Ok((resumed - failed, count))
}
