//! The power switches of the virtual machines, the *guests*, through which they fence each other.
//!
//! In the guests, a small script stands in for the fence agent `fence_ipmilan`. It writes `ACTION
//! ADDRESS` to a virtual serial port that this module serves. The victim's QEMU is killed before
//! the answer is sent. A scenario can hold requests back, to check that the others wait for the
//! fencing. The script that stands in for `virsh` uses the same port, but names a guest.

use anyhow::{Context, Result};
use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Write},
    os::unix::net::UnixStream,
    process::{Child, Command},
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        mpsc::{self, Receiver, Sender},
    },
    thread,
    time::{Duration, Instant},
};

/// A request to fence a guest.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) victim: usize,
    pub(super) requested_at: Instant,
    /// When the victim was off, or `None` if it is not yet.
    pub(super) done: Option<Instant>,
}

/// A command of `virsh` that does not concern the power switches.
#[derive(Debug)]
pub(super) struct ForwardedRequest {
    pub(super) line: String,
    /// Takes whether the command has succeeded.
    pub(super) success: Sender<bool>,
}

#[derive(Debug, Default)]
struct State {
    /// The QEMU process of each guest, indexed by its number. Index 0 is unused.
    guests: Vec<Option<Child>>,
    /// The guests that were paused through their monitor.
    paused: BTreeSet<usize>,
    /// Whether requests to fence have to wait.
    is_holding: bool,
    requests: Vec<Request>,
    forwarded: Option<Sender<ForwardedRequest>>,
}

/// The power switches of all guests. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(super) struct Power {
    state: Arc<Mutex<State>>,
    /// Notified when `State::is_holding` changes.
    holding_changed: Arc<Condvar>,
}

impl Power {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Whether a guest has ended without being switched off. QEMU does that at a reset.
    pub(super) fn has_ended_by_itself(&self, guest: usize) -> bool {
        let mut state = self.state();
        let child = state.guests.get_mut(guest).and_then(Option::as_mut);
        child.is_some_and(|child| matches!(child.try_wait(), Ok(Some(_))))
    }

    /// Returns the channel on which the other commands of `virsh` arrive from now on.
    pub(super) fn forward_other_requests(&self) -> Receiver<ForwardedRequest> {
        let (sender, receiver) = mpsc::channel();
        self.state().forwarded = Some(sender);
        receiver
    }

    /// Passes a request to that channel, and returns whether it was carried out.
    fn forward(&self, line: &str) -> bool {
        let (success, answer) = mpsc::channel();
        let request = ForwardedRequest { line: line.to_owned(), success };
        let is_sent = self
            .state()
            .forwarded
            .as_ref()
            .is_some_and(|forwarded| forwarded.send(request).is_ok());
        is_sent && answer.recv() == Ok(true)
    }

    /// The processes of all guests that run.
    pub(super) fn processes(&self) -> Vec<u32> {
        let guests = self.state().guests.len();
        (0..guests).filter_map(|guest| self.process(guest)).collect()
    }

    /// Records that a guest is paused, so that `virsh domstate` can say so.
    pub(super) fn note_paused(&self, guest: usize) {
        self.state().paused.insert(guest);
    }

    pub(super) fn note_resumed(&self, guest: usize) {
        self.state().paused.remove(&guest);
    }

    /// Makes requests to fence wait until [`Self::release_requests`]. They are still recorded.
    pub(super) fn hold_requests(&self) {
        self.state().is_holding = true;
        self.holding_changed.notify_all();
    }

    pub(super) fn release_requests(&self) {
        self.state().is_holding = false;
        self.holding_changed.notify_all();
    }

    /// Requests to fence this guest since `start`.
    pub(super) fn requests(&self, victim: usize, start: Instant) -> Vec<Request> {
        let of_interest =
            |request: &&Request| request.victim == victim && request.requested_at >= start;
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
        if let Some(command) = line.strip_prefix("virsh ") {
            return if self.forward(command) { "done" } else { "failed" };
        }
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

        while state.is_holding {
            let waited = self.holding_changed.wait_timeout(state, Duration::from_secs(1));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        drop(state);

        if self.off(victim).is_err() {
            return false;
        }
        if let Some(request) = self.state().requests.get_mut(index) {
            request.done = Some(Instant::now());
        }
        true
    }
}
