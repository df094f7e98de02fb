//! The messages that nodes exchange, called *frames*. A datagram carries one or more of them. This
//! module defines only their fields, and `docs/spec` has the rules that it cites, such as R-10.
//!
//! A *view* is a list of members that the nodes have agreed on. Its *coordinator* is the node that
//! proposed it, and its *epoch* is a number that grows with each view. A *ballot* is a view that
//! has been proposed but is not installed yet. An *incarnation* is one run of the daemon on a node.
//!
//! The frames are grouped by protocol, and a comment introduces each group.

use bytes::Bytes;
use cman_types::{
    ConfigId, Epoch, Member, MemberId, NodeId, NodeSet, View, ViewId, VoteChange, VoteState,
    VoteVersion,
};
use core::time::Duration;

pub use crate::reasons::{MembershipReason, NackReason, RejectReason};

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Frame {
    /// Shows all members that the sender is alive, and gives them their leases.
    Heartbeat(Heartbeat),
    /// Shows the sender of a [`Heartbeat`] that a member is alive.
    HeartbeatReply(HeartbeatReply),
    /// Asks for a member that can forward frames.
    RelayRequest(RelayRequest),
    /// Offers to forward frames, in reply to a [`RelayRequest`].
    RelayOffer(RelayOffer),
    /// Another frame, forwarded once between two nodes without a direct path.
    Relay(Relay),
    /// Announces a node to the others. Joins and merges start with it.
    Hello(Hello),
    /// Checks that a node can receive and send, before it is admitted to a view.
    Probe(Probe),
    /// The reply to a [`Probe`].
    ProbeAck(ProbeAck),
    /// Checks that datagrams reach the data port of a node, or replies to such a check.
    DataProbe(DataProbe),
    /// Refuses to admit a node.
    Reject(Reject),
    /// Phase 1 of a view change: a proposal.
    Propose(Propose),
    /// Accepts a [`Propose`], and reports the state of the member.
    FlushReply(Box<FlushReply>),
    /// The refusal of a [`Propose`].
    Nack(Nack),
    /// Tells a member to complete an earlier view change first.
    InstallPending(InstallPending),
    /// Phase 2 of a view change: the messages that are still to be delivered in the old views.
    RecoveryPlan(RecoveryPlan),
    /// The reply to a [`RecoveryPlan`]: how much the member still lacks.
    RecoveryStatus(RecoveryStatus),
    /// Phase 3 of a view change: the view is decided.
    Install(Install),
    /// Tells a node that it is no longer in the sender's view.
    ViewSuperseded(ViewSuperseded),
    /// Asks the cluster to remove a member from the view.
    Leave(Leave),
    /// Confirms that a member which is being removed has given up its lease.
    Stopped(Stopped),
    /// Asks the coordinator to change votes.
    ChangeVotes(ChangeVotes),
    /// Passes on the sender's configuration, or proposes a new one.
    Configuration(Configuration),
    /// Reports that a proposed configuration was stored, or why it was refused.
    ConfigurationReply(ConfigurationReply),
    /// Asks an unknown incarnation to prove that it is alive.
    Challenge(Challenge),
    /// The reply to a [`Challenge`].
    ChallengeResponse(ChallengeResponse),
    /// Carries messages of clients.
    Data(Data),
    /// Announces the order in which the messages are delivered.
    Sequence(Sequence),
    /// Asks for messages or announcements that were lost.
    RepairRequest(RepairRequest),
    /// Tells the coordinator how many of the messages a member has received.
    Ack(Ack),
}

impl Frame {
    /// Whether the frame travels on the data port instead of the control port. The two *lanes* are
    /// separate so that a flood of messages cannot delay heartbeats.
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

    /// Returns the highest epoch that the frame mentions, or 0 if it mentions none. The receiver
    /// ignores a frame with an implausibly high epoch, because epochs never decrease, and adopting
    /// a huge one could leave none for later views.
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
            Self::Hello(hello) => max_epoch([hello.epoch_seen], hello.view),
            Self::Probe(probe) => probe.epoch_seen,
            Self::ProbeAck(ack) => {
                max_epoch([ack.epoch_seen], ack.view.as_ref().map(|view| view.id))
            }
            Self::FlushReply(flush) => max_epoch(
                [flush.epoch_seen, flush.ballot.epoch],
                flush.pending.iter().copied().chain(flush.origin),
            ),
            Self::Nack(nack) => max_epoch([nack.epoch_seen], [nack.ballot]),
            Self::InstallPending(install) => max_epoch([], [install.ballot, install.view]),
            Self::DataProbe(_)
            | Self::Reject(_)
            | Self::Configuration(_)
            | Self::ConfigurationReply(_)
            | Self::Challenge(_)
            | Self::ChallengeResponse(_) => Epoch(0),
        }
    }
}

