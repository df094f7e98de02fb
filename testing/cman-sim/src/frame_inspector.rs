//! Decodes the datagrams that nodes send, so that the simulator can check and influence them. This
//! is possible because the simulator's cipher does not encrypt.
//!
//! A datagram holds *frames*, which are the messages of the protocol. A frame that is too long for
//! one datagram is sent in *parts*. A view change has three steps: a node proposes a *ballot* (the
//! next view) and collects the members' *flush replies*, sends a recovery plan that says which
//! messages the members must still deliver, and finally tells them to install the view.

use cman_types::{MemberId, NodeId, ViewId};
use cman_wire::{
    WIRE_VERSION, codec,
    frame::{FlushReply, Frame, NackReason, ViewEnd},
    header::Header,
    parts::Assembly,
};

use crate::cipher::TAG;

/// The kinds of frames that the simulator distinguishes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FrameKind {
    Heartbeat,
    /// A heartbeat of a member that stands in for a silent coordinator.
    ActingHeartbeat,
    HeartbeatReply,
    Relay,
    Hello,
    Reject,
    /// A `Reject` that only tells a node to wait before it joins.
    RejoinDelayed,
    Propose,
    FlushReply,
    Nack,
    /// A `Nack` (refusal of a ballot) that makes its proposer wait, for example because it has
    /// recently failed as coordinator.
    NackDelayed,
    InstallPending,
    RecoveryPlan,
    RecoveryStatus,
    Install,
    ViewSuperseded,
    Leave,
    Stopped,
    ChangeVotes,
    Data,
    Sequence,
    RepairRequest,
    Ack,
    Other,
}

impl FrameKind {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Self; 24] = [
        Self::Heartbeat,
        Self::ActingHeartbeat,
        Self::HeartbeatReply,
        Self::Relay,
        Self::Hello,
        Self::Reject,
        Self::RejoinDelayed,
        Self::Propose,
        Self::FlushReply,
        Self::Nack,
        Self::NackDelayed,
        Self::InstallPending,
        Self::RecoveryPlan,
        Self::RecoveryStatus,
        Self::Install,
        Self::ViewSuperseded,
        Self::Leave,
        Self::Stopped,
        Self::ChangeVotes,
        Self::Data,
        Self::Sequence,
        Self::RepairRequest,
        Self::Ack,
        Self::Other,
    ];

    /// Whether frames of this kind are so frequent that the log of a run leaves them out.
    #[must_use]
    pub const fn is_frequent(self) -> bool {
        matches!(
            self,
            Self::Heartbeat
                | Self::ActingHeartbeat
                | Self::HeartbeatReply
                | Self::Relay
                | Self::Hello
                | Self::RejoinDelayed
                | Self::ViewSuperseded
                | Self::Data
                | Self::Sequence
                | Self::RepairRequest
                | Self::Ack
                | Self::Other
        )
    }
}

/// A set of kinds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FrameKinds(u32);

impl FrameKinds {
    /// Adds a kind.
    pub fn insert(&mut self, kind: FrameKind) {
        self.0 |= 1 << kind as u32;
    }

    /// Whether the kind is in the set.
    #[must_use]
    pub const fn has(self, kind: FrameKind) -> bool {
        self.0 & (1 << kind as u32) != 0
    }

    /// The kinds in the set.
    pub fn iter(self) -> impl Iterator<Item = FrameKind> {
        FrameKind::ALL.into_iter().filter(move |&kind| self.has(kind))
    }
}

