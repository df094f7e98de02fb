//! The counters that a message stream keeps for the metrics.
//!
//! A *unit* is the payload of one data frame. An *order record* is the coordinator's announcement
//! of a unit's place in the total order.

/// What one member has counted since its view began, and the current size of its two buffers.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Stats {
    /// Own units sent, without repetitions.
    pub sent_units: u64,
    /// Own units sent again because no order record came.
    pub resent_units: u64,
    pub delivered_messages: u64,
    /// Units requested from other members.
    pub requested_units: u64,
    /// Units sent to other members at their request.
    pub repaired_units: u64,
    /// Units sent to all members because many requested them; included in `repaired_units`.
    pub repaired_for_all: u64,
    /// Units forwarded to a coordinator that did not receive them from their sender.
    pub forwarded_units: u64,
    /// Requests for order records.
    pub requested_records: u64,
    /// Units received more than once.
    pub duplicate_units: u64,
    /// Invalid frames, or invalid parts of frames.
    pub refused: u64,
    /// Memory that stored units take, in bytes, including their overhead.
    pub held_bytes: usize,
    /// Memory that the send queue takes, in bytes, including its overhead.
    pub queued_bytes: usize,
}
