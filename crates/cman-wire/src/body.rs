//! The byte layout of the body of each frame, which is a message between nodes. The meaning of the
//! fields is documented in [`crate::frame`].
//!
//! `record!` encodes the fields of a struct in the order in which they are listed here. `choice!`
//! gives each variant of an enum a one-byte number, and `else Other` keeps unknown numbers instead
//! of refusing them. A closure after the fields validates a decoded value. `cargo xtask spec`
//! compares these lists with `docs/spec/frames.md`.

use crate::{
    choice, codec,
    error::WireError,
    field::{Field, Item},
    frame::{
        Ack, Challenge, ChallengeResponse, Change, ChangeVotes, ConfigFile, Configuration,
        ConfigurationReply, Data, Echo, FlushReply, Heartbeat, HeartbeatReply, Hello, HelloKind,
        Holdings, Install, InstallPending, Kill, Leave, MembershipReason, Nack, NackReason,
        OrderRecord, Plan, Probe, ProbeAck, Propose, RecoveryPlan, RecoveryStatus, Reject,
        RejectReason, Relay, RelayOffer, RelayRequest, RepairRequest, Run, Sequence, Stopped,
        ViewEnd, ViewSuperseded,
    },
    reader::Reader,
    record,
};
use bytes::Bytes;
use cman_types::{
    ConfigId, Epoch, Majority, Member, MemberId, NodeId, NodeSet, View, ViewId, VoteChange,
    VoteState, VoteVersion, limits::NODES_MAX, vote_state::MAJORITIES_MAX,
};
use core::{net::SocketAddr, time::Duration};

/// The limit for lists that describe ranges of `Data` frames ("units").
const UNITS_MAX: usize = 1 << 17;

// Failure detection.

record!(Heartbeat {
    view: ViewId,
    number: u64,
    acting: bool,
    urgent: bool,
    lease_left: Duration,
    vote_change_complete: bool,
    late: NodeSet,
    relayed: NodeSet,
    echoes_from: u16,
    echoes: Vec<Echo>,
});
record!(Echo { age: u8, repeat: u8, members: u16 }, |echo| echo.members > 0);
record!(HeartbeatReply {
    view: ViewId,
    heartbeat: u64,
    repeat: u8,
    grant: bool,
    urgent: bool,
    multicast_received: bool,
    unicast_received: bool,
    stall: Duration,
    dirty: bool,
    unordered: bool,
    votes_stored: bool,
    excludes: NodeSet,
});
record!(RelayRequest { view: ViewId, hub: NodeId });
record!(RelayOffer { view: ViewId, hub: NodeId });

// Admission of nodes.

choice!(HelloKind { 0 = Candidate, 1 = Coordinator, 2 = Member } else Other);
record!(Hello {
    kind: HelloKind,
    wire_min: u8,
    wire_max: u8,
    cluster_id: u16,
    config: ConfigId,
    epoch_seen: Epoch,
    view: Option<ViewId>,
    members: NodeSet,
    votes: u32,
    nodes: u32,
    last_view_size: u32,
    receives_from: NodeSet,
    quorate: bool,
    dirty: bool,
    had_quorum: bool,
    config_agreed: bool,
    grants_after: Duration,
});
record!(Probe { nonce: u64, epoch_seen: Epoch, want_members: bool });
record!(ProbeAck { nonce: u64, epoch_seen: Epoch, view: Option<View> });
choice!(RejectReason {
    0 = DuplicateNode,
    1 = NotConfigured,
    2 = ConfigOlder,
    3 = ConfigNewer,
    4 = ConfigDiffers,
    5 = WireVersion,
    6 = RejoinDelayed,
    7 = Disallowed,
    8 = NoDataPath,
} else Other);
record!(Reject {
    target: MemberId,
    reason: RejectReason,
    ours: u64,
    theirs: u64,
    other_address: Option<SocketAddr>,
    retry_after: Duration,
    quorate: bool,
});

// View changes.

