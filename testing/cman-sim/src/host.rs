//! One simulated machine: its clock, disk and socket buffer, and the node that runs on it.
//!
//! [`Host`] holds what survives a restart of the daemon, and [`RunningNode`] what does not. Both
//! also keep notes for the checkers. Times of type [`Real`] are on the simulation's time line, and
//! those of type [`Instant`] on the host's own clock.
//!
//! A *lease* is a node's permission to act with quorum until a certain time. A node that helps to
//! give a lease *promises* not to support a rival view until the lease ends.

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

/// A datagram in the network. All of its receivers share one instance.
#[derive(Debug)]
pub struct Datagram {
    /// The sending host; `None` for forged datagrams.
    pub host: Option<usize>,
    pub sent_at: Real,
    /// The link on which it travels.
    pub link: u8,
    pub from: SocketAddr,
    /// The destination port.
    pub lane: Lane,
    pub multicast: bool,
    /// Whether it is for the data port and comes from the control port.
    pub from_control_port: bool,
    /// The bytes on the wire, with the authentication tag.
    pub bytes: Vec<u8>,
    /// The decoded content.
    pub content: DatagramContent,
    /// A bit for each of the first 64 hosts that a copy has reached. Only the first copy proves
    /// that the sender was alive recently, because later ones may be replays.
    pub reached: Cell<u64>,
}

impl Datagram {
    /// Notes that a copy reached the host, and returns whether it is the first one. Hosts from 64
    /// on have no bit, so each copy counts as the first there.
    pub fn first_at(&self, host: usize) -> bool {
        let bit = u32::try_from(host).ok().and_then(|host| 1u64.checked_shl(host)).unwrap_or(0);
        let before = self.reached.replace(self.reached.get() | bit);
        before & bit == 0
    }
}

/// Counters of the traffic through a socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Traffic {
    pub datagrams: u64,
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

/// The capacity of a socket's receive buffer, in bytes.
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

/// The shared memory in which the daemon shows its clients when its lease ends. It outlives a crash
/// of the daemon, so clients may go on acting until then.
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
    /// It stopped itself, because the cluster rejected it for this reason, or, with `None`, because
    /// an administrator killed it.
    Fatal(Option<RejectReason>),
}

/// A node that runs.
#[derive(Debug)]
pub struct RunningNode {
    pub node: Node,
    /// The `cluster.conf` that the operator has put there. The node proposes it to the cluster when
    /// it has quorum.
    pub file: Option<Rc<Cluster>>,
    pub me: MemberId,
    pub started_at: Real,
    /// The frames that it is sending in parts.
    pub long_frames: LongFrames,
    /// The view it installed last.
    pub view: Option<Rc<View>>,
    /// The view before the last one, and when it ended.
    pub earlier_view: Option<(Real, Rc<View>)>,
    /// When the node first asked its quorum device to vote for a proposed view. The next installed
    /// view resets it.
    pub device_asked_at: Option<Real>,
    /// The configuration with which it installed the last view.
    pub config_of_view: Option<ConfigId>,
    /// For each node that has left its view, the most recent reason.
    pub left: BTreeMap<NodeId, MembershipReason>,
    /// How many views it installed.
    pub views: u32,
    /// The state in its last quorum event.
    pub reported_quorate: bool,
    /// Writes of the state, each with whether it succeeded, of which the node will be told when its
    /// stall ends.
    pub stored: Vec<(Store, bool)>,
    /// The node stores what it knows about fencing, in numbered writes. This is the number of a
    /// finished write of which it has yet to be told.
    pub remembered: Option<u64>,
    /// It was requested to leave or killed by an administrator, so a stop is expected.
    pub stop_expected: bool,
    /// Whether this run of the daemon has sent a `Reject` frame, with which it refuses another
    /// node.
    pub has_rejected: bool,
    /// It was requested to leave.
    pub leaving: bool,
    /// It grants no more locks, because it is about to leave.
    pub is_handing_over: bool,
    /// Its clients hold state that must not be merged with that of another partition.
    pub dirty: bool,
    /// It was requested to leave and to give up its votes.
    pub removing: bool,
    pub clients: Clients,
}

/// How far a node has come with a view that it has proposed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProposalStage {
    /// It sent the proposal.
    Flush,
    /// It sent the recovery plan.
    Recover,
    /// It told the members to install the view.
    Install,
}

/// A configuration on the disk of a host that its node may switch to.
#[derive(Clone, Debug)]
pub struct NextConfig {
    pub cluster: Rc<Cluster>,
    /// The id of the cluster key that belongs to it.
    pub key: Option<u8>,
    /// Whether a cluster agreed on it.
    pub agreed: bool,
}

/// A machine.
#[derive(Debug)]
pub struct Host {
    /// The node that runs on it.
    pub node: NodeId,

