//! When this node supports leases, and when it has one. A *lease* is a node's permission to act
//! until a certain time, and a node has quorum only while its lease runs.
//!
//! A *hub* is a node that sends heartbeats: the coordinator, or a deputy that acts for it. A
//! member's reply is a *grant* if it also promises to support that hub for a while. The hub has a
//! lease as long as its unexpired grants add up to a quorum, and passes the lease on in its
//! heartbeats.
//!
//! Heartbeats go on during a view change, so that the members keep their quorum. But a *ballot*, a
//! proposed view, has to wait until the members that it leaves out have no leases. So a node that
//! takes part in a ballot stops renewing those leases.
//!
//! A node that has just restarted has forgotten its promises, and may not grant until they must
//! have expired. The coordinator postpones a ballot that would need such a node's grant.
//!
//! A view is *eligible* if its members have enough votes for quorum.

use cman_types::{Instant, MemberId, NodeSet};
use cman_wire::frame::Propose;
use tracing::debug;

use crate::{engine::Engine, state::ballots::ProposalDraft};

impl Engine {
    /// Computes this hub's lease from the grants that it has received in this view.
    pub(crate) fn update_lease(&mut self, now: Instant) {
        // Nodes with different configurations count votes differently, so two sides could each see
        // a majority. The side whose configuration is not preferred gives way. So does one
        // of two sides whose releases cannot talk to each other.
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
        if self.acts_as_hub() && self.is_lease_long_expired(now) {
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

    /// Whether this node has been without a lease for longer than a lease lasts.
    fn is_lease_long_expired(&self, now: Instant) -> bool {
        now.since(self.votes.lease.end()) > self.cfg.timing.lease
    }

    /// Whether enough members have stored a change of the votes for it to be complete.
    ///
    /// Nodes that have missed the change still count votes by an earlier rule. So for the time
    /// being, quorum needs a majority by the new rule and by each earlier one. The earlier rules
    /// can be dropped once a majority by each of them has granted and has the change on disk,
    /// because any later majority by such a rule then includes a node that knows the change.
    fn is_change_known(&self) -> bool {
        // The version of a change is the id of the ballot that made it, and the highest version
        // wins. A failed ballot may have left a competing change on some disk. Only a change that
        // this view's own ballot made is certain to outrank that one.
        let version = self.votes.agreement.vote_state.version;
        if self.view.as_ref().is_none_or(|view| version != view.id.into()) {
            return false;
        }

        // The hub has a record of each member but itself.
        let knows = |id: &MemberId| match self.hub().and_then(|hub| hub.members.get(id)) {
            Some(member) => member.votes_stored && self.votes.grants.has_granted(id),
            None => *id == self.me() && self.are_votes_stored(),
        };

        // A quorum device does not count. It stores nothing, and may later vote for other nodes.
        let device_votes = 0;
        // The first entry is the new rule.
        let mut earlier_rules = self.votes.count.majorities.iter().skip(1);
        earlier_rules.all(|rule| {
            let members = self.view.iter().flat_map(|view| view.ids());
            rule.is_reached(&members.filter(knows).map(|id| id.node).collect(), device_votes)
        })
    }

    /// Whether this node may grant. It may not in these cases:
    ///
    /// - It *abstains*, because it may have lost its stored record of the votes.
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

    /// Gives up the lease until the next view, so that the others can form a quorum without
    /// waiting.
    pub(crate) fn give_up_lease(&mut self) {
        self.votes.lease.drop_lease();
        self.votes.count.eligible = false;
        self.votes.has_given_up = true;
    }

    /// Until when leases may run that this node has helped to give. If the daemon restarts, it
    /// must not grant before that time.
    #[must_use]
    pub const fn promised_until(&self) -> Instant {
        self.votes.lease.promised_until()
    }

    /// Whether this ballot can start now without interrupting quorum. If not, the coordinator
    /// starts it later.
    ///
    /// Suppose that n1, n2 and n3 of five nodes have quorum, and n4 has just restarted and joined.
    /// If n3 left now, only n1 and n2 could grant, and nobody would have a lease until n4 may.
    pub(crate) fn keeps_quorum(&self, now: Instant, draft: &ProposalDraft) -> bool {
        let rules = &self.cfg.rules;
        let agreement = &self.votes.agreement;
        let nodes: NodeSet = draft.members.iter().map(|member| member.id.node).collect();

        // Without quorum there is nothing to interrupt.
        if !self.is_quorate(now) {
            return true;
        }

        // If all nodes are in the next view, no outsider can hold a lease, so restarted nodes grant
        // at once.
        if draft.departing.is_empty() && rules.covers_all_leases(&agreement.vote_state, &nodes) {
            return true;
        }

        // Suppose that n1 has quorum only with the *witness*, an extra vote on shared storage, and
        // that its fellow member n2 abstains. A change of the votes is then the operator's
        // declaration that the absent nodes are off. n2 can grant only after that declaration, so
        // waiting for its grant would never end.
        let has_abstainer = nodes.iter().any(|node| agreement.abstaining.contains(node));
        if has_abstainer && draft.vote_change.is_some() && self.rests_on_witness() {
            return true;
        }

        // Otherwise, count the votes as the next view would, but only those of nodes that can
        // grant.
        let changes = self.vote_changes_of(
            &draft.departing,
            &draft.removing,
            draft.vote_change,
            draft.configuration,
        );
        let device = &self.votes.device;
        let next = rules.after_ballot(agreement, &nodes, &changes, device.votes());

        let stays = |id: &MemberId| !draft.departing.contains(id.node);
        let members = draft.members.iter().map(|member| member.id).filter(stays);
        let granting: NodeSet =
            members.filter(|id| self.can_grant(now, id)).map(|id| id.node).collect();

        // If the next view is not eligible, quorum is lost in any case, and waiting would not help.
        let keeps = !next.eligible || next.is_majority(&granting, device.counted(now));
        if !keeps {
            debug!("changes the view later: {granting:?} alone can grant now, which is no quorum");
        }
        keeps
    }

    /// Whether this ballot would have to wait for the forgotten promises of a joining node that has
    /// just restarted. No messages are delivered during a ballot, and the wait can last
    /// minutes if the timeouts were lengthened for maintenance. So a coordinator with quorum waits
    /// before it starts the ballot instead.
    pub(crate) fn would_wait_for_promises(&self, now: Instant, draft: &ProposalDraft) -> bool {
        let ids = || draft.members.iter().map(|member| member.id);
        let nodes: NodeSet = ids().map(|id| id.node).collect();
        let has_restarted = |id: &MemberId| !self.is_member(id) && !self.can_grant(now, id);
        let restarted: NodeSet = ids().filter(has_restarted).map(|id| id.node).collect();
        if restarted.is_empty() || !self.is_quorate(now) {
            return false;
        }

        // The forgotten promises do not matter if no node is outside the ballot. Nor do they if the
        // other members are a majority, because every lease then depends on one of them, and that
        // member remembers its promises.
        let rules = &self.cfg.rules;
        let agreement = &self.votes.agreement;
        let others = nodes.without(&restarted).without(&agreement.abstaining);
        !rules.covers_all_leases(&agreement.vote_state, &nodes)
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

        // A node outside the view announces itself with hellos, which say how long it has to wait.
        let hello = self.admission.hellos.get(&id.node).filter(|hello| hello.from == *id);
        hello.is_none_or(|received| now.since(received.at) >= received.hello.grants_after)
    }

    /// Continues the heartbeats of the last view after that view has ended, so that even a long
    /// view change does not cost quorum. They stop when there is no quorum left to keep.
    pub(crate) fn tick_lease_renewal(&mut self, now: Instant) {
        if self.is_lease_long_expired(now) || !self.votes.count.eligible || self.has_ended() {
            self.detection.heartbeats = None;
            return;
        }

        self.reply_or_act(now);
        if self.hub().is_some_and(|hub| now >= hub.next_heartbeat) {
            self.send_heartbeat(now);
        }
    }

    /// Whether this node and another member help to renew each other's lease. They do unless the
    /// member is left out by one of [`Self::open_ballots`], whose proposer waits for that member's
    /// lease to end.
    pub(super) fn renews_with(&self, id: &MemberId) -> bool {
        self.open_ballots().all(|propose| propose.names(id))
    }

    /// The members of this view that are left out by one of [`Self::open_ballots`]. This node's
    /// replies name them, because the hub may know nothing of the ballot, and must not use this
    /// node's grants to renew their leases.
    pub(super) fn excluded_by_ballots(&self) -> NodeSet {
        let ballots: Vec<NodeSet> = self.open_ballots().map(Propose::nodes).collect();
        if ballots.is_empty() {
            return NodeSet::new();
        }
        let members = self.view.iter().flat_map(|view| view.nodes());
        members.filter(|&node| ballots.iter().any(|named| !named.contains(node))).collect()
    }

    /// The ballots that may yet be installed with this node's consent: the one in which it is
    /// taking part, and those that it has confirmed earlier.
    fn open_ballots(&self) -> impl Iterator<Item = &Propose> {
        let confirmed = self.ballots.pending.iter().map(|pending| &pending.propose);
        self.phase.proposal().into_iter().chain(confirmed)
    }
}
