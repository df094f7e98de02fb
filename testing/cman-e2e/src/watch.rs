//! Records the events of several daemons, so that a test can wait for a change or count changes.
//!
//! A daemon reports each *view* (an agreed list of members) that it installs, and each change of
//! its quorum. Events carry the time at which they happened. All times here, such as `since`, are
//! nanoseconds on the clock of [`now_ns`]. Nodes are identified by their number in the test
//! cluster.

use crate::{
    cluster::{Cluster, ids, now_ns},
    events::EventStream,
    poll::{self, Interval},
    report::Event,
    timeout::TimedOut,
};
use anyhow::{Context, Result, bail, ensure};
use std::{collections::BTreeMap, fs, path::PathBuf, thread::sleep, time::Duration};

/// How often a wait checks the recorded events. Each check copies them, so the interval grows.
/// Measurements use the times in the events, and do not depend on this.
const POLL_INTERVAL: Interval = Interval::growing_ms(5, 50);

/// How long a daemon may take to answer a new stream with its view and quorum.
const FIRST_EVENTS_MAX: Duration = Duration::from_secs(20);

/// How long events that are still in transit get to arrive, before changes are counted.
const EVENT_DELAY: Duration = Duration::from_millis(300);

/// How many log lines of each node an error shows.
const LOG_TAIL_LINES: usize = 12;

/// The event streams of several nodes.
#[derive(Debug, Default)]
pub struct Watch {
    streams: BTreeMap<usize, EventStream>,
    /// The log files of the daemons, for error messages.
    logs: BTreeMap<usize, PathBuf>,
}

/// Changes at one node since some moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Views that it installed.
    pub views: usize,
    /// Times that it lost or won quorum.
    pub quorum: usize,
}

impl Watch {
    /// Starts a stream on each of these nodes, whose daemons must be running. Waits for the first
    /// events, which report the current state.
    pub fn start(cluster: &Cluster, numbers: &[usize]) -> Result<Self> {
        let mut watch = Self::default();
        for &number in numbers {
            watch.add(cluster, number)?;
        }
        for &number in numbers {
            watch.wait(FIRST_EVENTS_MAX, &format!("first events of node {number}"), |watch| {
                Ok(watch.state_of(number)?.is_some())
            })?;
        }
        Ok(watch)
    }

    /// Starts a stream on one more node, or replaces it after a restart of the daemon. Does not
    /// wait for its first events.
    pub fn add(&mut self, cluster: &Cluster, number: usize) -> Result<()> {
        let node = cluster.node(number)?;
        self.streams.insert(number, node.events()?);
        self.logs.insert(number, node.log_file());
        Ok(())
    }

    /// Takes over the streams of another watch.
    pub fn adopt(&mut self, other: Self) {
        self.streams.extend(other.streams);
        self.logs.extend(other.logs);
    }

    /// Ends the stream of a node.
    pub fn remove(&mut self, number: usize) {
        self.streams.remove(&number);
    }

    /// All events of a node so far, oldest first.
    pub fn events(&self, number: usize) -> Result<Vec<Event>> {
        self.stream(number)?.events()
    }

    /// Returns the views that a node has installed from `since` on.
    pub fn views(&self, number: usize, since: u64) -> Result<Vec<Event>> {
        self.stream(number)?.of_kind_since("view", since)
    }

    fn stream(&self, number: usize) -> Result<&EventStream> {
        self.streams.get(&number).with_context(|| format!("node {number} is not watched"))
    }

    /// Returns the latest members of a node and whether it has quorum, once it has reported both.
    pub fn state_of(&self, number: usize) -> Result<Option<(Vec<u32>, bool)>> {
        let events = self.events(number)?;
        let members = events.iter().rev().find_map(Event::members);
        let quorate = events.iter().rev().find_map(Event::quorate);
        Ok(members.zip(quorate))
    }

    /// Returns the time of the first event from `since` on that left the node with quorum, in a
    /// view of exactly these members.
    pub fn when_formed(&self, number: usize, members: &[u32], since: u64) -> Result<Option<u64>> {
        let mut in_view = false;
        let mut quorate = false;
        for event in self.events(number)? {
            if let Some(current) = event.members() {
                in_view = current == members;
            }
            quorate = event.quorate().unwrap_or(quorate);
            if in_view && quorate && event.monotonic_ns >= since {
                return Ok(Some(event.monotonic_ns));
            }
        }
        Ok(None)
    }

    /// Returns when a node first installed a view of exactly these members, from `since` on.
    pub fn when_in_view(&self, number: usize, members: &[u32], since: u64) -> Result<Option<u64>> {
        let found = self.views(number, since)?;
        let found =
            found.iter().find(|event| event.members().is_some_and(|current| current == members));
        Ok(found.map(|event| event.monotonic_ns))
    }

    /// Returns when a node first reported that it has no quorum, from `since` on.
    pub fn when_inquorate(&self, number: usize, since: u64) -> Result<Option<u64>> {
        let reported = self.stream(number)?.of_kind_since("quorum", since)?;
        let lost = reported.iter().find(|event| event.quorate() == Some(false));
        Ok(lost.map(|event| event.monotonic_ns))
    }

