//! Members leave cleanly: at their own request, or because an administrator kills them.
//!
//! The coordinator also evicts silent members (`detector::hub`) and lagging ones (`lagging`).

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
    /// Leaves cleanly, within two tokens. With `remove`, the node gives up its votes.
    pub fn leave(&mut self, now: Instant, remove: bool) {
        self.request_departure(now, self.me(), remove, None);
        self.handle_timeout(now);
    }

    /// Removes a member, as soon as there is a working view. `because`: the reason for the
    /// operators, or nothing. R-78.
    ///
    /// # Errors
    /// This node is in no view or is leaving, or the node is not a member.
    pub fn kill(&mut self, now: Instant, node: NodeId, because: String) -> Result<(), String> {
        let target = self.check_kill(now, node)?;
        let kill = Kill { by: self.me().node, because };
        self.request_departure(now, target, false, Some(kill));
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

    pub(crate) fn request_departure(
        &mut self,
        now: Instant,
        member: MemberId,
        remove: bool,
        kill: Option<Kill>,
    ) {
        // A node that is killed while it leaves must not be restarted.
        if let Some(before) = self.departure_mut(member) {
            before.kill = before.kill.take().or(kill);
            return;
        }
        let until =
            if member == self.me() { now + self.cfg.timing.leave_timeout() } else { Instant::FAR };
        self.request(now, Wanted::Departure(Departure { member, remove, kill }), until);
    }

    /// The departure of another member is over when it is in the view no longer. This node ends at
    /// once if no other one takes part in its own. That request stays, and tells how it ended.
    pub(crate) fn settle_departure(
        &mut self,
        now: Instant,
        departure: &Departure,
        is_late: bool,
    ) -> bool {
        if departure.member != self.me() {
            return !self.is_member(&departure.member);
        }
        let alone = match (&self.phase, &self.view) {
            (Phase::InView, Some(view)) => view.members.len() == 1,
            (Phase::Candidate(_), _) | (_, None) => true,
            _ => false,
        };
        let had_others = self.view.as_ref().is_some_and(|view| view.members.len() > 1);
        let kept = if alone {
            had_others.then_some(VotesKeptReason::NoView)
        } else {
            is_late.then_some(VotesKeptReason::NotInTime)
        };
        if let Some(why) = kept.filter(|_| departure.remove) {
            self.notice(now, self.me().node, Notice::VotesKept(why));
        }
        if alone || is_late {
            self.give_up_lease();
            self.depart();
        }
        false
    }

    /// Asks the coordinator to propose a view without the member. If this node is the coordinator,
    /// it proposes that itself, or asks the first deputy in contact if it leaves.
    pub(crate) fn send_leave(&mut self, now: Instant, view: ViewId, departure: Departure) {
        let Departure { member, remove, kill } = departure;
        let leave = Leave { view, member, remove, kill };
        if leave.kill.is_some() && member != self.me() {
            // If it hangs, it finds this when it wakes up.
            self.send(member, Frame::Leave(leave.clone()));
        }
        if !self.coordinates() {
            self.send(view.coordinator, Frame::Leave(leave));
            return;
        }
        if member != self.me() {
            self.propose_departure(now, &leave);
            return;
        }
        let Some(view) = &self.view else { return };
        let limit = now.before(self.cfg.timing.overdue());
        let in_contact = |id: &MemberId| {
            let hub = self.hub().and_then(|hub| hub.members.get(id));
            hub.is_some_and(|member| member.last_received >= limit)
        };
        let deputy = deputies(view).into_iter().find(in_contact);
        if let Some(to) = deputy.filter(|_| self.may_depart(now, view, &leave)) {
            self.send(to, Frame::Leave(leave));
        }
    }

    pub(crate) fn on_leave(&mut self, now: Instant, from: MemberId, leave: &Leave) {
        if !self.is_my_view(leave.view) || !self.is_member(&from) {
            return;
        }
        match &leave.kill {
            Some(kill) if leave.member == self.me() => {
                self.request_departure(now, self.me(), false, Some(kill.clone()));
                self.handle_timeout(now);
            }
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
        // Otherwise the request is repeated.
        if !self.coordinates() || self.may_depart(now, view, leave) {
            self.start_ballot(now, self.departure(view, leave));
        }
    }

    /// Whether the others keep quorum. An administrator may take it from them.
    fn may_depart(&self, now: Instant, view: &View, leave: &Leave) -> bool {
        leave.kill.is_some() || self.keeps_quorum(now, &self.departure(view, leave))
    }

    /// The ballot with which a member leaves. R-146.
    fn departure(&self, view: &View, leave: &Leave) -> ProposalDraft {
        // Without a quorum nothing can reduce the expected votes.
        let remove = leave.remove && self.votes.count.eligible;
        let node = leave.member.node;
        let departing: NodeSet = [node].into_iter().collect();
        let (reason, reported_by, because) = match &leave.kill {
            Some(kill) => (MembershipReason::Killed, kill.by, kill.because.clone()),
            None if remove => (MembershipReason::Removed, node, String::new()),
            None => (MembershipReason::Left, node, String::new()),
        };
        let change = Change { node, reason, reported_by, silent: Duration::ZERO, because };
        ProposalDraft {
            members: view.members.clone(),
            removing: if remove { departing.clone() } else { NodeSet::new() },
            departing,
            changes: MembershipChanges(vec![change]),
            ..ProposalDraft::default()
        }
    }

    /// A node that is killed leaves, also if this ballot is not decided. All others report the
    /// reason.
    pub(crate) fn note_kills(&mut self, now: Instant, propose: &Propose) {
        let killed = |change: &&Change| change.reason == MembershipReason::Killed;
        for change in propose.changes.iter().filter(killed) {
            let Change { node, reported_by: by, ref because, .. } = *change;
            if !because.is_empty() {
                self.notice(now, node, Notice::Killing { node, by, because: because.clone() });
            }
            if node == self.me().node && propose.departing.contains(node) {
                let kill = Kill { by, because: because.clone() };
                self.request_departure(now, self.me(), false, Some(kill));
            }
        }
    }

    /// The node has left. Messages that are still queued are lost; the event informs the clients
    /// (R-40m).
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
