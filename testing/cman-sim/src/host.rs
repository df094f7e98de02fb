//! One simulated machine: clock, disk, socket buffer, and the node that runs on it.

use cman_node::{Lane, LastWill, Node, Store};
use cman_types::{ConfigId, Instant, MemberId, NodeId, View, ViewId};
use cman_wire::frame::{MembershipReason, RejectReason};
use core::{cell::Cell, net::SocketAddr};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
};

use crate::{
    clock::{Clock, Real},
    cluster::Cluster,
    disk::Disk,
    frame_inspector::{DatagramContent, FrameKind, LongFrames},
    world::clients::Clients,
};

/// A datagram on its way.
#[derive(Debug)]
pub struct Datagram {
    /// The sending host; `None` for forged datagrams.
    pub host: Option<usize>,
    /// When it was sent.
    pub sent_at: Real,
    /// The link on which it travels.
    pub link: u8,
    /// The address it comes from.
    pub from: SocketAddr,
    /// The destination port.
    pub lane: Lane,
    /// Whether it was sent to the group.
    pub multicast: bool,
    /// Whether it is for the data port and comes from the control port.
    pub across: bool,
    /// The sealed bytes.
    pub bytes: Vec<u8>,
    /// The decoded content.
    pub content: DatagramContent,
    /// A bit for each of the first 64 hosts that a copy has reached. Later copies are no evidence
    /// of life.
    pub reached: Cell<u64>,
}

impl Datagram {
    /// Notes that a copy reached the host; true if it is the first one.
    pub fn first_at(&self, host: usize) -> bool {
        let bit = u32::try_from(host).ok().and_then(|host| 1u64.checked_shl(host)).unwrap_or(0);
        let before = self.reached.replace(self.reached.get() | bit);
        before & bit == 0
    }
}

/// How much passed a socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Traffic {
    /// Datagrams.
    pub datagrams: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Frames, and fragments of long frames: the units that a node processes.
    pub frames: u64,
    /// Datagrams that request missing messages.
    pub repair_requests: u64,
}

impl Traffic {
    /// One more datagram passed.
    pub fn add(&mut self, datagram: &Datagram) {
        self.datagrams += 1;
        self.bytes += datagram.bytes.len() as u64;
        self.frames += datagram.content.frames as u64;
        self.repair_requests += u64::from(datagram.content.kinds.has(FrameKind::RepairRequest));
    }
}

/// Bytes of datagrams that wait in a socket until the node reads them, at most.
pub const SOCKET_BUFFER: usize = 256 * 1024;

/// Bytes of the socket buffer that a datagram uses in addition to its own.
const DATAGRAM_OVERHEAD: usize = 512;

/// A socket with its buffer.
#[derive(Debug, Default)]
pub struct SocketBuffer {
    queue: VecDeque<Rc<Datagram>>,
    bytes: usize,
}

impl SocketBuffer {
    /// Queues a datagram; false if the buffer is full and it is lost.
    pub fn push(&mut self, datagram: Rc<Datagram>) -> bool {
        let size = datagram.bytes.len() + DATAGRAM_OVERHEAD;
        if self.bytes + size > SOCKET_BUFFER {
            return false;
        }
        self.bytes += size;
        self.queue.push_back(datagram);
        true
    }

    /// The datagram that came first.
    pub fn pop(&mut self) -> Option<Rc<Datagram>> {
        let datagram = self.queue.pop_front()?;
        self.bytes -= datagram.bytes.len() + DATAGRAM_OVERHEAD;
        Some(datagram)
    }

    /// How many datagrams wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether none waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Throws everything away.
    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

/// The published lease page of a host. It outlives a crash of the daemon.
#[derive(Clone, Debug, Default)]
pub struct LeasePage {
    /// Until when clients may act, in real time.
    pub until: Real,
    /// The same on the node's clock.
    pub deadline: Instant,
    /// The view of the lease.
    pub view: Option<Rc<View>>,
    /// The node that published it.
    pub me: Option<MemberId>,
}

/// Why a node stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopReason {
    /// kill -9, or power off.
    Crashed,
    /// It left cleanly.
    Left,
    /// Stopped itself because it was killed, or refused for this reason.
    Fatal(Option<RejectReason>),
}

