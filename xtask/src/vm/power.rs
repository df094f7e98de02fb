//! The power switches of the guests, and the requests to fence them.
//!
//! The agent `fence_ipmilan` in the guests is a small script. It writes `ACTION ADDRESS` to a port
//! that ends here. The guest is dead before the answer is written. A test can delay the answers.
//! The script that stands for `virsh` uses the same port, and names a guest instead of an address.

use anyhow::{Context, Result};
use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Write},
    os::unix::net::UnixStream,
    process::{Child, Command},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// A guest was to be switched off.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) victim: usize,
    pub(super) requested_at: Instant,
    /// The time at which it was off.
    pub(super) done: Option<Instant>,
}

#[derive(Debug, Default)]
struct State {
    /// QEMU of each guest, by number from 1.
    guests: Vec<Option<Child>>,
    /// The guests that were paused through their monitor.
    paused: BTreeSet<usize>,
    held: bool,
    requests: Vec<Request>,
}

/// All power switches.
#[derive(Clone, Debug, Default)]
pub(super) struct Power(Arc<(Mutex<State>, Condvar)>);

impl Power {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Switches a guest on.
    pub(super) fn on(&self, guest: usize, qemu: &mut Command) -> Result<()> {
        self.off(guest)?;
        let child = qemu.spawn().context("cannot run qemu-system-x86_64")?;
        let mut state = self.state();
        if state.guests.len() <= guest {
            state.guests.resize_with(guest + 1, || None);
        }
        state.guests[guest] = Some(child);
        state.paused.remove(&guest);
        Ok(())
    }

    /// Switches a guest off. Its process is gone when this returns.
    pub(super) fn off(&self, guest: usize) -> Result<()> {
        let child = self.state().guests.get_mut(guest).and_then(Option::take);
        if let Some(mut child) = child {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// The process of a guest, if it runs.
    pub(super) fn process(&self, guest: usize) -> Option<u32> {
        let mut state = self.state();
        let child = state.guests.get_mut(guest)?.as_mut()?;
        matches!(child.try_wait(), Ok(None)).then(|| child.id())
    }

    /// The processes of all guests that run.
    pub(super) fn processes(&self) -> Vec<u32> {
        let guests = self.state().guests.len();
        (0..guests).filter_map(|guest| self.process(guest)).collect()
    }

    /// Records that a guest is paused or resumed, for those who ask for its state.
    pub(super) fn note_pause(&self, guest: usize, is_paused: bool) {
        if is_paused {
            self.state().paused.insert(guest);
        } else {
            self.state().paused.remove(&guest);
        }
    }

    /// From now on requests wait, or no longer.
    pub(super) fn hold(&self, held: bool) {
        self.state().held = held;
        self.0.1.notify_all();
    }

    /// Requests to fence this guest since `start`.
    pub(super) fn requests(&self, victim: usize, start: Instant) -> Vec<Request> {
        let of_interest = |r: &&Request| r.victim == victim && r.requested_at >= start;
        self.state().requests.iter().filter(of_interest).copied().collect()
    }

    /// Serves the requests of one guest until it ends.
    pub(super) fn serve(&self, port: UnixStream) {
        let power = self.clone();
        thread::spawn(move || {
            let Ok(mut answers) = port.try_clone() else { return };
            for line in BufReader::new(port).lines().map_while(Result::ok) {
                if writeln!(answers, "{}", power.answer(&line)).is_err() {
                    return;
                }
            }
        });
    }

    /// Obeys a request such as `off 10.0.9.3` or `state n3`, which both mean guest 3.
    fn answer(&self, line: &str) -> &'static str {
        let guest = line.rsplit_once(['.', 'n']).and_then(|(_, number)| number.trim().parse().ok());
        let Some(guest) = guest else { return "failed" };
        if line.starts_with("state") {
            return self.domain_state(guest);
        }
        let has_succeeded = line.starts_with("status") || self.fence(guest);
        if has_succeeded { "done" } else { "failed" }
    }

    /// The state of a guest, in the words of `virsh domstate`.
    fn domain_state(&self, guest: usize) -> &'static str {
        if self.process(guest).is_none() {
            "shut off"
        } else if self.state().paused.contains(&guest) {
            "paused"
        } else {
            "running"
        }
    }

    /// Switches a guest off as soon as requests are not held back. Returns whether it is off.
    fn fence(&self, victim: usize) -> bool {
        let mut state = self.state();
        let index = state.requests.len();
        state.requests.push(Request { victim, requested_at: Instant::now(), done: None });
        while state.held {
            let waited = self.0.1.wait_timeout(state, Duration::from_secs(1));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        drop(state);
        let off = self.off(victim).is_ok();
        if let Some(request) = self.state().requests.get_mut(index).filter(|_| off) {
            request.done = Some(Instant::now());
        }
        off
    }
}
