//! Postpones a view that would have no quorum, in the hope that the silent members return (R-260,
//!
//!
//! Suppose that a switch reboots, and n1, n2 and n3 are all cut off from each other. A view of n1
//! alone would be useless, because it has no quorum. It would also be harmful: programs would be
//! told that n2 and n3 have failed, and a lock manager cannot undo that. So n1 keeps its old list
//! of members for a while. If the others return in time, programs see no departure.
//!
//! Meanwhile the node is a *candidate*: it has no working view, announces itself with *hellos*, and
//! can join others as usual. A *side* is a set of nodes that can still reach each other, and a
//! *ballot* is a proposed view.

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
    /// Tells the engine of reasons not to wait: a program may need the new view at once, or a
    /// quorum device (an extra voter) may give that view quorum.
    pub const fn set_view_demand(&mut self, demand: ViewDemand) {
        self.detection.view_demand = demand;
    }

    /// The silent members that this node keeps in its view, because it has no quorum without them.
    #[must_use]
    pub fn awaited_members(&self, now: Instant) -> NodeSet {
        match &self.detection.silence_wait {
            Some(wait) if !self.is_quorate(now) => wait.silent.clone(),
            _ => NodeSet::new(),
        }
    }

    /// Whether this node has waited for silent members since it last installed a view. This is for
    /// the simulator's checkers.
    #[must_use]
    pub const fn has_waited(&self) -> bool {
        self.detection.silence_wait.is_some()
    }

    /// Ends the wait, and prevents another one until the next view is installed. This does nothing
    /// while the node has a working view.
    pub fn cancel_silence_wait(&mut self, now: Instant) {
        if !self.is_working() {
            let wait = self.detection.silence_wait.get_or_insert_with(|| SilenceWait::new(now));
            wait.is_cancelled = true;
        }
    }

    /// Returns whether this ballot must be postponed. If so, the wait begins or continues, and this
    /// node becomes a candidate. A ballot with which a member leaves or is killed is never
    /// postponed.
    pub(crate) fn holds_back_ballot(&mut self, now: Instant, draft: &ProposalDraft) -> bool {
        let members: Vec<MemberId> = draft.members.iter().map(|member| member.id).collect();
        let is_requested = draft.changes.0.iter().any(|change| change.reason.is_requested());
        // The side of this node is the ballot's members, possibly with some candidates. The ballot
        // waits if either set should.
        let sides = [self.with_candidates(now, &members), members];
        let holds = !is_requested
            && sides.iter().any(|side| self.waits_for_silent(now, side, &draft.stopped));

        if holds && !self.is_candidate() {
            let why = "it has no quorum without the silent members";
            self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
        }
        holds
    }

    /// Adds the members of the last view that are already waiting as candidates. They no longer
    /// reply to heartbeats, so the ballot omits them although they are on this side. If this node
    /// is a candidate itself, it has probed them, and its ballot already names the whole side.
    fn with_candidates(&self, now: Instant, members: &[MemberId]) -> Vec<MemberId> {
        if self.is_candidate() {
            return members.to_vec();
        }
        let valid = now.before(self.hello_window());
        let waits = |id: &MemberId| {
            let received = self.admission.hellos.get(&id.node);
            received.is_some_and(|last| last.at >= valid && last.hello.kind == HelloKind::Candidate)
        };
        members.iter().copied().chain(self.running_members().filter(waits)).collect()
    }

    /// Returns whether `side` should wait, and if so begins or continues the wait. It should if it
    /// cannot have quorum alone, but could with the silent members. `stopped` members will not
    /// return.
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
        wait.held_at = now;
        wait.silent = silent;
        true
    }

    /// The earliest time at which a candidate of `side` may propose after a wait. The ports of a
    /// switch come back one by one, and the first majority must not remove the nodes that are about
    /// to follow. So the pause is longer while members are still missing. Returns `None` if
    /// there was no wait, or if it was cancelled.
    pub(crate) fn first_turn_after_wait(&self, now: Instant, side: &[MemberId]) -> Option<Instant> {
        let wait = self.detection.silence_wait.as_ref().filter(|wait| !wait.is_cancelled)?;
        let timing = &self.cfg.timing;
        let expects_more = self.may_wait(now, side) && self.running_members().count() > side.len();
        let pause = if expects_more { timing.base_token } else { timing.listen_when_complete() };
        Some(wait.held_at + pause)
    }

    /// How long an awaited member has been silent, or `None` if it was not awaited or is back.
    pub(crate) fn awaited_silence(&self, now: Instant, id: &MemberId) -> Option<Duration> {
        let wait =
            self.detection.silence_wait.as_ref().filter(|wait| wait.silent.contains(id.node))?;

        // The member had already been silent for a token timeout when the wait began. If it has
        // sent a hello since then, its silence counts from that hello.
        let hello_at = self.admission.hellos.get(&id.node).map_or(Instant::ZERO, |hello| hello.at);
        let silence = now.since(hello_at.max(wait.since.before(self.cfg.timing.token)));
        (silence > self.hello_window()).then_some(silence)
    }

    /// Normally a node rejects the proposals of a coordinator that has just fallen silent.
    /// Returns whether this node makes an exception, because it has no quorum and may still wait
    /// for that coordinator.
    pub(crate) fn welcomes_back(&self, now: Instant, coordinator: MemberId) -> bool {
        !self.is_quorate(now) && self.may_wait(now, &[coordinator])
    }

    /// Whether a wait is allowed at all: it has not run out or been cancelled, no program urgently
    /// needs the view, and `side` has no node from outside the last view.
    fn may_wait(&self, now: Instant, side: &[MemberId]) -> bool {
        let is_over = |wait: &SilenceWait| {
            wait.is_cancelled || now.since(wait.since) >= self.cfg.timing.silence_wait()
        };
        !self.detection.silence_wait.as_ref().is_some_and(is_over)
            && !self.detection.view_demand.is_urgent
            && side.iter().all(|id| self.is_member(id))
    }

    /// Whether these nodes would be a majority, assuming that a quorum device votes for them. They
    /// would not while the option `wait_for_all` still demands all nodes.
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

    /// The members of which nothing is known: neither replies nor hellos arrive from them, and no
    /// coordinator's hello lists them in its view.
    fn silent_members(&self, now: Instant) -> NodeSet {
        let valid = now.before(self.hello_window());
        let late = now.before(self.cfg.timing.late());
        let hellos = self.admission.hellos.values().filter(|received| received.at >= valid);
        let views = hellos.clone().filter(|received| received.hello.kind == HelloKind::Coordinator);
        let replying = self
            .hub()
            .into_iter()
            .flat_map(|hub| &hub.members)
            .filter(|(_, member)| member.known_alive_at.is_some_and(|at| at >= late));

        let known: NodeSet = hellos
            .map(|received| received.from.node)
            .chain(views.flat_map(|received| received.hello.members.iter()))
            .chain(replying.map(|(id, _)| id.node))
            .collect();
        self.running_members().map(|id| id.node).filter(|&node| !known.contains(node)).collect()
    }
}
