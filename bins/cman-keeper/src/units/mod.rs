//! Starts and stops the units of services. The functions wait for systemd, so they run in threads.

mod systemctl;
pub(crate) mod watcher;

use std::{
    sync::mpsc::{Receiver, RecvTimeoutError},
    time::Duration,
};
use systemctl::{Family, Unit, run};

/// The pauses between two questions about a start double from the first to the second.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(500);
const STOP_ATTEMPTS: usize = 3;

/// Starts a unit, and waits until it runs or the sender of `cancel` is dropped. When this returns,
/// systemd has the job, so a later stop cannot be overtaken by it.
pub(crate) fn start(name: &str, cancel: &Receiver<()>) -> Result<(), String> {
    let family = Family::read(name)?;
    let failed = family.units().iter().filter(|unit| unit.active_state() == "failed");
    let failed: Vec<_> = failed.map(Unit::id).collect();
    if !failed.is_empty() {
        // Otherwise the limit of starts may refuse this one. The start reports what remains.
        let _failed = run(&["reset-failed"], &failed);
    }
    let mut pause = Duration::ZERO;
    while cancel.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        if pause.is_zero() {
            run(&["start", "--no-block"], &[name])?;
        } else if let Ok(family) = Family::read(name)
            && !family.units().iter().any(Unit::has_job)
        {
            return family.state().problem().cloned().map_or(Ok(()), Err);
        }
        pause = (pause * 2).clamp(POLL_MIN, POLL_MAX);
    }
    Err("the start was cancelled".to_owned())
}

/// Stops a unit with its parts. Success means that nothing of them remains.
pub(crate) fn stop(name: &str) -> Result<(), String> {
    let mut remainder = None;
    // A failed stop may cost the machine, so one lost reply of systemd must not count as one.
    for _ in 0..STOP_ATTEMPTS {
        remainder = try_stop(name).unwrap_or_else(Some);
        if remainder.is_none() {
            break;
        }
        std::thread::sleep(POLL_MAX);
    }
    remainder.map_or(Ok(()), Err)
}

/// Returns what remains. Only the states afterwards count, not what `systemctl stop` says.
fn try_stop(name: &str) -> Result<Option<String>, String> {
    let family = Family::read(name)?;
    let order = family.stop_order();
    if order.is_empty() {
        return Ok(family.remainder());
    }
    if is_shutting_down() {
        // KP-12: the job of a mount would wait for the end of this very process.
        for unit in order {
            let _judged_below = run(&["stop", "--job-mode=ignore-dependencies"], &[unit]);
        }
    } else {
        let _judged_below = run(&["stop"], &order);
    }
    Ok(Family::read(name)?.remainder())
}

fn is_shutting_down() -> bool {
    let state = run(&["show", "--property=SystemState"], &[""; 0]);
    state.is_ok_and(|state| state.trim() == "SystemState=stopping")
}

/// Kills all processes of a unit and of its parts.
pub(crate) fn kill(name: &str) {
    let kill = |units: &[&str]| drop(run(&["kill", "--signal=KILL"], units));
    kill(&[name]);
    if let Some(family) = Family::read(name).ok().filter(|family| family.units().len() > 1) {
        kill(&family.units().iter().skip(1).map(Unit::id).collect::<Vec<_>>());
    }
}
