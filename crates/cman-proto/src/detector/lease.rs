//! When this node supports leases, and when it has one.
//!
//! A *hub* is a node that sends heartbeats: the coordinator, or a deputy that acts for it. A
//! member's reply is a *grant* if it also promises to support that hub for a while. The hub has a
//! lease as long as its unexpired grants add up to a quorum, and passes the lease on in its
//! heartbeats.
//!
//! This goes on during a view change, so that the members keep their quorum. But a *ballot*, a
//! proposed view, has to wait for the leases of the members that it leaves out. So a node that
//! takes part in a ballot stops renewing those leases.
//!
//! A node that has just restarted has forgotten its promises, and may not grant until they must
//! have expired. The coordinator postpones ballots that would suffer from that wait.

use cman_types::{Instant, MemberId, NodeSet};
use cman_wire::frame::Propose;
use tracing::debug;

use crate::{
    engine::Engine,
    state::{ballots::ProposalDraft, phase::Phase},
};

impl Engine {
    /// As a hub: computes the lease from the grants of this view.
    pub(crate) fn update_lease(&mut self, now: Instant) {
        // Nodes with different configurations count votes differently, so two sides could each see
        // a majority. The side whose configuration is not preferred gives way.
        let gives_way = if self.is_quorate(now) {
            self.is_overruled(now)
        } else {
            self.leaves_quorum_to_others(now)
        };
        if gives_way {
            if !self.is_quorate(now) {
                self.report_blocking_config(now);
            }
            debug!("gives no lease: a node with another configuration is preferred");
            return;
        }

        // A deputy may keep quorum alive, but must not regain it long after it was lost. Without
        // quorum a deputy does not announce itself, so nodes with another configuration would not
        // know that they have to give way.
        let is_over = now.since(self.votes.lease.end()) > self.cfg.timing.lease;
        if self.acts_as_hub() && is_over {
            return debug!("gives no lease: a deputy keeps quorum, and this one has lost it");
        }

        let own_grant = self.may_grant(now);
        let me = self.me();
        let timing = self.cfg.timing;
        let votes = &mut self.votes;
        let end = votes.grants.update_lease(now, me, own_grant, &votes.count, &timing);
        votes.lease.extend_to(end);
        if end > now && self.is_change_known() {
            self.complete_vote_change(now);
        }
    }

    /// Whether a change of the votes is known widely enough for the old ways of counting to be
    /// dropped. For each of them, the members that have granted and have stored the change must be
    /// a majority. Any later majority by an old count then includes a node that knows the change. A
    /// quorum device does not help here, because it stores nothing.
    fn is_change_known(&self) -> bool {
        // Only a change that carries this view's id is certain to outrank every competing change.
        let version = self.votes.agreement.vote_state.version;
        if self.view.as_ref().is_none_or(|view| version != view.id.into()) {
            return false;
        }

        let knows = |id: &MemberId| match self.hub().and_then(|hub| hub.members.get(id)) {
            Some(member) => member.votes_stored && self.votes.grants.has_granted(id),
            None => *id == self.me() && self.are_votes_stored(),
        };

        // The first entry is the new way of counting, and the others are the old ones.
        self.votes.count.majorities.iter().skip(1).all(|earlier| {
            let members = self.view.iter().flat_map(|view| view.ids());
            earlier.is_reached(&members.filter(knows).map(|id| id.node).collect(), 0)
        })
    }

    /// Whether this node may grant. It may not in these cases:
    ///
    /// - It *abstains*, because it may have lost what it knew about the votes.
    /// - Promises from before its restart may still hold.
    /// - It has no quorum, and nodes with another configuration have.
    /// - It has no quorum, and is adopting the configuration of other nodes (CF-06).
    #[must_use]
    pub fn may_grant(&self, now: Instant) -> bool {
        let gives_way =
            || self.is_refused_by_quorum(now) || now < self.config_updates.adopting_until;
        !self.votes.agreement.abstaining.contains(self.me().node)
            && self.votes.lease.may_grant(now)
            && (self.is_quorate(now) || !gives_way())
    }

    /// Whether this node asks the hubs to renew its lease at once.
    pub(super) fn is_lease_low(&self, now: Instant) -> bool {
        self.votes.expires_soon(now, self.votes.lease.end(), &self.cfg.timing)
    }

    /// This node gives up its lease until the next view: others may form a quorum without it.
    pub(crate) fn give_up_lease(&mut self) {
        self.votes.lease.drop_lease();
        self.votes.count.eligible = false;
        self.votes.has_given_up = true;
    }

    /// Until when leases may run that this node has helped to give. The next incarnation must know
    /// it.
    #[must_use]
    pub const fn promised_until(&self) -> Instant {
        self.votes.lease.promised_until()
    }