    // Configurations and keys.
    /// The configuration on its disk, with which its node started.
    pub cluster: Rc<Cluster>,
    /// The `cluster.conf` in which the operator makes changes, if it has been replaced by another
    /// one.
    pub file: Option<Rc<Cluster>>,
    /// Whether its configuration is *agreed*: a cluster has had quorum with it.
    pub config_agreed: bool,
    /// Whether the operator's file says that a running cluster has written it. A node that finds
    /// such a file but no state knows that it has lost its state.
    pub file_is_marked: bool,
    /// A stored configuration that its node may switch to.
    pub next_config: Option<NextConfig>,
    /// The configuration that its node has switched to, until it is on disk.
    pub unwritten_config: Option<NextConfig>,
    /// The ids of the cluster keys that it has, the current one first. `None` means no encryption.
    pub keys: Vec<Option<u8>>,

    // The address, clocks, disk and cable of the machine.
    /// Its control address.
    pub address: SocketAddr,
    /// Its monotonic clock.
    pub clock: Clock,
    /// How many milliseconds its wall clock is behind.
    pub wall_behind_ms: u64,
    /// Its state directory.
    pub disk: Disk,
    /// Whether its daemon has left the cluster because it could not write to the state directory,
    /// which kept the other members from starting their services (FR-20).
    pub left_for_broken_disk: bool,
    /// Its connection to the network.
    pub cable: crate::world::Cable,
    /// When that connection last failed.
    pub unplugged_at: Real,

    // The process of the daemon.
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
    /// Until when it is stalled, which means that its daemon does not get to run.
    pub stalled_until: Real,
    /// When that stall began.
    pub stalled_since: Instant,

    // What a daemon leaves behind when it ends.
    pub lease_page: LeasePage,
    /// The notice that a companion process sends to the other nodes if the daemon dies while the
    /// machine keeps running.
    pub last_will: Option<LastWill>,
    /// Until when the promises of its daemons hold. A daemon leaves this time behind for the next
    /// one. [`Instant::FAR`] means that it is unknown, as after a reboot.
    pub promised_until: Instant,
    /// The value that `promised_until` had before the last reboot. The real daemon estimates it
    /// from the longest token timeout on its disk.
    pub forgotten_promise: Instant,

    // Notes of the simulator, for its checkers and statistics.
    /// The latest end of any lease that a node on this host has had, published or not.
    pub claimed_until: Real,
    /// Members of a separate cluster that have had quorum at the same time as this host, because
    /// their configurations were too different for them to know of each other. The checker
    /// `quorum_exclusion` excuses that. An entry lasts while both keep their quorum.
    pub other_clusters: BTreeSet<MemberId>,
    /// Whether the last node stopped because it was [dirty](RunningNode::dirty), and was therefore
    /// not allowed to rejoin.
    pub disallowed: bool,
    /// For each node, when the newest datagram that proves it alive reached the socket.
    pub last_evidence: BTreeMap<NodeId, Instant>,
    /// The view that its node is proposing, and how far it has come.
    pub proposing: Option<(ViewId, ProposalStage)>,
    pub sent: Traffic,
    pub read: Traffic,
    /// Whether the checkers examine this host. They ignore hosts of foreign clusters.
    pub observed: bool,

    // What a new daemon is told about earlier fencings and services.
    /// The id of the machine. It grows when the machine is replaced by another one (FR-16).
    pub machine: u64,
    /// The locks of the systemd units that may run here, which a new daemon inherits (LK-07).
    pub unit_files: BTreeSet<cman_types::lock::LockName>,
}

impl Host {
    /// Whether, since its last view, its node has waited for silent members to return, instead of
    /// installing a view that would have no quorum.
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
            left_for_broken_disk: false,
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
        }
    }

    /// Simulates a reboot, after which the next daemon cannot find out what the last one promised.
    pub fn forget_promises(&mut self) {
        let known = core::mem::replace(&mut self.promised_until, Instant::FAR);
        if known < Instant::FAR {
            self.forgotten_promise = known;
        }
    }

    /// Until when a starting node must assume that promises of its predecessors hold. Like
    /// the real daemon, it uses the time that the last one left behind. If that is unknown, it
    /// waits for one lease, or longer if an earlier daemon ran with a longer token timeout.
    #[must_use]
    pub fn earlier_promises(&self, now: Real) -> Instant {
        if self.promised_until < Instant::FAR {
            self.promised_until
        } else {
            self.forgotten_promise.max(self.clock.local(now) + self.cluster.lease())
        }
    }

    /// Resets the host for a new daemon. That includes the lease page, which a real daemon clears
    /// before it sends its first datagram.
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

    /// Whether the configuration on its disk is agreed, and lists this host's node.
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

    /// Called when the node resumes from a stall at `local`. If its next timer is at most two
    /// heartbeats overdue, it cannot notice the stall, and takes the datagrams that arrived during
    /// it for new. So `last_evidence` is moved forward too, or the checkers would blame the node
    /// for that.
    pub fn ignore_short_stall(&mut self, local: Instant) {
        let due =
            self.running.as_ref().and_then(|running| running.node.poll_timeout()).unwrap_or(local);
        if local.since(due) <= self.in_force().heartbeat_interval() * 2 {
            let since = self.stalled_since;
            for evidence in self.last_evidence.values_mut() {
                if *evidence >= since {
                    *evidence = local;
                }
            }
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
