//! Sends and receives *hellos*, with which nodes find each other.
//!
//! A node without a working view, a *candidate*, sends hellos to be found. So does the coordinator
//! of each view. Ordinary members send no regular hellos, but forward those that their coordinator
//! may have missed (R-64r). Each hello lists the nodes that its sender hears, so the receiver
//! learns whether the path works in both directions.
//!
//! Hellos also reveal nodes with a *conflicting* configuration, which is any other than this
//! node's. The two sides may count votes differently, and could both reach quorum. To prevent that,
//! they must know of each other, so some extra hellos are sent for this purpose alone. A
//! node is *compatible* if it has the same configuration, and also the same wire version as
//! this node.
//!
//! The *hub* is the node that sends a view's heartbeats: the coordinator, or a *deputy* that stands
//! in for it. An *incarnation* is one run of a node's daemon.

use cman_types::{Instant, MemberId, NodeId, NodeSet, View};
use cman_wire::{
    Frame,
    frame::{Hello, HelloKind, MembershipReason, Relay},
};
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine,
    event::{To, Via},
    state::{
        admission::{ReceivedHello, preference},
        ballots::{MembershipChanges, ProposalDraft},
        monitor::deputies,
        phase::Phase,
    },
};

/// Above this number of nodes, hellos are sent less often, to limit the traffic.
const LARGE_CLUSTER: usize = 64;

/// Unicast hellos are this many times rarer if more than [`LARGE_CLUSTER`] nodes are absent.
const LARGE_CLUSTER_UNICAST_FACTOR: u32 = 8;

/// Every fourth hello of a coordinator is also sent by unicast.
const COORDINATOR_UNICAST_EVERY: u32 = 4;

impl Engine {
    /// Describes this node, or its whole view if it is the coordinator.
    pub(crate) fn make_hello(&self, now: Instant) -> Hello {
        let coordinating = self.coordinates();
        let reachable: NodeSet = match &self.view {
            Some(view) if coordinating => view.nodes().collect(),
            _ => self.reachable_nodes(now),
        };
        let members = self.view.as_ref().map(|view| view.nodes().collect()).unwrap_or_default();
        let coordinated_view = self.view.as_ref().filter(|view| view.id.coordinator == self.me());
        let is_dirty = if coordinating {
            self.is_partition_dirty()
        } else {
            self.admission.merge_protection.dirty
        };
        let kind = match self.phase {
            Phase::Candidate(_) => HelloKind::Candidate,
            _ if coordinating => HelloKind::Coordinator,
            _ => HelloKind::Member,
        };

        Hello {
            kind,
            wire_min: self.cfg.wire_version,
            wire_max: self.cfg.wire_version,
            cluster_id: self.cfg.cluster_id,
            config: self.cfg.id,
            epoch_seen: self.durable.epoch_seen,
            view: self.view.as_ref().map(|view| view.id),
            members,
            votes: self.votes.rules.sum(reachable.iter()),
            nodes: u32::try_from(reachable.len()).unwrap_or(u32::MAX),
            last_view_size: coordinated_view
                .map_or(0, |view| u32::try_from(view.members.len()).unwrap_or(0)),
            receives_from: self.heard_nodes(now),
            quorate: self.is_quorate(now),
            dirty: is_dirty,
            had_quorum: self.votes.agreement.had_quorum,
            config_agreed: self.cfg.agreed,
            grants_after: self.votes.lease.wait_until().since(now),
        }
    }

    /// Returns the nodes that this node's hello lists as heard. A candidate that finds itself in
    /// the list knows that it can propose a view with this node.
    fn heard_nodes(&self, now: Instant) -> NodeSet {
        let mut nodes: Vec<NodeId> =
            self.valid_hellos(now).map(|received| received.from.node).collect();

        // Suppose that the hub n1 gives up its view, and becomes a candidate. The heartbeats of
        // that view go on for a while, so n1 is still a hub and still has quorum. Its hello makes
        // n2 a candidate too, and n2 may propose a view before n1's next hello. n2 includes n1 only
        // if n1's hello lists n2 as heard, but n2 has sent no hello yet. So n1 also lists the
        // members whose heartbeat replies arrive.
        if self.is_candidate()
            && self.is_quorate(now)
            && let Some(hub) = self.hub()
        {
            let cutoff = now.before(self.cfg.timing.late());
            for (id, member) in &hub.members {
                if member.newest_reply.is_some() && member.last_direct >= cutoff {
                    nodes.push(id.node);
                }
            }
        }

        // Hellos may pass while the port for messages is blocked. Such a node is not listed, so
        // that it proposes no view with this one.
        nodes.retain(|&node| !self.admission.data_path_failures.contains(now, node));

        // Nodes with a conflicting configuration learn from the list that this side knows of them.
        let conflicting = self.admission.config_conflicts.recent(now.before(self.hello_window()));
        nodes.into_iter().chain(conflicting).collect()
    }

