//! Remembers the remedies that have not helped a service, so that no node repeats them (KP-44).
//!
//! The node that uses a remedy publishes that. It may be gone soon afterwards, above all if the
//! remedy is its own fencing. So for as long as the service is in trouble, the other nodes copy
//! what they hear. Each node forgets everything once it has seen the service healthy for a while.
//!
//! A move counts only if the service reaches another node. It may instead return to the node that
//! gave it up, for example because that node was reset during the stop, and was back before it had
//! been fenced. So a node publishes its copy of a move only once it has held the service itself.

use super::Action;
use crate::tried::Tried;
use cman_types::Instant;
use core::time::Duration;

/// A service that has been healthy for this long has recovered. A shorter time would prove little,
/// because a load that has followed the service may take minutes to build up again.
pub const RECOVERED_AFTER: Duration = Duration::from_secs(300);
/// All nodes have learnt of an operator's command within this time. Until then, what they still
/// publish must not be copied.
const FORGETTING_TIME: Duration = Duration::from_secs(3);
/// A node that is still not ready so long after the service has recovered elsewhere was not merely
/// overloaded by its clients.
const LOCAL_AFTER: Duration = Duration::from_secs(10);

/// The part that this node has played in the move that `own` records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Part {
    /// It has at most heard of the move, and remembers it only until the service runs well again.
    #[default]
    Bystander,
    /// It has given the service up, and has not seen another holder yet.
    GivingUp,
    /// It has given the service up, and another node has taken over.
    Predecessor,
    /// It has held the service since the move.
    Successor,
}

#[derive(Debug, Default)]
pub(super) struct RemedyMemory {
    own: Tried,
    /// What the other nodes publish.
    heard: Tried,
    /// What the cluster has received on the current connection.
    published: Tried,
    healthy_since: Option<Instant>,
    forgetting_until: Instant,
    part: Part,
    /// Whether this machine has stored that it was fenced, so that it knows that after its reboot.
    is_fencing_stored: bool,
}

impl RemedyMemory {
    /// What any node has tried.
    pub(super) const fn tried(&self) -> Tried {
        self.own.or(self.heard)
    }

    pub(super) fn may_move(&self, now: Instant) -> bool {
        !self.tried().has_moved && now >= self.forgetting_until
    }

    pub(super) const fn record_move(&mut self) {
        self.own.has_moved = true;
        self.part = Part::GivingUp;
        self.healthy_since = None;
    }

    pub(super) fn record_fencing(&mut self, actions: &mut Vec<Action>) {
        self.recall_fencing();
        actions.push(Action::StoreFencing(true));
    }

    pub(super) const fn recall_fencing(&mut self) {
        self.own.has_fenced = true;
        self.is_fencing_stored = true;
        self.healthy_since = None;
    }

    pub(super) const fn hear(&mut self, tried: Tried) {
        self.heard = tried;
    }

    /// An operator has acted, and may have repaired the cause. That allows another move, but not
    /// another fencing, which nobody would expect from a command such as `cman service start`.
    pub(super) fn allow_move(&mut self, now: Instant) {
        if self.tried().has_moved {
            self.own.has_moved = false;
            self.part = Part::Bystander;
            self.forgetting_until = now + FORGETTING_TIME;
        }
    }

    /// This node is not ready, although it does not run the service. If it has given the service up
    /// for that reason, the fault was its own, and the next node deserves a failover too.
    pub(super) fn on_unready_without_service(&mut self, now: Instant) {
        let has_given_up = matches!(self.part, Part::GivingUp | Part::Predecessor);
        if has_given_up && self.healthy_since.is_some_and(|since| now >= since + LOCAL_AFTER) {
            self.allow_move(now);
            self.own.has_move_helped = true;
        }
    }

    /// This node has got the lock. If it was the last one to hold it, no other node has been tried.
    pub(super) fn on_grant(&mut self) {
        if self.part == Part::GivingUp {
            self.own.has_moved = false;
            self.part = Part::Bystander;
        }
    }

    /// The table of locks shows a holder, on this node or on another one.
    pub(super) const fn on_holder(&mut self, is_here: bool) {
        match self.part {
            Part::Bystander if is_here && self.own.has_moved => self.part = Part::Successor,
            Part::GivingUp if !is_here => self.part = Part::Predecessor,
            _ => {}
        }
    }

    /// Records whether the service is running well, on whichever node.
    pub(super) fn observe(&mut self, now: Instant, is_healthy: bool, actions: &mut Vec<Action>) {
        self.own.has_move_helped &= now < self.forgetting_until;
        if self.heard.has_move_helped {
            self.allow_move(now);
        }
        if !is_healthy {
            self.healthy_since = None;
            self.own.has_moved |= self.heard.has_moved && now >= self.forgetting_until;
            self.own.has_fenced |= self.heard.has_fenced;
        } else if now >= *self.healthy_since.get_or_insert(now) + RECOVERED_AFTER {
            self.forget(actions);
        } else if self.part == Part::Bystander {
            self.own.has_moved = false;
        }
    }

    pub(super) fn forget(&mut self, actions: &mut Vec<Action>) {
        self.own = Tried::default();
        self.part = Part::Bystander;
        self.healthy_since = None;
        if std::mem::take(&mut self.is_fencing_stored) {
            actions.push(Action::StoreFencing(false));
        }
    }

    pub(super) fn disconnect(&mut self) {
        self.published = Tried::default();
        self.healthy_since = None;
    }

    pub(super) fn publish(&mut self, actions: &mut Vec<Action>) {
        let has_moved = self.own.has_moved && self.part != Part::Bystander;
        let shown = Tried { has_moved, ..self.own };
        if self.published != shown {
            self.published = shown;
            actions.push(Action::ShowTried(shown));
        }
    }
}