/// The content of a datagram, as far as the simulator uses it.
#[derive(Clone, Debug, Default)]
pub struct DatagramContent {
    pub sender: Option<MemberId>,
    /// The kinds of its frames, relayed ones included.
    pub kinds: FrameKinds,
    /// How many frames, and parts of long ones, are in it.
    pub frames: usize,
    /// Whether it holds a part of a long frame. [`LongFrames`] decodes those.
    pub has_part: bool,
    /// Whether it only continues long frames that began in other datagrams.
    pub continues: bool,
    /// The ballot of the last view change frame in it.
    pub ballot: Option<ViewId>,
    /// Whether the sender supports a *lease*, a node's permission to act with quorum. A member does
    /// so by a grant in its reply to a heartbeat, and a hub (see below) by announcing its own
    /// lease.
    pub grants: bool,
    /// Whether its sender is a *hub*, which is a member that sends heartbeats and hands out leases.
    pub hub: bool,
    /// Authors of the relayed frames.
    pub relayed: Vec<NodeId>,
    /// The ballot for which the sender confirms that it has all messages of the recovery plan.
    /// Relayed confirmations are left out: they were seen when their author sent them to the relay.
    pub confirms: Option<ViewId>,
    /// The sender's own reply to a proposal.
    pub flush: Option<Box<FlushReply>>,
    /// From a recovery plan: the messages with which each of the previous views ends.
    pub view_ends: Vec<ViewEnd>,
}

/// Decodes a sealed datagram. An undecodable one has neither sender nor frames.
#[must_use]
pub fn inspect(bytes: &[u8]) -> DatagramContent {
    let mut content = DatagramContent::default();
    let Some((header, plain)) = open(bytes) else {
        return content;
    };
    content.sender = Some(header.sender);
    // Simulated nodes encode frames alike in all wire versions, so one version decodes them all.
    let Ok(decoded) = codec::decode(WIRE_VERSION, plain) else {
        return content;
    };

    for frame in &decoded.frames {
        inspect_frame(&mut content, frame, header.sender);
    }
    content.frames = decoded.frames.len() + decoded.parts.len();
    if !decoded.parts.is_empty() {
        content.kinds.insert(FrameKind::Other);
        content.has_part = true;
        content.continues =
            decoded.frames.is_empty() && decoded.parts.iter().all(|part| part.index > 0);
    }
    content
}

/// The header and the encoded frames of a datagram as it is sent (*sealed*), without the
/// authentication tag at its end.
pub(crate) fn open(bytes: &[u8]) -> Option<(Header, &[u8])> {
    let (header, sealed) = Header::parse(bytes).ok()?;
    Some((header, sealed.get(..sealed.len().saturating_sub(TAG))?))
}

/// Puts together the frames that one node sends in parts, so that the checkers learn of them.
#[derive(Debug, Default)]
pub struct LongFrames(Assembly);

impl LongFrames {
    /// Returns the frame that a sealed datagram completes, as if it were a datagram of its own.
    pub fn add(&mut self, bytes: &[u8]) -> Option<DatagramContent> {
        let (header, plain) = open(bytes)?;
        self.add_plain(header.sender, plain)
    }

    fn add_plain(&mut self, sender: MemberId, plain: &[u8]) -> Option<DatagramContent> {
        let parts = codec::decode(WIRE_VERSION, plain).ok()?.parts;
        let (kind, body) = parts.iter().find_map(|part| self.0.add(part).ok()?)?;
        let frame = codec::decode_long(WIRE_VERSION, kind, &body).ok()??;
        let mut content = DatagramContent { sender: Some(sender), ..DatagramContent::default() };
        inspect_frame(&mut content, &frame, sender);
        Some(content)
    }
}