    /// Returns this node, and the nodes to which it has a working path in both directions.
    fn reachable_nodes(&self, now: Instant) -> NodeSet {
        let me = self.me().node;
        self.valid_hellos(now)
            .filter(|received| received.hello.receives_from.contains(me))
            .map(|received| received.from.node)
            .filter(|&node| !self.admission.data_path_failures.contains(now, node))
            .chain([me])
            .collect()
    }

    /// Returns the newest hello of each compatible node, unless it has expired.
    pub(super) fn valid_hellos(&self, now: Instant) -> impl Iterator<Item = &ReceivedHello> {
        self.admission.hellos_since(now.before(self.hello_window()))
    }

    /// For how long a hello is valid. A candidate's next four hellos may be lost meanwhile.
    pub(crate) fn hello_window(&self) -> Duration {
        self.cfg.timing.hello_valid() * self.large_cluster_factor()
    }

    /// The factor by which the interval between a candidate's hellos grows with the number of known
    /// nodes. It is 1 in all but large clusters.
    pub(super) fn large_cluster_factor(&self) -> u32 {
        1 + u32::try_from(self.admission.hellos.len() / LARGE_CLUSTER).unwrap_or(0)
    }

    /// Sends a hello by multicast. In case multicast does not work, the first hello and then one in
    /// `unicast_every` also go to the address of each absent node.
    pub(super) fn send_hello(&mut self, now: Instant, hello_number: u32, mut unicast_every: u32) {
        let hello = self.make_hello(now);
        self.admission.own_hello = Some(hello.clone());
        self.push(To::All, Frame::Hello(hello.clone()));

        let is_present =
            |node| node == self.me().node || (self.coordinates() && hello.members.contains(node));
        let configured = self.cfg.rules.votes.keys().copied();
        let absent: Vec<NodeId> = configured.filter(|&node| !is_present(node)).collect();
        if absent.len() > LARGE_CLUSTER {
            unicast_every *= LARGE_CLUSTER_UNICAST_FACTOR;
        }
        if hello_number % unicast_every == 1 {
            for node in absent {
                self.push(To::Peer(node), Frame::Hello(hello.clone()));
            }
        }

        // All members of a candidate's last view must learn that it has left that view, including
        // those that it reaches only through a relay.
        if !self.coordinates() {
            let members: Vec<MemberId> = self.view.iter().flat_map(View::ids).collect();
            for id in members {
                self.send_relayed(id, &Frame::Hello(hello.clone()));
            }
        }
    }

    /// Sends the coordinator's periodic hello, and schedules the next one.
    pub(crate) fn send_coordinator_hello(&mut self, now: Instant) {
        let interval = self.cfg.timing.coordinator_hello_interval();
        let Some(hub) = self.hub_mut() else { return };
        hub.next_hello = now + interval;
        hub.hellos += 1;
        let hello_number = hub.hellos;
        self.send_hello(now, hello_number, COORDINATOR_UNICAST_EVERY);
    }