fn max_epoch<const N: usize>(epochs: [Epoch; N], views: impl IntoIterator<Item = ViewId>) -> Epoch {
    let views = views.into_iter().map(|view| view.epoch);
    epochs.into_iter().chain(views).max().unwrap_or_default()
}

// Failure detection and leases.
//
// A node may act only while it has a *lease*, which expires unless a majority renews it. The *hub*,
// which is normally the coordinator, sends heartbeats to all members. Each member replies with a
// *grant*: a promise not to support a view that excludes a current member, for the duration of a
// lease. The grants of a majority give the hub a lease, which it passes on in its heartbeats.

/// The periodic message of a hub to all members.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Heartbeat {
    /// The sender's view.
    pub view: ViewId,
    /// Counts the heartbeats of the sender's incarnation.
    pub number: u64,
    /// Whether the sender is not the coordinator, but is standing in for it.
    pub acting: bool,
    /// Whether members should reply at once, because the sender's lease expires soon.
    pub urgent: bool,
    /// The time left of the sender's lease, counting only the grants given in this view.
    pub lease_left: Duration,
    /// Whether the last change of votes is complete. Until then, a quorum needs a majority by the
    /// old votes as well as by the new ones.
    pub vote_change_complete: bool,
    /// The members from which the sender has received nothing recently.
    pub late: NodeSet,
    /// The members whose frames reach the sender only through relays.
    pub relayed: NodeSet,
    /// The index, in the view's member list, of the first member that `echoes` covers.
    pub echoes_from: u16,
    /// Identifies the newest reply that has arrived from each member, in the order of the member
    /// list. A member learns from this that the path works in both directions.
    pub echoes: Vec<Echo>,
}

/// Identifies the newest [`HeartbeatReply`] that a hub has received from a member.
///
/// Echoes are run-length encoded: consecutive members with the same `age` and `repeat` share an
/// echo. In an idle cluster, a single echo covers all members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Echo {
    /// The reply answered the heartbeat [`Heartbeat::number`] minus `age`. The value is
    /// [`Echo::NONE`] if there is no recent reply.
    pub age: u8,
    /// The [`HeartbeatReply::repeat`] of the reply.
    pub repeat: u8,
    /// The number of members that share this echo, which is at least 1.
    pub members: u16,
}

impl Echo {
    /// The age that stands for no recent reply.
    pub const NONE: u8 = u8::MAX;
}

/// The reply of a member to a hub.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct HeartbeatReply {
    /// The sender's view.
    pub view: ViewId,
    /// The number of the newest heartbeat that has arrived from the hub, or 0 if none has.
    pub heartbeat: u64,
    /// How often the sender has answered that heartbeat before, at most 255. Together with
    /// `heartbeat`, it identifies this reply in an [`Echo`].
    pub repeat: u8,
    /// Whether the sender gives a grant with this reply.
    pub grant: bool,
    /// Whether the hub should reply at once, because the sender's lease expires soon.
    pub urgent: bool,
    /// Whether the hub's heartbeats have recently arrived by multicast. If not, the hub sends them
    /// by unicast as well.
    pub multicast_received: bool,
    /// Whether the hub's heartbeats have recently arrived by unicast. This distinguishes a network
    /// that drops only multicasts from a path that is down.
    pub unicast_received: bool,
    /// A smoothed measure of how long the sender's daemon has recently been unable to run. Tools
    /// use it to point out a slow node.
    pub stall: Duration,
    /// Whether the sender's programs have state, such as locks, that must not be merged with the
    /// state of another partition (R-80m).
    pub dirty: bool,
    /// Whether the sender has messages for which no order has been announced for a whole *token
    /// timeout*, the silence after which a member counts as dead. They probably do not reach the
    /// coordinator.
    pub unordered: bool,
    /// Whether the sender has stored on disk how votes are counted in this view.
    pub votes_stored: bool,
    /// The members that are left out of a ballot in which the sender takes part. The hub stops
    /// giving them leases, because the new view must wait until their leases have ended.
    pub excludes: NodeSet,
}

