//! Nodes with their knowledge of votes, and their views.

use cman_quorum::{
    BallotVoteChanges, GrantTable, KnownVotes, Timing, ViewVotes, VoteAgreement, VoteReport,
    VoteRules,
};
use cman_types::{
    Epoch, Instant, NodeId, NodeSet, VoteChange, VoteOptions, VoteState, VoteVersion,
};
use std::collections::BTreeMap;

use crate::world::{TOKEN, incarnation_of, node_id};

/// A node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Node {
    pub(super) up: bool,
    /// On which side of the network it is.
    pub(super) far_side: bool,
    /// On its disk.
    pub(super) vote_state: VoteState,
    /// Epoch of its view; 0 if it is in none.
    pub(super) view: Epoch,
    /// A view that is decided, and that it has not installed; 0 if there is none.
    pub(super) pending: Epoch,
    /// It renews no lease with these: a ballot that it confirmed leaves them out.
    pub(super) left_out: NodeSet,
}

/// A decided view.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct View {
    pub(super) agreement: VoteAgreement,
    pub(super) votes: ViewVotes,
    pub(super) granted: NodeSet,
}

/// All nodes, and their views.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cluster {
    pub(super) rules: VoteRules,
    pub(super) nodes: Vec<Node>,
    pub(super) views: BTreeMap<Epoch, View>,
    newest: Epoch,
}

/// Each step returns whether it was possible.
impl Cluster {
    /// All nodes are up. `breaks_ties`: half of the votes suffices with the first node.
    pub(super) fn new(votes: &[u32], breaks_ties: bool, last_man_standing: bool) -> Self {
        let tie_breakers = (0..votes.len()).filter(|_| breaks_ties).map(node_id).collect();
        let rules = VoteRules {
            votes: votes.iter().enumerate().map(|(at, &votes)| (node_id(at), votes)).collect(),
            expected_votes: votes.iter().sum(),
            two_node: false,
            wait_for_all: false,
            options: VoteOptions {
                tie_breakers,
                last_man_standing: last_man_standing.then_some(TOKEN),
            },
        };
        let nodes = vec![Node { up: true, ..Node::default() }; votes.len()];
        Self { rules, nodes, views: BTreeMap::new(), newest: Epoch(0) }
    }

    pub(super) fn is_up(&self, node: usize) -> bool {
        self.nodes[node].up
    }

    /// Votes of a node, as it counts them itself.
    pub(super) fn votes_of(&self, node: usize) -> u32 {
        self.rules.with_overrides(&self.nodes[node].vote_state.overrides).votes_of(node_id(node))
    }

