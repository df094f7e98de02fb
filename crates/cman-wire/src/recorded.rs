//! The layouts of shared values that recordings contain, but no frame.

use crate::{error::WireError, field::Field, reader::Reader, record};
use cman_types::{Epoch, FeatureLevel, Instant, NodeId, Process, VoteOptions, witness::ViewName};
use core::time::Duration;

record!(FeatureLevel(u16));
record!(ViewName { epoch: Epoch, coordinator: NodeId });
record!(Process { node: NodeId, pid: u32 });
record!(VoteOptions { tie_breakers: Vec<NodeId>, last_man_standing: Option<Duration> });

/// In nanoseconds on the clock of the node, so it has a meaning only there.
impl Field<'_> for Instant {
    const SIZE_MIN: usize = 8;

    fn write(&self, out: &mut Vec<u8>) {
        self.as_nanos().write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        u64::read(input).map(Self::from_nanos)
    }
}