/// Asks all members whether one of them can forward frames to a hub (R-60r).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RelayRequest {
    /// The sender's view.
    pub view: ViewId,
    /// The hub that the sender can no longer reach.
    pub hub: NodeId,
}

/// Offers to forward frames between the receiver and a hub (R-60r).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RelayOffer {
    /// The sender's view.
    pub view: ViewId,
    /// The hub that the sender can reach.
    pub hub: NodeId,
}

/// A frame that travels between two nodes by way of a third (R-62r).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Relay {
    /// The original sender.
    pub origin: MemberId,
    /// The final receiver.
    pub target: MemberId,
    /// The forwarded frame, which is never itself a relay.
    pub frame: Box<Frame>,
}

// The ordered stream of messages.
//
// A member packs the messages of its clients into *units*, each of which fits a datagram, and sends
// them to all members. The coordinator gives each unit a *sequence number*, and every member
// delivers the units in that order.

/// One unit. Its author sends it to all members, and any member that has it may send it again to
/// repair a loss (R-50o, R-51o).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Data {
    /// The view in which the unit was sent.
    pub view: ViewId,
    /// The index of the unit's author in the view's member list.
    pub sender: u16,
    /// Numbers the units of this author in this view, from 1.
    pub unit: u64,
    /// Several small messages, or a fragment of a large one.
    pub payload: Bytes,
}

/// Consecutive units of one sender that are delivered one after the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Run {
    /// The sender's index in the view's member list.
    pub sender: u16,
    /// The number of the first unit.
    pub from: u64,
    /// The number of units; at least one.
    pub count: u32,
}

/// Assigns consecutive sequence numbers to the units of a [`Run`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OrderRecord {
    /// The sequence number of the first unit, or 0 if the units were never given one.
    pub first: u64,
    /// The units that get the numbers.
    pub run: Run,
}

/// Announces the order of units (R-50o), and how far all members have got (R-53o). The coordinator
/// sends it, and any member may send its order records again to repair a loss.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Sequence {
    /// The view in which the units were sent.
    pub view: ViewId,
    /// The sequence number of the first unit in `runs`. If `runs` is empty, it is the next sequence
    /// number to be assigned.
    pub first: u64,
    /// The units that get the sequence numbers from `first` on.
    pub runs: Vec<Run>,
    /// All members have everything up to this sequence number.
    pub stable: u64,
    /// Like `stable`, but ignores members that are stuck. For flow control, a sender limits how far
    /// it runs ahead of this number.
    pub flow_limit: u64,
}

/// Asks a member for units and order records that the sender has missed (R-51o).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RepairRequest {
    /// The view in which they were sent.
    pub view: ViewId,
    /// The missing units. Each range consists of the author's index in the view, and the numbers of
    /// the first and the last unit.
    pub units: Vec<(u16, u64, u64)>,
    /// The first and the last sequence number whose order records are missing. The last is
    /// `u64::MAX` to ask for all later records.
    pub records: Option<(u64, u64)>,
}

/// A member's acknowledgement to the coordinator (R-54o).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ack {
    /// The view in which the units were sent.
    pub view: ViewId,
    /// The sender has all units and order records up to this sequence number.
    pub held: u64,
    /// The number of the newest unit that the sender has sent itself.
    pub sent: u64,
}

// Admission of nodes to a view.

/// The role of the sender of a [`Hello`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum HelloKind {
    /// The sender has no working view, and is looking for one.
    Candidate,
    /// The sender coordinates a working view.
    Coordinator,
    /// The sender is in another node's view, or in a ballot. It does not want to join, and only
    /// makes known which configuration it has and whether it has quorum.
    Member,
    /// A role that a later release has added. It is treated like [`Self::Member`].
    Other(u8),
}

