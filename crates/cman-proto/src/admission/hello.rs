//! Hellos: how a node announces itself, and how it reacts to the hellos of others (R-74, R-64r,
//!

use cman_types::{Instant, MemberId, NodeId, NodeSet, View};
use cman_wire::{
    Frame,
    frame::{Appended, Hello, HelloKind, MembershipReason, Relay},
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

/// Up to this number of absent nodes, hellos often go by unicast too, in case multicast does not
/// pass.
const UNICAST_HELLOS_MAX: usize = 64;

impl Engine {
    /// This node's present hello.
    pub(crate) fn make_hello(&self, now: Instant) -> Hello {
        let coordinating = self.coordinates();
        let reachable: NodeSet = match &self.view {
            Some(view) if coordinating => view.nodes().collect(),
            _ => self.reachable(now),
        };
        let members = self.view.as_ref().map(|view| view.nodes().collect()).unwrap_or_default();
        let coordinated = self.view.as_ref().filter(|view| view.id.coordinator == self.me());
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
            wire_min: self.cfg.wire.0,
            wire_max: self.cfg.wire.1,
            cluster_id: self.cfg.cluster_id,
            config: self.cfg.id,
            epoch_seen: self.durable.epoch_seen,
            view: self.view.as_ref().map(|view| view.id),
            members,
            votes: self.votes.rules.sum(reachable.iter()),
            nodes: u32::try_from(reachable.len()).unwrap_or(u32::MAX),
            last_view_size: coordinated
                .map_or(0, |view| u32::try_from(view.members.len()).unwrap_or(0)),
            receives_from: self.received_nodes(now).collect(),
            quorate: self.is_quorate(now),
            dirty: is_dirty,
            had_quorum: self.votes.agreement.had_quorum,
            config_agreed: Appended(self.cfg.agreed),
            grants_after: Appended(self.votes.lease.wait_until().since(now)),
        }
    }

    /// Nodes whose hellos arrive, except those whose messages do not. A hub that gives up
    /// its view with quorum also names the members whose replies arrive: they have sent no hello
    /// yet, and may propose before its next one reaches them.
    fn received_nodes(&self, now: Instant) -> impl Iterator<Item = NodeId> + '_ {
        let limit = now.before(self.hello_window());
        let recent = self.admission.hellos.iter().filter(move |(_, hello)| hello.at >= limit);
        let late = now.before(self.cfg.timing.late());
        let hub = self.hub().filter(|_| self.is_candidate() && self.is_quorate(now));
        let replying = hub
            .into_iter()
            .flat_map(|hub| &hub.members)
            .filter(move |(_, member)| member.newest_reply.is_some() && member.last_direct >= late);
        let failures = &self.admission.data_path_failures;
        recent
            .map(|(&node, _)| node)
            .chain(replying.map(|(id, _)| id.node))
            .filter(move |&node| !failures.contains(now, node))
            .chain(self.admission.config_conflicts.recent(limit))
    }

    /// Nodes with a two-way path to this one, and this node.
    fn reachable(&self, now: Instant) -> NodeSet {
        let me = self.me().node;
        let limit = now.before(self.hello_window());
        let mut nodes: NodeSet = self
            .admission
            .hellos
            .iter()
            .filter(|(_, h)| h.at >= limit && h.hello.receives_from.contains(me))
            .map(|(&node, _)| node)
            .filter(|&node| !self.admission.data_path_failures.contains(now, node))
            .collect();
        nodes.insert(me);
        nodes
    }

    /// How long a hello counts: four in a row may be lost. R-120.
    pub(crate) fn hello_window(&self) -> Duration {
        self.cfg.timing.hello_valid() * self.hello_spacing()
    }

    /// The factor by which pauses between hellos grow in a large cluster. R-120.
    pub(super) fn hello_spacing(&self) -> u32 {
        1 + u32::try_from(self.admission.hellos.len() / UNICAST_HELLOS_MAX).unwrap_or(0)
    }

    /// Sends a hello to all. Each `each`th one, counted by `count`, also goes by unicast to
    /// configured nodes that are not members, in case multicast does not pass. The hello of a
    /// candidate also goes through the relays that it uses: its last view must end for all. R-120.
    pub(super) fn send_hello(&mut self, now: Instant, count: u32, each: u32) {
        let hello = self.make_hello(now);
        self.admission.own_hello = Some(hello.clone());
        let me = self.me().node;
        self.push(To::All, Frame::Hello(hello.clone()));
        let absent: Vec<NodeId> = self
            .cfg
            .rules
            .votes
            .keys()
            .copied()
            .filter(|&node| node != me && !(self.coordinates() && hello.members.contains(node)))
            .collect();
        let each = if absent.len() > UNICAST_HELLOS_MAX { each * 8 } else { each };
        if count % each == 1 {
            for node in absent {
                self.push(To::Peer(node), Frame::Hello(hello.clone()));
            }
        }
        if !self.coordinates() {
            let members: Vec<MemberId> = self.view.iter().flat_map(View::ids).collect();
            for id in members {
                self.send_relayed(id, &Frame::Hello(hello.clone()));
            }
        }
    }

    /// The coordinator sends a hello with every third heartbeat. Joins and merges begin with it.
    pub(crate) fn send_coordinator_hello(&mut self, now: Instant) {
        let pause = self.cfg.timing.coordinator_hello_interval();
        let Some(hub) = self.hub_mut() else { return };
        hub.next_hello = now + pause;
        hub.hellos += 1;
        let count = hub.hellos;
        self.send_hello(now, count, 4);
    }

    pub(crate) fn on_hello(&mut self, now: Instant, from: MemberId, via: Via, hello: Hello) {
        self.observe_epoch(hello.epoch_seen);
        self.record_wire_versions(now, from, &hello);
        let is_member = matches!(hello.kind, HelloKind::Member | HelloKind::Other(_));
        if is_member && !self.conflicts_with(&hello) {
            return; // It neither looks for a view, nor offers one.
        }
        self.record_config_conflict(now, from.node, &hello);
        // The hello comes first: it tells whether the configuration is that of a quorum.
        self.answer_conflicting_hello(now, from, &hello);
        self.offer_config(now, from, &hello);
        if !self.takes_part(from.node) {
            return self.forward_hello(now, from, via, hello);
        }
        let compatible = self.is_compatible(&hello);
        if self.is_duplicate_node(now, &from) {
            debug!("ignores a hello: another node {} sends some from another address", from.node);
        } else if compatible {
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
            Phase::InView | Phase::Frozen(_) if self.is_given_up(&from, &hello) => {
                let why = "its coordinator or proposer gave up the view";
                self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
            }
            Phase::InView => self.on_hello_as_member(now, from, via, hello),
            Phase::Candidate(_) if !compatible => self.warn_incompatible(now, from, &hello),
            Phase::Frozen(_) | Phase::Candidate(_) | Phase::Ended => {}
        }
    }

    /// A node with another configuration may not name this node, or lack the present key. Then
    /// multicasts do not reach it, and it would not wait for this side. Every node answers:
    /// the coordinator may lack its address, and a view change keeps quorum.
    fn answer_conflicting_hello(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        let pause = self.cfg.timing.hello_answer_pause();
        if self.conflicts_with(hello)
            && !self.ballot_nodes().contains(from.node)
            && !hello.receives_from.contains(self.me().node)
            && self.admission.conflict_answers.allows(now, from.node, pause)
        {
            let own = self.make_hello(now);
            self.push(To::Member(from), Frame::Hello(own));
        }
    }

    /// If such a node has no multicast, it may send nothing here, and waits for a hello. So a
    /// deputy or a frozen hub that keeps quorum sends one to the nodes that may not know this side.
    ///
    pub(crate) fn announce_quorum(&mut self, now: Instant) {
        if self.coordinates() || self.is_candidate() || !self.is_quorate(now) {
            return;
        }
        let known: NodeSet =
            self.view.iter().flat_map(View::nodes).chain(self.received_nodes(now)).collect();
        let configured = self.cfg.rules.votes.keys().copied();
        let named = self.ballot_nodes();
        let unknown = configured.filter(|&node| !known.contains(node) && !named.contains(node));
        let mut unknown: Vec<NodeId> = unknown.collect();
        let pause = self.cfg.timing.hello_answer_pause();
        unknown.retain(|&node| self.admission.conflict_answers.allows(now, node, pause));
        if !unknown.is_empty() {
            let hello = Frame::Hello(self.make_hello(now));
            unknown.into_iter().for_each(|node| self.push(To::Peer(node), hello.clone()));
        }
    }

    /// The nodes of the ballot that this node answers. Their configuration may be the one to which
    /// that ballot switches.
    fn ballot_nodes(&self) -> NodeSet {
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

    /// A member that is not the coordinator forwards hellos that may not reach the coordinator.
    /// R-64r.
    fn forward_hello(&mut self, now: Instant, from: MemberId, via: Via, hello: Hello) {
        if !self.is_working() || self.coordinates() {
            return;
        }
        let Some(coordinator) = self.coordinator() else { return };
        let direct = !matches!(via, Via::Relay(_));
        // A node may receive the coordinator's hellos, and not send it any: its configuration may
        // not name the coordinator (R-193, CF-04).
        let is_named = !self.conflicts_with(&hello) && self.cfg.is_configured(coordinator.node);
        let is_unheard = !is_named || !hello.receives_from.contains(coordinator.node);
        let pause = self.cfg.timing.hello_answer_pause();
        if direct && is_unheard && self.admission.replies.allows(now, from.node, pause) {
            let frame = Box::new(Frame::Hello(hello));
            let relay = Relay { origin: from, target: coordinator, frame };
            self.push(To::Member(coordinator), Frame::Relay(relay));
        }
    }

    /// Whether the coordinator of this view, or the proposer of this ballot, is a candidate again.
    /// A hello from before names a lower epoch. R-122.
    fn is_given_up(&self, from: &MemberId, hello: &Hello) -> bool {
        let id = match &self.phase {
            Phase::Frozen(frozen) if !frozen.is_proposer() => Some(frozen.propose().ballot),
            Phase::InView => self.view.as_ref().map(|view| view.id),
            _ => None,
        };
        let is_candidate = hello.kind == HelloKind::Candidate;
        is_candidate && id.is_some_and(|id| id.coordinator == *from && hello.epoch_seen >= id.epoch)
    }

    /// A new incarnation uses the coordinator's address. A port has one owner, so the old
    /// incarnation has stopped, and the first deputy proposes the view without it. R-121.
    fn on_coordinator_restarted(&mut self, now: Instant, from: MemberId, coordinator: MemberId) {
        let Some(view) = &self.view else { return };
        let old = view.members.iter().find(|member| member.id == coordinator);
        let old_at = self.address_of(&coordinator).or_else(|| old.map(|member| member.address));
        let is_same = self.address_of(&from).is_some() && self.address_of(&from) == old_at;
        if !is_same || deputies(view).first() != Some(&self.me()) {
            return;
        }
        let members = view.members.iter().filter(|m| m.id != coordinator).copied().collect();
        let stopped = vec![coordinator];
        let mut changes = MembershipChanges::default();
        let me = self.me().node;
        changes.add(coordinator.node, MembershipReason::Restarted, me, Duration::ZERO);
        let draft = ProposalDraft { members, stopped, changes, ..ProposalDraft::default() };
        debug!("the coordinator has restarted: its view ends");
        self.start_ballot(now, draft);
    }

    /// Whether the sender of a hello is preferred to this candidate, by the last hello of both:
    /// a node with quorum to one without, then a coordinator to a candidate. R-35.
    pub(super) fn is_outranked_by(&self, from: &MemberId) -> bool {
        let theirs = self.admission.hellos.get(&from.node).filter(|hello| hello.from == *from);
        let Some(theirs) = theirs else { return false };
        let theirs = &theirs.hello;
        let coordinates = theirs.kind == HelloKind::Coordinator;
        self.admission.own_hello.as_ref().is_none_or(|own| {
            let mine = (own.quorate, false, preference(&self.me(), own));
            (theirs.quorate, coordinates, preference(from, theirs)) > mine
        })
    }
}
