//! The vote state that the members of a ballot agree on.
//!
//! A change of how votes count needs a majority by the earlier count *and* by the new one, and all
//! members of the ballot store it before they confirm. So any later majority has a member that
//! knows the change, also after restarts.

use cman_types::{
    Declaration, Majority, NodeSet, VoteChange, VoteState, VoteVersion, vote_state::MAJORITIES_MAX,
};

use crate::{
    reports::{KnownVotes, VoteReport},
    votes::{ViewVotes, VoteAgreement, VoteRules},
};

/// What a ballot changes about votes.
#[derive(Clone, Debug, Default)]
pub struct BallotVoteChanges {
    /// Members that take part only to leave.
    pub departing: NodeSet,
    /// Nodes whose votes are no longer expected.
    pub removing: NodeSet,
    /// The change that an administrator requested.
    pub vote_change: Option<VoteChange>,
    /// Whether the proposer's view is eligible. Then that change declares nothing.
    pub from_eligible_view: bool,
    /// The rules of the configuration that the members switch to.
    pub next_rules: Option<VoteRules>,
    /// Whether that changes the times by which parts compete for a quorum device.
    pub changes_device_times: bool,
}

impl BallotVoteChanges {
    /// An administrator who sets the expected votes without quorum declares that no other node
    /// acts.
    fn declares(&self) -> bool {
        matches!(self.vote_change, Some(VoteChange::Expected { .. })) && !self.from_eligible_view
    }
}

impl VoteRules {
    /// What the members of a ballot agree on: the vote state, and the members that still abstain.
    /// If those that vote are a majority, they admit the others, and make the changes of
    /// this ballot. `version`: this ballot.
    #[must_use]
    pub fn agree(
        &self,
        version: VoteVersion,
        known: KnownVotes,
        changes: &BallotVoteChanges,
    ) -> (VoteState, NodeSet) {
        let (newest, members) = (&known.newest, known.nodes.without(&changes.departing));
        let mut next = self.changed(newest, &members, changes);
        next.majorities = match self.reached_majorities(newest, &known) {
            // The last node keeps its votes.
            _ if members.is_empty() => return (known.newest, known.abstaining),
            Some(reached) => reached,
            None if changes.declares() => {
                let before = newest.without_declaration().cloned();
                next.declaration = Some(Box::new(Declaration { ballot: version, before }));
                Vec::new()
            }
            None => return (known.newest, known.abstaining),
        };
        self.review_declaration(&mut next, &known, changes);
        if changes.changes_device_times {
            next.majorities = next.majorities.iter().map(Majority::without_device).collect();
        }
        let majorities =
            if newest.majorities.is_empty() { &next.majorities } else { &newest.majorities };
        let is_same = changes.next_rules.is_none()
            && next == VoteState { majorities: majorities.clone(), ..newest.clone() };
        let count = changes.next_rules.as_ref().unwrap_or(self).majority(&next);
        add(&mut next.majorities, count);
        if next.majorities.len() > MAJORITIES_MAX {
            // Under a declaration an admission is a change, too.
            let waiting = newest.declaration.as_ref().map(|_| known.abstaining);
            return (VoteState { version, ..known.newest }, waiting.unwrap_or_default());
        }
        // An absent node may have stored a rival of an incomplete change, with a version between
        // that one and this ballot. It must not prevail once this view completes the change.
        let is_outranked = newest.majorities.len() > 1 || known.has_ended_declaration;
        let agreed = match (is_same, is_outranked) {
            (true, false) => known.newest,
            (true, true) => VoteState { version, ..known.newest },
            (false, _) => VoteState { version, ..next },
        };
        (agreed, NodeSet::new())
    }

    /// The ways to count votes in this state, if the members of a ballot are a majority in each.
    fn reached_majorities(&self, state: &VoteState, known: &KnownVotes) -> Option<Vec<Majority>> {
        // Then no node is absent that could act by any count, or know a newer state.
        let is_whole = self.is_whole(state, &known.nodes);
        let voting = known.voting();
        let mut reached = Vec::new();
        for mut count in self.majorities(state) {
            if is_whole {
                count.needed = count.needed.min(count.sum(&known.nodes));
            } else if !count.is_reached(&voting, 0) {
                return None;
            }
            add(&mut reached, count);
        }
        Some(reached)
    }

