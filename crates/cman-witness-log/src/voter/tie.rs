//! Lets the healthy side win a tie (W-17).
//!
//! The *witness* is a log on shared storage, whose last record names the nodes that have its vote.
//! When two halves of a cluster lose each other, the first one to write a record gets the vote.
//! That may be the machine whose cable was pulled, which no client can reach. So a node waits
//! before it writes if it sees a fault of its own network, or if the other side could run more
//! services. The protocol tolerates any delay of a write, so this is safe.
//!
//! A node asks for the vote with a *question*, which names its members and two times: the *wait*
//! before a new vote counts, and the *hold* for which it may still act after it has lost the vote.
//!
//! Votes are given for a *ring*, which is a series of views (agreed lists of members) with the same
//! members. During a tie, the node is still in its old ring, while it asks about the smaller view
//! that it proposes.

use super::{Output, Standing, Voter};
use cman_types::{
    Instant,
    witness::{Question, ViewName},
};

/// What is wrong with the network of this node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct NetworkFaults {
    /// None of its cluster links has a carrier.
    pub no_carrier: bool,
    /// The address in the setting `ping` does not answer.
    pub no_ping: bool,
}

/// When each fault was last seen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct SeenFaults {
    no_carrier_at: Option<Instant>,
    no_ping_at: Option<Instant>,
}

impl SeenFaults {
    pub(super) const NONE: Self = Self { no_carrier_at: None, no_ping_at: None };
}

impl Voter {
    /// Notes the result of a check of the network. Repeat it while a fault lasts.
    pub const fn on_network(&mut self, now: Instant, faults: NetworkFaults) {
        if faults.no_carrier {
            self.faults.no_carrier_at = Some(now);
        }
        if faults.no_ping {
            self.faults.no_ping_at = Some(now);
        }
    }

    /// Whether this question may begin a tie. Only then does the caller have to compare the
    /// services of the two sides, which is costly, and call [`Self::set_runs_fewer_services`].
    #[must_use]
    pub fn may_begin_tie(&self, question: &Question) -> bool {
        self.last.as_ref().is_some_and(|last| {
            last.tie_began_at.is_none()
                && !last.record.members.without(&question.members).is_empty()
        })
    }

    /// Sets whether this node's side, the members of the question, could run fewer services than
    /// the other side.
    pub const fn set_runs_fewer_services(&mut self, runs_fewer: bool) {
        self.runs_fewer_services = runs_fewer;
    }

    /// Sets the ring of the view that the node has installed. It differs from the ring of the
    /// question while a proposed view waits for the witness.
    pub const fn set_installed_ring(&mut self, ring: Option<ViewName>) {
        self.installed_ring = ring;
    }

    /// Notes the beginning of a tie: the first moment at which this node could write a record that
    /// leaves out a node of the last record. The delay counts from then on.
    pub(super) fn note_tie(&mut self, now: Instant, question: &Question) {
        let could_write = self.standing(now) == Standing::Writes;
        let Some(last) = &mut self.last else { return };
        if last.record.members.without(&question.members).is_empty() {
            last.tie_began_at = None;
        } else if could_write {
            last.tie_began_at.get_or_insert(now);
        }
    }

    /// Until when this node lets the others write first, unless that time is over.
    pub(super) fn end_of_yielding(&self, now: Instant, question: &Question) -> Option<Instant> {
        let began_at = self.last.as_ref()?.tie_began_at?;
        // If an operator has declared the other nodes to be off, there is nobody to wait for.
        if self.may_take_vote {
            return None;
        }

        // If the partner has left cleanly, the smaller view is installed already, and has no rival.
        // The old record cannot renew the vote of that view, so a delay would cost it its quorum. A
        // vote is valid for two poll periods.
        let has_vote =
            self.voted.is_some_and(|(_, confirmed_at)| now < confirmed_at + question.poll * 2);
        if has_vote && self.waiting_ring(question).is_none() {
            return None;
        }

        // A recent fault counts even if it has ended, because a switch port may forward nothing for
        // half a minute after its carrier has returned. 4/3 of the hold reaches back to before the
        // partner fell silent.
        let look_back = question.hold * 4 / 3;
        let SeenFaults { no_carrier_at, no_ping_at } = self.faults;
        let mut end = began_at;
        for seen_at in [no_carrier_at, no_ping_at].into_iter().flatten() {
            // The delays add up, so a pulled cable still loses while the gateway is down for all.
            if began_at < seen_at + look_back {
                end += question.wait / 2;
            }
        }
        // This delay is half of that for a fault. So a healthy side wins even if it could run fewer
        // services, because no client could reach those of the faulty side.
        if self.runs_fewer_services {
            end += question.wait / 4;
        }
        if now < end { Some(end) } else { None }
    }

    /// Returns the old ring, if the node is still in it and the last record gives it the vote.
    fn waiting_ring(&self, question: &Question) -> Option<ViewName> {
        let (ring, config) = self.last.as_ref()?.voted_ring?;
        // In another configuration the ring may need a longer hold than the record has (W-07).
        let is_covered = config == question.config;
        let is_being_replaced = Some(ring) == self.installed_ring && ring != question.ring;
        if is_covered && is_being_replaced { Some(ring) } else { None }
    }

    /// Renews the vote of the installed view during the delay. If the other side is really dead,
    /// this node then takes over later, but never loses its quorum.
    pub(super) fn renew_waiting_ring(&mut self, question: &Question) {
        let (Some(ring), Some(last), Some(confirmed_at)) =
            (self.waiting_ring(question), &self.last, self.confirmed_at)
        else {
            return;
        };
        // Report the vote only if it differs from the last one that was reported.
        if self.voted.replace((ring, confirmed_at)) != Some((ring, confirmed_at)) {
            // `clear_at` is when the earlier holders of the vote can no longer act.
            let clear_at = last.clear_at;
            self.outputs.push_back(Output::Vote { ring, confirmed_at, clear_at, is_sole: false });
        }
    }
}