    pub(crate) fn on_hello(&mut self, now: Instant, from: MemberId, via: Via, hello: Hello) {
        self.observe_epoch(hello.epoch_seen);
        self.record_wire_version(now, from.node, &hello);

        // An ordinary member sends a hello only to make a conflict known. It neither looks for a
        // view nor offers one.
        // A kind of hello that this release does not know is treated like a member's.
        let is_from_member = matches!(hello.kind, HelloKind::Member | HelloKind::Other(_));
        if is_from_member && !self.conflicts_with(&hello) {
            return;
        }

        // If the configurations differ, this node may answer with a hello and with its own
        // configuration. The hello goes first, as only it shows whether this side has quorum.
        self.record_config_conflict(now, from.node, &hello);
        self.answer_conflicting_hello(now, from, &hello);
        self.offer_config(now, from, &hello);

        // A node that is not configured here cannot join, but the coordinator must learn of it.
        if !self.takes_part(from.node) {
            return self.forward_hello(now, from, via, hello);
        }

        // Candidates choose the members of their proposals from the hellos that are recorded here.
        let compatible = self.is_compatible(&hello);
        if self.is_duplicate_node(now, &from) {
            debug!("ignores a hello: another node {} sends some from another address", from.node);
        } else if compatible {
            // This is earlier than `now` if the hello waited in the socket while this node did not
            // run.
            let at = self.detection.stall.evidence_time(now);
            let received = ReceivedHello { from, hello: hello.clone(), at };
            self.admission.hellos.insert(from.node, received);
            self.admission.rejoin_backoff.seen(now, from);
        }

        match &self.phase {
            Phase::InView if self.coordinates() => {
                if self.is_node_id_taken(now, &from) {
                    return;
                }
                if compatible {
                    self.on_hello_as_coordinator(now, from, &hello);
                } else {
                    self.reject_incompatible(now, from, &hello);
                }
            }
            Phase::InView | Phase::Frozen(_) if self.has_coordinator_given_up(&from, &hello) => {
                let why = "its coordinator or proposer gave up the view";
                self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
            }
            Phase::InView => self.on_hello_as_member(now, from, via, hello),
            Phase::Candidate(_) if !compatible => self.warn_incompatible(now, from, &hello),
            Phase::Frozen(_) | Phase::Candidate(_) | Phase::Ended => {}
        }
    }

    /// Answers a node with a conflicting configuration, if its hello shows that it does not hear
    /// this node.
    ///
    /// The sender's configuration may not list this node, or the sender may lack the key with which
    /// this node now encrypts its datagrams. The regular hellos do not reach the sender then, and
    /// it could form a second quorum. The answer is not left to the coordinator, which may
    /// lack the sender's address, or be busy with a view change.
    fn answer_conflicting_hello(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        let pause = self.cfg.timing.hello_answer_pause();
        if self.conflicts_with(hello)
            && !self.proposed_nodes().contains(from.node)
            && !hello.receives_from.contains(self.me().node)
            && self.admission.conflict_answers.allows(now, from.node, pause)
        {
            let own = self.make_hello(now);
            self.push(To::Member(from), Frame::Hello(own));
        }
    }

    /// Tells absent nodes that this side has quorum, while no regular hellos are sent.
    ///
    /// A deputy, or a hub in the middle of a view change, keeps quorum but sends no regular hellos.
    /// Answering hellos is not enough then. Without multicast, a node whose configuration does not
    /// list this one sends it no hello. That node would hear nothing, and conclude that it is alone
    ///
    pub(crate) fn announce_quorum(&mut self, now: Instant) {
        if self.coordinates() || self.is_candidate() || !self.is_quorate(now) {
            return;
        }

        let members: NodeSet = self.view.iter().flat_map(View::nodes).collect();
        let configured: NodeSet = self.cfg.rules.votes.keys().copied().collect();
        let absent = configured.without(&members).without(&self.proposed_nodes());
        let mut targets: Vec<NodeId> = absent.without(&self.heard_nodes(now)).iter().collect();
        let pause = self.cfg.timing.hello_answer_pause();
        targets.retain(|&node| self.admission.conflict_answers.allows(now, node, pause));
        if targets.is_empty() {
            return;
        }

        let hello = Frame::Hello(self.make_hello(now));
        for node in targets {
            self.push(To::Peer(node), hello.clone());
        }
    }

    /// Returns the nodes of the view change in progress. If one of them shows another
    /// configuration, it need not be told of a conflict. The view change may switch the
    /// configuration, and that node may merely have finished the switch before this one.
    fn proposed_nodes(&self) -> NodeSet {
        let Some(propose) = self.phase.proposal() else { return NodeSet::new() };
        propose.nodes()
    }

    /// Whether another incarnation of the node sends hellos from another address at the same time.
    fn is_duplicate_node(&self, now: Instant, from: &MemberId) -> bool {
        let known = self.admission.hellos.get(&from.node).filter(|known| known.from != *from);
        let Some(known) = known else { return false };
        let is_recent = now.since(known.at) < self.cfg.timing.duplicate_window();
        is_recent && self.address_of(&known.from) != self.address_of(from)
    }

