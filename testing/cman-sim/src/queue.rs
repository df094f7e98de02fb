//! The queue of scheduled events, ordered by simulated real time.

use crate::clock::Real;
use core::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

#[derive(Debug)]
struct Entry<E> {
    at: Real,
    /// Events of one instant are processed in the order in which they were scheduled.
    number: u64,
    event: E,
}

impl<E> Entry<E> {
    /// Packs time and number into one integer, because comparing entries is the simulator's most
    /// frequent operation.
    fn key(&self) -> u128 {
        u128::from(self.at) << 64 | u128::from(self.number)
    }
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<E> Eq for Entry<E> {}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Entry<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

/// What [`Queue::pop_until`] returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Due<E> {
    Event(E),
    /// The alarm of this host.
    Alarm(usize),
}

/// A queue of future events with one alarm for each host. Nodes reschedule their timers all the
/// time; separate alarms avoid queue entries for outdated timers.
#[derive(Debug)]
pub struct Queue<E> {
    heap: BinaryHeap<Reverse<Entry<E>>>,
    alarms: Alarms,
    /// Counts the events and alarms that have been scheduled, to number them.
    scheduled: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), alarms: Alarms::default(), scheduled: 0 }
    }
}

impl<E> Queue<E> {
    /// Schedules an event. `Real::MAX` means never, so such an event is dropped.
    pub fn push(&mut self, at: Real, event: E) {
        if at < Real::MAX {
            self.scheduled += 1;
            self.heap.push(Reverse(Entry { at, number: self.scheduled, event }));
        }
    }

    /// Sets the alarm of a host; `Real::MAX` disables it.
    pub fn set_alarm(&mut self, host: usize, at: Real) {
        self.scheduled += 1;
        self.alarms.set(host, (at, self.scheduled));
    }

    /// When the alarm of a host is due; `Real::MAX` if it is disabled.
    #[must_use]
    pub fn alarm(&self, host: usize) -> Real {
        self.alarms.get(host).0
    }

    /// Removes and returns the next event or alarm, if it is due by `until`.
    pub fn pop_until(&mut self, until: Real) -> Option<(Real, Due<E>)> {
        let event = self.heap.peek().map_or(NEVER, |Reverse(entry)| (entry.at, entry.number));
        let (host, alarm) = self.alarms.first();
        let at = event.min(alarm).0;
        if at > until || at == Real::MAX {
            return None;
        }

        if alarm < event {
            self.alarms.set(host, NEVER);
            return Some((at, Due::Alarm(host)));
        }
        self.heap.pop().map(|Reverse(entry)| (at, Due::Event(entry.event)))
    }
}

/// When an alarm is due, and a number that orders it among the entries of the same instant.
type AlarmTime = (Real, u64);

const NEVER: AlarmTime = (Real::MAX, u64::MAX);

/// The alarms of all hosts, indexed by host.
#[derive(Debug, Default)]
struct Alarms {
    times: Vec<AlarmTime>,
    /// The host whose alarm is due first.
    first: usize,
}

impl Alarms {
    fn get(&self, host: usize) -> AlarmTime {
        self.times.get(host).copied().unwrap_or(NEVER)
    }

    fn first(&self) -> (usize, AlarmTime) {
        (self.first, self.get(self.first))
    }

    fn set(&mut self, host: usize, time: AlarmTime) {
        if host >= self.times.len() {
            self.times.resize(host + 1, NEVER);
        }
        self.times[host] = time;

        if time < self.get(self.first) {
            self.first = host;
        } else if host == self.first {
            // The earliest alarm has changed, so that of another host may come first now.
            let all = self.times.iter().enumerate();
            self.first = all.min_by_key(|(_, time)| **time).map_or(0, |(host, _)| host);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All entries that are due by `until`, in order; alarms as the digit of their host.
    fn drain(queue: &mut Queue<char>, until: Real) -> String {
        let mut got = String::new();
        while let Some((_, due)) = queue.pop_until(until) {
            match due {
                Due::Event(event) => got.push(event),
                Due::Alarm(host) => got.push_str(&host.to_string()),
            }
        }
        got
    }

    #[test]
    fn events_are_ordered_by_time_and_then_by_order_of_scheduling() {
        let mut queue = Queue::default();
        for (at, event) in [(5, 'c'), (1, 'a'), (5, 'd'), (2, 'b'), (Real::MAX, 'x')] {
            queue.push(at, event);
        }
        assert_eq!(drain(&mut queue, 5), "abcd");
        assert!(queue.pop_until(Real::MAX).is_none());
    }

    #[test]
    fn an_alarm_is_due_once_at_the_time_that_was_set_last() {
        let mut queue = Queue::default();
        queue.set_alarm(3, 9);
        queue.set_alarm(1, 4);
        queue.push(4, 'a');
        queue.set_alarm(2, 4);

        // Host 1 puts its alarm off, host 3 brings its alarm forward, and host 0 disables its own.
        queue.set_alarm(1, 6);
        queue.set_alarm(3, 5);
        queue.set_alarm(0, 5);
        queue.set_alarm(0, Real::MAX);

        assert_eq!((queue.alarm(0), queue.alarm(3), queue.alarm(77)), (Real::MAX, 5, Real::MAX));
        // The event and the alarm of host 2 are both due at 4, and the event was scheduled first.
        assert_eq!(drain(&mut queue, 5), "a23");
        assert_eq!(drain(&mut queue, Real::MAX), "1");
    }
}