/// A node that runs.
#[derive(Debug)]
pub struct RunningNode {
    /// The node.
    pub node: Node,
    /// The operator's file, which the node proposes when it has quorum.
    pub file: Option<Rc<Cluster>>,
    /// Its member id.
    pub me: MemberId,
    /// When it started.
    pub started_at: Real,
    /// The frames that it is sending in parts.
    pub long_frames: LongFrames,
    /// The view it installed last.
    pub view: Option<Rc<View>>,
    /// When the view before that one ended, and that view.
    pub earlier_view: Option<(Real, Rc<View>)>,
    /// When a ballot first asked its quorum device for a vote, unless a view has followed.
    pub device_asked_at: Option<Real>,
    /// The configuration with which it installed the last view.
    pub config_of_view: Option<ConfigId>,
    /// Why nodes left its view last.
    pub left: BTreeMap<NodeId, MembershipReason>,
    /// How many views it installed.
    pub views: u32,
    /// The state in its last quorum event.
    pub reported_quorate: bool,
    /// The disk's answers that wait until the node is no longer stalled.
    pub stored: Vec<(Store, bool)>,
    /// The number of a memory that was written, until the node is told.
    pub remembered: Option<u64>,
    /// It was requested to leave or killed by an administrator, so a stop is expected.
    pub stop_expected: bool,
    /// Whether this incarnation has sent a `Reject`.
    pub has_rejected: bool,
    /// It was requested to leave.
    pub leaving: bool,
    /// It grants no more locks, because it is about to leave.
    pub is_handing_over: bool,
    /// Its clients carry state.
    pub dirty: bool,
    /// It was requested to leave with `remove`.
    pub removing: bool,
    /// Its clients.
    pub clients: Clients,
}

/// How far a host has come with a proposal of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProposalStage {
    /// It sent the proposal.
    Flush,
    /// It sent the plan.
    Recover,
    /// It sent the decision.
    Install,
}

/// A configuration on the disk of a host that its node may switch to.
#[derive(Clone, Debug)]
pub struct NextConfig {
    /// The configuration.
    pub cluster: Rc<Cluster>,
    /// The cluster's key that belongs to it.
    pub key: Option<u8>,
    /// Whether a cluster agreed on it.
    pub agreed: bool,
}

/// A machine.
#[derive(Debug)]
pub struct Host {
    /// The node that runs on it.
    pub node: NodeId,
    /// The configuration on its disk, with which its node started.
    pub cluster: Rc<Cluster>,
    /// The operator's file, if it was replaced.
    pub file: Option<Rc<Cluster>>,
    /// Whether its node had quorum with its configuration.
    pub config_agreed: bool,
    /// Whether a cluster has written the operator's file.
    pub file_is_marked: bool,
    /// A stored configuration that its node may switch to.
    pub next_config: Option<NextConfig>,
    /// The configuration that its node has switched to, until it is on disk.
    pub unwritten_config: Option<NextConfig>,
    /// The cluster's keys that it has, the current one first.
    pub keys: Vec<Option<u8>>,
    /// Its control address.
    pub address: SocketAddr,
    /// Its monotonic clock.
    pub clock: Clock,
    /// How many milliseconds its wall clock is behind.
    pub wall_behind_ms: u64,
    /// Its state directory.
    pub disk: Disk,
    /// Whether its daemon has left because that directory blocked the others (FR-20).
    pub has_given_way: bool,
    /// Its connection to the network.
    pub cable: crate::world::Cable,
    /// When that connection last failed.
    pub unplugged_at: Real,
    /// The node, while it runs.
    pub running: Option<RunningNode>,
    /// How often a node was started here.
    pub starts: u32,
    /// Why the last node stopped.
    pub ended: Option<StopReason>,
    /// When a node last crashed here.
    pub crashed_at: Option<Real>,
    /// Datagrams that wait in its sockets.
    pub inbox: SocketBuffer,
    /// Until when it is stalled.
    pub stalled_until: Real,
    /// Since when, on its own clock.
    pub stalled_since: Instant,
    /// Its published lease page.
    pub lease_page: LeasePage,
    /// What its companion sends when only the daemon ends.
    pub last_will: Option<LastWill>,
    /// Until when promises of its nodes hold, on its own clock. It outlives them.
    pub promised_until: Instant,
    /// What that was at the last boot. It stands for the longest token on the daemon's disk.
    pub forgotten_promise: Instant,
    /// Until when it claimed quorum, at any time.
    pub claimed_until: Real,
    /// Nodes of other clusters that have had quorum beside it, both without a pause.
    pub other_clusters: BTreeSet<MemberId>,
    /// The last node stopped because it was disallowed.
    pub disallowed: bool,
    /// When the newest evidence that each node is alive reached the socket, on the host's clock.
    pub last_evidence: BTreeMap<NodeId, Instant>,
    /// The proposal it is carrying out.
    pub proposing: Option<(ViewId, ProposalStage)>,
    /// Traffic that it sent.
    pub sent: Traffic,
    /// Traffic that it read.
    pub read: Traffic,
    /// Whether the checkers look at it. Not at hosts of foreign clusters.
    pub observed: bool,
    /// Grows when another machine takes its place (FR-16).
    pub machine: u64,
    /// The last view in which a node of this host saw each node, as its history shows (FR-13).
    pub last_seen: BTreeMap<NodeId, cman_types::Epoch>,
    /// The locks of the units that may run here, which a new daemon inherits (LK-07).
    pub unit_files: BTreeSet<cman_types::lock::LockName>,
}

