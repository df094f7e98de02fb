//! The vote state that the members of a ballot agree on.
//!
//! A change of how votes count needs a majority by the earlier count *and* by the new one, and all
//! members of the ballot store it before they confirm. So any later majority has a member that
//! knows the change, also after restarts.

use cman_types::{
    Majority, NodeId, NodeSet, VoteChange, VoteState, VoteVersion, vote_state::MAJORITIES_MAX,
};
use std::collections::BTreeMap;

use crate::votes::{ViewVotes, VoteAgreement, VoteRules};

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
}

impl VoteRules {
    /// What the members of a ballot agree on: the newest state that one of them reports, with the
    /// changes of this ballot if they are a majority. `version`: this ballot.
    #[must_use]
    pub fn agree(
        &self,
        version: VoteVersion,
        reports: &BTreeMap<NodeId, &VoteState>,
        changes: &BallotVoteChanges,
    ) -> VoteState {
        let unchanged = VoteState::default();
        let mut newest = &unchanged;
        for state in reports.values() {
            newest = if state.is_newer_than(newest) { state } else { newest };
        }
        let nodes: NodeSet = reports.keys().copied().collect();
        let members: NodeSet =
            nodes.iter().filter(|node| !changes.departing.contains(*node)).collect();
        if members.is_empty() {
            // The last node keeps its votes.
            return newest.clone();
        }
        let is_whole = self.is_whole(newest, &nodes);
        let mut majorities = Vec::new();
        for mut count in newest.majorities.iter().cloned().chain([self.majority(newest, 0)]) {
            if is_whole {
                // No node is absent that could act by an earlier count.
                count.needed = count.needed.min(count.sum(&nodes));
            }
            add(&mut majorities, count);
        }
        if !is_reached(&majorities, &nodes) {
            // An administrator who sets the expected votes declares that no other node acts.
            let sets_expected = matches!(changes.vote_change, Some(VoteChange::Expected { .. }));
            if !sets_expected || changes.from_eligible_view {
                return newest.clone();
            }
            majorities.clear();
        }
        let rules = changes.next_rules.as_ref().unwrap_or(self);
        let next = rules.count_present(&self.changed(newest, &members, changes), &members);
        let is_same = next.removed == newest.removed
            && next.never_joined == newest.never_joined
            && next.overrides == newest.overrides
            && changes.next_rules.is_none()
            && (newest.majorities.is_empty() || majorities == newest.majorities);
        add(&mut majorities, rules.majority(&next, 0));
        if is_same || majorities.len() > MAJORITIES_MAX {
            // An absent node may have stored a rival of an incomplete change, with a version
            // between that one and this ballot. It must not prevail once this view completes it.
            let version = if newest.majorities.len() > 1 { version } else { newest.version };
            return VoteState { version, ..newest.clone() };
        }
        VoteState { version, majorities, ..next }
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
        let is_absent = |node: &NodeId| !members.contains(*node);
        state.removed = state.removed.iter().filter(is_absent).collect();
        state.never_joined = state.never_joined.iter().filter(is_absent).collect();
        if let Some(change) = changes.vote_change {
            state = self.apply(&state, change);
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
        let VoteAgreement { vote_state, had_quorum, .. } = agreement;
        let reports = nodes.iter().map(|node| (node, vote_state)).collect();
        let vote_state = self.agree(vote_state.version, &reports, changes);
        let rules = changes.next_rules.as_ref().unwrap_or(self);
        let vote_state = rules.after_departure(&vote_state, &changes.departing);
        let members = nodes.iter().filter(|node| !changes.departing.contains(*node)).collect();
        let departed = changes.departing.clone();
        let next = VoteAgreement { members, departed, vote_state, had_quorum: *had_quorum };
        rules.evaluate(&next, device)
    }

    /// The state when only the present way to count votes is left.
    #[must_use]
    pub fn complete(&self, vote_state: &VoteState) -> VoteState {
        VoteState { majorities: vec![self.majority(vote_state, 0)], ..vote_state.clone() }
    }

    /// The vote state of the proposer when its ballot is decided. It alone knows that the departing
    /// nodes have stored the state. If they have no votes any more, earlier counts do not wait for
    /// them.
    #[must_use]
    pub fn after_departure(&self, vote_state: &VoteState, departed: &NodeSet) -> VoteState {
        let mut state = vote_state.clone();
        let current = self.majority(vote_state, 0);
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

fn is_reached(majorities: &[Majority], nodes: &NodeSet) -> bool {
    majorities.iter().all(|majority| majority.sum(nodes) >= majority.needed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{agreed, n, rules, set, version};

    /// What these nodes agree on, when each reports this state.
    fn agree(
        rules: &VoteRules,
        nodes: &[u32],
        state: &VoteState,
        changes: &BallotVoteChanges,
    ) -> VoteState {
        let reports = nodes.iter().map(|&id| (n(id), state)).collect();
        rules.agree(version(9), &reports, changes)
    }

    fn removing(nodes: &[u32]) -> BallotVoteChanges {
        let nodes = set(nodes);
        BallotVoteChanges {
            departing: nodes.clone(),
            removing: nodes,
            ..BallotVoteChanges::default()
        }
    }

    #[test]
    fn a_majority_removes_the_votes_of_leaving_nodes() {
        let (rules, start) = (rules(5), VoteState::default());
        let state = agree(&rules, &[1, 2, 3, 4, 5], &start, &removing(&[4, 5]));
        assert_eq!((state.version, &state.removed), (version(9), &set(&[4, 5])));
        assert_eq!(state.majorities.iter().map(|count| count.needed).collect::<Vec<_>>(), [3, 2]);
        let after = rules.after_departure(&state, &set(&[4, 5]));
        assert_eq!(after.majorities.iter().map(|count| count.needed).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(agree(&rules, &[1, 2], &start, &removing(&[2])), start, "no majority");
    }

    #[test]
    fn the_last_two_nodes_leave_one_after_the_other() {
        let rules = rules(2);
        let state = agree(&rules, &[1, 2], &VoteState::default(), &removing(&[2]));
        let after = rules.after_departure(&state, &set(&[2]));
        assert!(is_reached(&after.majorities, &set(&[1])));
    }

    /// A node that is not configured any more leaves after the switch.
    #[test]
    fn a_deleted_node_is_not_waited_for() {
        let next_rules = Some(rules(1));
        let changes = BallotVoteChanges { next_rules, ..BallotVoteChanges::default() };
        let state = agree(&rules(2), &[1, 2], &VoteState::default(), &changes);
        assert!(!is_reached(&state.majorities, &set(&[1])));
        let after = rules(1).after_departure(&state, &set(&[2]));
        assert!(is_reached(&after.majorities, &set(&[1])));
    }

    /// Node 2 may never have stored the change, and act by the earlier count.
    #[test]
    fn all_configured_nodes_need_a_deleted_one() {
        let next_rules = Some(rules(1));
        let changes = BallotVoteChanges { next_rules, ..BallotVoteChanges::default() };
        let state = agree(&rules(2), &[1, 2], &VoteState::default(), &changes);
        assert_eq!(agree(&rules(1), &[1], &state, &BallotVoteChanges::default()), state);
    }

    /// 1, 2 and 3 may have missed the view, and act by the old count.
    #[test]
    fn returning_nodes_need_the_earlier_majority() {
        let rules = rules(7);
        let removed = set(&[4, 5, 6, 7]);
        let removed = VoteState { version: version(3), removed, ..VoteState::default() };
        let all = [1, 2, 3, 4, 5, 6, 7];
        let state = agree(&rules, &all, &removed, &BallotVoteChanges::default());
        assert_eq!(state.removed, set(&[]));
        assert_eq!(state.majorities, [&removed, &state].map(|state| rules.majority(state, 0)));
        assert!(!is_reached(&state.majorities, &set(&[4, 5, 6, 7])));
    }

    /// what must be confirmed after a join is known before it.
    #[test]
    fn joining_nodes_are_expected_from_the_join_on() {
        let rules = rules(4);
        let removed =
            VoteState { removed: set(&[3, 4]), version: version(3), ..Default::default() };
        let present = agreed(&[1, 2], &removed);
        let none = BallotVoteChanges::default();
        let next = rules.after_ballot(&present, &set(&[1, 2, 3, 4]), &none, 0);
        assert_eq!((next.expected, next.needed, next.eligible), (4, 3, true));
        let gone = rules.after_ballot(&present, &set(&[1, 2]), &removing(&[2]), 0);
        assert_eq!((gone.expected, gone.needed, gone.eligible), (1, 1, true));
    }

    #[test]
    fn nothing_changes_without_a_reason() {
        let state = VoteState { removed: set(&[4]), version: version(3), ..VoteState::default() };
        assert_eq!(agree(&rules(4), &[1, 2], &state, &BallotVoteChanges::default()), state);
        let start = VoteState::default();
        assert_eq!(agree(&rules(4), &[1, 2, 3, 4], &start, &BallotVoteChanges::default()), start);
    }

    #[test]
    fn the_newest_state_counts() {
        let old = VoteState { version: version(3), removed: set(&[2]), ..VoteState::default() };
        let new = VoteState { version: version(4), removed: set(&[3]), ..VoteState::default() };
        let reports = [(n(1), &old), (n(2), &new)].into();
        let agreed = rules(3).agree(version(9), &reports, &BallotVoteChanges::default());
        assert_eq!(agreed, new);
    }

    ///
    #[test]
    fn an_incomplete_change_gets_the_version_of_each_ballot_of_a_majority() {
        let (rules, none) = (rules(5), BallotVoteChanges::default());
        let state = agree(&rules, &[1, 2, 3, 4, 5], &VoteState::default(), &removing(&[5]));
        let early = VoteState { version: version(3), ..state };
        assert_eq!(agree(&rules, &[1, 2, 3], &early, &none).version, version(9));
        assert_eq!(agree(&rules, &[1, 2], &early, &none), early, "no majority");
        let complete = rules.complete(&early);
        assert_eq!(agree(&rules, &[1, 2, 3], &complete, &none), complete);
    }

    ///
    #[test]
    fn expected_votes_declare_nothing_if_they_were_set_in_an_eligible_view() {
        let (rules, start) = (rules(5), VoteState::default());
        let vote_change = Some(VoteChange::Expected { votes: 2 });
        let declared = BallotVoteChanges { vote_change, ..BallotVoteChanges::default() };
        assert_eq!(agree(&rules, &[1, 2], &start, &declared).version, version(9));
        let late = BallotVoteChanges { from_eligible_view: true, ..declared };
        assert_eq!(agree(&rules, &[1, 2], &start, &late), start);
    }

    /// A count that no nodes can reach any more does not stop all of them together.
    #[test]
    fn all_nodes_together_may_always_act() {
        let rules = rules(3);
        let unreachable = Majority::new(9, [(n(1), 1), (n(2), 1)].into_iter());
        let majorities = vec![unreachable];
        let state = VoteState { version: version(3), majorities, ..VoteState::default() };
        let agreed = agree(&rules, &[1, 2, 3], &state, &BallotVoteChanges::default());
        assert!(is_reached(&agreed.majorities, &set(&[1, 2, 3])));
        assert_eq!(agree(&rules, &[1, 2], &state, &BallotVoteChanges::default()), state);
    }
}
