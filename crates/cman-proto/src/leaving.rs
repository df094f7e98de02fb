//! Members that leave on request: because they shut down, or because an administrator kills them
//!
//!
//! The coordinator is asked to propose a view without the member. The member takes part in that
//! view change, and gives up its *lease*, which is its permission to act. So the others can
//! continue at once, whereas after a crash they must wait for the lease to expire. A coordinator
//! that wants to leave asks one of its *deputies*, the other members in their order of succession.
//!
//! Members that are evicted for being silent or slow are handled in `detector::hub` and `lagging`.

use cman_types::{Instant, MemberId, NodeId, NodeSet, View, ViewId};
use cman_wire::{
    Frame,
    frame::{Change, Kill, Leave, MembershipReason, Propose},
};
use core::time::Duration;

use crate::{
    engine::Engine,
    event::{Event, Fatal, Notice, VotesKeptReason},
    state::{
        ballots::{MembershipChanges, ProposalDraft},
        monitor::deputies,
        phase::Phase,
        requests::{Departure, Wanted},
    },
};

impl Engine {
    /// Leaves the cluster, which takes at most two token timeouts. With `remove`, the node also
    /// gives up its votes, so that the others no longer count it as missing.
    pub fn leave(&mut self, now: Instant, remove: bool) {
        self.request_departure(now, Departure { member: self.me(), remove, kill: None });
        self.handle_timeout(now);
    }

    /// Removes a member from the cluster, as soon as no view change is in progress. Unless
    /// `because` is empty, all members log it as the reason.
    ///
    /// # Errors
    /// Fails if `node` is not a member, or if this node has no view or is leaving.
    pub fn kill(&mut self, now: Instant, node: NodeId, because: String) -> Result<(), String> {
        let target = self.check_kill(now, node)?;
        let kill = Kill { by: self.me().node, because };
        self.request_departure(now, Departure::killed(target, kill));
        self.handle_timeout(now);
        Ok(())
    }

    fn check_kill(&self, now: Instant, node: NodeId) -> Result<MemberId, String> {
        let Some(view) = &self.view else {
            return Err("this node is in no view yet; try again when it is a member".into());
        };
        let Some(target) = view.member_of_node(node).map(|member| member.id) else {
            return Err(if self.disallowed(now).contains(node) {
                format!(
                    "node {node} is disallowed: it belongs to another part of the cluster. Kill it \
                     from a node of that part, or restart it"
                )
            } else {
                format!("node {node} is not a member; see `cman node list`")
            });
        };
        if self.is_leaving() && target != self.me() {
            return Err("this node leaves the cluster; ask another one".into());
        }
        Ok(target)
    }

    pub(crate) fn request_departure(&mut self, now: Instant, departure: Departure) {
        // If the member is leaving already, a kill is still recorded, because a node that was
        // killed must not be restarted automatically.
        if let Some(earlier) = self.departure_mut(departure.member) {
            earlier.kill = earlier.kill.take().or(departure.kill);
            return;
        }

        // This node ends at its timeout in any case. Another member's departure is requested until
        // that member is gone.
        let is_own = departure.member == self.me();
        let until = if is_own { now + self.cfg.timing.leave_timeout() } else { Instant::FAR };
        self.request(now, Wanted::Departure(departure), until);
    }

    /// Returns whether the request for a departure can be dropped.
    ///
    /// If it is this node's own departure, and no view change can bring it about in time, the node
    /// ends without one. The request for its own departure is never dropped, not even then, as it
    /// records whether the node was killed.
    pub(crate) fn settle_departure(
        &mut self,
        now: Instant,
        departure: &Departure,
        has_timed_out: bool,
    ) -> bool {
        if departure.member != self.me() {
            return !self.is_member(&departure.member);
        }

        // A candidate, a node that is looking for a view, has nobody to ask for a view change.
        let is_alone = match (&self.phase, &self.view) {
            (Phase::InView, Some(view)) => view.members.len() == 1,
            (Phase::Candidate(_), _) | (_, None) => true,
            _ => false,
        };
        if !is_alone && !has_timed_out {
            return false;
        }

        // Votes can be given up only in a view change, so the others will keep expecting them.
        if departure.remove {
            let had_others = self.view.as_ref().is_some_and(|view| view.members.len() > 1);
            if !is_alone {
                self.notice(now, self.me().node, Notice::VotesKept(VotesKeptReason::NotInTime));
            } else if had_others {
                self.notice(now, self.me().node, Notice::VotesKept(VotesKeptReason::NoView));
            }
        }
        self.give_up_lease();
        self.depart();
        false
    }

