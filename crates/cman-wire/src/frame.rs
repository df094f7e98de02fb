//! Frames: the messages between nodes. A datagram carries one or more of them.
//!
//! Rule numbers (R-xx) are those of the protocol specification.

use bytes::Bytes;
use cman_types::{
    ConfigId, Epoch, Member, MemberId, NodeId, NodeSet, View, ViewId, VoteChange, VoteState,
    VoteVersion,
};
use core::time::Duration;
use std::collections::BTreeMap;

pub use crate::reasons::{MembershipReason, NackReason, RejectReason};

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Frame {
    /// The heartbeat of a hub: the coordinator, or a deputy that acts for it. It carries the hub's
    /// lease and echoes.
    Heartbeat(Heartbeat),
    /// The reply of a member to a hub's heartbeat, with its grant.
    HeartbeatReply(HeartbeatReply),
    /// A member that lost contact with a hub requests a relay from other members.
    RelayRequest(RelayRequest),
    /// The reply to a [`RelayRequest`]: an offer to relay.
    RelayOffer(RelayOffer),
    /// Another frame, forwarded once between two nodes without a direct path.
    Relay(Relay),
    /// The announcement of a candidate or coordinator. Joins and merges start with it.
    Hello(Hello),
    /// A coordinator or candidate checks that an unknown node can receive and send.
    Probe(Probe),
    /// The reply to a [`Probe`].
    ProbeAck(ProbeAck),
    /// The same check on the data lane, and its reply.
    DataProbe(DataProbe),
    /// A node is rejected, with the reason.
    Reject(Reject),
    /// Phase 1 of a view change: a proposal.
    Propose(Propose),
    /// The reply to a [`Propose`]: a promise, and the messages that the member holds.
    FlushReply(Box<FlushReply>),
    /// The refusal of a [`Propose`].
    Nack(Nack),
    /// Install an earlier, partly installed view first.
    InstallPending(InstallPending),
    /// Phase 2 of a view change: how the previous views end.
    RecoveryPlan(RecoveryPlan),
    /// The reply to a [`RecoveryPlan`]: how much the member still lacks.
    RecoveryStatus(RecoveryStatus),
    /// Phase 3 of a view change: the view is decided.
    Install(Install),
    /// The receiver is no longer in the sender's view.
    ViewSuperseded(ViewSuperseded),
    /// A member requests to leave cleanly.
    Leave(Leave),
    /// A leaving or killed member has given up its lease and stops.
    Stopped(Stopped),
    /// A member requests a change of votes from the coordinator.
    ChangeVotes(ChangeVotes),
    /// A configuration: the sender's, or one that is proposed.
    Configuration(Configuration),
    /// Whether a proposed configuration is stored, or the reason against it.
    ConfigurationReply(ConfigurationReply),
    /// A random challenge to an unknown incarnation of a node.
    Challenge(Challenge),
    /// The response to a [`Challenge`]: it proves that the incarnation is alive.
    ChallengeResponse(ChallengeResponse),
    /// A unit: fragments of messages.
    Data(Data),
    /// Order records, and the progress of all members.
    Sequence(Sequence),
    /// A request for missing units or order records.
    RepairRequest(RepairRequest),
    /// An acknowledgement of the messages that a member holds.
    Ack(Ack),
}

impl Frame {
    /// Whether the frame is sent on the data lane.
    #[must_use]
    pub fn uses_data_lane(&self) -> bool {
        match self {
            Self::Data(_)
            | Self::Sequence(_)
            | Self::RepairRequest(_)
            | Self::Ack(_)
            | Self::DataProbe(_) => true,
            Self::Relay(relay) => relay.frame.uses_data_lane(),
            _ => false,
        }
    }

