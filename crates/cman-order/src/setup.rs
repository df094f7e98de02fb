//! The parameters of a stream, and what follows from them.

use crate::stream_limits::{
    ACK_DELAY_MAX, ACK_INTERVAL_MIN, ACK_SPACING, FIRST_BURST_BYTES, ORDER_RUNS_MAX,
};
use cman_types::ViewId;
use core::time::Duration;

/// The parameters of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Setup {
    /// The view whose messages the stream carries.
    pub view: ViewId,
    /// The number of members; at least one.
    pub members: usize,
    /// This node's index in the view's member list.
    pub me: u16,
    /// The coordinator's index.
    pub coordinator: u16,
    /// Payload bytes of a data frame that fills a datagram; at least 64.
    pub room: usize,
    /// The longest wait between two repetitions.
    pub heartbeat_interval: Duration,
    /// A member that is silent for this time counts as dead.
    pub token: Duration,
    /// A member that is behind, and makes no progress for this time, lags.
    pub lag_timeout: Duration,
    /// The seed for random choices.
    pub seed: u64,
}

impl Setup {
    /// Time between two urgent acknowledgements. It grows with the number of members, which spares
    /// the coordinator.
    pub(crate) fn ack_spacing(&self) -> Duration {
        ACK_SPACING.saturating_mul(u32::try_from(self.members).unwrap_or(u32::MAX))
    }

    /// Time between two acknowledgements of a member while none is urgent.
    pub(crate) fn ack_interval(&self) -> Duration {
        ACK_INTERVAL_MIN.max(self.ack_spacing())
    }

    /// The longest delay of an acknowledgement or a report that nothing waits for.
    pub(crate) fn ack_delay_max(&self) -> Duration {
        ACK_DELAY_MAX.min(self.heartbeat_interval / 2).max(self.ack_interval())
    }

    /// The smallest congestion window, with which a sender also starts. It is smaller in a large
    /// view, where more members may send at once, and unicast needs more copies. R-263.
    pub(crate) fn window_bytes_min(&self) -> usize {
        FIRST_BURST_BYTES / self.members.saturating_sub(1).clamp(2, 8)
    }

    /// Least time between two measurements of the round trip to a member.
    pub(crate) fn probe_interval(&self) -> Duration {
        self.token / 2
    }

    /// Most runs of a sequence frame that fits a datagram.
    pub(crate) fn runs_max(&self) -> usize {
        // A run takes 14 bytes, and the head of a sequence frame 14 bytes more than that of a data
        // frame.
        (self.room.saturating_sub(14) / 14).clamp(1, ORDER_RUNS_MAX)
    }
}
