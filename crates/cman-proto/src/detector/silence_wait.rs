//! A side that would have no quorum waits long before it removes silent members.
//!
//! It waits as a candidate. So it joins others as any candidate does, and if the members return,
//! all come from the same view, and programs see no departure.

use cman_types::{Instant, MemberId, NodeSet, View};
use cman_wire::frame::HelloKind;
use core::time::Duration;

use crate::{
    engine::Engine,
    event::Notice,
    state::{
        ballots::ProposalDraft,
        silence_wait::{SilenceWait, ViewDemand},
    },
};

impl Engine {
    /// Sets what the programs of this node gain by a view without silent members.
    pub const fn set_view_demand(&mut self, demand: ViewDemand) {
        self.detection.view_demand = demand;
    }

    /// The silent members that this node keeps in its view, because it has no quorum without them.
    #[must_use]
    pub fn awaited_members(&self, now: Instant) -> NodeSet {
        let wait = self.detection.silence_wait.as_ref().filter(|_| !self.is_quorate(now));
        wait.map(|wait| wait.silent.clone()).unwrap_or_default()
    }

    /// Whether this node has waited for silent members since its last install. For checkers.
    #[must_use]
    pub const fn has_waited(&self) -> bool {
        self.detection.silence_wait.is_some()
    }

    /// This node waits for no silent member until its next view. A working view is not affected.
    pub fn cancel_silence_wait(&mut self, now: Instant) {
        if !self.is_working() {
            let wait = self.detection.silence_wait.get_or_insert_with(|| SilenceWait::new(now));
            wait.is_cancelled = true;
        }
    }

    /// Begins or continues the wait in place of this ballot, if the rule applies to it.
    pub(crate) fn holds_back_ballot(&mut self, now: Instant, draft: &ProposalDraft) -> bool {
        let members: Vec<MemberId> = draft.members.iter().map(|member| member.id).collect();
        let is_requested = draft.changes.0.iter().any(|change| change.reason.is_requested());
        let sides = [self.with_candidates(now, &members), members];
        let holds = !is_requested
            && sides.iter().any(|side| self.waits_for_silent(now, side, &draft.stopped));
        if holds && !self.is_candidate() {
            let why = "it has no quorum without the silent members";
            self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
        }
        holds
    }

    /// A hub sees only the members that reply. Its side also has those that already wait as
    /// candidates. A candidate has probed them, so its ballot names its whole side.
    fn with_candidates(&self, now: Instant, members: &[MemberId]) -> Vec<MemberId> {
        let valid = now.before(self.hello_window());
        let waits = |id: &MemberId| {
            let received = self.admission.hellos.get(&id.node);
            received.is_some_and(|it| it.at >= valid && it.hello.kind == HelloKind::Candidate)
        };
        let waiting = self.running_members().filter(|id| !self.is_candidate() && waits(id));
        members.iter().copied().chain(waiting).collect()
    }

    /// Begins or continues the wait if a view of `side` has no quorum for lack of silent members.
    pub(crate) fn waits_for_silent(
        &mut self,
        now: Instant,
        side: &[MemberId],
        stopped: &[MemberId],
    ) -> bool {
        let nodes: NodeSet = side.iter().map(|id| id.node).collect();
        if !self.may_wait(now, side) || self.may_have_quorum(&nodes) {
            return false;
        }
        let stopped: NodeSet = stopped.iter().map(|id| id.node).collect();
        let silent = self.silent_members(now).without(&nodes).without(&stopped);
        if !self.may_have_quorum(&nodes.iter().chain(silent.iter()).collect()) {
            return false;
        }
        if self.detection.silence_wait.is_none() {
            let notice = Notice::AwaitingSilent(silent.clone(), self.cfg.timing.silence_wait());
            self.notice(now, self.me().node, notice);
        }
        let wait = self.detection.silence_wait.get_or_insert_with(|| SilenceWait::new(now));
        (wait.held_at, wait.silent) = (now, silent);
        true
    }

    /// When the best candidate of `side` may propose after a wait. Ports of a switch return one by
    /// one, and the first majority must not remove the rest. R-261.
    pub(crate) fn first_turn_after_wait(&self, now: Instant, side: &[MemberId]) -> Option<Instant> {
        let wait = self.detection.silence_wait.as_ref().filter(|wait| !wait.is_cancelled)?;
        let timing = &self.cfg.timing;
        let expects_more = self.may_wait(now, side) && self.running_members().count() > side.len();
        Some(
            wait.held_at
                + if expects_more { timing.base_token } else { timing.listen_when_complete() },
        )
    }

    /// For how long a member that this node has waited for in vain is silent.
    pub(crate) fn awaited_silence(&self, now: Instant, id: &MemberId) -> Option<Duration> {
        let wait = self.detection.silence_wait.as_ref().filter(|it| it.silent.contains(id.node))?;
        let hello = self.admission.hellos.get(&id.node).map_or(Instant::ZERO, |hello| hello.at);
        let silence = now.since(hello.max(wait.since.before(self.cfg.timing.token)));
        (silence > self.hello_window()).then_some(silence)
    }

    /// Whether this node would rather keep the coordinator of its last view than reject it.
    pub(crate) fn welcomes_back(&self, now: Instant, coordinator: MemberId) -> bool {
        !self.is_quorate(now) && self.may_wait(now, &[coordinator])
    }

    fn may_wait(&self, now: Instant, side: &[MemberId]) -> bool {
        let is_over = |wait: &SilenceWait| {
            wait.is_cancelled || now.since(wait.since) >= self.cfg.timing.silence_wait()
        };
        !self.detection.silence_wait.as_ref().is_some_and(is_over)
            && !self.detection.view_demand.is_urgent
            && side.iter().all(|id| self.is_member(id))
    }

    fn may_have_quorum(&self, nodes: &NodeSet) -> bool {
        let count = &self.votes.count;
        let device =
            self.detection.view_demand.device_votes.max(self.votes.device.possible_votes());
        !count.waiting_for_all && count.is_majority(nodes, device)
    }

    /// The members of the last view that have not ended, and that this node is not about to kill.
    fn running_members(&self) -> impl Iterator<Item = MemberId> + '_ {
        let members = self.view.iter().flat_map(View::ids);
        members.filter(|id| !self.detection.ended.contains(id) && self.departure_of(*id).is_none())
    }

    /// Those of which nothing is known: no reply or hello arrives, and no coordinator names them.
    fn silent_members(&self, now: Instant) -> NodeSet {
        let (valid, late) = (now.before(self.hello_window()), now.before(self.cfg.timing.late()));
        let hellos = self.admission.hellos.values().filter(|received| received.at >= valid);
        let views = hellos.clone().filter(|it| it.hello.kind == HelloKind::Coordinator);
        let replying = self
            .hub()
            .into_iter()
            .flat_map(|hub| &hub.members)
            .filter(|(_, member)| member.evidence.is_some_and(|at| at >= late));
        let known: NodeSet = hellos
            .map(|received| received.from.node)
            .chain(views.flat_map(|received| received.hello.members.iter()))
            .chain(replying.map(|(id, _)| id.node))
            .collect();
        self.running_members().map(|id| id.node).filter(|&node| !known.contains(node)).collect()
    }
}