    fn on_hello_as_member(&mut self, now: Instant, from: MemberId, via: Via, hello: Hello) {
        let Some(coordinator) = self.coordinator() else { return };
        if from.node != coordinator.node {
            self.forward_hello(now, from, via, hello);
        } else if from != coordinator {
            self.on_coordinator_restarted(now, from, coordinator);
        }
    }

    /// As an ordinary member, forwards a hello that may not have reached the coordinator (R-64r).
    fn forward_hello(&mut self, now: Instant, from: MemberId, via: Via, hello: Hello) {
        if !self.is_working() || self.coordinates() || matches!(via, Via::Relay(_)) {
            return;
        }
        let Some(coordinator) = self.coordinator() else { return };

        // A sender that hears the coordinator normally reaches it, too. But the sender addresses no
        // hello to a coordinator that its own configuration does not list. That is possible if the
        // sender's configuration differs, or if the coordinator has just been deleted
        // (CF-04).
        let knows_coordinator =
            !self.conflicts_with(&hello) && self.cfg.is_configured(coordinator.node);
        if knows_coordinator && hello.receives_from.contains(coordinator.node) {
            return;
        }

        let pause = self.cfg.timing.hello_answer_pause();
        if self.admission.replies.allows(now, from.node, pause) {
            let frame = Box::new(Frame::Hello(hello));
            let relay = Relay { origin: from, target: coordinator, frame };
            self.push(To::Member(coordinator), Frame::Relay(relay));
        }
    }

    /// Whether the hello shows that the coordinator of this node's view, or of the proposed view
    /// that it has accepted, is a candidate again. A delayed hello from before that view
    /// has a lower epoch.
    fn has_coordinator_given_up(&self, from: &MemberId, hello: &Hello) -> bool {
        let id = match &self.phase {
            Phase::Frozen(frozen) if !frozen.is_proposer() => Some(frozen.propose().ballot),
            Phase::InView => self.view.as_ref().map(|view| view.id),
            _ => None,
        };
        let is_candidate = hello.kind == HelloKind::Candidate;
        is_candidate && id.is_some_and(|id| id.coordinator == *from && hello.epoch_seen >= id.epoch)
    }

    /// Handles a hello from another incarnation of the coordinator's node.
    ///
    /// If it comes from the same address, the old incarnation has certainly stopped, because only
    /// one process can bind a port. The first deputy then proposes a view without it, and need not
    /// wait for a timeout.
    fn on_coordinator_restarted(&mut self, now: Instant, from: MemberId, coordinator: MemberId) {
        let Some(view) = &self.view else { return };
        let in_view = view.members.iter().find(|member| member.id == coordinator);
        let old_address = self.address_of(&coordinator).or(in_view.map(|member| member.address));
        let has_same_address = old_address.is_some() && self.address_of(&from) == old_address;
        let is_first_deputy = deputies(view).first() == Some(&self.me());
        if !has_same_address || !is_first_deputy {
            return;
        }

        let members =
            view.members.iter().filter(|member| member.id != coordinator).copied().collect();
        let stopped = vec![coordinator];
        let mut changes = MembershipChanges::default();
        let me = self.me().node;
        changes.add(coordinator.node, MembershipReason::Restarted, me, Duration::ZERO);
        let draft = ProposalDraft { members, stopped, changes, ..ProposalDraft::default() };
        debug!("the coordinator has restarted: its view ends");
        self.start_ballot(now, draft);
    }

    /// Whether `from` ranks above this node, judged by the last hello of each. Quorum counts
    /// most, then whether `from` is a coordinator, and then the usual [`preference`].
    pub(super) fn is_outranked_by(&self, from: &MemberId) -> bool {
        let received = self.admission.hellos.get(&from.node).filter(|known| known.from == *from);
        let Some(ReceivedHello { hello: theirs, .. }) = received else { return false };
        let Some(ours) = &self.admission.own_hello else { return true };

        if theirs.quorate != ours.quorate {
            return theirs.quorate;
        }
        theirs.kind == HelloKind::Coordinator
            || preference(from, theirs) > preference(&self.me(), ours)
    }
}