choice!(MembershipReason {
    0 = Joined,
    1 = Merged,
    2 = Silent,
    3 = Unresponsive,
    4 = Left,
    5 = Removed,
    6 = Killed,
    7 = Restarted,
    8 = Parted,
    9 = Lagging,
    10 = Ended,
} else Other);
record!(Change {
    node: NodeId,
    reason: MembershipReason,
    reported_by: NodeId,
    silent: Duration,
    because: String,
});
record!(Propose {
    ballot: ViewId,
    config: ConfigId,
    quorate: bool,
    members: Vec<Member>,
    departing: NodeSet,
    removing: NodeSet,
    stopped: Vec<MemberId>,
    vote_change: Option<VoteChange>,
    configuration: Option<ConfigId>,
    changes: Vec<Change>,
});
record!(Run { sender: u16, from: u64, count: u32 });
record!(Holdings {
    delivered: u64,
    stable: u64,
    units: Vec<(u16, u64, u64)>,
    records: Vec<OrderRecord>,
});
record!(FlushReply {
    ballot: ViewId,
    origin: Option<ViewId>,
    pending: Vec<ViewId>,
    epoch_seen: Epoch,
    vote_state: VoteState,
    abstains: bool,
    declaration: Option<VoteVersion>,
    had_quorum: bool,
    dirty: bool,
    given_leases: Vec<(NodeId, Duration)>,
    promises: Vec<(NodeId, Duration)>,
    grants_after: Duration,
    acts_early: bool,
    member_index: u16,
    holdings: Holdings,
});
choice!(NackReason {
    0 = Superseded,
    1 = ProposerDelayed,
    2 = NotAddressed,
    3 = QuorumElsewhere,
} else Other);
record!(Nack { ballot: ViewId, epoch_seen: Epoch, reason: NackReason });
record!(InstallPending { ballot: ViewId, view: ViewId, holders: NodeSet });
record!(ViewEnd {
    origin: Option<ViewId>,
    members: NodeSet,
    stable: u64,
    sequence: Vec<OrderRecord>,
});
record!(Plan {
    vote_state: VoteState,
    abstaining: NodeSet,
    had_quorum: bool,
    lineages: Vec<ViewEnd>,
});
record!(RecoveryPlan { ballot: ViewId, plan: Plan });
record!(RecoveryStatus { ballot: ViewId, missing: u32 });
record!(Install { ballot: ViewId });
record!(ViewSuperseded { view: ViewId, members: NodeSet });

// Leaving, and changes of votes and of the configuration.

record!(Kill { by: NodeId, because: String });
record!(Leave { view: ViewId, member: MemberId, remove: bool, kill: Option<Kill> });
record!(Stopped { ballot: ViewId, view_epoch: Epoch });
record!(ChangeVotes { view: ViewId, change: VoteChange });
record!(ConfigFile { id: ConfigId, content: Bytes });
record!(Configuration {
    file: ConfigFile,
    agreed: bool,
    attempt: u64,
    vote_state: VoteState,
    abstains: bool,
});
record!(ConfigurationReply { id: ConfigId, attempt: u64, by: NodeId, refusal: Option<Bytes> });

// Protection against replays.

record!(Challenge { nonce: u64 });
record!(ChallengeResponse { nonce: u64 });

// The ordered stream of messages.

record!(Data { view: ViewId, sender: u16, unit: u64, payload: Bytes });
record!(Sequence { view: ViewId, first: u64, runs: Vec<Run>, stable: u64, flow_limit: u64 });
record!(RepairRequest { view: ViewId, units: Vec<(u16, u64, u64)>, records: Option<(u64, u64)> });
record!(Ack { view: ViewId, held: u64, sent: u64 });

/// A relay wraps another frame for forwarding. The origin and the target are followed by the kind
/// and the body of the inner frame. That frame needs no length, because it extends to the end of
/// the relay.
impl Field<'_> for Relay {
    const SIZE_MIN: usize = 2 * MemberId::SIZE_MIN + 1;

    fn write(&self, out: &mut Vec<u8>) {
        self.origin.write(out);
        self.target.write(out);
        out.push(codec::kind(&self.frame));
        codec::write_body(&self.frame, out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        input.enter_relay()?;
        let origin = MemberId::read(input)?;
        let target = MemberId::read(input)?;
        let kind = input.byte()?;
        Ok(Self { origin, target, frame: Box::new(codec::read_body(kind, input)?) })
    }
}

/// Allows lists of each type. A line gives the type, what its list is called in errors, and the
/// greatest length that a receiver accepts.
macro_rules! items {
    ($($type:ty: $list:literal, $max:expr;)+) => {$(
        impl Item<'_> for $type {
            const LIST: &'static str = $list;
            const COUNT_MAX: usize = $max;
        }
    )+};
}

items! {
    Echo: "echoes", NODES_MAX;
    // A node that has restarted both leaves and joins.
    Change: "changes", 2 * NODES_MAX;
    ViewId: "pending ballots", NODES_MAX;
    MemberId: "incarnations", NODES_MAX;
    ViewEnd: "lineages", NODES_MAX;
    (NodeId, Duration): "leases", NODES_MAX;
    (u16, u64, u64): "units", UNITS_MAX;
    Run: "runs", UNITS_MAX;
    u32: "votes", NODES_MAX;
    NodeSet: "sets of nodes", NODES_MAX;
    Majority: "majorities", MAJORITIES_MAX;
    NodeId: "nodes", NODES_MAX;
    (NodeId, SocketAddr): "addresses", usize::MAX;
    u8: "numbers", usize::MAX;
    Option<u8>: "keys", usize::MAX;
}
