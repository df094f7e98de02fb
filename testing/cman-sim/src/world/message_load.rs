//! Lets the nodes send test messages at random times, and passes their deliveries to the checkers.
//!
//! Some messages are sent as *safe*, which means that a node delivers them only when all members
//! have them. `index` is always the index of a host.

use cman_node::{Deliver, Message};
use core::time::Duration;

use super::{ScheduledEvent, World, observed_member};
use crate::{
    checkers::messages::{Key, Phase},
    clock::nanos,
    coverage::CoveragePoint,
    violation::Check,
};

/// How many messages hosts send, and of what size.
#[derive(Clone, Copy, Debug)]
pub struct MessageLoad {
    /// The average time between two [bursts](BURST_MEAN) of messages from one host.
    pub gap: Duration,
    /// The greatest length of an ordinary message, in bytes.
    pub small: usize,
    /// One message in fifty may be up to this long instead.
    pub large: usize,
    /// Whether one message in ten is sent as safe.
    pub safe: bool,
}

impl MessageLoad {
    /// A light load, with small, large and safe messages.
    #[must_use]
    pub const fn plain() -> Self {
        Self { gap: Duration::from_millis(150), small: 200, large: 20_000, safe: true }
    }
}

/// Half of the bursts are a single message, and the others have up to this many.
const BURST_MAX: u64 = 12;

/// Average number of messages in a burst, rounded up.
pub const BURST_MEAN: u64 = 4;

impl World {
    /// Sets the load that all hosts send from now on. `None` stops the messages.
    pub fn set_load(&mut self, load: Option<MessageLoad>) {
        let was_silent = self.options.load.is_none();
        self.options.load = load;
        if load.is_some() && was_silent {
            for host in 0..self.hosts.len() {
                self.schedule_messages(host);
            }
        }
    }

    /// The present load.
    #[must_use]
    pub fn load(&self) -> Option<MessageLoad> {
        self.options.load
    }

    pub(super) fn schedule_messages(&mut self, host: usize) {
        if let Some(load) = self.options.load {
            // A uniform draw up to twice the gap has the gap as its average.
            let after = self.prng.below(2 * nanos(load.gap).max(1));
            self.queue.push(self.now + after, ScheduledEvent::SendMessages { host });
        }
    }

    /// Sends a burst of messages from a host, lets one of its clients make a request, and schedules
    /// the next burst.
    pub(super) fn send_messages(&mut self, index: usize) {
        let Some(load) = self.options.load else { return };
        self.schedule_messages(index);
        if self.is_stalled(index) || !self.hosts[index].observed {
            return;
        }

        let count = if self.prng.below(2) == 0 { 1 + self.prng.below(BURST_MAX) } else { 1 };
        for _ in 0..count {
            let max_length = if self.prng.below(50) == 0 { load.large } else { load.small };
            let length = usize::try_from(self.prng.below(max_length as u64 + 1)).unwrap_or(0);
            let safe = load.safe && self.prng.below(10) == 0;
            self.send_message(index, length, safe);
        }
        self.random_client_request(index);
    }

    /// Sends one message from the node of a host. Returns its key if the node accepted it.
    pub fn send_message(&mut self, index: usize, length: usize, safe: bool) -> Option<Key> {
        let host = &mut self.hosts[index];
        let local = host.clock.local(self.now);
        let running = host.running.as_mut()?;
        let (key, payload) = self.messages.compose(running.me, length);
        let length = payload.len();
        let message = Message { payload: payload.into(), safe };

        // The checker must know of the message first, because a node that is alone delivers it at
        // once.
        self.messages.accept(key, length, safe);
        let is_accepted = running.node.handle_message(local, message).is_ok();
        if !is_accepted {
            self.messages.refuse(&key.sender);
            self.coverage.count_one(CoveragePoint::QueueFull);
        }
        self.settle(index);
        if is_accepted { Some(key) } else { None }
    }

    /// Counts, logs and checks a message that the node of a host delivers.
    pub(super) fn handle_delivery(
        &mut self,
        index: usize,
        deliver: &Deliver,
        phase: Phase,
    ) -> Check {
        let host = &self.hosts[index];
        let Some(me) = observed_member(host) else { return Ok(()) };

        // A message has the sequence number 0 if this node never learned its position in the order.
        if deliver.number == 0 {
            self.coverage.count_one(CoveragePoint::WithoutOrder);
        }
        if phase == Phase::Transitional {
            self.coverage.count_one(CoveragePoint::AfterTransition);
        }
        // Another node knew the position of this message.
        if deliver.number == 0 && self.messages.had_position(deliver) {
            self.coverage.count_one(CoveragePoint::RecordsLost);
        }

        self.log_delivery(index, deliver, phase);
        self.messages.deliver(me, deliver, phase)
    }

    /// Checks the members in the view of a host when nothing is happening any more. All must have
    /// delivered every accepted message, and must agree on the groups and ports.
    pub fn check_idle(&self, index: usize) -> Check {
        let Some(view) = self.hosts[index].view() else { return Ok(()) };
        let members: Vec<_> = view.ids().collect();
        self.messages.check_idle(&members)?;
        self.check_idle_services(index)
    }
}