/// The announcement with which nodes find each other, and decide which of them proposes a common
/// view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Hello {
    /// The sender's role.
    pub kind: HelloKind,
    /// The sender's wire version.
    pub wire_min: u8,
    /// The same version again. The layout of a greeting never changes, and has room for a
    /// range.
    pub wire_max: u8,
    /// The cluster id in the sender's configuration.
    pub cluster_id: u16,
    /// The version and hash of the sender's configuration (CF-08).
    pub config: ConfigId,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// The sender's current or last view.
    pub view: Option<ViewId>,
    /// The members of that view.
    pub members: NodeSet,
    /// The votes of the sender's view if it is a coordinator, or else of the nodes that it can
    /// reach.
    pub votes: u32,
    /// The number of nodes that `votes` counts, including the sender.
    pub nodes: u32,
    /// The size of the sender's last view if the sender coordinated it, or else 0. Of candidates
    /// that are otherwise equal, the one with the larger size proposes.
    pub last_view_size: u32,
    /// The nodes whose hellos have recently reached the sender.
    pub receives_from: NodeSet,
    /// Whether the sender has quorum.
    pub quorate: bool,
    /// Like [`HeartbeatReply::dirty`]. A coordinator sets it if any member of its view is dirty
    /// (R-80m).
    pub dirty: bool,
    /// Whether the sender or its view has ever been part of a quorum (R-80m).
    pub had_quorum: bool,
    /// Whether a cluster has switched to the sender's configuration, or had quorum with it.
    pub config_agreed: bool,
    /// How long the sender must still wait before it gives grants. After a restart it has forgotten
    /// the grants of its previous incarnation, so these must expire first.
    pub grants_after: Duration,
}

/// Checks that a node can be reached in both directions, before the sender proposes a view with it
///
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Probe {
    /// A random number, which the reply repeats.
    pub nonce: u64,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// Whether the reply should include the view that the receiver coordinates.
    pub want_members: bool,
}

/// The reply to a [`Probe`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ProbeAck {
    /// The number from the probe.
    pub nonce: u64,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// The view that the sender coordinates, if the probe requested it.
    pub view: Option<View>,
}

/// Checks that datagrams of a given size reach the data port of a node. The reply is a
/// `DataProbe` too.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct DataProbe {
    /// Identifies the probe. The reply repeats it.
    pub nonce: u64,
    /// Whether this is a reply.
    pub is_reply: bool,
    /// The receiver always sends a short reply. Unless this is 0, it also sends a second reply in a
    /// datagram of this many bytes.
    pub reply_size: u16,
    /// The number of zero bytes that follow, to bring the datagram to the size under test.
    pub padding: u16,
}

/// Refuses to admit a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Reject {
    /// The rejected incarnation. Its id includes a random salt, so a rejection cannot be replayed
    /// to a later incarnation.
    pub target: MemberId,
    /// Why the target is rejected.
    pub reason: RejectReason,
    /// If the reason is a mismatch, for example of wire versions, this is the sender's value.
    pub ours: u64,
    /// The target's value in that mismatch, as the sender received it.
    pub theirs: u64,
    /// If the target's node id is already in use, the address of the node that uses it.
    pub other_address: Option<core::net::SocketAddr>,
    /// How long the target should wait before it tries again.
    pub retry_after: Duration,
    /// Whether the sender has quorum, which can make the rejection final.
    pub quorate: bool,
}

// View changes.
//
// The proposer sends `Propose`, and each member answers with `FlushReply`. From the answers, the
// proposer makes a `Plan` of the messages that are still to be delivered in the old views. When all
// members have these messages, it sends `Install`. The *vote state*, which says which nodes were
// removed and whose votes were changed, is agreed on in the same exchange.

/// A node that joins or leaves with a ballot, compared with the proposer's last view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Change {
    /// The node that joins or leaves.
    pub node: NodeId,
    /// Why the node joined or left.
    pub reason: MembershipReason,
    /// The node on which the change began: it detected the silence, sent the proposal, or requested
    /// the kill.
    pub reported_by: NodeId,
    /// How long the node was silent, if that is the reason; otherwise zero.
    pub silent: Duration,
    /// If a program has killed the node, the reason that it gave; otherwise empty.
    pub because: String,
}