    /// The highest epoch in the frame, by which a receiver may raise its own; 0 if there is
    /// none.
    #[must_use]
    pub fn highest_epoch(&self) -> Epoch {
        match self {
            Self::Heartbeat(Heartbeat { view, .. })
            | Self::HeartbeatReply(HeartbeatReply { view, .. })
            | Self::RelayRequest(RelayRequest { view, .. })
            | Self::RelayOffer(RelayOffer { view, .. })
            | Self::ViewSuperseded(ViewSuperseded { view, .. })
            | Self::Leave(Leave { view, .. })
            | Self::ChangeVotes(ChangeVotes { view, .. })
            | Self::Data(Data { view, .. })
            | Self::Sequence(Sequence { view, .. })
            | Self::RepairRequest(RepairRequest { view, .. })
            | Self::Ack(Ack { view, .. }) => view.epoch,
            Self::Propose(Propose { ballot, .. })
            | Self::RecoveryPlan(RecoveryPlan { ballot, .. })
            | Self::RecoveryStatus(RecoveryStatus { ballot, .. })
            | Self::Install(Install { ballot, .. })
            | Self::Stopped(Stopped { ballot, .. }) => ballot.epoch,
            Self::Relay(relay) => relay.frame.highest_epoch(),
            Self::Hello(hello) => newest([hello.epoch_seen], hello.view),
            Self::Probe(probe) => probe.epoch_seen,
            Self::ProbeAck(ack) => newest([ack.epoch_seen], ack.view.as_ref().map(|view| view.id)),
            Self::FlushReply(flush) => newest(
                [flush.epoch_seen, flush.ballot.epoch],
                flush.pending.iter().copied().chain(flush.origin),
            ),
            Self::Nack(nack) => newest([nack.epoch_seen], [nack.ballot]),
            Self::InstallPending(commit) => newest([], [commit.ballot, commit.view]),
            Self::DataProbe(_)
            | Self::Reject(_)
            | Self::Configuration(_)
            | Self::ConfigurationReply(_)
            | Self::Challenge(_)
            | Self::ChallengeResponse(_) => Epoch(0),
        }
    }
}

fn newest<const N: usize>(epochs: [Epoch; N], views: impl IntoIterator<Item = ViewId>) -> Epoch {
    let views = views.into_iter().map(|view| view.epoch);
    epochs.into_iter().chain(views).max().unwrap_or_default()
}

/// A unit, sent by its sender or, as a repair, by any member that holds it. R-50o, R-51o.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Data {
    /// The view in which the unit was sent.
    pub view: ViewId,
    /// The index of the original sender in the view's member list.
    pub sender: u16,
    /// The number of the unit among those of its sender in this view, from 1.
    pub unit: u64,
    /// Fragments of messages.
    pub payload: Bytes,
}

/// Consecutive units of one sender that are also consecutive in the sequence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Run {
    /// The sender's index in the view's member list.
    pub sender: u16,
    /// The number of the first unit.
    pub from: u64,
    /// The number of units; at least one.
    pub count: u32,
}

/// Order records, sent by the coordinator or, as a repair, by any member that holds them. R-50o,
/// R-53o.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Sequence {
    /// The view.
    pub view: ViewId,
    /// The sequence number of the first unit in `runs`; without runs, the next one to be assigned.
    pub first: u64,
    /// Runs of units, in sequence.
    pub runs: Vec<Run>,
    /// All members hold everything up to this sequence number.
    pub stable: u64,
    /// All members that keep up hold everything up to this sequence number. It opens the senders'
    /// windows.
    pub flow_limit: u64,
}

/// A request to a member that may hold what the sender lacks. R-51o.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RepairRequest {
    /// The view.
    pub view: ViewId,
    /// Ranges of units: (sender's index, first, last).
    pub units: Vec<(u16, u64, u64)>,
    /// A range of sequence numbers whose order records are requested; `u64::MAX` as the last one
    /// stands for all that follow.
    pub records: Option<(u64, u64)>,
}

/// An acknowledgement to the coordinator. R-54o.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ack {
    /// The view.
    pub view: ViewId,
    /// The sender holds everything up to this sequence number.
    pub held: u64,
    /// The number of the sender's last own unit.
    pub sent: u64,
}

