//! The real `fence_ipmilan`, and the watchdog as its fallback.

use super::{bmc::Bmc, site::Site};
use crate::vm::{cluster::PAIR, load::seconds, scenarios::Outcome};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Emulated guests share two processors, so the same work does not always take the same time.
const SCATTER: Duration = Duration::from_secs(5);

/// The nodes keep their keys, but no longer spend their processors on asking for them.
const USE_WATCHDOG: &str = r#"cman --yes fence watchdog --timeout 1m
    cman --yes fence remove n1 san
    cman --yes fence remove n2 san
    EDITOR="sed -i '/<unfence>/,\|</unfence>|d'" cman config edit"#;

pub(super) fn run(site: &mut Site<'_, '_>) -> Outcome {
    let bmc = Bmc::start(&site.cluster.lab, 1)?;
    let _other = Bmc::start(&site.cluster.lab, 2)?;
    site.cluster
        .run(&PAIR, "modprobe i6300esb; echo i6300esb >/etc/modules-load.d/watchdog.conf; sync")?;
    site.cluster.run_on(1, USE_WATCHDOG)?;
    let with_watchdog = promised_time(site)?;
    for node in PAIR {
        let add = format!("cman fence add n{node} timed-ipmilan {}", Bmc::options(node));
        site.cluster.run_on(1, &add)?;
    }
    let without_agent = promised_time(site)?;
    // `config explain` leaves out the time of the agent, and the time in which the service starts.
    let start = site.move_to(2)?;

    site.prepare()?;
    bmc.connect(site.cluster.power.process(1).context("n1 is off")?)?;
    site.cluster.signal(1, Signal::STOP)?;
    let after_hang = site.wait_for_failover(Instant::now())?;
    ensure!(bmc.has_switched_off(), "n2 has taken over, but the BMC of n1 was not used");
    let working_agent = agent_time(site)?;
    let working = compare(after_hang, without_agent + working_agent, start)?;

    site.prepare()?;
    bmc.unplug(&site.cluster.lab, 1)?;
    site.cluster.power.off(1)?;
    let after_power_cut = site.wait_for_failover(Instant::now())?;
    let failing_agent = agent_time(site)?;
    let dead = compare(after_power_cut, with_watchdog.max(without_agent + failing_agent), start)?;
    Ok(format!(
        "with a working BMC {working}; with a dead one {dead}; the agent took {} and {}, and a \
         planned move {}",
        seconds(working_agent),
        seconds(failing_agent),
        seconds(start)
    ))
}

/// The time after which `cman config explain` expects a dead node to be fenced.
fn promised_time(site: &mut Site<'_, '_>) -> Result<Duration> {
    let explained = site.cluster.run_on(1, "cman --json config explain")?;
    let explained: Value = serde_json::from_str(&explained)?;
    let time = explained["fencing"]["takeover_ms"].as_u64();
    time.map(Duration::from_millis).context("cman promises no takeover")
}

/// How long the agent on n2 took for its last fencing.
fn agent_time(site: &mut Site<'_, '_>) -> Result<Duration> {
    let time = site.cluster.run_on(2, "cat /run/agent-time && rm /run/agent-time")?;
    Ok(Duration::from_millis(time.trim().parse()?))
}

/// Fails if a failover took longer than expected, and otherwise describes it.
fn compare(measured: Duration, promised: Duration, start: Duration) -> Result<String> {
    let text = format!("n2 wrote after {} ({} promised)", seconds(measured), seconds(promised));
    ensure!(measured <= promised + start + SCATTER, "{text}, and a move takes {}", seconds(start));
    Ok(text)
}
