//! Sends a supervised program's heartbeats for it.
//!
//! A program that uses `libsam` can register a health check, in place of sending heartbeats itself.
//! A thread of the library then sends them until the check fails, after which the supervisor ends
//! the program.

use crate::{
    error::{Error, Result},
    guard::lock,
};
use std::{
    ffi::c_int,
    sync::{
        Mutex,
        atomic::{AtomicU32, Ordering},
    },
    thread::{Builder, sleep},
    time::Duration,
};

/// `sam_hc_callback_t`: returns 0 if the program works.
pub(crate) type Check = unsafe extern "C-unwind" fn() -> c_int;

/// The number of heartbeats in an interval. The last one also calls the program's function.
const BEATS: u32 = 4;

static HEALTH: Mutex<Health> = Mutex::new(Health { interval: None, check: None, was_set: false });
/// Counts the calls of `sam_start`. A thread that sends heartbeats ends when this changes.
static STARTS: AtomicU32 = AtomicU32::new(0);

#[derive(Debug)]
struct Health {
    interval: Option<Duration>,
    check: Option<Check>,
    was_set: bool,
}

/// Stores the longest time between two heartbeats of the program.
pub(super) fn prepare(interval: Option<Duration>) {
    lock(&HEALTH).interval = interval;
}

/// Sets the function that returns whether the program works. `None` removes it, which fails if none
/// was set before.
pub(super) fn set_check(check: Option<Check>) -> Result<()> {
    let mut health = lock(&HEALTH);
    if health.interval.is_none() || (check.is_none() && !health.was_set) {
        return Err(Error::INVALID_PARAM);
    }
    health.check = check;
    health.was_set = true;
    Ok(())
}

/// The program has started. Sends heartbeats from now on if the program has set a function.
pub(super) fn start(send_heartbeat: fn() -> Result<()>) -> Result<()> {
    let start = STARTS.fetch_add(1, Ordering::AcqRel).wrapping_add(1);
    let health = lock(&HEALTH);
    let (Some(interval), Some(check)) = (health.interval, health.check) else { return Ok(()) };
    let pause = (interval / BEATS).max(Duration::from_millis(1));
    let thread = Builder::new().spawn(move || beat(start, pause, check, send_heartbeat));
    thread.map(drop).map_err(|_| Error::LIBRARY)
}

/// Sends heartbeats until the program stops, or its function finds that it does not work.
fn beat(start: u32, pause: Duration, check: Check, send_heartbeat: fn() -> Result<()>) {
    for number in 1_u32.. {
        sleep(pause);
        let is_current = STARTS.load(Ordering::Acquire) == start;
        if !is_current || send_heartbeat().is_err() {
            return;
        }
        // SAFETY: the program gave the function with this signature.
        if number.is_multiple_of(BEATS) && unsafe { check() } != 0 {
            return;
        }
    }
}