/// The heartbeat of a hub to all members..
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Heartbeat {
    /// The sender's view.
    pub view: ViewId,
    /// The number of this heartbeat. It grows by one with each heartbeat of the hub's incarnation.
    pub number: u64,
    /// Whether the sender is a deputy that acts as hub for the coordinator.
    pub acting: bool,
    /// Whether members should reply at once, because the sender's lease expires soon.
    pub urgent: bool,
    /// The remaining time of the sender's lease, as far as it rests on grants of this view.
    pub lease_left: Duration,
    /// Whether votes are counted in the present way only: a quorum by each earlier way has
    /// installed this view.
    pub vote_change_complete: bool,
    /// Members from which nothing arrived lately.
    pub late: NodeSet,
    /// Members whose frames arrive only through relays.
    pub relayed: NodeSet,
    /// The first member, by its index in the view, to which `echoes` refers.
    pub echoes_from: u16,
    /// The last reply of each member from there on.
    pub echoes: Vec<Echo>,
}

/// The last reply that a hub received from consecutive members for which it is the same. So in an
/// idle cluster one echo covers all members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Echo {
    /// How many heartbeats ago the hub sent the one that the reply answers; [`Echo::NONE`] if that
    /// is too long ago or no reply arrived.
    pub age: u8,
    /// Which reply to that heartbeat it was: [`HeartbeatReply::repeat`].
    pub repeat: u8,
    /// The number of members; at least one.
    pub members: u16,
}

impl Echo {
    /// The age that stands for no recent reply.
    pub const NONE: u8 = u8::MAX;
}

/// The reply of a member to a hub..
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct HeartbeatReply {
    /// The sender's view.
    pub view: ViewId,
    /// The number of the hub's last heartbeat that arrived; 0 for none.
    pub heartbeat: u64,
    /// How often this heartbeat was answered before, at most 255. The hub echoes both numbers. They
    /// show the sender which of its replies arrived.
    pub repeat: u8,
    /// The promise not to support a view that excludes members of this one, for the duration of a
    /// lease.
    pub grant: bool,
    /// Whether the hub should reply at once, because the sender's lease expires soon.
    pub urgent: bool,
    /// Whether heartbeats of the hub arrived by multicast lately. If not, the hub sends them by
    /// unicast as well.
    pub multicast_received: bool,
    /// Whether heartbeats of the hub arrived by unicast lately. If only they arrive, multicast does
    /// not pass. If neither arrive, the path is down.
    pub unicast_received: bool,
    /// The sender's own smoothed stall delay, so that tools can name a slow node.
    pub stall: Duration,
    /// Whether the sender carries state that must not be merged (R-80m).
    pub dirty: bool,
    /// Whether the sender has held messages without a sequence number for a token.
    pub unordered: bool,
    /// The vote state of this view is on its disk.
    pub votes_stored: bool,
    /// Members that the sender's ballots leave out. The hub gives them no lease.
    pub excludes: NodeSet,
}

/// A request for a relay. R-60r.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RelayRequest {
    /// The sender's view.
    pub view: ViewId,
    /// The hub with which the sender lost contact.
    pub hub: NodeId,
}

/// An offer to relay. R-60r.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RelayOffer {
    /// The sender's view.
    pub view: ViewId,
    /// The hub with which the sender has contact.
    pub hub: NodeId,
}

/// A relayed frame. R-62r. The inner frame is never itself a relay.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Relay {
    /// The original sender.
    pub origin: MemberId,
    /// The final receiver.
    pub target: MemberId,
    /// The relayed frame.
    pub frame: Box<Frame>,
}

/// The role of the sender of a hello.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum HelloKind {
    /// The sender looks for a view.
    Candidate,
    /// The sender coordinates a working view.
    Coordinator,
    /// The sender is in another node's view, or in a ballot. It only shows its configuration and
    /// its quorum.
    Member,
    /// A role of a later release. It counts as [`Self::Member`].
    Other(u8),
}

