//! Collects the status of a node from its parts.
//!
//! Tools such as `cman status` show it. Methods that are marked "for checkers" let the simulator
//! verify that the protocol keeps its promises.
//!
//! A *view* is a list of members that the nodes have agreed on. A *candidate* is a node that has no
//! usable view and is looking for other nodes, although it still remembers its last view. A *lease*
//! is a node's permission to act for a limited time, which a majority keeps renewing. An
//! *incarnation* is one run of a node's daemon.

use cman_proto::PeerReport;
use cman_replicated::fencing::{FencingStatus, GuardWait};
use cman_types::{Epoch, Instant, NodeId, NodeSet, ViewId, witness::DEVICE_NAME};
use core::time::Duration;

use crate::{
    node::Node,
    operator_text::{self, QuorumStatus},
    output::{NodeStatus, State, Status, ViewEvent},
};

/// Counts the views that programs are told about. These are all views except those that only switch
/// to another configuration.
#[derive(Debug, Default)]
pub(crate) struct ShownViews {
    /// The number of the last such view, and when it was installed.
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

        Status {
            fencing: self.fencing_status(now),
            guard_waits: self.guard_waits(now),
            former_machines: self.former_machines().iter().collect(),
            awaited_disks: self.replicated.awaited_disks(now).iter().collect(),
            blockade: self.blockade(now),
            departures: self.replicated.departures(),
            state: self.state(),
            me: self.me,
            view: engine.view().cloned(),
            working: engine.is_working(),
            shown_epoch: self.shown_views.last.map(|(epoch, _)| epoch),
            changes: self.shown_views.count,
            installed_at: self.shown_views.installed_at(),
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
            wire_version: self.setup.wire_version,
            other_wire_versions: engine.other_wire_versions(now),
            timing: *engine.timing(),
            token_in_use: self.token_in_use(),
        }
    }

    /// Returns the longest lease that this node may help to renew, expressed as the *token timeout*
    /// from which such a lease would be derived. (That timeout is the silence after which a member
    /// counts as dead.) A new configuration that the node has accepted counts too, because the
    /// switch to it can come at any moment.
    fn token_in_use(&self) -> Duration {
        let current = self.engine.timing().token_of_promises();
        match &self.next_config {
            Some(next) => current.max(next.cluster.timing.token_of_promises()),
            None => current,
        }
    }

    /// The facts from which a fence service decides whom to fence.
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

    /// How long this node still has to wait for the guards of the absent nodes (FR-09).
    #[must_use]
    pub fn guard_waits(&self, now: Instant) -> Vec<GuardWait> {
        let is_quorate = self.engine.is_quorate(now);
        let nodes = self.setup.config.nodes();
        nodes.filter_map(|node| self.replicated.guard_wait(now, is_quorate, node)).collect()
    }

    /// Whether the node is in a view and no view change is under way. For checkers.
    #[must_use]
    pub fn is_working(&self) -> bool {
        self.engine.is_working()
    }

    /// Whether the node has put off a view change since its last view, because it would have no
    /// quorum without members that have gone silent. For checkers.
    #[must_use]
    pub fn has_waited(&self) -> bool {
        self.engine.has_waited()
    }

    /// Whether the node has no vote, because it may have lost its state. For checkers.
    #[must_use]
    pub fn abstains(&self) -> bool {
        self.engine.abstains()
    }

    /// Whether the node may help to renew leases, by promising to support no other view for a
    /// while. For checkers, which cannot see the promises that a node makes to itself.
    #[must_use]
    pub fn may_grant(&self, now: Instant) -> bool {
        self.engine.may_grant(now)
    }

    /// When all leases that this node has helped to renew have expired. Its next incarnation is
    /// still bound by them, and so has to be told this time.
    #[must_use]
    pub const fn promised_until(&self) -> Instant {
        self.engine.promised_until()
    }

    /// Whether the node has agreed to this proposed view, and has installed no view since. For
    /// checkers.
    #[must_use]
    pub fn has_confirmed(&self, ballot: ViewId) -> bool {
        self.engine.has_confirmed(ballot)
    }

    /// The facts that explain why the node has quorum, or why not.
    pub(crate) fn quorum_status(&self, now: Instant, quorate: bool) -> QuorumStatus<'_> {
        let engine = &self.engine;
        QuorumStatus {
            quorate,
            in_view: self.is_in_view(),
            is_leaving: engine.is_leaving() || engine.has_ended(),
            rejoin_delayed: engine.own_rejoin_delayed_until().is_some(),
            votes: engine.votes(),
            present: self.present_votes(now),
            view: engine.view(),
            has_witness: self.device_status().is_some_and(|device| device.name == DEVICE_NAME),
            names: &self.setup.config.names,
            silent: if quorate { None } else { self.silent_member(now) },
        }
    }

    /// The votes in the view, without those of silent members. Such members stay in the view for a
    /// while if there would be no quorum without them.
    fn present_votes(&self, now: Instant) -> u32 {
        let votes = self.engine.votes();
        // The votes of abstaining members were not counted in the first place.
        let silent = self.engine.awaited_members(now).without(&votes.abstaining);
        votes.present.saturating_sub(self.engine.rules().sum(silent.iter()))
    }

    /// Returns a member that is probably the reason why the lease was not renewed: the first one
    /// from which nothing has been heard for half the length of a lease.
    fn silent_member(&self, now: Instant) -> Option<NodeId> {
        let engine = &self.engine;
        let is_old = |at: Instant| now.since(at) >= engine.timing().lease / 2;
        let mut others = engine.view()?.ids().filter(|id| *id != self.me);
        let silent =
            others.find(|id| engine.peer_report(now, id).last_evidence.is_some_and(is_old));
        silent.map(|id| id.node)
    }

    fn is_in_view(&self) -> bool {
        self.engine.view().is_some() && !self.engine.is_candidate()
    }

    fn state(&self) -> State {
        if self.engine.has_ended() {
            State::Left
        } else if self.engine.is_leaving() {
            State::Leaving
        } else if self.is_in_view() {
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
        let member =
            engine.view().and_then(|view| view.member_of_node(node)).map(|member| member.id);
        let report = member.map_or_else(PeerReport::default, |id| engine.peer_report(now, &id));
        let is_me = node == self.me.node;

        let address = if is_me {
            Some(self.setup.address)
        } else {
            self.address_of_member(node).or_else(|| self.setup.config.addresses_of(node).next())
        };
        let incarnation = match member {
            Some(member) => Some(member.incarnation),
            None if is_me => Some(self.me.incarnation),
            // A node that wants to join announces itself with hellos.
            None => engine.last_hello_sender(node).map(|id| id.incarnation),
        };
        let rejoin_delayed_until = if is_me {
            engine.own_rejoin_delayed_until()
        } else if member.is_some() {
            // A member has no delay to show, although the engine may still know of one: the node
            // may have rejoined together with nodes that were not delayed.
            None
        } else {
            engine.rejoin_delayed_until(now, node)
        };

        NodeStatus {
            id: node,
            votes: engine.votes_of(node),
            member,
            incarnation,
            address,
            joined_at: if member.is_some() { self.joined_at.get(&node).copied() } else { None },
            leaving: engine.is_departing(node),
            disallowed: disallowed.contains(node),
            stall_delay: if is_me { engine.own_stall_delay(now) } else { report.stall_delay },
            relayed: report.relayed,
            multicast: if self.setup.config.multicast { report.multicast } else { None },
            size_limit: self.paths.size_limit(node),
            rejoin_delayed_until,
            last_evidence: report.last_evidence,
            fenced: self.replicated.fenced(node).cloned(),
            fencing: self.replicated.open_fencing(node).cloned(),
            fencing_failure: self.replicated.fencing_failure(node).cloned(),
            presence: self.replicated.presence(node),
            paths: self.paths.status(node),
        }
    }
}
