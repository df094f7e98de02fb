//! Frames in transit between the three nodes of the model of a view change.
//!
//! A frame is *explored* if the model tries each moment at which it can arrive or be lost. To keep
//! the number of states small, only the frames of view changes and of messages are explored.

use cman_types::ViewId;
use cman_wire::{Frame, codec};
use core::fmt;
use std::sync::Arc;

/// The index of a node: 0, 1 or 2.
pub type NodeIndex = usize;

/// A frame in transit from one node to another. It is stored as bytes, which exercises the codec
/// and gives packets a stable order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Packet {
    pub from: NodeIndex,
    pub to: NodeIndex,
    /// Whether it was sent by multicast. That matters only for frames that are not explored, such
    /// as heartbeats. So it is always false for explored frames, and their multicast and unicast
    /// copies count as one.
    pub multicast: bool,
    bytes: Arc<[u8]>,
}

impl Packet {
    #[must_use]
    pub fn new(from: NodeIndex, to: NodeIndex, multicast: bool, frame: &Frame) -> Self {
        let mut bytes = Vec::new();
        codec::encode(frame, &mut bytes);
        Self { from, to, multicast: multicast && !is_explored(frame), bytes: bytes.into() }
    }

    /// The decoded frame.
    ///
    /// # Panics
    /// When an encoded frame cannot be decoded, which is an error that the model must report.
    #[must_use]
    pub fn frame(&self) -> Frame {
        let decoded = codec::decode(codec::WIRE_VERSION, &self.bytes);
        let frame = decoded.ok().and_then(|decoded| decoded.frames.into_iter().next());
        let Some(frame) = frame else { panic!("a frame that cannot be read: {:?}", self.bytes) };
        frame
    }
}

impl fmt::Debug for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{} to n{}: {:?}", self.from + 1, self.to + 1, self.frame())
    }
}

/// The view that a frame belongs to, or the proposed view that it is about. Once a node has
/// installed a newer view, such a frame normally has no effect there.
#[must_use]
pub const fn view_of(frame: &Frame) -> Option<ViewId> {
    Some(match frame {
        Frame::Data(data) => data.view,
        Frame::Sequence(sequence) => sequence.view,
        Frame::RepairRequest(request) => request.view,
        Frame::FlushReply(flush) => flush.ballot,
        Frame::Nack(nack) => nack.ballot,
        Frame::InstallPending(request) => request.ballot,
        Frame::RecoveryPlan(plan) => plan.ballot,
        Frame::RecoveryStatus(status) => status.ballot,
        Frame::Install(install) => install.ballot,
        _ => return None,
    })
}

/// Whether the model explores the arrival and the loss of this frame. The frames that it leaves out
/// are repeated regularly, so it only matters whether they get through at all.
#[must_use]
pub fn is_explored(frame: &Frame) -> bool {
    if let Frame::Relay(relay) = frame {
        return is_explored(&relay.frame);
    }
    !matches!(
        frame,
        Frame::Heartbeat(_)
            | Frame::HeartbeatReply(_)
            | Frame::RelayRequest(_)
            | Frame::RelayOffer(_)
            | Frame::Hello(_)
            | Frame::Probe(_)
            | Frame::ProbeAck(_)
            | Frame::DataProbe(_)
            | Frame::Reject(_)
            | Frame::Ack(_)
            | Frame::Challenge(_)
            | Frame::ChallengeResponse(_)
    )
}