/// The announcement of a node..
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Hello {
    /// The sender's role.
    pub kind: HelloKind,
    /// The lowest wire version that the sender supports.
    pub wire_min: u8,
    /// The highest wire version that the sender supports.
    pub wire_max: u8,
    /// Its configuration's cluster id.
    pub cluster_id: u16,
    /// Its configuration (CF-08).
    pub config: ConfigId,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// The sender's current or last view.
    pub view: Option<ViewId>,
    /// The members of that view.
    pub members: NodeSet,
    /// The votes that a candidate can reach, or that the view of a coordinator has.
    pub votes: u32,
    /// The nodes that a candidate can reach, or that the view of a coordinator has, including
    /// itself.
    pub nodes: u32,
    /// The size of the last view that the sender coordinated; 0 if none. Larger ones are preferred.
    pub last_view_size: u32,
    /// Nodes from which frames arrived lately.
    pub receives_from: NodeSet,
    /// Whether the sender has quorum.
    pub quorate: bool,
    /// Whether a member of the sender's partition carries state that must not be merged; for a
    /// candidate, whether it does itself (R-80m).
    pub dirty: bool,
    /// Whether the sender's partition has taken part in quorum (R-80m).
    pub had_quorum: bool,
    /// Whether a cluster agreed on the sender's configuration, or had quorum with it.
    pub config_agreed: Appended<bool>,
    /// How long a promise of a former incarnation may still hold: the sender grants nothing before
    ///
    pub grants_after: Appended<Duration>,
}

/// A field at the end of a greeting. Older wire versions do not have it, which means the default.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Appended<T>(pub T);

/// A check of the path to another node. R-72.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Probe {
    /// A random number for the reply.
    pub nonce: u64,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// Whether the reply should include the view that the receiver coordinates.
    pub want_members: bool,
}

/// The reply to a probe. R-72.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ProbeAck {
    /// The number from the probe.
    pub nonce: u64,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// The view that the sender coordinates, if the probe requested it.
    pub view: Option<View>,
    /// The highest wire version that the sender supports.
    pub wire_max: Appended<u8>,
}

/// Tests a path that messages use. R-200.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct DataProbe {
    /// A number for the reply.
    pub nonce: u64,
    /// Whether this is a reply.
    pub is_reply: bool,
    /// The size in bytes of a datagram that the reply shall fill, beside a short one; 0 for none.
    pub reply_size: u16,
    /// The bytes that follow to fill the datagram.
    pub padding: u16,
}

/// A rejection.. It is fresh, because it names the target's identity including the salt.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Reject {
    /// The rejected node.
    pub target: MemberId,
    /// The reason.
    pub reason: RejectReason,
    /// The sender's value of what differs (configuration version, wire version, cluster id).
    pub ours: u64,
    /// The target's value, as the sender received it.
    pub theirs: u64,
    /// The address of the other node with the same node id.
    pub other_address: Option<core::net::SocketAddr>,
    /// How long the target should wait before it tries again.
    pub retry_after: Duration,
    /// Whether the sender has quorum. Only then a rejection is final.
    pub quorate: bool,
}

/// A difference between a ballot and the proposer's last view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Change {
    /// The node.
    pub node: NodeId,
    /// Why the node joined or left.
    pub reason: MembershipReason,
    /// The node that has the evidence: it detected the silence, sent the proposal, or requested the
    /// kill.
    pub reported_by: NodeId,
    /// How long the node was silent, if that is the reason; otherwise zero.
    pub silent: Duration,
    /// The reason that a program gave for killing it; otherwise empty.
    pub because: String,
}

