//! The byte layouts of common types that nodes do not exchange in frames, but that occur in
//! *recordings*: the files in which a daemon saves its inputs, so that a run can be replayed.

use crate::{error::WireError, field::Field, reader::Reader, record};
use cman_types::{Epoch, Instant, NodeId, Process, VoteOptions, witness::ViewName};
use core::time::Duration;

record!(ViewName { epoch: Epoch, coordinator: NodeId });
record!(Process { node: NodeId, pid: u32 });
record!(VoteOptions { tie_breakers: Vec<NodeId>, last_man_standing: Option<Duration> });

/// Encoded as nanoseconds on the node's monotonic clock, so the value is meaningless on other
/// nodes.
impl Field<'_> for Instant {
    const SIZE_MIN: usize = 8;

    fn write(&self, out: &mut Vec<u8>) {
        self.as_nanos().write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        u64::read(input).map(Self::from_nanos)
    }
}