    /// Whether this ballot can start now without interrupting quorum.
    ///
    /// Suppose that n1 and n2 have quorum, n3 has just restarted and joined, and n2 wants to leave.
    /// n3 cannot grant yet, so n1 would be without a lease until it can. The coordinator therefore
    /// starts the ballot later. The result is also `true` if waiting would not help, because
    /// there is no quorum now or the new view could never have one.
    pub(crate) fn keeps_quorum(&self, now: Instant, draft: &ProposalDraft) -> bool {
        let nodes: NodeSet = draft.members.iter().map(|member| member.id.node).collect();

        // If every node that could hold a lease is in the ballot, nobody has to wait for old
        // promises.
        let all_here = self.cfg.rules.covers_all_leases(&self.votes.agreement.vote_state, &nodes);
        if all_here && draft.departing.is_empty() || !self.is_quorate(now) {
            return true;
        }

        // An abstaining member cannot grant until a change of the votes has readmitted it, so that
        // change must not wait for its grant.
        let has_abstainer = nodes.iter().any(|node| self.votes.agreement.abstaining.contains(node));
        if has_abstainer && draft.vote_change.is_some() && self.rests_on_witness() {
            return true;
        }

        let changes = self.vote_changes_of(
            &draft.departing,
            &draft.removing,
            draft.vote_change,
            draft.configuration,
        );
        let rules = &self.cfg.rules;
        let device = &self.votes.device;
        let next = rules.after_ballot(&self.votes.agreement, &nodes, &changes, device.votes());

        let stays = |id: &MemberId| !draft.departing.contains(id.node);
        let members = draft.members.iter().map(|member| member.id).filter(stays);
        let granting: NodeSet =
            members.filter(|id| self.can_grant(now, id)).map(|id| id.node).collect();
        let keeps = !next.eligible || next.is_majority(&granting, device.counted(now));
        if !keeps {
            debug!("changes the view later: {granting:?} alone can grant now, which is no quorum");
        }
        keeps
    }

    /// Whether this ballot would have to wait for the old promises of a joining node that has just
    /// restarted. No messages are delivered during a ballot, and the wait can last minutes
    /// if the timeouts were lengthened for maintenance. So a coordinator with quorum waits before
    /// it starts the ballot instead.
    pub(crate) fn would_wait_for_promises(&self, now: Instant, draft: &ProposalDraft) -> bool {
        let ids = || draft.members.iter().map(|member| member.id);
        let nodes: NodeSet = ids().map(|id| id.node).collect();
        let is_promising = |id: &MemberId| !self.is_member(id) && !self.can_grant(now, id);
        let promising: NodeSet = ids().filter(is_promising).map(|id| id.node).collect();

        let rules = &self.cfg.rules;
        let agreement = &self.votes.agreement;
        let others = nodes.without(&promising).without(&agreement.abstaining);
        self.is_quorate(now)
            && !promising.is_empty()
            && !rules.covers_all_leases(&agreement.vote_state, &nodes)
            && !rules.is_majority(&agreement.vote_state, &others)
    }

    /// Whether a node can grant now, as far as this coordinator knows.
    fn can_grant(&self, now: Instant, id: &MemberId) -> bool {
        if *id == self.me() {
            return self.may_grant(now);
        }
        if self.is_member(id) {
            return self.votes.grants.has_granted(id);
        }

        // A node outside the view says in its hello how long it still has to wait.
        let hello = self.admission.hellos.get(&id.node).filter(|hello| hello.from == *id);
        hello.is_none_or(|received| now.since(received.at) >= received.hello.grants_after.0)
    }

    /// Continues the heartbeats of the last view after that view has ended, so that even a long
    /// view change does not cost quorum. They stop when the lease has been lost for another
    /// lease duration.
    pub(crate) fn tick_lease_renewal(&mut self, now: Instant) {
        let expired = now.since(self.votes.lease.end()) > self.cfg.timing.lease;
        if expired || !self.votes.count.eligible || self.has_ended() {
            self.detection.heartbeats = None;
            return;
        }
        self.reply_or_act(now);
        if self.hub().is_some_and(|hub| now >= hub.next_heartbeat) {
            self.send_heartbeat(now);
        }
    }

    /// Whether this node and another member renew each other's lease. In a working view all members
    /// do. During a view change only those do that are in each ballot which this node answers or
    /// has confirmed: the proposers wait for the leases of the others.
    pub(super) fn renews_with(&self, id: &MemberId) -> bool {
        let answered = match &self.phase {
            Phase::Frozen(frozen) => frozen.propose().names(id),
            _ => true,
        };
        answered && self.ballots.pending.iter().all(|pending| pending.propose.names(id))
    }

    /// The members of this view that are left out by a ballot which this node is answering or has
    /// confirmed. Its replies name them, because the hub may know nothing of the ballot, and must
    /// not use this node's grants to renew their leases.
    pub(super) fn excluded_by_ballots(&self) -> NodeSet {
        let answered = self.phase.proposal();
        let confirmed = self.ballots.pending.iter().map(|pending| &pending.propose);
        let ballots: Vec<NodeSet> =
            answered.into_iter().chain(confirmed).map(Propose::nodes).collect();
        if ballots.is_empty() {
            return NodeSet::new();
        }
        let members = self.view.iter().flat_map(|view| view.nodes());
        members.filter(|&node| ballots.iter().any(|named| !named.contains(node))).collect()
    }
}