/// A proposal for a view. R-20.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Propose {
    /// The id of the ballot, which becomes that of the view.
    pub ballot: ViewId,
    /// The wire version of the view: the highest that all members support that stay.
    pub wire_version: u8,
    /// The proposed members by the highest wire version that they support.
    pub wire_max: BTreeMap<u8, NodeSet>,
    /// The proposer's configuration, which all members have (CF-08).
    pub config: ConfigId,
    /// Whether the proposer has quorum.
    pub quorate: bool,
    /// The proposed members, sorted, including the departing ones.
    pub members: Vec<Member>,
    /// Members that take part only to leave cleanly.
    pub departing: NodeSet,
    /// Departing members that give up their votes.
    pub removing: NodeSet,
    /// Incarnations that have certainly stopped, so no member waits for their leases.
    pub stopped: Vec<MemberId>,
    /// The votes that change with this view.
    pub vote_change: Option<VoteChange>,
    /// The configuration that the members switch to (CF-04).
    pub configuration: Option<ConfigId>,
    /// The differences to the proposer's last view.
    pub changes: Vec<Change>,
}

impl Propose {
    /// Whether this incarnation is a proposed member.
    #[must_use]
    pub fn names(&self, id: &MemberId) -> bool {
        self.members.iter().any(|member| member.id == *id)
    }

    /// The nodes of the proposed members.
    #[must_use]
    pub fn nodes(&self) -> NodeSet {
        self.members.iter().map(|member| member.id.node).collect()
    }
}

/// The assignment of sequence numbers to a run of units.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OrderRecord {
    /// The sequence number of the first unit; 0 if the units have no order record.
    pub first: u64,
    /// The units.
    pub run: Run,
}

/// The messages that a member holds of its last view.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Holdings {
    /// The highest sequence number delivered.
    pub delivered: u64,
    /// The highest sequence number known to be held by all members.
    pub stable: u64,
    /// Units held beyond `stable`, as ranges: (sender's index in the origin view, first, last).
    pub units: Vec<(u16, u64, u64)>,
    /// Order records held beyond `stable`, in sequence.
    pub records: Vec<OrderRecord>,
}

/// The reply to a proposal. R-23.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FlushReply {
    /// The proposal.
    pub ballot: ViewId,
    /// The view that the sender installed last.
    pub origin: Option<ViewId>,
    /// Ballots whose recovery the sender completed since then.
    pub pending: Vec<ViewId>,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// The newest vote state that the sender has stored.
    pub vote_state: VoteState,
    /// Whether the sender may have lost a newer one.
    pub abstains: bool,
    /// The declaration on which the view `origin` rests.
    pub declaration: Option<VoteVersion>,
    /// Whether the sender was in a view that could be quorate since it started.
    pub had_quorum: bool,
    /// Whether it carries state that must not be merged (R-80m).
    pub dirty: bool,
    /// The remaining time of leases that the sender granted, as a hub, to nodes outside the ballot
    ///
    pub given_leases: Vec<(NodeId, Duration)>,
    /// The remaining time of the sender's promises to each hub.
    pub promises: Vec<(NodeId, Duration)>,
    /// How long any node outside the ballot may have a lease by a promise of a former incarnation
    /// of the sender.
    pub grants_after: Duration,
    /// Whether the sender may bring a lease or the vote of a device into the new view, and so may
    /// act there before a majority of the members has granted.
    pub acts_early: bool,
    /// The sender's index in the member list of `origin`; 0 if there is none.
    pub member_index: u16,
    /// The messages that the sender holds of `origin`.
    pub holdings: Holdings,
}

/// The refusal of a proposal. R-31.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Nack {
    /// The proposal.
    pub ballot: ViewId,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// The reason.
    pub reason: NackReason,
}

/// An order to install an earlier view first. R-24.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct InstallPending {
    /// The current ballot.
    pub ballot: ViewId,
    /// The earlier ballot. The receiver has kept its plan.
    pub view: ViewId,
    /// The members of the current ballot that have confirmed or installed it.
    pub holders: NodeSet,
}

