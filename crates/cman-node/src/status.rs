//! The status of a node, for tools and checkers.

use cman_proto::PeerReport;
use cman_replicated::fencing::FencingStatus;
use cman_types::{Epoch, Incarnation, Instant, NodeId, NodeSet, ViewId, witness::DEVICE_NAME};

use crate::{
    node::Node,
    operator_text::{self, QuorumStatus},
    output::{NodeStatus, State, Status, ViewEvent},
};

/// The views that programs are told of.
#[derive(Debug, Default)]
pub(crate) struct ShownViews {
    last: Option<(Epoch, Instant)>,
    count: u64,
}

impl ShownViews {
    pub(crate) fn installed_at(&self) -> Option<Instant> {
        self.last.map(|(_, at)| at)
    }

    pub(crate) fn add(&mut self, now: Instant, event: &ViewEvent) {
        if !event.is_switch() {
            self.last = Some((event.view.id.epoch, now));
            self.count += 1;
        }
    }
}

impl Node {
    /// The status of the node.
    #[must_use]
    pub fn status(&self, now: Instant) -> Status {
        let engine = &self.engine;
        let votes = engine.votes();
        let quorate = engine.is_quorate(now);
        let next_token =
            self.next_config.as_ref().map(|next| next.cluster.timing.token_of_promises());
        Status {
            fencing: self.fencing_status(now),
            former_machines: self.former_machines().iter().collect(),
            awaited_disks: self.replicated.awaited_disks(now).iter().collect(),
            blockade: self.blockade(now),
            departures: self.replicated.departures(),
            state: self.state(),
            me: self.me,
            view: engine.view().cloned(),
            working: engine.is_working(),
            shown_epoch: self.shown.last.map(|(epoch, _)| epoch),
            changes: self.shown.count,
            installed_at: self.shown.installed_at(),
            quorate,
            lease_end: quorate.then(|| engine.lease_end()),
            votes: self.present_votes(now),
            awaited: engine.awaited_members(now).iter().collect(),
            expected_votes: votes.expected,
            needed: votes.needed,
            view_votes: votes.clone(),
            waiting_for_all: votes.waiting_for_all,
            earlier_votes_count: !votes.is_change_complete(),
            abstains: engine.abstains(),
            has_declaration: engine.has_declaration(),
            dirty: engine.is_dirty(),
            why_quorate: operator_text::why(&self.quorum_status(now, quorate)),
            removed: engine.removed_nodes().iter().collect(),
            nodes: self.node_statuses(now),
            device: self.device_status(),
            witness_question: self.witness_question(),
            rejected: self.session_layer.rejected(),
            stalls: engine.stall_count(),
            patience: self.patience(now),
            wire_version: engine.wire_version(),
            timing: *engine.timing(),
            token_in_use: next_token.unwrap_or_default().max(engine.timing().token_of_promises()),
        }
    }

    /// What programs that fence decide by.
    #[must_use]
    pub fn fencing_status(&self, now: Instant) -> FencingStatus {
        let view = self.engine.view();
        let nodes = self.setup.config.nodes();
        FencingStatus {
            node: self.me.node,
            epoch: view.map_or(0, |view| view.id.epoch.0),
            quorate: self.engine.is_quorate(now),
            expected_votes: self.engine.votes().expected,
            is_synced: view.is_some() && !self.replicated.is_syncing(),
            is_settled: self.replicated.is_fencing_settled(),
            nodes: nodes.map(|node| self.fencing_of(node)).collect(),
        }
    }

    /// Whether the node is in a view and no view change is under way. For checkers.
    #[must_use]
    pub fn is_working(&self) -> bool {
        self.engine.is_working()
    }

    /// Whether the node has waited for silent members since its last view. For checkers.
    #[must_use]
    pub fn has_waited(&self) -> bool {
        self.engine.has_waited()
    }

    /// Whether the node has no vote, because it may have lost its state. For checkers.
    #[must_use]
    pub fn abstains(&self) -> bool {
        self.engine.abstains()
    }

    /// Whether the node may promise to support no other view. A hub then counts its own promise
    /// without sending a frame. For checkers.
    #[must_use]
    pub fn may_grant(&self, now: Instant) -> bool {
        self.engine.may_grant(now)
    }

