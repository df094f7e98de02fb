//! How this node enters a view change: by proposing a view, or by accepting another node's
//! proposal. Such an attempt to install a view is called a *ballot*.
//!
//! In both cases the node *freezes*. It promises to accept no lower ballot, and stops sending and
//! delivering the messages of its old view. It then describes its state in a *flush reply*,
//! from which the proposer works out how the old view ends and which leases to wait for. A
//! *lease* is a node's permission to act, and the new view must not begin while a node that it
//! leaves out still has one.

use cman_types::{Instant, MemberId, NodeId, ViewId};
use cman_wire::{
    Frame,
    frame::{FlushReply, Propose},
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use tracing::debug;

use super::{participant::Participant, proposer::Proposer};
use crate::{
    engine::Engine,
    event::Event,
    state::{
        ballots::{MembershipChanges, ProposalDraft, sort_and_dedup},
        phase::{Frozen, Phase},
    },
};

impl Engine {
    /// Proposes the current view without some of its members.
    pub(crate) fn propose_without(
        &mut self,
        now: Instant,
        excluded: &BTreeSet<MemberId>,
        changes: MembershipChanges,
    ) {
        let Some(view) = &self.view else { return };
        let mut members = view.members.clone();
        members.retain(|member| !excluded.contains(&member.id));
        self.start_ballot(now, ProposalDraft { members, changes, ..ProposalDraft::default() });
    }

    /// Completes the draft and proposes it. The exception is a view that would have no quorum: this
    /// node may prefer to wait for the silent members to return.
    pub(crate) fn start_ballot(&mut self, now: Instant, mut draft: ProposalDraft) {
        let me = self.cfg.me;
        if !draft.members.iter().any(|member| member.id == me.id) {
            draft.members.push(me);
        }
        sort_and_dedup(&mut draft.members);

        // Nobody has to wait for the lease of a member that has given it up, or whose daemon is
        // known to have ended.
        draft.stopped.extend(&draft.released);
        let view = self.view.as_ref();
        self.detection.ended.retain(|id| view.is_some_and(|view| view.contains(id)));
        for ended in &self.detection.ended {
            if !draft.stopped.contains(ended) {
                draft.stopped.push(*ended);
            }
        }

        if !self.holds_back_ballot(now, &draft) {
            self.become_proposer(now, draft);
        }
    }

    /// Sends the proposal, with an epoch, or view number, above all that this node has seen.
    fn become_proposer(&mut self, now: Instant, draft: ProposalDraft) {
        let ballot = ViewId { epoch: self.durable.epoch_seen.next(), coordinator: self.me() };
        self.observe_epoch(ballot.epoch);
        debug_assert!(
            self.ballots.promised.is_none_or(|promised| ballot.epoch > promised.epoch),
            "the epochs of a node's promises grow"
        );
        self.freeze(ballot);

        let propose = Propose {
            ballot,
            config: self.cfg.id,
            quorate: self.is_quorate(now),
            members: draft.members,
            departing: draft.departing,
            removing: draft.removing,
            stopped: draft.stopped,
            vote_change: draft.vote_change,
            configuration: draft.configuration,
            changes: draft.changes.0,
        };
        debug!("proposes view {} with {:?}", ballot.epoch, propose.nodes());
        let own_reply = self.make_flush_reply(now, &propose);
        self.note_kills(now, &propose);
        self.admission.join_requests.clear();

        let proposer = Proposer::new(now, &self.cfg.timing, propose, own_reply, draft.released);
        self.perform(now, vec![proposer.multicast_proposal()]);
        self.phase = Phase::Frozen(Frozen::Proposer(Box::new(proposer)));

        // If this node is the only member, there is no reply to wait for.
        self.advance(now);
    }

    /// Accepts another node's proposal, and replies to it.
    pub(super) fn become_participant(&mut self, now: Instant, propose: Propose) {
        let proposer = propose.ballot.coordinator;
        debug!("answers the proposal of view {} by node {}", propose.ballot.epoch, proposer.node);
        self.freeze(propose.ballot);
        self.observe_epoch(propose.ballot.epoch);

        // The proposer has been in contact with all members, so this node need not verify their
        // addresses itself.
        self.learn_members(&propose);
        self.emit(Event::VerifiedMembers(propose.members.clone()));

        let reply = Box::new(self.make_flush_reply(now, &propose));
        self.drop_lease_if_departing(&propose);
        self.note_kills(now, &propose);
        self.admission.join_requests.clear();

        let participant = Participant::new(now, propose, reply.clone());
        self.phase = Phase::Frozen(Frozen::Participant(Box::new(participant)));
        self.send(proposer, Frame::FlushReply(reply));
    }

    /// Commits this node to `ballot`, which ends any ballot that it took part in before.
    fn freeze(&mut self, ballot: ViewId) {
        self.ballots.promised = Some(ballot);
        // A program may have marked this node as holding state that must not be merged. The mark is
        // held back during a ballot, and takes effect now so that the next reply has it.
        self.admission.merge_protection.end_ballot();
        self.freeze_stream();
    }

    /// Notes the addresses and the wire versions of the proposed members.
    pub(super) fn learn_members(&mut self, propose: &Propose) {
        for member in &propose.members {
            let is_address_known = member.address.port() != 0;
            if is_address_known {
                self.addresses.entry(member.id).or_insert(member.address);
            }
        }
    }

    /// A node that leaves the cluster takes part in one last ballot, but is not in the new view. It
    /// gives up its lease at once, so that the others need not wait for it to expire.
    pub(super) fn drop_lease_if_departing(&mut self, propose: &Propose) {
        if propose.departing.contains(self.me().node) {
            self.give_up_lease();
        }
    }

    pub(super) fn make_flush_reply(&self, now: Instant, propose: &Propose) -> FlushReply {
        let proposed = propose.nodes();
        let may_run_outside =
            |id: &MemberId| !propose.stopped.contains(id) && !proposed.contains(id.node);
        let (member_index, holdings) = self.holdings();

        // This node will never install a view from which it departs, so it does not report one.
        let pending = self.ballots.pending.iter().map(|pending| &pending.propose);
        let pending = pending.filter(|earlier| !earlier.departing.contains(self.me().node));

        FlushReply {
            ballot: propose.ballot,
            origin: self.view.as_ref().map(|view| view.id),
            pending: pending.map(|earlier| earlier.ballot).collect(),
            epoch_seen: self.durable.epoch_seen,
            vote_state: self.durable.vote_state.clone(),
            abstains: self.durable.abstains,
            declaration: self.votes.agreement.vote_state.declared_in(),
            had_quorum: self.votes.agreement.had_quorum,
            dirty: self.admission.merge_protection.dirty,
            given_leases: self.votes.grants.outstanding_leases(now, may_run_outside),
            promises: self.promises_to_report(now, propose),
            grants_after: self.votes.lease.wait_until().since(now),
            acts_early: self.may_act_early(),
            member_index,
            holdings,
        }
    }

    /// When this node answers a heartbeat, it usually *promises* the sender its vote for a
    /// limited time, and the sender may give leases on the strength of that. Returns how long the
    /// promise to each node still lasts.
    fn promises_to_report(&self, now: Instant, propose: &Propose) -> Vec<(NodeId, Duration)> {
        let mut promises = BTreeMap::new();
        for (sender, time_left) in self.votes.lease.promises_left(now) {
            promises.insert(sender.node, time_left);
        }

        // After a restart or a change of the votes, this node cannot tell who relies on its earlier
        // promises. It may be any member of its view that the ballot leaves out.
        let unknown = self.votes.lease.unknown_promise_left(now);
        if !unknown.is_zero() {
            let proposed = propose.nodes();
            let members = self.view.iter().flat_map(|view| view.nodes());
            for node in members.filter(|&node| !proposed.contains(node)) {
                let time_left = promises.entry(node).or_default();
                *time_left = unknown.max(*time_left);
            }
        }
        promises.into_iter().collect()
    }

    /// Whether this node might act in the new view before a majority has answered a heartbeat
    /// there. It might carry over a lease from the old view, or have the vote of a quorum device.
    fn may_act_early(&self) -> bool {
        // Even if it has no lease now, it can get one while the old view's heartbeats continue.
        let may_have_lease = self.votes.count.eligible && self.heartbeats().is_some();
        may_have_lease || self.votes.device.possible_votes() > 0
    }
}
