//! Logs which test messages each host has delivered, for scenarios that check the order, number and
//! time of these deliveries.

use cman_node::Deliver;
use cman_types::ViewId;

use super::World;
use crate::{
    checkers::messages::{Key, Phase, key_of},
    clock::Real,
};

/// A message that a host delivered.
#[derive(Clone, Copy, Debug)]
pub struct LoggedDelivery {
    /// The time of the delivery.
    pub at: Real,
    /// The index of the host that delivered the message.
    pub host: usize,
    /// The view in which the message was delivered.
    pub view: ViewId,
    /// The sender of the message, and the sender's own number for it.
    pub key: Key,
    /// The sequence number that orders the message in its view, or 0 if the view ended before the
    /// message was given one.
    pub number: u64,
    /// Whether the view was working or ending.
    pub phase: Phase,
}

impl World {
    /// Starts a new delivery log.
    pub fn start_delivery_log(&mut self) {
        self.delivery_log = Some(Vec::new());
    }

    /// The deliveries since [`World::start_delivery_log`], in the order of time.
    #[must_use]
    pub fn logged_deliveries(&self) -> &[LoggedDelivery] {
        self.delivery_log.as_deref().unwrap_or_default()
    }

    pub(super) fn log_delivery(&mut self, host: usize, deliver: &Deliver, phase: Phase) {
        if let (Some(log), Some(key)) = (&mut self.delivery_log, key_of(deliver)) {
            log.push(LoggedDelivery {
                at: self.now,
                host,
                view: deliver.view,
                key,
                number: deliver.number,
                phase,
            });
        }
    }
}