    /// Passes a requested departure to the node that has to propose the view without the member.
    pub(crate) fn send_leave(&mut self, now: Instant, view: ViewId, departure: Departure) {
        let Departure { member, remove, kill } = departure;
        let leave = Leave { view, member, remove, kill };

        // A killed member is also told directly. If it hangs and misses the view change, it finds
        // this frame when it wakes up.
        if leave.kill.is_some() && member != self.me() {
            self.send(member, Frame::Leave(leave.clone()));
        }

        if !self.coordinates() {
            self.send(view.coordinator, Frame::Leave(leave));
        } else if member == self.me() {
            self.send_leave_to_deputy(now, leave);
        } else {
            self.propose_departure(now, &leave);
        }
    }

    /// As a coordinator that leaves, asks the first deputy that still replies to take over.
    fn send_leave_to_deputy(&mut self, now: Instant, leave: Leave) {
        let Some(view) = &self.view else { return };
        let cutoff = now.before(self.cfg.timing.overdue());
        let still_replies = |id: &MemberId| {
            let contact = self.hub().and_then(|hub| hub.members.get(id));
            contact.is_some_and(|contact| contact.last_received >= cutoff)
        };
        if let Some(deputy) = deputies(view).into_iter().find(still_replies)
            && self.may_depart(now, view, &leave)
        {
            self.send(deputy, Frame::Leave(leave));
        }
    }

    pub(crate) fn on_leave(&mut self, now: Instant, from: MemberId, leave: &Leave) {
        if !self.is_my_view(leave.view) || !self.is_member(&from) {
            return;
        }
        match &leave.kill {
            Some(kill) if leave.member == self.me() => {
                self.request_departure(now, Departure::killed(self.me(), kill.clone()));
                self.handle_timeout(now);
            }
            // This node proposes as the coordinator, or as the deputy of a coordinator that leaves.
            _ if self.coordinates() || self.coordinator() == Some(from) => {
                self.propose_departure(now, leave);
            }
            _ => {}
        }
    }

    fn propose_departure(&mut self, now: Instant, leave: &Leave) {
        let Some(view) = self.view.as_ref().filter(|view| view.contains(&leave.member)) else {
            return;
        };
        // If the departure has to wait, the request is dropped, and its sender repeats it. A deputy
        // does not check, because the leaving coordinator has done so.
        if !self.coordinates() || self.may_depart(now, view, leave) {
            self.start_ballot(now, self.departure_proposal(view, leave));
        }
    }

    /// Whether the member may leave now. It has to wait while its departure would needlessly
    /// interrupt the quorum of the others, for example just after one of them has restarted. A kill
    /// never waits.
    fn may_depart(&self, now: Instant, view: &View, leave: &Leave) -> bool {
        leave.kill.is_some() || self.keeps_quorum(now, &self.departure_proposal(view, leave))
    }

    fn departure_proposal(&self, view: &View, leave: &Leave) -> ProposalDraft {
        // A view with too few votes for quorum must not lower the expected votes.
        let remove = leave.remove && self.votes.count.eligible;
        let node = leave.member.node;
        let departing: NodeSet = [node].into_iter().collect();
        let (reason, reported_by, because) = match &leave.kill {
            Some(kill) => (MembershipReason::Killed, kill.by, kill.because.clone()),
            None if remove => (MembershipReason::Removed, node, String::new()),
            None => (MembershipReason::Left, node, String::new()),
        };
        let change = Change { node, reason, reported_by, silent: Duration::ZERO, because };

        // The departing node stays in the list, because it takes part in the view change.
        ProposalDraft {
            members: view.members.clone(),
            removing: if remove { departing.clone() } else { NodeSet::new() },
            departing,
            changes: MembershipChanges(vec![change]),
            ..ProposalDraft::default()
        }
    }

    /// Logs the kills in a proposed view. If this node is among them, it begins to leave, so that
    /// it ends even if that view is never installed.
    pub(crate) fn note_kills(&mut self, now: Instant, propose: &Propose) {
        let killed = |change: &&Change| change.reason == MembershipReason::Killed;
        for change in propose.changes.iter().filter(killed) {
            let Change { node, reported_by: by, ref because, .. } = *change;
            if !because.is_empty() {
                self.notice(now, node, Notice::Killing { node, by, because: because.clone() });
            }
            if node == self.me().node && propose.departing.contains(node) {
                let kill = Kill { by, because: because.clone() };
                self.request_departure(now, Departure::killed(self.me(), kill));
            }
        }
    }

    /// Ends this node's part in the cluster. Messages that are still queued are lost, which the
    /// clients can tell from the event (R-40m).
    pub(crate) fn depart(&mut self) {
        match self.departure_of(self.me()).and_then(|departure| departure.kill.as_ref()) {
            Some(kill) => {
                self.end_fatally(Fatal::Killed { by: kill.by, because: kill.because.clone() })
            }
            None => {
                self.phase = Phase::Ended;
                self.emit(Event::Left);
            }
        }
    }
}