    /// Those that are up and have not gone on to another view.
    pub(super) fn here(&self, view: Epoch) -> impl Iterator<Item = usize> + '_ {
        (0..self.nodes.len()).filter(move |&at| self.nodes[at].up && self.nodes[at].view == view)
    }

    /// These nodes propose a view, one bit for each. The ones in `stored` receive the plan and
    /// store its vote state. If those are all, the view is decided.
    pub(super) fn meet(&mut self, nodes: u16, stored: u16) -> bool {
        let bits = |bits: u16| (0..self.nodes.len()).filter(move |at| bits >> at & 1 == 1);
        let (nodes, stored): (Vec<usize>, Vec<usize>) =
            (bits(nodes).collect(), bits(stored).collect());
        self.ballot(&nodes, &stored, &BallotVoteChanges::default());
        true
    }

    /// One bit for each on one side.
    pub(super) fn cut(&mut self, nodes: u16) -> bool {
        for (at, node) in self.nodes.iter_mut().enumerate() {
            node.far_side = nodes >> at & 1 == 1;
        }
        true
    }

    /// The nodes on each side form one view and grant where they can.
    pub(super) fn merge_sides(&mut self) {
        for far_side in [false, true] {
            let up = |at: &usize| self.nodes[*at].up && self.nodes[*at].far_side == far_side;
            let members: Vec<usize> = (0..self.nodes.len()).filter(up).collect();
            let Some(&first) = members.first() else { continue };
            for &at in &members {
                self.install(at);
            }
            if self.whole_view(first).is_none_or(|(_, here)| here != members) {
                self.ballot(&members, &members, &BallotVoteChanges::default());
            }
            for &at in &members {
                self.install(at);
            }
            for &at in members.iter().chain(&members) {
                self.grant(at);
            }
        }
    }

    pub(super) fn start(&mut self, node: usize) -> bool {
        !core::mem::replace(&mut self.nodes[node].up, true)
    }

    /// The disk stays.
    pub(super) fn crash(&mut self, node: usize) -> bool {
        let Node { far_side, ref vote_state, .. } = self.nodes[node];
        let vote_state = vote_state.clone();
        self.nodes[node] = Node { far_side, vote_state, ..Node::default() };
        self.forget_empty_views();
        true
    }

    /// The view of a node, if no member is absent. Only then a ballot changes votes.
    fn whole_view(&self, node: usize) -> Option<(&View, Vec<usize>)> {
        let view = self.views.get(&self.nodes[node].view)?;
        let here: Vec<usize> = self.here(self.nodes[node].view).collect();
        let all = here.iter().map(|&at| node_id(at)).eq(view.agreement.members.iter());
        all.then_some((view, here))
    }

    pub(super) fn remove(&mut self, leaver: usize) -> bool {
        let Some((_, members)) = self.whole_view(leaver) else { return false };
        let departing: NodeSet = [node_id(leaver)].into_iter().collect();
        let removing = departing.clone();
        let changes = BallotVoteChanges { removing, departing, ..BallotVoteChanges::default() };
        self.ballot(&members, &members, &changes);
        self.crash(leaver)
    }

    pub(super) fn change_votes(&mut self, node: usize, votes: u32) -> bool {
        let Some((view, members)) = self.whole_view(node) else { return false };
        let change = VoteChange::Votes { node: node_id(node), votes };
        if !self.acts(self.nodes[node].view)
            || self.rules.check_change(&view.agreement, change).is_err()
        {
            return false;
        }
        let vote_change = Some(change);
        let changes = BallotVoteChanges { vote_change, ..BallotVoteChanges::default() };
        self.ballot(&members, &members, &changes);
        true
    }

    ///
    pub(super) fn stand_alone(&mut self, node: usize) -> bool {
        let Some((view, members)) = self.whole_view(node) else { return false };
        let removed = &view.agreement.vote_state.removed;
        let is_expected = |at: &usize| !members.contains(at) && !removed.contains(node_id(*at));
        let removing: NodeSet = (0..self.nodes.len()).filter(is_expected).map(node_id).collect();
        if !self.acts(self.nodes[node].view) || removing.is_empty() {
            return false;
        }
        let changes = BallotVoteChanges { removing, ..BallotVoteChanges::default() };
        self.ballot(&members, &members, &changes);
        true
    }

    /// These nodes answer a proposal, and `stored` ones confirm it.
    fn ballot(&mut self, nodes: &[usize], stored: &[usize], changes: &BallotVoteChanges) {
        self.newest.0 += 1;
        let epoch = self.newest;
        let report = |vote_state| VoteReport { vote_state, abstains: false, declaration: None };
        let reports = nodes.iter().map(|&at| (node_id(at), report(&self.nodes[at].vote_state)));
        let version = VoteVersion { epoch, proposer: None };
        let known = KnownVotes::of(&reports.collect());
        let (vote_state, abstaining) = self.rules.agree(version, known, changes);
        let ids: NodeSet = nodes.iter().copied().map(node_id).collect();
        let all: Vec<NodeId> = (0..self.nodes.len()).map(node_id).collect();
        let is_decided = stored == nodes;
        for &at in nodes {
            self.nodes[at].pending = if is_decided { epoch } else { Epoch(0) };
        }
        for &at in stored {
            let node = &mut self.nodes[at];
            node.vote_state = vote_state.clone();
            node.left_out.extend(all.iter().copied().filter(|&id| !ids.contains(id)));
        }
        if is_decided {
            let departing = &changes.departing;
            let members = ids.iter().filter(|&id| !departing.contains(id)).collect();
            let counted = if vote_state.version == version { departing } else { &NodeSet::new() };
            let vote_state = self.rules.after_departure(&vote_state, counted);
            let departed = departing.clone();
            let agreement =
                VoteAgreement { members, departed, vote_state, abstaining, had_quorum: true };
            let votes = self.rules.evaluate(&agreement, 0);
            self.views.insert(epoch, View { agreement, votes, granted: NodeSet::new() });
        }
        self.forget_empty_views();
    }

    /// A node receives the decision of the ballot that it confirmed last.
    pub(super) fn install(&mut self, at: usize) -> bool {
        let node = &mut self.nodes[at];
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

    /// A node grants in its view, and learns whether the last change of votes is complete there.
    pub(super) fn grant(&mut self, at: usize) -> bool {
        let epoch = self.nodes[at].view;
        let Some(view) = self.views.get_mut(&epoch).filter(|view| view.votes.eligible) else {
            return false;
        };
        let is_first = view.granted.insert(node_id(at));
        if self.acts(epoch)
            && let Some(view) = self.views.get_mut(&epoch)
        {
            view.votes.majorities.truncate(1);
            let complete = self.rules.complete(&view.agreement.vote_state);
            let known = &mut self.nodes[at].vote_state;
            let is_news = complete.is_newer_than(known);
            if is_news {
                *known = complete;
            }
            return is_first || is_news;
        }
        is_first
    }

    /// Until when a hub of that view may act, by the grants of those that renew leases with it.
    fn lease_end(&self, view: &View, hub: usize, here: &[usize]) -> Instant {
        let (now, timing) = (Instant::ZERO + TOKEN, Timing::new(TOKEN));
        let mut grants = GrantTable::default();
        grants.forget_grants(now);
        let heartbeat = grants.next_heartbeat(now);
        let renew = |a: usize, b: usize| !self.nodes[a].left_out.contains(node_id(b));
        let granted = here.iter().filter(|&&at| view.granted.contains(node_id(at)));
        for &at in granted.filter(|&&at| renew(at, hub) && renew(hub, at)) {
            grants.record_reply(now, incarnation_of(at), Some(heartbeat), &view.votes, &timing);
        }
        let nobody = incarnation_of(self.nodes.len());
        grants.update_lease(now, nobody, false, &view.votes, &timing)
    }

    /// How many views may act.
    pub(super) fn acting(&self) -> usize {
        self.views.keys().filter(|&&epoch| self.acts(epoch)).count()
    }

    /// Whether all nodes are in one view.
    pub(super) fn is_whole(&self) -> bool {
        let mut views = self.nodes.iter().map(|node| node.up.then_some(node.view));
        let first = views.next().flatten();
        first.is_some() && views.all(|view| view == first)
    }

    fn acts(&self, epoch: Epoch) -> bool {
        let here: Vec<usize> = self.here(epoch).collect();
        let ends = |view| here.iter().map(|&hub| self.lease_end(view, hub, &here)).max();
        self.views.get(&epoch).and_then(ends).is_some_and(|end| end > Instant::ZERO + TOKEN)
    }

    /// The remaining members of each view, and whether they have quorum; for people.
    pub(super) fn views(&self) -> impl Iterator<Item = String> + '_ {
        self.views.keys().map(|&epoch| {
            let here: Vec<usize> = self.here(epoch).collect();
            format!("in view {epoch}: {here:?}, quorate: {}", self.acts(epoch))
        })
    }
}