    /// Until when leases may run that this node has helped to give. The next incarnation must know
    /// it.
    #[must_use]
    pub const fn promised_until(&self) -> Instant {
        self.engine.promised_until()
    }

    /// Whether the node has confirmed this ballot and installed no view since. For checkers.
    #[must_use]
    pub fn has_confirmed(&self, ballot: ViewId) -> bool {
        self.engine.has_confirmed(ballot)
    }

    /// The facts that decide whether the node may act.
    pub(crate) fn quorum_status(&self, now: Instant, quorate: bool) -> QuorumStatus<'_> {
        let engine = &self.engine;
        QuorumStatus {
            quorate,
            in_view: engine.view().is_some() && !engine.is_candidate(),
            leaves: engine.is_leaving() || engine.has_ended(),
            rejoin_delayed: engine.own_rejoin_delayed_until().is_some(),
            votes: engine.votes(),
            present: self.present_votes(now),
            view: engine.view(),
            has_witness: self.device_status().is_some_and(|it| it.name == DEVICE_NAME),
            names: &self.setup.config.names,
            silent: if quorate { None } else { self.silent_member(now) },
        }
    }

    /// The votes of the view, without those of the members that this node waits for.
    fn present_votes(&self, now: Instant) -> u32 {
        let votes = self.engine.votes();
        let silent = self.engine.awaited_members(now).without(&votes.abstaining);
        votes.present.saturating_sub(self.engine.rules().sum(silent.iter()))
    }

    /// The first member whose heartbeats have been missing for half of a lease.
    fn silent_member(&self, now: Instant) -> Option<NodeId> {
        let engine = &self.engine;
        let is_old = |at: Instant| now.since(at) >= engine.timing().lease / 2;
        let mut others = engine.view()?.ids().filter(|id| *id != self.me);
        let silent =
            others.find(|id| engine.peer_report(now, id).last_evidence.is_some_and(is_old));
        silent.map(|id| id.node)
    }

    fn state(&self) -> State {
        if self.engine.has_ended() {
            State::Left
        } else if self.engine.is_leaving() {
            State::Leaving
        } else if self.engine.view().is_some() && !self.engine.is_candidate() {
            State::Member
        } else {
            State::Joining
        }
    }

    fn node_statuses(&self, now: Instant) -> Vec<NodeStatus> {
        let disallowed = self.engine.disallowed(now);
        let status = |node| self.node_status(now, node, &disallowed);
        self.setup.config.nodes().map(status).collect()
    }

    fn node_status(&self, now: Instant, node: NodeId, disallowed: &NodeSet) -> NodeStatus {
        let engine = &self.engine;
        let member = engine.view().and_then(|view| view.member_of_node(node)).map(|m| m.id);
        let report = member.map_or_else(PeerReport::default, |id| engine.peer_report(now, &id));
        let own = node == self.me.node;
        let address = if own {
            Some(self.setup.address)
        } else {
            member
                .and_then(|id| self.address_of(&id))
                .or_else(|| self.setup.config.addresses_of(node).next())
        };
        let incarnation =
            if own { Some(self.me.incarnation) } else { self.newest_incarnation(node) };
        NodeStatus {
            id: node,
            votes: engine.votes_of(node),
            member,
            incarnation: member.map(|id| id.incarnation).or(incarnation),
            address,
            joined_at: member.and_then(|_| self.joined_at.get(&node).copied()),
            leaving: engine.is_departing(node),
            disallowed: disallowed.contains(node),
            stall_delay: if own { engine.own_stall_delay(now) } else { report.stall_delay },
            relayed: report.relayed,
            multicast: report.multicast.filter(|_| self.setup.config.multicast),
            size_limit: self.paths.size_limit(node),
            rejoin_delayed_until: if own {
                engine.own_rejoin_delayed_until()
            } else {
                // The node may have rejoined together with others whose rejoin is not delayed.
                engine.rejoin_delayed_until(now, node).filter(|_| member.is_none())
            },
            last_evidence: report.last_evidence,
            fenced: self.replicated.fenced(node).cloned(),
            fencing: self.replicated.open_fencing(node).cloned(),
            fencing_failure: self.replicated.fencing_failure(node).cloned(),
            presence: self.replicated.presence(node),
            paths: self.paths.status(node),
        }
    }

    fn newest_incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.engine.last_hello_sender(node).map(|id| id.incarnation)
    }
}
