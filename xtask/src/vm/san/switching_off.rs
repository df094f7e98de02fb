//! A node is fenced by the real `fence_ipmilan`, through its baseboard management controller (BMC).
//! If the BMC is dead too, the survivor falls back on waiting for the node's watchdog.
//!
//! In both cases the failover must take no longer than `cman config explain` promises.

use super::{bmc::Bmc, pair::SanPair};
use crate::vm::{cluster::PAIR, load::seconds, suite::Outcome};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;
use std::time::{Duration, Instant};

/// The allowance for emulated guests, whose speed varies because they share few processors.
const JITTER: Duration = Duration::from_secs(5);

/// Replaces fencing at the storage by the watchdog. Without `<unfence>`, the nodes keep their SCSI
/// keys, but no longer spend processor time on checking them.
const USE_WATCHDOG: &str = r#"cman --yes fence watchdog --risk-data-loss --timeout 1m
    cman --yes fence remove n1 san
    cman --yes fence remove n2 san
    EDITOR="sed -i '/<unfence>/,\|</unfence>|d'" cman config edit"#;

pub(super) fn run(pair: &mut SanPair<'_, '_>) -> Outcome {
    let bmc = Bmc::start(&pair.cluster.lab, 1)?;
    let _bmc_of_n2 = Bmc::start(&pair.cluster.lab, 2)?;
    pair.cluster
        .run(&PAIR, "modprobe i6300esb; echo i6300esb >/etc/modules-load.d/watchdog.conf; sync")?;
    pair.cluster.run_on(1, USE_WATCHDOG)?;
    let with_watchdog = promised_time(pair)?;
    for node in PAIR {
        let add = format!("cman fence add n{node} timed-ipmilan {}", Bmc::options(node));
        pair.cluster.run_on(1, &add)?;
    }
    let without_agent = promised_time(pair)?;

    // `config explain` leaves out the time that the agent takes, and the time to start the service.
    // A planned move measures the latter.
    let move_time = pair.move_to(2)?;

    // n1 hangs, and its BMC switches it off.
    pair.prepare()?;
    bmc.connect(pair.cluster.power.process(1).context("n1 is off")?)?;
    pair.cluster.signal(1, Signal::STOP)?;
    let after_hang = pair.wait_for_failover(Instant::now())?;
    ensure!(bmc.has_switched_off(), "n2 has taken over, but the BMC of n1 was not used");
    let working_agent = agent_time(pair)?;
    let with_working_bmc =
        check_failover_time(after_hang, without_agent + working_agent, move_time)?;

    // n1 loses its power together with its BMC.
    pair.prepare()?;
    bmc.unplug(&pair.cluster.lab, 1)?;
    pair.cluster.power.off(1)?;
    let after_power_cut = pair.wait_for_failover(Instant::now())?;
    let failing_agent = agent_time(pair)?;
    let with_dead_bmc = check_failover_time(
        after_power_cut,
        with_watchdog.max(without_agent + failing_agent),
        move_time,
    )?;
    Ok(format!(
        "with a working BMC {with_working_bmc}; with a dead one {with_dead_bmc}; the agent took \
         {} and {}, and a planned move {}",
        seconds(working_agent),
        seconds(failing_agent),
        seconds(move_time)
    ))
}

/// The time after which `cman config explain` expects a dead node to be fenced.
fn promised_time(pair: &mut SanPair<'_, '_>) -> Result<Duration> {
    let explained = pair.cluster.run_on(1, "cman --json config explain")?;
    let explained: Value = serde_json::from_str(&explained)?;
    let time = explained["fencing"]["takeover_ms"].as_u64();
    time.map(Duration::from_millis).context("cman promises no takeover")
}

/// How long the agent on n2 took for its last fencing.
fn agent_time(pair: &mut SanPair<'_, '_>) -> Result<Duration> {
    let time = pair.cluster.run_on(2, "cat /run/agent-time && rm /run/agent-time")?;
    Ok(Duration::from_millis(time.trim().parse()?))
}

/// Fails if a failover took longer than expected, and otherwise describes it.
fn check_failover_time(
    measured: Duration,
    promised: Duration,
    move_time: Duration,
) -> Result<String> {
    let text = format!("n2 wrote after {} ({} promised)", seconds(measured), seconds(promised));
    ensure!(
        measured <= promised + move_time + JITTER,
        "{text}, and a move takes {}",
        seconds(move_time)
    );
    Ok(text)
}
