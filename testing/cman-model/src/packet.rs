//! Frames in transit, and which frames are explored.

use cman_types::ViewId;
use cman_wire::{Frame, codec};
use core::fmt;
use std::sync::Arc;

/// A node, by its place among the three: 0, 1, 2.
pub type NodeIndex = usize;

/// A frame in transit from one node to another, as bytes: this includes the codec, and gives
/// packets a stable order. Equal explored frames count as one, whether they were sent by multicast
/// or unicast. Only for heartbeats and hellos that matters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Packet {
    /// The sender.
    pub from: NodeIndex,
    /// The receiver.
    pub to: NodeIndex,
    /// Whether it was sent by multicast.
    pub multicast: bool,
    bytes: Arc<[u8]>,
}

impl Packet {
    /// A frame in transit.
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

/// The view or ballot of a frame. Once a node has installed a newer view, frames of an older one
/// can change nothing any more.
#[must_use]
pub const fn subject(frame: &Frame) -> Option<ViewId> {
    Some(match frame {
        Frame::Data(data) => data.view,
        Frame::Sequence(order) => order.view,
        Frame::RepairRequest(request) => request.view,
        Frame::FlushReply(flush) => flush.ballot,
        Frame::Nack(nack) => nack.ballot,
        Frame::InstallPending(commit) => commit.ballot,
        Frame::RecoveryPlan(recover) => recover.ballot,
        Frame::RecoveryStatus(recovered) => recovered.ballot,
        Frame::Install(install) => install.ballot,
        _ => return None,
    })
}

/// Whether arrival and loss of a frame are explored: those of view changes and messages are. The
/// others are repeated regularly, so it only matters whether they arrive at all.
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
