//! The state and the steps of the model of vote counting: the nodes, what each knows about votes,
//! and their views.
//!
//! A *ballot* is a proposed view, and is identified by its *epoch*. Its members agree on a *vote
//! state*, which says whose votes were removed or changed. Each member stores that state and
//! confirms the ballot. When all have confirmed, the ballot is *decided*, and each may install the
//! view. A member then *grants*, which is its promise to support that view. A *hub* is a member
//! that collects grants, and it has a lease, and thus quorum, if they come from a majority.

use cman_quorum::{
    BallotVoteChanges, GrantTable, KnownVotes, Timing, ViewVotes, VoteAgreement, VoteReport,
    VoteRules,
};
use cman_types::{
    Epoch, Instant, NodeId, NodeSet, VoteChange, VoteOptions, VoteState, VoteVersion,
};
use std::collections::BTreeMap;

use crate::world::{TOKEN, incarnation_of, node_id};

/// No ballot has this epoch. It is also the default.
const NO_VIEW: Epoch = Epoch(0);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Node {
    pub(super) up: bool,
    /// Which of the two sides of a network split the node is on.
    pub(super) far_side: bool,
    /// The vote state on its disk.
    pub(super) vote_state: VoteState,
    /// The epoch of its view, or `NO_VIEW`.
    pub(super) view: Epoch,
    /// The epoch of a decided view that it has yet to install, or `NO_VIEW`.
    pub(super) pending: Epoch,
    /// The nodes that are left out of a ballot which this node has confirmed. It renews no lease
    /// with them.
    pub(super) left_out: NodeSet,
}

/// A decided view.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct View {
    pub(super) agreement: VoteAgreement,
    pub(super) votes: ViewVotes,
    /// The members that have granted in this view.
    pub(super) granted: NodeSet,
}

/// All nodes, and their views.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cluster {
    pub(super) rules: VoteRules,
    pub(super) nodes: Vec<Node>,
    pub(super) views: BTreeMap<Epoch, View>,
    /// The epoch of the last ballot.
    newest: Epoch,
}

/// The methods that take a step return whether the step was possible.
impl Cluster {
    /// A cluster of running nodes with these votes, and without views. With `breaks_ties`, the
    /// nodes are tie-breakers in the order of their indices.
    pub(super) fn new(votes: &[u32], breaks_ties: bool, last_man_standing: bool) -> Self {
        let tie_breakers =
            if breaks_ties { (0..votes.len()).map(node_id).collect() } else { Default::default() };
        let rules = VoteRules {
            votes: votes
                .iter()
                .enumerate()
                .map(|(index, &votes)| (node_id(index), votes))
                .collect(),
            expected_votes: votes.iter().sum(),
            two_node: false,
            wait_for_all: false,
            options: VoteOptions {
                tie_breakers,
                last_man_standing: if last_man_standing { Some(TOKEN) } else { None },
            },
        };
        let nodes = vec![Node { up: true, ..Node::default() }; votes.len()];
        Self { rules, nodes, views: BTreeMap::new(), newest: NO_VIEW }
    }

    pub(super) fn is_up(&self, node: usize) -> bool {
        self.nodes[node].up
    }

    /// Votes of a node, as it counts them itself.
    pub(super) fn votes_of(&self, node: usize) -> u32 {
        self.rules.with_overrides(&self.nodes[node].vote_state.overrides).votes_of(node_id(node))
    }

