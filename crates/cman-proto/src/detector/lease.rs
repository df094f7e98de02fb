//! The quorum lease of this node: when it grants, and when it counts the grants of others.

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
        // A deputy keeps quorum for the others, and gains none: it sends no hellos without
        // quorum, so nodes with another configuration would not wait for it.
        let is_over = now.since(self.votes.lease.end()) > self.cfg.timing.lease;
        if self.acts_as_hub() && is_over {
            return debug!("gives no lease: a deputy keeps quorum, and this one has lost it");
        }
        let own_grant = self.may_grant(now);
        let (me, timing, votes) = (self.me(), self.cfg.timing, &mut self.votes);
        let end = votes.grants.update_lease(now, me, own_grant, &votes.count, &timing);
        votes.lease.extend_to(end);
        if end > now && self.is_change_known() {
            self.complete_vote_change(now);
        }
    }

    /// Whether the members that granted, and have the change on disk, are a majority by each
    /// earlier count. A quorum device does not help here: it stores no change, and may vote for the
    /// others later. Only the ballot of this view gives it a version above all rivals.
    fn is_change_known(&self) -> bool {
        let version = self.votes.agreement.vote_state.version;
        if self.view.as_ref().is_none_or(|view| version != view.id.into()) {
            return false;
        }
        let knows = |id: &MemberId| match self.hub().and_then(|hub| hub.members.get(id)) {
            Some(member) => member.votes_stored && self.votes.grants.has_granted(id),
            None => *id == self.me() && self.are_votes_stored(),
        };
        self.votes.count.majorities.iter().skip(1).all(|earlier| {
            let members = self.view.iter().flat_map(|view| view.ids());
            earlier.is_reached(&members.filter(knows).map(|id| id.node).collect(), 0)
        })
    }

    /// Whether this node may grant: it does not abstain, no promise of a former incarnation
    /// holds any more, no other side has quorum by another configuration, and it
    /// takes over none (CF-06).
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

    /// Whether the members that can grant now are a quorum, with the quorum device, of the view
    /// that this ballot would install. If not, a coordinator with quorum starts the ballot later,
    /// because it would cost quorum for a moment. It does not wait if quorum is lost in any
    /// case.
    pub(crate) fn keeps_quorum(&self, now: Instant, draft: &ProposalDraft) -> bool {
        let nodes: NodeSet = draft.members.iter().map(|member| member.id.node).collect();
        let all_here = self.cfg.rules.covers_all_leases(&self.votes.agreement.vote_state, &nodes);
        if all_here && draft.departing.is_empty() || !self.is_quorate(now) {
            return true;
        }
        // A member that abstains never grants before the declaration that admits it.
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
        let (rules, device) = (&self.cfg.rules, &self.votes.device);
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

    /// Whether this ballot would have to wait until the promises of a node that has just started
    /// are over. A ballot holds all messages back, and in a maintenance those promises last
    /// for minutes. So a coordinator with quorum waits before the ballot instead.
    pub(crate) fn would_wait_for_promises(&self, now: Instant, draft: &ProposalDraft) -> bool {
        let ids = || draft.members.iter().map(|member| member.id);
        let nodes: NodeSet = ids().map(|id| id.node).collect();
        let is_promising = |id: &MemberId| !self.is_member(id) && !self.can_grant(now, id);
        let promising: NodeSet = ids().filter(is_promising).map(|id| id.node).collect();
        let (rules, agreement) = (&self.cfg.rules, &self.votes.agreement);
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
        let hello = self.admission.hellos.get(&id.node).filter(|hello| hello.from == *id);
        hello.is_none_or(|received| now.since(received.at) >= received.hello.grants_after.0)
    }

    /// Without a working view, the heartbeats of the last one go on as long as the lease: so a view
    /// change does not cost quorum, however long it takes.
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

    /// Members of this view that a ballot leaves out which this node answers or has confirmed. A
    /// hub that knows nothing of the ballot must not give them a lease that rests on this node's
    /// grants.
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