/// Adds what one frame tells to `content`. For a relayed frame, `author` differs from the sender of
/// the datagram.
fn inspect_frame(content: &mut DatagramContent, frame: &Frame, author: MemberId) {
    let is_own = content.sender == Some(author);
    let (kind, ballot) = match frame {
        Frame::Heartbeat(heartbeat) => {
            content.grants |= is_own && !heartbeat.lease_left.is_zero();
            content.hub |= is_own;
            (if heartbeat.acting { FrameKind::ActingHeartbeat } else { FrameKind::Heartbeat }, None)
        }
        Frame::HeartbeatReply(reply) => {
            content.grants |= is_own && reply.grant;
            (FrameKind::HeartbeatReply, None)
        }
        Frame::Relay(relay) => {
            if relay.origin != author {
                content.relayed.push(relay.origin.node);
            }
            inspect_frame(content, &relay.frame, relay.origin);
            (FrameKind::Relay, None)
        }
        Frame::Hello(_) => (FrameKind::Hello, None),
        Frame::Reject(reject) if reject.reason.is_delay() => (FrameKind::RejoinDelayed, None),
        Frame::Reject(_) => (FrameKind::Reject, None),
        Frame::Propose(frame) => (FrameKind::Propose, Some(frame.ballot)),
        Frame::FlushReply(frame) => {
            content.flush = is_own.then(|| frame.clone());
            (FrameKind::FlushReply, Some(frame.ballot))
        }
        Frame::Nack(frame) if frame.reason == NackReason::ProposerDelayed => {
            (FrameKind::NackDelayed, Some(frame.ballot))
        }
        Frame::Nack(frame) => (FrameKind::Nack, Some(frame.ballot)),
        Frame::InstallPending(frame) => (FrameKind::InstallPending, Some(frame.view)),
        Frame::RecoveryPlan(frame) => {
            content.view_ends.clone_from(&frame.plan.lineages);
            (FrameKind::RecoveryPlan, Some(frame.ballot))
        }
        Frame::RecoveryStatus(frame) => {
            if is_own && frame.missing == 0 {
                content.confirms = Some(frame.ballot);
            }
            (FrameKind::RecoveryStatus, Some(frame.ballot))
        }
        Frame::Install(frame) => (FrameKind::Install, Some(frame.ballot)),
        Frame::ViewSuperseded(_) => (FrameKind::ViewSuperseded, None),
        Frame::Leave(_) => (FrameKind::Leave, None),
        Frame::Stopped(_) => (FrameKind::Stopped, None),
        Frame::ChangeVotes(_) => (FrameKind::ChangeVotes, None),
        Frame::Data(_) => (FrameKind::Data, None),
        Frame::Sequence(_) => (FrameKind::Sequence, None),
        Frame::RepairRequest(_) => (FrameKind::RepairRequest, None),
        Frame::Ack(_) => (FrameKind::Ack, None),
        Frame::RelayRequest(_)
        | Frame::RelayOffer(_)
        | Frame::Probe(_)
        | Frame::ProbeAck(_)
        | Frame::DataProbe(_)
        | Frame::Configuration(_)
        | Frame::ConfigurationReply(_)
        | Frame::Challenge(_)
        | Frame::ChallengeResponse(_) => (FrameKind::Other, None),
    };
    content.kinds.insert(kind);
    content.ballot = ballot.or(content.ballot);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{member, node, view};
    use cman_types::{Epoch, VoteState};
    use cman_wire::{frame::Holdings, parts::Packer};
    use core::time::Duration;

    /// The checkers must learn of a reply when it is sent, even if it is too long for one datagram.
    #[test]
    fn a_reply_in_parts_is_seen_with_its_last_part() {
        let reply = Box::new(FlushReply {
            ballot: view(7, &[1, 2]).id,
            origin: None,
            pending: Vec::new(),
            epoch_seen: Epoch(7),
            vote_state: VoteState::default(),
            abstains: false,
            declaration: None,
            had_quorum: false,
            dirty: false,
            given_leases: Vec::new(),
            // This long list makes the reply need three datagrams.
            promises: (1..200).map(|id| (node(id), Duration::ZERO)).collect(),
            grants_after: Default::default(),
            acts_early: false,
            member_index: 0,
            holdings: Holdings::default(),
        });

        let mut long_frames = LongFrames::default();
        let mut seen = Vec::new();
        let datagram_bytes = 1000;
        Packer::new(datagram_bytes).pack(&[Frame::FlushReply(reply.clone())], |plain| {
            seen.push(long_frames.add_plain(member(2), plain).and_then(|content| content.flush));
        });

        assert_eq!(seen, [None, None, Some(reply)]);
    }
}
