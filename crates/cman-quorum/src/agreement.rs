//! Decides how votes are counted after a view change.
//!
//! Votes change at run time: a node gives up its votes, an administrator sets them, or the
//! configuration changes. Each node keeps the result on disk as its [`VoteState`]. The members of a
//! *ballot*, which is a proposed view, report their states, and [`VoteRules::agree`] computes the
//! state that all of them then store.
//!
//! A *count* ([`Majority`]) says how many votes each node has, and how many a quorum needs. Suppose
//! that three nodes have one vote each, and n3 is given three. n3 alone is a majority by the new
//! count, while n1 and n2 are a majority by the old one if they miss the change. So changes use
//! joint consensus, as in Raft: the state lists both counts, and a quorum must satisfy all listed
//! counts. The change is *complete* once a majority by each count has stored it.
//!
//! A node that has lost its stored state may have forgotten a change. It therefore *abstains*: its
//! votes do not count until a ballot has given it the newest state again.

mod declaration;

use cman_types::{
    Majority, NodeSet, VoteChange, VoteState, VoteVersion, vote_state::MAJORITIES_MAX,
};

use crate::{
    reports::{KnownVotes, VoteReport},
    votes::{NO_DEVICE, ViewVotes, VoteAgreement, VoteRules},
};

/// The parts of a ballot that affect the votes.
#[derive(Clone, Debug, Default)]
pub struct BallotVoteChanges {
    /// The members that take part in the ballot only in order to leave the cluster.
    pub departing: NodeSet,
    /// The nodes whose votes will no longer be expected.
    pub removing: NodeSet,
    /// The change that an administrator has requested.
    pub vote_change: Option<VoteChange>,
    /// Whether the proposer's present view has enough votes for quorum without a *quorum device*,
    /// which is a voter that is not a node.
    pub from_eligible_view: bool,
    /// The rules of the new configuration, if the ballot switches to one.
    pub next_rules: Option<VoteRules>,
    /// Whether that switch changes the timeouts with which partitions compete for a quorum device.
    pub changes_device_times: bool,
}

impl VoteRules {
    /// Returns the vote state that the members of a ballot agree on, and the members that still
    /// abstain afterwards. `version` identifies the ballot.
    #[must_use]
    pub fn agree(
        &self,
        version: VoteVersion,
        known: KnownVotes,
        changes: &BallotVoteChanges,
    ) -> (VoteState, NodeSet) {
        let Some(mut next) = self.permitted_state(version, &known, changes) else {
            // The members are a minority, so they only pass on the newest state that they know.
            return (known.newest, known.abstaining);
        };
        let changes_nothing = changes.next_rules.is_none() && !differs_from(&next, &known.newest);

        // So far `next` lists only the earlier counts. The count that results from it is added.
        let new_count = self.rules_after(changes).majority(&next);
        add_count(&mut next.majorities, new_count);
        if next.majorities.len() > MAJORITIES_MAX {
            return agree_without_changes(version, known);
        }

        // Every member stores the agreed state, so none of them has to abstain any longer.
        let nobody_abstains = NodeSet::new();
        if !changes_nothing {
            return (VoteState { version, ..next }, nobody_abstains);
        }
        // An unchanged state keeps its version, unless it has to outrank a competing state.
        if may_have_rival(&known) {
            return (VoteState { version, ..known.newest }, nobody_abstains);
        }
        (known.newest, nobody_abstains)
    }

    /// Applies the ballot's changes to the newest known state. The result lists the earlier counts
    /// that a quorum must go on satisfying, but not yet the new count.
    ///
    /// Returns `None` if the members may not change anything. They must either be a majority, or
    /// have an administrator's *declaration* that all absent nodes are off (see [`declaration`]).
    fn permitted_state(
        &self,
        version: VoteVersion,
        known: &KnownVotes,
        changes: &BallotVoteChanges,
    ) -> Option<VoteState> {
        let staying = known.nodes.without(&changes.departing);
        if staying.is_empty() {
            // The last node to leave keeps its votes, so that the cluster can start again.
            return None;
        }

        let mut next = self.with_ballot_changes(&known.newest, &staying, changes);
        if let Some(earlier_counts) = self.counts_if_majority(&known.newest, known) {
            // This is an ordinary change, so all counts that are in force stay listed.
            next.majorities = earlier_counts;
        } else if changes.may_declare() {
            declaration::declare(&mut next, version, &known.newest);
        } else {
            return None;
        }
        self.review_declaration(&mut next, known, changes);

        // A node that misses this switch would compete for the quorum device with the old timeouts,
        // so the device must not help anyone to a quorum until the change is complete.
        if changes.changes_device_times {
            next.majorities = next.majorities.iter().map(Majority::without_device).collect();
        }
        Some(next)
    }

    /// Returns all counts of `state`, provided that the members of the ballot are a majority by
    /// each of them. Neither members that abstain nor a quorum device contribute to that majority.
    ///
    /// If no node is absent, no other partition can have quorum or know a newer state. The members
    /// then always suffice, and a count that needs more votes than they have is lowered to fit.
    fn counts_if_majority(&self, state: &VoteState, known: &KnownVotes) -> Option<Vec<Majority>> {
        let all_present = self.is_whole(state, &known.nodes);
        let voting = known.voting();

        let mut counts = Vec::new();
        for mut count in self.majorities(state) {
            if all_present {
                count.needed = count.needed.min(count.sum(&known.nodes));
            } else if !count.is_reached(&voting, NO_DEVICE) {
                return None;
            }
            add_count(&mut counts, count);
        }
        Some(counts)
    }

