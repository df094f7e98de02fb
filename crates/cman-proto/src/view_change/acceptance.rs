//! Decides whether this node accepts another node's proposal of a view.
//!
//! A node accepts only a *ballot*, an attempt to install a view, that is higher than all that it
//! has accepted before. That is enough for the nodes to agree on their views. The other checks
//! protect a cluster that works: a node that accepts a proposal leaves its view for good, so a
//! proposer with a bad network connection could otherwise pull members out of a healthy view.
//!
//! The *coordinator* of a view is the node that proposed it, and sends its heartbeats. A
//! *candidate* is a node without a working view. Both announce themselves with *hellos*.

use cman_types::{Instant, MemberId, NodeId, NodeSet};
use cman_wire::{
    Frame,
    frame::{HelloKind, MembershipReason, Nack, NackReason, Propose},
};
use tracing::debug;

use crate::{
    engine::Engine,
    state::{admission::ReceivedHello, phase::Phase},
};

/// How this node answers a proposal.
enum Answer {
    Accept,
    /// This node has accepted the same proposal before.
    RepeatReply,
    Refuse(NackReason),
    /// Say nothing. The proposer repeats its proposal, which is then judged again.
    Ignore,
}

impl Engine {
    pub(crate) fn on_propose(&mut self, now: Instant, from: MemberId, propose: Propose) {
        let ballot = propose.ballot;
        if ballot.coordinator != from {
            return;
        }
        // A node that has just started, or has changed its configuration, first listens whether
        // other nodes have quorum. Meanwhile it does not even note the ballot's *epoch*,
        // the number of the proposed view. Its hellos would carry that epoch. If one of them
        // arrived after this node had joined the view, the coordinator would conclude that the node
        // has left again.
        if !propose.quorate && now < self.admission.listens_until {
            debug!("answers node {} later: other nodes may have quorum", from.node);
            return;
        }
        self.observe_epoch(ballot.epoch);

        match self.judge_proposal(now, &propose) {
            Answer::Accept => self.become_participant(now, propose),
            Answer::RepeatReply => self.repeat_flush_reply(now, from, ballot),
            Answer::Refuse(reason) => {
                debug!("rejects view {} of node {}: {reason:?}", ballot.epoch, from.node);
                let nack = Nack { ballot, epoch_seen: self.durable.epoch_seen, reason };
                self.send(from, Frame::Nack(nack));
            }
            Answer::Ignore => {}
        }
    }

    fn judge_proposal(&self, now: Instant, propose: &Propose) -> Answer {
        let me = self.me();
        let ballot = propose.ballot;
        let proposer = ballot.coordinator;
        let Some(named) = propose.members.iter().find(|member| member.id.node == me.node) else {
            return Answer::Ignore;
        };

        // The proposer may know this node from a hello that it sent before it restarted, or before
        // it switched to another configuration.
        let has_same_config = propose.config == self.cfg.id;
        if named.id != me || !has_same_config {
            return Answer::Refuse(NackReason::NotAddressed);
        }

        if self.ballots.promised == Some(ballot) {
            return Answer::RepeatReply;
        }
        // Two proposers may choose the same epoch, but clients must never see an epoch twice.
        let is_highest = self.ballots.promised.is_none_or(|promised| ballot > promised);
        if !is_highest || ballot.epoch <= self.view_epoch() {
            return Answer::Refuse(NackReason::Superseded);
        }

        if self.refuses_lost_coordinator(now, proposer) || self.refuses_outsider(now, propose) {
            return Answer::Refuse(NackReason::ProposerDelayed);
        }
        if self.distrusts_fellow_member(now, propose) {
            debug!("does not answer node {}: it may just not receive the others", proposer.node);
            return Answer::Ignore;
        }
        // Nodes with another configuration may have quorum, and this ballot could form a second one
        //
        if !propose.quorate && self.leaves_quorum_to_others(now) {
            return Answer::Refuse(NackReason::QuorumElsewhere);
        }
        Answer::Accept
    }

    /// A coordinator that has recently fallen silent is likely to do so again. So when it returns
    /// with a proposal, this node refuses, provided that it has another node to follow.
    fn refuses_lost_coordinator(&self, now: Instant, proposer: MemberId) -> bool {
        let timing = &self.cfg.timing;
        let marked_until = self.detection.silent_hubs.get(&proposer.node);
        if marked_until.is_none_or(|&until| until <= now) {
            return false;
        }

        match &self.phase {
            Phase::InView => {
                let Some(heartbeats) = self.heartbeats() else { return false };
                let has_other_coordinator = self.coordinator().is_some_and(|id| id != proposer);
                let is_in_contact = now.since(heartbeats.monitor.contact) < timing.overdue();
                has_other_coordinator && (is_in_contact || self.coordinates())
            }
            Phase::Candidate(candidate) => {
                // If this node still has quorum in the proposer's view, or is waiting for the
                // proposer to return, the other members may now follow the proposer again. A
                // refusal would then only get this node evicted.
                if self.shares_quorum_with(now, proposer) || self.welcomes_back(now, proposer) {
                    return false;
                }
                let has_searched_long =
                    now.since(candidate.since) >= timing.silent_coordinator_refused();
                let recently = now.before(timing.other_proposer_window());
                let mut hellos = self.admission.hellos.values();
                let hears_other =
                    hellos.any(|hello| hello.from != proposer && hello.at >= recently);
                hears_other && !has_searched_long
            }
            Phase::Frozen(_) | Phase::Ended => false,
        }
    }