impl Host {
    /// Whether its node has waited for silent members since its last view.
    pub(crate) fn has_waited(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.node.has_waited())
    }

    /// A machine that is switched on, with nothing running on it.
    #[must_use]
    pub fn new(node: NodeId, cluster: Rc<Cluster>, address: SocketAddr, clock: Clock) -> Self {
        Self {
            node,
            last_evidence: BTreeMap::new(),
            cluster,
            has_given_way: false,
            cable: crate::world::Cable::Works,
            unplugged_at: 0,
            file: None,
            config_agreed: false,
            file_is_marked: false,
            next_config: None,
            unwritten_config: None,
            keys: vec![Some(0)],
            address,
            clock,
            wall_behind_ms: 0,
            disk: Disk::default(),
            running: None,
            starts: 0,
            ended: None,
            crashed_at: None,
            inbox: SocketBuffer::default(),
            stalled_until: 0,
            stalled_since: Instant::ZERO,
            lease_page: LeasePage::default(),
            last_will: None,
            // Nothing proves that no daemon ran here before.
            promised_until: Instant::FAR,
            forgotten_promise: Instant::ZERO,
            claimed_until: 0,
            other_clusters: BTreeSet::new(),
            disallowed: false,
            proposing: None,
            sent: Traffic::default(),
            read: Traffic::default(),
            observed: true,
            unit_files: BTreeSet::new(),
            machine: 0,
            last_seen: BTreeMap::new(),
        }
    }

    /// The next node does not know what the last one promised: the machine was switched off.
    pub fn forget_promises(&mut self) {
        let known = core::mem::replace(&mut self.promised_until, Instant::FAR);
        if known < Instant::FAR {
            self.forgotten_promise = known;
        }
    }

    /// Until when a starting node has to assume promises. Like the daemon, it relies on what the
    /// last node has published, which may have had a longer token.
    #[must_use]
    pub fn earlier_promises(&self, now: Real) -> Instant {
        let published = Some(self.promised_until).filter(|until| *until < Instant::FAR);
        published.unwrap_or_else(|| {
            self.forgotten_promise.max(self.clock.local(now) + self.cluster.lease())
        })
    }

    /// A node starts: nothing is left of the last one but its promises. A starting daemon clears
    /// the published lease before its first datagram.
    pub fn begin(&mut self) {
        self.lease_page = LeasePage::default();
        self.last_will = None;
        self.inbox.clear();
        self.stalled_until = 0;
        self.last_evidence.clear();
        self.proposing = None;
        self.starts += 1;
        self.disallowed = false;
    }

    /// Whether the cluster agreed on the configuration on its disk, and that names its node.
    #[must_use]
    pub fn is_in_agreed_config(&self) -> bool {
        self.config_agreed && self.cluster.position(self.node).is_some()
    }

    /// The configuration by which its node runs, or would start.
    #[must_use]
    pub fn in_force(&self) -> &Rc<Cluster> {
        self.unwritten_config.as_ref().map_or(&self.cluster, |next| &next.cluster)
    }

    /// Whether a node runs on it.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.running.is_some()
    }

    /// The member id of the running node.
    #[must_use]
    pub fn me(&self) -> Option<MemberId> {
        self.running.as_ref().map(|running| running.me)
    }

    /// The view that the running node installed last.
    #[must_use]
    pub fn view(&self) -> Option<&Rc<View>> {
        self.running.as_ref()?.view.as_ref()
    }

    /// Whether the running node coordinates the view that it installed last.
    #[must_use]
    pub fn coordinates(&self) -> bool {
        self.view().is_some_and(|view| Some(view.id.coordinator) == self.me())
    }

    /// The node resumes at `local`. If its timers are hardly late, it cannot notice the stall, and
    /// treats datagrams that arrived during it as new.
    pub fn ignore_short_stall(&mut self, local: Instant) {
        let due =
            self.running.as_ref().and_then(|running| running.node.poll_timeout()).unwrap_or(local);
        if local.since(due) <= self.in_force().heartbeat_interval() * 2 {
            let since = self.stalled_since;
            let missed = self.last_evidence.values_mut().filter(|evidence| **evidence >= since);
            missed.for_each(|evidence| *evidence = local);
        }
    }

    /// Whether the published page allows clients of this host to act at `now`.
    #[must_use]
    pub fn claims_quorum(&self, now: Real) -> bool {
        now < self.lease_page.until
    }

    /// When the lease of the running node ends, published or not; 0 without one.
    #[must_use]
    pub fn lease_end(&self) -> Real {
        let deadline = self.running.as_ref().map(|running| running.node.lease_deadline());
        let deadline = deadline.filter(|&deadline| deadline != Instant::ZERO);
        deadline.map_or(0, |deadline| self.clock.real_at(deadline))
    }
}