    /// A state needs its declaration no longer when a majority by the state before agrees to it, or
    /// all nodes do.
    fn review_declaration(
        &self,
        next: &mut VoteState,
        known: &KnownVotes,
        changes: &BallotVoteChanges,
    ) {
        let Some(declaration) = &mut next.declaration else { return };
        let configured = changes.next_rules.as_ref().unwrap_or(self).votes.keys().copied();
        // It is as if a second switch added the new nodes.
        let configured = configured.filter(|node| self.votes.contains_key(node));
        let (configured, members): (NodeSet, _) =
            (configured.collect(), known.nodes.without(&changes.departing));
        let before = declaration.before.as_ref();
        let joint =
            before.and_then(|before| self.reached_majorities(before, known)).map(|earlier| {
                let mut joint = next.majorities.clone();
                earlier.into_iter().for_each(|count| add(&mut joint, count));
                joint
            });
        if let Some(joint) = joint.filter(|joint| joint.len() < MAJORITIES_MAX) {
            (next.majorities, next.declaration) = (joint, None);
        } else if configured.without(&members).is_empty() {
            // Any node may be a majority by a state that the others do not know.
            let all = u32::try_from(configured.len()).unwrap_or(u32::MAX);
            add(&mut next.majorities, Majority::new(all, configured.iter().map(|node| (node, 1))));
            next.declaration = None;
        } else if changes.next_rules.is_some() || !known.abstaining.is_empty() {
            declaration.before = None;
        }
    }

    /// The state after these changes.
    fn changed(
        &self,
        before: &VoteState,
        members: &NodeSet,
        changes: &BallotVoteChanges,
    ) -> VoteState {
        let mut state = before.clone();
        state.removed.extend(changes.removing.iter());
        state.removed = state.removed.without(members);
        state.never_joined = state.never_joined.without(members);
        state.overrides.uncounted = state.overrides.uncounted.without(members);
        if let Some(change) = changes.vote_change {
            state = self.apply(&state, members, change);
        }
        match &changes.next_rules {
            Some(next) => self.switch_state(next, &state, members),
            None => state,
        }
    }

    /// What the view has and needs that a ballot would install, if its members are in the present
    /// view or join it. `nodes`: all members of the ballot. `device`: votes of the quorum device.
    #[must_use]
    pub fn after_ballot(
        &self,
        agreement: &VoteAgreement,
        nodes: &NodeSet,
        changes: &BallotVoteChanges,
        device: u32,
    ) -> ViewVotes {
        let VoteAgreement { vote_state, abstaining, had_quorum, .. } = agreement;
        let declaration = vote_state.declared_in();
        let report =
            |node| VoteReport { vote_state, abstains: abstaining.contains(node), declaration };
        let known = KnownVotes::of(&nodes.iter().map(|node| (node, report(node))).collect());
        let (vote_state, abstaining) = self.agree(vote_state.version, known, changes);
        let rules = changes.next_rules.as_ref().unwrap_or(self);
        let next = VoteAgreement {
            members: nodes.without(&changes.departing),
            departed: changes.departing.clone(),
            vote_state: rules.after_departure(&vote_state, &changes.departing),
            abstaining,
            had_quorum: *had_quorum,
        };
        rules.evaluate(&next, device)
    }

    /// The state when only the present way to count votes is left.
    #[must_use]
    pub fn complete(&self, vote_state: &VoteState) -> VoteState {
        VoteState { majorities: vec![self.majority(vote_state)], ..vote_state.clone() }
    }

    /// The vote state of the proposer when its ballot is decided. It alone knows that the departing
    /// nodes have stored the state. If they have no votes any more, earlier counts do not wait for
    /// them.
    #[must_use]
    pub fn after_departure(&self, vote_state: &VoteState, departed: &NodeSet) -> VoteState {
        let mut state = vote_state.clone();
        let current = self.majority(vote_state);
        let agreed = departed.iter().filter(|&node| current.votes_of(node) == 0).collect();
        state.majorities = state.majorities.iter().map(|count| count.without(&agreed)).collect();
        state.majorities.retain(|count| count.needed > 0);
        state
    }
}

fn add(majorities: &mut Vec<Majority>, majority: Majority) {
    if majority.needed > 0 && !majorities.contains(&majority) {
        majorities.push(majority);
    }
}

#[cfg(test)]
mod tests;