    /// Whether the proposer is outside this node's view, and would take it out of a better one
    ///
    fn refuses_outsider(&self, now: Instant, propose: &Propose) -> bool {
        let proposer = propose.ballot.coordinator;
        if self.is_member(&proposer) {
            return false;
        }
        // When two partitions merge, it is for the one with quorum to propose. If both have quorum,
        // the preferred one proposes, and this node may follow it.
        if self.is_quorate(now) && !self.has_quorum_elsewhere(now, proposer) {
            return true;
        }
        // A working view merges as a whole, so the proposal must include its coordinator.
        let omits_coordinator = self.coordinator().is_some_and(|id| !propose.names(&id));
        self.is_working() && self.has_contact(now) && omits_coordinator
    }

    /// A member whose own connection is bad sees the others as silent, and proposes a view without
    /// them. While this node has quorum, it does not follow a proposal that looks like that
    ///
    fn distrusts_fellow_member(&self, now: Instant, propose: &Propose) -> bool {
        self.shares_quorum_with(now, propose.ballot.coordinator)
            && (self.is_proposer_at_fault(now, propose) || self.takes_smaller_part(propose))
    }

    /// Whether this node has quorum, in a view of which `other` is a member, and `other` has not
    /// gone on to another quorum.
    fn shares_quorum_with(&self, now: Instant, other: MemberId) -> bool {
        self.is_member(&other) && self.is_quorate(now) && !self.has_quorum_elsewhere(now, other)
    }

    /// When the coordinator and a member lose contact, each may propose a view without the other,
    /// and this node has to judge which of them has the bad connection. A member that has trouble
    /// reaching the coordinator asks the others to relay its frames, so these requests are the
    /// evidence: if half of the members have asked, the coordinator is in doubt.
    fn is_proposer_at_fault(&self, now: Instant, propose: &Propose) -> bool {
        let proposer = propose.ballot.coordinator;
        let (Some(view), Some(heartbeats)) = (&self.view, self.heartbeats()) else {
            // Without heartbeats, this node has no contact with the coordinator.
            return self.coordinator() == Some(proposer);
        };
        let timing = &self.cfg.timing;
        let monitor = &heartbeats.monitor;
        let troubled = monitor.troubled_since(now.before(timing.base_token)).count();
        let is_coordinator_in_doubt = troubled * 2 >= view.members.len();
        let kept = named_or_stopped(propose);

        let coordinator = view.id.coordinator;
        if proposer == coordinator {
            // A member is alive if it has just asked for a relay, or is evicted for being slow.
            let asking = monitor.troubled_since(now.before(timing.doubt_window()));
            let mut alive = asking.chain(lagging_nodes(propose));
            let evicts_live_member = alive.any(|node| !kept.contains(node));
            return !self.has_contact(now) || (is_coordinator_in_doubt && evicts_live_member);
        }

        // The proposer is an ordinary member. It is at fault if it evicts a coordinator with which
        // this node has no trouble.
        let evicts_coordinator =
            !kept.contains(coordinator.node) && !has_asked_to_leave(propose, coordinator.node);
        let is_coordinator_healthy =
            !self.is_candidate() && self.has_contact(now) && !is_coordinator_in_doubt;
        evicts_coordinator && is_coordinator_healthy
    }

    /// Whether the part of this node's view that the ballot keeps has fewer votes than the rest,
    /// and cannot be a majority even with the vote of a quorum device, an extra voter.
    fn takes_smaller_part(&self, propose: &Propose) -> bool {
        let Some(view) = &self.view else { return false };
        let kept = named_or_stopped(propose);
        let part: NodeSet = view.nodes().filter(|&node| kept.contains(node)).collect();
        if self.votes.count.is_majority(&part, self.votes.device.possible_votes()) {
            return false;
        }
        let all: NodeSet = view.nodes().collect();
        self.votes.rules.compare_part(&part, &all, self.removed_nodes()).is_lt()
    }

    /// Whether the coordinator has recently acknowledged a frame from this node.
    fn has_contact(&self, now: Instant) -> bool {
        let recently = now.before(self.cfg.timing.late());
        self.heartbeats().is_some_and(|heartbeats| heartbeats.monitor.contact > recently)
    }

    /// Whether a recent hello of `other` shows that it has quorum, but not through this node's
    /// view.
    fn has_quorum_elsewhere(&self, now: Instant, other: MemberId) -> bool {
        let received = self.admission.hellos.get(&other.node).filter(|hello| hello.from == other);
        let Some(ReceivedHello { hello, at, .. }) = received else { return false };
        let is_elsewhere = match hello.kind {
            HelloKind::Coordinator => hello.view != self.view.as_ref().map(|view| view.id),
            // Quorum outlasts a view for a moment. So while this node's view works, the sender's
            // quorum may just be left over from that very view.
            HelloKind::Candidate | HelloKind::Member | HelloKind::Other(_) => !self.is_working(),
        };
        hello.quorate && is_elsewhere && now.since(*at) <= self.hello_window()
    }
}

/// The nodes that a ballot does not abandon: its members, and those known to have stopped.
fn named_or_stopped(propose: &Propose) -> NodeSet {
    let members = propose.members.iter().map(|member| &member.id);
    members.chain(&propose.stopped).map(|id| id.node).collect()
}

/// The nodes that a ballot evicts because they hold up the delivery of messages.
fn lagging_nodes(propose: &Propose) -> impl Iterator<Item = NodeId> {
    let changes = propose.changes.iter();
    changes.filter(|change| change.reason == MembershipReason::Lagging).map(|change| change.node)
}

/// Whether the node leaves on request. If such a node stops answering, the next ballot no longer
/// lists it as departing, but still gives the reason.
fn has_asked_to_leave(propose: &Propose, node: NodeId) -> bool {
    propose.changes.iter().any(|change| change.node == node && change.reason.is_requested())
}