    /// Returns `before` with the changes of a ballot applied, but with its old version and counts.
    fn with_ballot_changes(
        &self,
        before: &VoteState,
        staying: &NodeSet,
        changes: &BallotVoteChanges,
    ) -> VoteState {
        let mut state = before.clone();
        state.removed.extend(changes.removing.iter());

        // A node whose votes were set aside while it was away gets them back when it joins.
        state.removed = state.removed.without(staying);
        state.never_joined = state.never_joined.without(staying);
        state.overrides.uncounted = state.overrides.uncounted.without(staying);

        if let Some(change) = changes.vote_change {
            state = self.apply(&state, staying, change);
        }
        match &changes.next_rules {
            Some(next_rules) => self.switch_state(next_rules, &state, staying),
            None => state,
        }
    }

    fn rules_after<'a>(&'a self, changes: &'a BallotVoteChanges) -> &'a Self {
        changes.next_rules.as_ref().unwrap_or(self)
    }

    /// Predicts how many votes the view that a ballot installs would have and need.
    ///
    /// `nodes` are all members of the ballot, including those that depart, and `device` is the
    /// number of votes from the quorum device. The prediction assumes that every member, even one
    /// that joins, reports the vote state of the present view, which is in `agreement`.
    #[must_use]
    pub fn after_ballot(
        &self,
        agreement: &VoteAgreement,
        nodes: &NodeSet,
        changes: &BallotVoteChanges,
        device: u32,
    ) -> ViewVotes {
        let vote_state = &agreement.vote_state;
        let report_of = |node| VoteReport {
            vote_state,
            abstains: agreement.abstaining.contains(node),
            declaration: vote_state.declared_in(),
        };
        let reports = nodes.iter().map(|node| (node, report_of(node))).collect();
        let (next_state, still_abstaining) =
            self.agree(vote_state.version, KnownVotes::of(&reports), changes);

        let next_rules = self.rules_after(changes);
        let next_agreement = VoteAgreement {
            members: nodes.without(&changes.departing),
            departed: changes.departing.clone(),
            vote_state: next_rules.after_departure(&next_state, &changes.departing),
            abstaining: still_abstaining,
            had_quorum: agreement.had_quorum,
        };
        next_rules.evaluate(&next_agreement, device)
    }

    /// Returns the state without its earlier counts, for use once the change is complete.
    #[must_use]
    pub fn complete(&self, vote_state: &VoteState) -> VoteState {
        VoteState { majorities: vec![self.majority(vote_state)], ..vote_state.clone() }
    }

    /// Returns the state that the proposer uses once all members have confirmed its ballot.
    ///
    /// Suppose that quorum needs both of two nodes, and one of them leaves and gives up its vote.
    /// The other could never satisfy the earlier count alone. But the departed node has stored the
    /// change, and will not use that count again, so its votes are deducted from what each earlier
    /// count needs. Only the proposer does this, since only it has seen the confirmation.
    #[must_use]
    pub fn after_departure(&self, vote_state: &VoteState, departed: &NodeSet) -> VoteState {
        let current = self.majority(vote_state);
        let gave_up_votes = departed.iter().filter(|&node| current.votes_of(node) == 0).collect();

        let mut state = vote_state.clone();
        for count in &mut state.majorities {
            *count = count.without(&gave_up_votes);
        }
        state.majorities.retain(|count| count.needed > 0);
        state
    }
}

/// The result of [`VoteRules::agree`] when so many changes are incomplete that the state has no
/// room for another count. The members keep the newest state, under the version of this ballot.
fn agree_without_changes(version: VoteVersion, known: KnownVotes) -> (VoteState, NodeSet) {
    // If a member stops abstaining under a declaration, the state must record that, by dropping its
    // fallback (see `review_declaration`). The state cannot change now, so the member has to wait
    // for a later ballot.
    let is_declared = known.newest.declaration.is_some();
    let still_abstaining = if is_declared { known.abstaining } else { NodeSet::new() };
    (VoteState { version, ..known.newest }, still_abstaining)
}

/// Whether some disk may hold a competing state with a higher version than the newest known one.
/// Even an unchanged state then takes the ballot's version, so that the rival cannot win later.
///
/// While a change is incomplete, an absent node may have stored a rival in a ballot that failed.
/// A declaration ends when all daemons that know it have stopped. If a member still has the
/// declared state on disk, that is a rival too.
const fn may_have_rival(known: &KnownVotes) -> bool {
    let is_change_incomplete = known.newest.majorities.len() > 1;
    is_change_incomplete || known.has_ended_declaration
}

/// Whether `next` differs from `stored`. A state that was never changed lists no counts, whereas
/// `next` spells out the count of the configuration. That alone is not a difference.
fn differs_from(next: &VoteState, stored: &VoteState) -> bool {
    let mut stored = stored.clone();
    if stored.majorities.is_empty() {
        stored.majorities.clone_from(&next.majorities);
    }
    *next != stored
}

/// Skips a count that would add no condition, because it is listed already or needs no votes.
fn add_count(counts: &mut Vec<Majority>, count: Majority) {
    if count.needed > 0 && !counts.contains(&count) {
        counts.push(count);
    }
}

#[cfg(test)]
mod tests;