/// Proposes a new view to its members.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Propose {
    /// The id of the ballot, which the view keeps when it is installed.
    pub ballot: ViewId,
    /// The proposer's configuration, which all members have (CF-08).
    pub config: ConfigId,
    /// Whether the proposer has quorum.
    pub quorate: bool,
    /// The proposed members, sorted, including the departing ones.
    pub members: Vec<Member>,
    /// The members that take part in the ballot only in order to leave cleanly.
    pub departing: NodeSet,
    /// The departing members that also give up their votes.
    pub removing: NodeSet,
    /// The incarnations that are known to have ended, so that nobody need wait for their leases.
    pub stopped: Vec<MemberId>,
    /// A change of votes that takes effect with this view.
    pub vote_change: Option<VoteChange>,
    /// A new configuration that takes effect with this view (CF-04).
    pub configuration: Option<ConfigId>,
    /// Which nodes join or leave, and why.
    pub changes: Vec<Change>,
}

impl Propose {
    /// Whether this incarnation is a proposed member.
    #[must_use]
    pub fn names(&self, id: &MemberId) -> bool {
        self.members.iter().any(|member| member.id == *id)
    }

    /// Returns the node ids of the proposed members.
    #[must_use]
    pub fn nodes(&self) -> NodeSet {
        self.members.iter().map(|member| member.id.node).collect()
    }
}

/// The messages of its last view that a member has, and how many of them it has delivered.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Holdings {
    /// The highest sequence number that the member has delivered.
    pub delivered: u64,
    /// The member knows that all members have everything up to this sequence number.
    pub stable: u64,
    /// The units that it has beyond `stable`. Each range consists of the sender's index in the
    /// view, and the numbers of the first and the last unit.
    pub units: Vec<(u16, u64, u64)>,
    /// The order records that it has beyond `stable`, in order.
    pub records: Vec<OrderRecord>,
}

/// Accepts a proposal, and reports everything that the proposer needs to know to make a [`Plan`]
///
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FlushReply {
    /// The ballot that the sender accepts.
    pub ballot: ViewId,
    /// The view that the sender installed last.
    pub origin: Option<ViewId>,
    /// The ballots that the sender has confirmed since then. Other nodes may have installed them.
    pub pending: Vec<ViewId>,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// The newest vote state that the sender has stored.
    pub vote_state: VoteState,
    /// Whether the sender may have lost a newer vote state, for example with a damaged file. It has
    /// no vote then.
    pub abstains: bool,
    /// If the quorum of `origin` relies on an administrator's declaration that the absent nodes are
    /// off, the ballot in which that was declared.
    pub declaration: Option<VoteVersion>,
    /// Whether the sender, since it started, has been in a view with enough votes for quorum.
    pub had_quorum: bool,
    /// Like [`HeartbeatReply::dirty`] (R-80m).
    pub dirty: bool,
    /// The time left of each lease that the sender, as a hub, has given to a node outside the
    /// ballot.
    pub given_leases: Vec<(NodeId, Duration)>,
    /// For each hub, how long the sender's last grant to it still holds.
    pub promises: Vec<(NodeId, Duration)>,
    /// Like [`Hello::grants_after`]. During this time, any node outside the ballot may still have a
    /// lease.
    pub grants_after: Duration,
    /// Whether the sender might act in the new view before a majority has given grants there,
    /// because it keeps its lease or has the vote of a quorum device.
    pub acts_early: bool,
    /// The sender's index in the member list of `origin`, or 0 if it has no origin.
    pub member_index: u16,
    /// The messages of `origin` that the sender has.
    pub holdings: Holdings,
}

/// Refuses a proposal.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Nack {
    /// The ballot that the sender refuses.
    pub ballot: ViewId,
    /// The highest epoch that the sender has seen.
    pub epoch_seen: Epoch,
    /// Why the ballot is refused.
    pub reason: NackReason,
}

/// Tells a member to install an earlier view before it continues with the current ballot.
///
/// The earlier view change was interrupted: the receiver has confirmed it, and other nodes may have
/// installed it. The receiver catches up, so that all of them leave that view together.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct InstallPending {
    /// The current ballot.
    pub ballot: ViewId,
    /// The earlier view. The receiver still has its plan.
    pub view: ViewId,
    /// The members of the current ballot that have confirmed or installed `view`.
    pub holders: NodeSet,
}

/// The last messages that are to be delivered in one old view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ViewEnd {
    /// The old view, or `None` for the members that have not been in any view.
    pub origin: Option<ViewId>,
    /// The members of the ballot that come from the old view.
    pub members: NodeSet,
    /// All members of the old view have everything up to this sequence number.
    pub stable: u64,
    /// The units to deliver, in order. The list begins with the first unit that one of `members`
    /// has not delivered yet.
    pub sequence: Vec<OrderRecord>,
}