    /// The running nodes whose current view is `view`.
    pub(super) fn present(&self, view: Epoch) -> impl Iterator<Item = usize> + '_ {
        (0..self.nodes.len())
            .filter(move |&index| self.nodes[index].up && self.nodes[index].view == view)
    }

    /// Proposes `nodes` as a view, which only the nodes in `stored` store and confirm. Both are
    /// sets with one bit for each node.
    pub(super) fn propose(&mut self, nodes: u16, stored: u16) -> bool {
        let indices = |bits: u16| (0..self.nodes.len()).filter(move |index| bits >> index & 1 == 1);
        let nodes: Vec<usize> = indices(nodes).collect();
        let stored: Vec<usize> = indices(stored).collect();
        self.ballot(&nodes, &stored, &BallotVoteChanges::default());
        true
    }

    /// Splits the network between `nodes`, a set with one bit for each node, and the others.
    pub(super) fn cut(&mut self, nodes: u16) -> bool {
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.far_side = nodes >> index & 1 == 1;
        }
        true
    }

    /// Lets the running nodes on each side form one view, and grant in it where they can.
    pub(super) fn merge_sides(&mut self) {
        for far_side in [false, true] {
            let is_up_on_side =
                |index: &usize| self.nodes[*index].up && self.nodes[*index].far_side == far_side;
            let members: Vec<usize> = (0..self.nodes.len()).filter(is_up_on_side).collect();
            let Some(&first) = members.first() else { continue };

            // The nodes first install the views that they have confirmed. A new ballot is needed
            // only if that does not put them all into one view.
            for &index in &members {
                self.install(index);
            }
            if self.intact_view(first).is_none_or(|(_, present)| present != members) {
                self.ballot(&members, &members, &BallotVoteChanges::default());
            }
            for &index in &members {
                self.install(index);
            }

            // Each node grants twice, because the early ones learn only in the second round that a
            // change of votes is complete.
            for &index in members.iter().chain(&members) {
                self.grant(index);
            }
        }
    }

    pub(super) fn start(&mut self, node: usize) -> bool {
        !core::mem::replace(&mut self.nodes[node].up, true)
    }

    /// The node loses everything but its disk.
    pub(super) fn crash(&mut self, node: usize) -> bool {
        let Node { far_side, ref vote_state, .. } = self.nodes[node];
        let vote_state = vote_state.clone();
        self.nodes[node] = Node { far_side, vote_state, ..Node::default() };
        self.forget_empty_views();
        true
    }

    /// The view of a node and its members, if none of them is absent. Only then may a ballot change
    /// votes.
    fn intact_view(&self, node: usize) -> Option<(&View, Vec<usize>)> {
        let view = self.views.get(&self.nodes[node].view)?;
        let present: Vec<usize> = self.present(self.nodes[node].view).collect();
        let are_all_present =
            present.iter().map(|&index| node_id(index)).eq(view.agreement.members.iter());
        if are_all_present { Some((view, present)) } else { None }
    }

    /// Lets a node leave, and give up its votes.
    pub(super) fn remove(&mut self, leaver: usize) -> bool {
        let Some((_, members)) = self.intact_view(leaver) else { return false };
        let departing: NodeSet = [node_id(leaver)].into_iter().collect();
        let removing = departing.clone();
        let changes = BallotVoteChanges { removing, departing, ..BallotVoteChanges::default() };
        self.ballot(&members, &members, &changes);
        self.crash(leaver)
    }

    pub(super) fn change_votes(&mut self, node: usize, votes: u32) -> bool {
        let Some((view, members)) = self.intact_view(node) else { return false };
        let change = VoteChange::Votes { node: node_id(node), votes };
        if !self.has_quorum(self.nodes[node].view)
            || self.rules.check_change(&view.agreement, change).is_err()
        {
            return false;
        }
        let vote_change = Some(change);
        let changes = BallotVoteChanges { vote_change, ..BallotVoteChanges::default() };
        self.ballot(&members, &members, &changes);
        true
    }

    /// Last man standing: if the view of `node` has quorum, it removes the votes of all absent
    /// nodes.
    pub(super) fn stop_expecting_absent(&mut self, node: usize) -> bool {
        let Some((view, members)) = self.intact_view(node) else { return false };
        let removed = &view.agreement.vote_state.removed;
        let is_expected =
            |index: &usize| !members.contains(index) && !removed.contains(node_id(*index));
        let removing: NodeSet = (0..self.nodes.len()).filter(is_expected).map(node_id).collect();
        if !self.has_quorum(self.nodes[node].view) || removing.is_empty() {
            return false;
        }
        let changes = BallotVoteChanges { removing, ..BallotVoteChanges::default() };
        self.ballot(&members, &members, &changes);
        true
    }

    /// Runs a ballot in which `nodes` agree on a vote state with these changes. Only the nodes in
    /// `stored` store that state and confirm. If all of them do, the ballot is decided.
    fn ballot(&mut self, nodes: &[usize], stored: &[usize], changes: &BallotVoteChanges) {
        self.newest.0 += 1;
        let epoch = self.newest;

        let report = |vote_state| VoteReport { vote_state, abstains: false, declaration: None };
        let reports =
            nodes.iter().map(|&index| (node_id(index), report(&self.nodes[index].vote_state)));
        let version = VoteVersion { epoch, proposer: None };
        let known = KnownVotes::of(&reports.collect());
        let (vote_state, abstaining) = self.rules.agree(version, known, changes);

        let ids: NodeSet = nodes.iter().copied().map(node_id).collect();
        let all: Vec<NodeId> = (0..self.nodes.len()).map(node_id).collect();
        let is_decided = stored == nodes;
        for &index in nodes {
            self.nodes[index].pending = if is_decided { epoch } else { NO_VIEW };
        }
        for &index in stored {
            let node = &mut self.nodes[index];
            node.vote_state = vote_state.clone();
            node.left_out.extend(all.iter().copied().filter(|&id| !ids.contains(id)));
        }

        if is_decided {
            let departing = &changes.departing;
            let members = ids.iter().filter(|&id| !departing.contains(id)).collect();
            // Departing members have stored the new state, so their votes are deducted from what a
            // majority by the old votes needs. That applies only if this ballot has changed the
            // vote state.
            let counted = if vote_state.version == version { departing } else { &NodeSet::new() };
            let vote_state = self.rules.after_departure(&vote_state, counted);
            let departed = departing.clone();
            let agreement =
                VoteAgreement { members, departed, vote_state, abstaining, had_quorum: true };
            let device_votes = 0;
            let votes = self.rules.evaluate(&agreement, device_votes);
            self.views.insert(epoch, View { agreement, votes, granted: NodeSet::new() });
        }
        self.forget_empty_views();
    }

    /// A node receives the decision of the ballot that it confirmed last.
    pub(super) fn install(&mut self, index: usize) -> bool {
        let node = &mut self.nodes[index];
        let Some(view) = self.views.get(&node.pending) else { return false };
        node.vote_state = view.agreement.vote_state.clone();
        node.view = core::mem::take(&mut node.pending);
        node.left_out = NodeSet::new();
        self.forget_empty_views();
        true
    }

    fn forget_empty_views(&mut self) {
        let nodes = &self.nodes;
        let is_known = |node: &Node, view| node.up && (node.view == view || node.pending == view);
        self.views.retain(|&view, _| nodes.iter().any(|node| is_known(node, view)));
    }

    /// Lets a node grant in its view. Returns whether that changes anything.
    ///
    /// While votes are being changed, quorum needs a majority by both the old and the new votes.
    /// Once the view has that, the change is *complete*, and only the new votes count.
    pub(super) fn grant(&mut self, index: usize) -> bool {
        let epoch = self.nodes[index].view;
        let Some(view) = self.views.get_mut(&epoch).filter(|view| view.votes.eligible) else {
            return false;
        };

        let is_first = view.granted.insert(node_id(index));
        if self.has_quorum(epoch)
            && let Some(view) = self.views.get_mut(&epoch)
        {
            // The change is complete. Only the first majority stays, which is the one by the new
            // votes, and this node stores that.
            view.votes.majorities.truncate(1);
            let complete = self.rules.complete(&view.agreement.vote_state);
            let known = &mut self.nodes[index].vote_state;
            let is_news = complete.is_newer_than(known);
            if is_news {
                *known = complete;
            }
            return is_first || is_news;
        }
        is_first
    }

    /// When the lease of `hub` would end if it sent a heartbeat now. It is answered by those of the
    /// `present` members that have granted, unless the member or the hub has left the other one
    /// out.
    fn lease_end(&self, view: &View, hub: usize, present: &[usize]) -> Instant {
        let now = Instant::ZERO + TOKEN;
        let timing = Timing::new(TOKEN);
        let mut grants = GrantTable::default();
        grants.forget_grants(now);
        let heartbeat = grants.next_heartbeat(now);

        let supports =
            |node: usize, other: usize| !self.nodes[node].left_out.contains(node_id(other));
        let granted = present.iter().filter(|&&index| view.granted.contains(node_id(index)));
        for &index in granted.filter(|&&index| supports(index, hub) && supports(hub, index)) {
            grants.record_reply(now, incarnation_of(index), Some(heartbeat), &view.votes, &timing);
        }

        // `update_lease` would add the hub's own grant, but that is among the replies already if
        // the hub has granted. So it is told that the hub is a node which does not exist and may
        // not grant.
        let nobody = incarnation_of(self.nodes.len());
        let may_grant = false;
        grants.update_lease(now, nobody, may_grant, &view.votes, &timing)
    }

    /// How many views have quorum.
    pub(super) fn quorate_views(&self) -> usize {
        self.views.keys().filter(|&&epoch| self.has_quorum(epoch)).count()
    }

    /// Whether all nodes are in one view.
    pub(super) fn is_one_view_of_all(&self) -> bool {
        let Some(first) = self.nodes.first() else { return false };
        self.nodes.iter().all(|node| node.up && node.view == first.view)
    }

    /// Whether any remaining member of this view would get a lease as its hub.
    fn has_quorum(&self, epoch: Epoch) -> bool {
        let present: Vec<usize> = self.present(epoch).collect();
        // The model has no time, so `lease_end` always takes `Instant::ZERO + TOKEN` as the
        // present.
        let ends = |view| present.iter().map(|&hub| self.lease_end(view, hub, &present)).max();
        self.views.get(&epoch).and_then(ends).is_some_and(|end| end > Instant::ZERO + TOKEN)
    }

    /// Describes the remaining members of each view, and whether they have quorum.
    pub(super) fn describe_views(&self) -> impl Iterator<Item = String> + '_ {
        self.views.keys().map(|&epoch| {
            let present: Vec<usize> = self.present(epoch).collect();
            format!("in view {epoch}: {present:?}, quorate: {}", self.has_quorum(epoch))
        })
    }
}