    /// Counts the changes at a node from `since` on. A repeated report of the same quorum is
    /// ignored.
    pub fn changes(&self, number: usize, since: u64) -> Result<Changes> {
        let mut changes = Changes::default();
        let mut before = None;
        for event in self.events(number)? {
            let is_recent = event.monotonic_ns >= since;
            if event.members().is_some() && is_recent {
                changes.views += 1;
            }

            let Some(quorate) = event.quorate() else { continue };
            if is_recent && before.is_some_and(|before| before != quorate) {
                changes.quorum += 1;
            }
            before = Some(quorate);
        }
        Ok(changes)
    }

    /// Returns the highest counts of changes that any of these nodes has had from `since` on.
    pub fn most_changes(&self, numbers: &[usize], since: u64) -> Result<Changes> {
        sleep(EVENT_DELAY);
        let mut most = Changes::default();
        for &number in numbers {
            let changes = self.changes(number, since)?;
            most.views = most.views.max(changes.views);
            most.quorum = most.quorum.max(changes.quorum);
        }
        Ok(most)
    }

    /// Waits until each of `numbers` has installed, since `since`, a view of exactly `members`.
    /// Returns when the last one did.
    pub fn wait_view(
        &self,
        numbers: &[usize],
        members: &[usize],
        since: u64,
        bound: Duration,
    ) -> Result<u64> {
        let what = format!("a view of {members:?} at {numbers:?}");
        let members = ids(members);
        self.wait_all(numbers, &what, bound, |watch, number| {
            watch.when_in_view(number, &members, since)
        })
    }

    /// Like [`Watch::wait_view`], but the nodes must also have quorum.
    pub fn wait_formed(
        &self,
        numbers: &[usize],
        members: &[usize],
        since: u64,
        bound: Duration,
    ) -> Result<u64> {
        let what = format!("a quorate view of {members:?} at {numbers:?}");
        let members = ids(members);
        self.wait_all(numbers, &what, bound, |watch, number| {
            watch.when_formed(number, &members, since)
        })
    }

    /// Waits until each of `numbers` has reported, since `since`, that it lost quorum. Returns when
    /// the last one did.
    pub fn wait_inquorate(&self, numbers: &[usize], since: u64, bound: Duration) -> Result<u64> {
        let what = format!("loss of quorum at {numbers:?}");
        self.wait_all(numbers, &what, bound, |watch, number| watch.when_inquorate(number, since))
    }

    /// Waits until `when` returns a time for each node, and returns the latest of these times.
    fn wait_all(
        &self,
        numbers: &[usize],
        what: &str,
        bound: Duration,
        when: impl Fn(&Self, usize) -> Result<Option<u64>>,
    ) -> Result<u64> {
        let mut last = 0;
        self.wait(bound, what, |watch| {
            last = 0;
            for &number in numbers {
                let Some(at) = when(watch, number)? else { return Ok(false) };
                last = last.max(at);
            }
            Ok(true)
        })?;
        Ok(last)
    }

    /// Waits until `condition` holds. `what` names the expected event in the error after a timeout.
    pub fn wait(
        &self,
        bound: Duration,
        what: &str,
        mut condition: impl FnMut(&Self) -> Result<bool>,
    ) -> Result<()> {
        if !poll::until(bound, POLL_INTERVAL, || condition(self))? {
            bail!(TimedOut(format!("no {what} within {bound:?}\n{}", self.timeline())));
        }
        Ok(())
    }

    /// Waits for `length`, and fails if the view or the quorum of one of these nodes changes
    /// meanwhile.
    pub fn expect_quiet(&self, numbers: &[usize], length: Duration) -> Result<()> {
        let since = now_ns();
        sleep(length);
        self.expect_unchanged(numbers, since)
    }

    /// Fails if the view or the quorum of one of these nodes has changed from `since` on.
    pub fn expect_unchanged(&self, numbers: &[usize], since: u64) -> Result<()> {
        let changes = self.most_changes(numbers, since)?;
        ensure!(changes == Changes::default(), "{changes:?} at {numbers:?}\n{}", self.timeline());
        Ok(())
    }

    /// The last log lines of all nodes, for errors. The log contains each event and its reason.
    #[must_use]
    pub fn timeline(&self) -> String {
        let mut timeline = String::new();
        for (number, path) in &self.logs {
            let log = fs::read(path).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            let lines: Vec<_> = log.lines().collect();
            let tail = lines.get(lines.len().saturating_sub(LOG_TAIL_LINES)..).unwrap_or_default();
            timeline.push_str(&format!("--- node {number}\n{}\n", tail.join("\n")));
        }
        timeline
    }
}

/// Returns `to - from` in milliseconds, which is negative if `to` is earlier.
#[must_use]
pub fn ms_between(from: u64, to: u64) -> f64 {
    let distance = from.abs_diff(to) as f64 / 1e6;
    if to >= from { distance } else { -distance }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_before_are_negative() {
        assert!((ms_between(5_000_000, 7_500_000) - 2.5).abs() < 1e-9);
        assert!((ms_between(7_500_000, 5_000_000) + 2.5).abs() < 1e-9);
    }
}