/// How a previous view ends: R-25.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ViewEnd {
    /// The previous view; `None` for members without one.
    pub origin: Option<ViewId>,
    /// The members of the ballot that come from it.
    pub members: NodeSet,
    /// All members of that view hold everything up to this sequence number.
    pub stable: u64,
    /// The rest of the sequence, beyond the lowest sequence number that any of these members has
    /// delivered.
    pub sequence: Vec<OrderRecord>,
}

/// How the previous views of all members of a ballot end.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Plan {
    /// The state of the votes in the new view.
    pub vote_state: VoteState,
    /// The members that have no vote in the new view.
    pub abstaining: NodeSet,
    /// Whether a member took part in quorum ([`FlushReply::had_quorum`]).
    pub had_quorum: bool,
    /// One entry for each previous view.
    pub lineages: Vec<ViewEnd>,
}

/// The plan of a ballot. R-26.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RecoveryPlan {
    /// The ballot.
    pub ballot: ViewId,
    /// The plan.
    pub plan: Plan,
}

/// The state of the recovery at one member. R-26.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RecoveryStatus {
    /// The ballot.
    pub ballot: ViewId,
    /// The number of units that the member still lacks; 0 when it holds all that the plan needs.
    pub missing: u32,
}

/// The decision to install a ballot. R-27.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Install {
    /// The ballot.
    pub ballot: ViewId,
}

/// A notice that the receiver is not in the sender's newer view or ballot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ViewSuperseded {
    /// The sender's view or ballot.
    pub view: ViewId,
    /// Its members.
    pub members: NodeSet,
}

/// A request that a member leaves. R-78.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Leave {
    /// The sender's view.
    pub view: ViewId,
    /// The member that leaves. Later incarnations of its node are not affected.
    pub member: MemberId,
    /// Whether it gives up its votes.
    pub remove: bool,
    /// Set if it is killed; `None` if it leaves at its own request.
    pub kill: Option<Kill>,
}

/// Who kills a member, and why. R-78.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Kill {
    /// The node on which an administrator or a program requested it.
    pub by: NodeId,
    /// The reason that a program gave; empty for none.
    pub because: String,
}

/// A notice that the sender has given up its lease. R-85.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Stopped {
    /// The ballot that waits for the lease.
    pub ballot: ViewId,
    /// The epoch of the sender's view. It may still get a lease in a later one.
    pub view_epoch: Epoch,
}

/// A request to change votes. R-155.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ChangeVotes {
    /// The sender's view. After a view change the sender repeats the request.
    pub view: ViewId,
    /// The change.
    pub change: VoteChange,
}

/// The content of a configuration, with its identity.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ConfigFile {
    /// Its identity.
    pub id: ConfigId,
    /// The file, sealed together with its key.
    pub content: Bytes,
}

/// A configuration: that of the sender, or one that is proposed. CF-02, CF-06.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Configuration {
    /// The configuration.
    pub file: ConfigFile,
    /// Whether a cluster agreed on it.
    pub agreed: bool,
    /// The number of the request among those of its sender; 0 if there was none.
    pub attempt: u64,
    /// How its members count votes: a node that takes over the configuration needs this, too.
    pub vote_state: VoteState,
    /// Whether the sender may have lost a newer vote state.
    pub abstains: bool,
}

/// The reply to a proposed [`Configuration`]: of a member to the coordinator, or of the coordinator
/// to the node that proposed it. CF-03.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ConfigurationReply {
    /// The configuration.
    pub id: ConfigId,
    /// The number of the request.
    pub attempt: u64,
    /// The node that stored or refused it.
    pub by: NodeId,
    /// Why it does not come into force, as text; `None` if it is stored.
    pub refusal: Option<Bytes>,
}

/// A challenge to an unknown incarnation of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Challenge {
    /// A random number for the response.
    pub nonce: u64,
}

/// The response to a challenge.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ChallengeResponse {
    /// The number from the challenge.
    pub nonce: u64,
}
