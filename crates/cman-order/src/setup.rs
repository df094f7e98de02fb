//! The parameters of one member's message stream in one view, and the intervals and sizes that are
//! derived from them.

use crate::stream_limits::{
    ACK_DELAY_MAX, ACK_INTERVAL_MIN, ACK_SPACING, FIRST_BURST_BYTES, ORDER_RUNS_MAX,
};
use cman_types::ViewId;
use core::time::Duration;

/// The size of one *run* in a sequence frame. A run gives sequence numbers to consecutive data
/// frames of one sender.
const RUN_BYTES: usize = 14;

/// The header of a sequence frame is this much longer than that of a data frame.
const SEQUENCE_HEADER_EXTRA_BYTES: usize = 14;

/// [`FIRST_BURST_BYTES`] is divided by the number of other members, but within these limits. That
/// keeps the smallest congestion window between 8 and 32 KiB.
const BURST_SHARES_MIN: usize = 2;
const BURST_SHARES_MAX: usize = 8;

/// The parameters of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Setup {
    /// The view whose messages the stream carries.
    pub view: ViewId,
    /// The number of members, which is at least one.
    pub members: usize,
    /// This node's index in the view's member list.
    pub me: u16,
    /// The index of the coordinator, which is the member that decides the order of the messages.
    pub coordinator: u16,
    /// How many bytes of payload fit into a data frame that fills a datagram. It is at least 64.
    pub room: usize,
    /// The longest wait before a frame that had no effect is repeated.
    pub heartbeat_interval: Duration,
    /// The token timeout, as corosync calls it: a member that is silent for this long counts as
    /// dead.
    pub token: Duration,
    /// A member that lacks messages, and makes no progress for this long, is reported for eviction.
    pub lag_timeout: Duration,
    /// The seed for random choices.
    pub seed: u64,
}

impl Setup {
    /// The shortest time between two acknowledgements of a member, even if they are urgent. It
    /// grows with the number of members, because all acknowledgements go to the coordinator.
    pub(crate) fn ack_spacing(&self) -> Duration {
        ACK_SPACING.saturating_mul(u32::try_from(self.members).unwrap_or(u32::MAX))
    }

    /// The time between two acknowledgements of a member under load.
    pub(crate) fn ack_interval(&self) -> Duration {
        ACK_INTERVAL_MIN.max(self.ack_spacing())
    }

    /// The longest delay of an acknowledgement, or of the coordinator's progress report, if nothing
    /// is waiting for it.
    pub(crate) fn ack_delay_max(&self) -> Duration {
        ACK_DELAY_MAX.min(self.heartbeat_interval / 2).max(self.ack_interval())
    }

    /// The smallest congestion window, with which a sender also starts. It is smaller in a
    /// large view, because more members may send at once, and a sender without multicast has to
    /// send more copies.
    pub(crate) fn window_bytes_min(&self) -> usize {
        let other_members = self.members.saturating_sub(1);
        FIRST_BURST_BYTES / other_members.clamp(BURST_SHARES_MIN, BURST_SHARES_MAX)
    }

    /// The shortest time between two measurements of the round trip to a member, while the stream
    /// is not under load.
    pub(crate) fn probe_interval(&self) -> Duration {
        self.token / 2
    }

    /// How many runs fit into a sequence frame that is no longer than a datagram.
    pub(crate) fn runs_max(&self) -> usize {
        (self.room.saturating_sub(SEQUENCE_HEADER_EXTRA_BYTES) / RUN_BYTES).clamp(1, ORDER_RUNS_MAX)
    }
}
