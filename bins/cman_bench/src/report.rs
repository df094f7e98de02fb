//! Accumulates the throughput and latency of a benchmark run, and defines the JSON that is printed.

use crate::{latency::Latencies, member::Member, stamp::Clock};
use serde::Serialize;
use std::time::Instant;

/// The result as one JSON object. Fields that do not apply are null.
#[derive(Serialize, Debug)]
pub(crate) struct Report {
    /// Messages sent by this process.
    pub(crate) sent: Option<u64>,
    /// Messages received by this process from all senders.
    pub(crate) delivered: u64,
    /// The measured time, to which the rates refer. It ends with the last measured message.
    pub(crate) seconds: f64,
    /// Measured messages per second. `send` measures its own messages as the group delivers them
    /// back to it. `receive` and `send --stay` measure the messages of all senders.
    pub(crate) per_second: f64,
    /// Payload per second in units of 10^6 bytes.
    pub(crate) megabytes_per_second: f64,
    /// Equal for members that have received the same messages in the same order.
    pub(crate) order_hash: String,
    /// Membership changes of the group, beginning with the one that gave it the number of members
    /// that `--members` asks for.
    pub(crate) changes: u64,
    /// Percentiles of the latency, in microseconds. Only messages from this machine count, because
    /// the clocks of two machines cannot be compared.
    pub(crate) p50_us: Option<f64>,
    pub(crate) p99_us: Option<f64>,
    pub(crate) p999_us: Option<f64>,
}

/// The messages that count for the result.
#[derive(Debug)]
pub(crate) struct Measurement {
    pub(crate) messages: u64,
    bytes: u64,
    clock: Clock,
    latencies: Latencies,
    /// The start of the measured time. If the caller gives none, the first message sets it.
    first: Option<Instant>,
    /// The time when the last message was received.
    pub(crate) last: Instant,
}

impl Measurement {
    pub(crate) fn new(first: Option<Instant>) -> Self {
        let clock = Clock::here();
        let last = first.unwrap_or_else(Instant::now);
        Self { messages: 0, bytes: 0, clock, latencies: Latencies::default(), first, last }
    }

    /// Adds a message that was received just now.
    pub(crate) fn add(&mut self, payload: &[u8]) {
        self.last = Instant::now();
        self.first.get_or_insert(self.last);
        self.messages += 1;
        self.bytes += u64::try_from(payload.len()).unwrap_or(0);
        if let Some(age) = self.clock.age(payload) {
            self.latencies.add(age);
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "rates need not be exact")]
    pub(crate) fn report(&self, sent: Option<u64>, member: &Member) -> Report {
        let seconds = self.first.map_or(0.0, |first| (self.last - first).as_secs_f64());
        let rate = |amount: u64| if seconds > 0.0 { amount as f64 / seconds } else { 0.0 };
        Report {
            sent,
            delivered: member.delivered,
            seconds,
            per_second: rate(self.messages),
            megabytes_per_second: rate(self.bytes) / 1e6,
            order_hash: member.order_hash(),
            changes: member.changes,
            p50_us: self.latencies.permille_us(500),
            p99_us: self.latencies.permille_us(990),
            p999_us: self.latencies.permille_us(999),
        }
    }
}
