//! Follows the states of all units in one thread.
//!
//! A question about one unit costs systemd as much as the list of all. So each round lists them,
//! and asks only about those that have changed.

use super::systemctl::{Family, Unit, run};
use crate::{
    inbox::{Message, Outbox},
    service::UnitState,
};
use cman_io::{clock, lock::Lock, waker::Waker};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::inotify::{self, CreateFlags, WatchFlags},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::fd::OwnedFd,
    sync::Arc,
    thread,
    time::Duration,
};

const INTERVAL: Duration = Duration::from_secs(5);
/// The shortest pause between two rounds.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// systemd keeps an entry here for each unit that runs a program. That is no promise, so a change
/// only brings the next round forward.
const RUNNING_UNITS: &str = "/run/systemd/units";

/// The handle of the thread, which reports [`Message::Units`].
#[derive(Debug)]
pub(crate) struct Watcher {
    names: Arc<Lock<BTreeSet<String>>>,
    waker: Waker,
}

impl Watcher {
    pub(crate) fn start(outbox: Outbox) -> io::Result<Self> {
        let watcher = Self { names: Arc::default(), waker: Waker::new()? };
        let (names, waker) = (Arc::clone(&watcher.names), watcher.waker.clone());
        thread::Builder::new().spawn(move || watch(&names, &waker, &outbox))?;
        Ok(watcher)
    }

    /// Replaces the list of units, and begins a round.
    pub(crate) fn watch(&self, names: BTreeSet<String>) {
        *self.names.lock() = names;
        self.waker.wake();
    }
}

fn watch(names: &Lock<BTreeSet<String>>, waker: &Waker, outbox: &Outbox) -> ! {
    let hints = hints().ok();
    let mut known = BTreeMap::new();
    loop {
        waker.clear();
        let names = names.lock().clone();
        if !names.is_empty() {
            let at = clock::now();
            outbox.send(Message::Units { states: round(&names, &mut known), at });
            thread::sleep(PAUSE_MIN);
        }
        let hints = hints.as_ref().filter(|_| !names.is_empty());
        let ids = known.values().flat_map(Family::units).map(Unit::id).collect();
        wait(waker, hints, &ids);
    }
}

fn hints() -> io::Result<OwnedFd> {
    let hints = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
    inotify::add_watch(&hints, RUNNING_UNITS, WatchFlags::MOVED_TO | WatchFlags::DELETE)?;
    Ok(hints)
}

/// Waits for the next round: for the interval, the waker, or a hint about one of these units.
fn wait(waker: &Waker, hints: Option<&OwnedFd>, ids: &BTreeSet<&str>) {
    let end = clock::now() + INTERVAL;
    let mut buffer = [std::mem::MaybeUninit::uninit(); 4096];
    while let Some(left) = Some(end.since(clock::now())).filter(|left| !left.is_zero()) {
        let mut fds = vec![PollFd::new(waker, PollFlags::IN)];
        fds.extend(hints.map(|hints| PollFd::new(hints, PollFlags::IN)));
        let _interrupted = poll(&mut fds, Timespec::try_from(left).ok().as_ref());
        let mut is_due = fds.first().is_some_and(|waker| !waker.revents().is_empty());
        if let Some(mut reader) = hints.map(|hints| inotify::Reader::new(hints, &mut buffer)) {
            while let Ok(event) = reader.next() {
                let name = event.file_name().and_then(|name| name.to_str().ok());
                let id = name.and_then(|name| name.strip_prefix("invocation:"));
                is_due |= id.is_some_and(|id| ids.contains(id));
            }
        }
        if is_due {
            return;
        }
    }
}

/// A unit about which systemd says nothing keeps its state: systemd may be restarting itself.
fn round(
    names: &BTreeSet<String>,
    known: &mut BTreeMap<String, Family>,
) -> BTreeMap<String, UnitState> {
    known.retain(|name, _| names.contains(name));
    let ids: Vec<_> = known.values().flat_map(Family::units).map(Unit::id).collect();
    let list = ["list-units", "--all", "--plain", "--full", "--no-legend"];
    let list = if ids.is_empty() { Ok(String::new()) } else { run(&list, &ids) };
    let Ok(list) = list else { return BTreeMap::new() };
    let listed: BTreeMap<_, _> = list.lines().filter_map(id_and_state).collect();
    // systemd lists no inactive unit that nothing refers to.
    let is_current = |unit: &Unit| {
        unit.is_settled() && *listed.get(unit.id()).unwrap_or(&"inactive") == unit.active_state()
    };
    let mut state = |name: &String| {
        if !known.get(name).is_some_and(|family| family.units().iter().all(is_current)) {
            match Family::read(name) {
                Ok(family) => drop(known.insert(name.clone(), family)),
                Err(_) if known.contains_key(name) => return None,
                Err(problem) => return Some(UnitState::Unusable(problem)),
            }
        }
        known.get(name).map(Family::state)
    };
    names.iter().filter_map(|name| Some((name.clone(), state(name)?))).collect()
}

fn id_and_state(line: &str) -> Option<(&str, &str)> {
    let mut columns = line.split_whitespace();
    Some((columns.next()?, columns.nth(1)?))
}