/// The proposer's decision on how the old views end, and on how votes are counted in the new one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Plan {
    /// The vote state of the new view.
    pub vote_state: VoteState,
    /// The members that have no vote in the new view.
    pub abstaining: NodeSet,
    /// Whether any member has reported [`FlushReply::had_quorum`].
    pub had_quorum: bool,
    /// One entry for each view from which members come. There are several if partitions merge.
    pub lineages: Vec<ViewEnd>,
}

/// Sends the plan to the members of a ballot, which then fetch the units that they lack.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RecoveryPlan {
    /// The ballot for which the plan was made.
    pub ballot: ViewId,
    /// What the members must have before they can install the view.
    pub plan: Plan,
}

/// Reports how far a member is with the [`RecoveryPlan`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RecoveryStatus {
    /// The ballot of the plan.
    pub ballot: ViewId,
    /// The number of units that the member still lacks. With 0, the member *confirms* the ballot.
    pub missing: u32,
}

/// Tells the members that all of them have confirmed the ballot, so it becomes their view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Install {
    /// The ballot to install.
    pub ballot: ViewId,
}

/// Tells the receiver that it is not in the sender's newer view or ballot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ViewSuperseded {
    /// The sender's view or ballot.
    pub view: ViewId,
    /// The members of that view or ballot.
    pub members: NodeSet,
}

// Leaving, and changes of votes and of the configuration.

/// Asks for a new view without one member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Leave {
    /// The sender's view.
    pub view: ViewId,
    /// The member that leaves. Later incarnations of its node are not affected.
    pub member: MemberId,
    /// Whether the member also gives up its votes.
    pub remove: bool,
    /// Set if the member is being expelled, and `None` if it leaves at its own request.
    pub kill: Option<Kill>,
}

/// Who expels a member, and why.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Kill {
    /// The node on which an administrator or a program made the request.
    pub by: NodeId,
    /// The reason that the program gave, which may be empty.
    pub because: String,
}

/// Tells a proposer that the sender, which its ballot leaves out, has given up its lease. The
/// proposer need not wait for the lease to expire then.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Stopped {
    /// The ballot that waits for the lease.
    pub ballot: ViewId,
    /// The epoch of the sender's view. The frame says nothing about leases in later views.
    pub view_epoch: Epoch,
}

/// Asks the coordinator to change the votes of a node, or the expected votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ChangeVotes {
    /// The sender's view. After a view change the sender repeats the request.
    pub view: ViewId,
    /// The requested change.
    pub change: VoteChange,
}

/// A version of the cluster's configuration.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ConfigFile {
    /// The version number and the hash of the content.
    pub id: ConfigId,
    /// The file and the cluster key that it names, sealed for transport.
    pub content: Bytes,
}

/// Proposes a new configuration (CF-02), or passes the sender's own to a node that has a different
/// one (CF-06).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Configuration {
    /// The proposed configuration, or the sender's own.
    pub file: ConfigFile,
    /// Whether a cluster has switched to this configuration, or had quorum with it.
    pub agreed: bool,
    /// Numbers the proposals of the node that wants the change, from 1. It is 0 if the
    /// configuration is not being proposed.
    pub attempt: u64,
    /// The sender's vote state. A node that adopts the configuration needs it to count votes.
    pub vote_state: VoteState,
    /// Whether the sender may have lost a newer vote state.
    pub abstains: bool,
}

/// The reply to a proposed [`Configuration`]. Each member replies to the coordinator, and the
/// coordinator to the node that wants the change (CF-03).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ConfigurationReply {
    /// The proposed configuration.
    pub id: ConfigId,
    /// The [`Configuration::attempt`] of the proposal.
    pub attempt: u64,
    /// The node that stored or refused the configuration.
    pub by: NodeId,
    /// A text that says why the configuration was refused, or `None` if it was stored.
    pub refusal: Option<Bytes>,
}

// Protection against replays.
//
// A recorded datagram stays authentic for ever, so it does not prove that its sender is running.

/// Asks an unknown incarnation to prove that it is alive.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Challenge {
    /// A random number, which the response must repeat.
    pub nonce: u64,
}

/// The response to a [`Challenge`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ChallengeResponse {
    /// The number from the challenge.
    pub nonce: u64,
}
