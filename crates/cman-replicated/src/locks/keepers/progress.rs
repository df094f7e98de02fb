//! Chooses the next step for each lock request of this node, whenever the lock table, the time or
//! the node's lease has changed. The parent module has a diagram of the phases of a request.
//!
//! A request gets its lock in two steps. When it is first in line and nothing hinders it, this node
//! multicasts `Take`, whose delivery makes it the holder in the table of every member. If there is
//! still no hindrance then, the client receives the *grant*, and may start its work.
//!
//! A grant is valid for one *tenure*, which is an uninterrupted stretch of quorum on this node.
//! When the lease expires, the tenure ends, and the node loses all its locks (LK-03).

use super::{Locks, Phase, clients::gives_up};
use crate::{
    locks::{Entry, Grant, Hindrance, LockOperation, LockOutcome, LockTerms, gate::Gate},
    output::Outbox,
};
use cman_types::{Instant, NodeId};
use core::time::Duration;

/// How long a request that could take a free lock leaves it to the request that is first in line
/// (LK-10). This is longer than the first request has to wait for absent holders (LK-04).
const OVERTAKE_AFTER: Duration = Duration::from_secs(4);

impl Locks {
    /// Takes every step that the table, the time and the lease now allow. Call this before and
    /// after each input, so that no grant has to wait for the next input.
    pub(crate) fn advance(&mut self, now: Instant, lease_end: Instant, out: &mut Outbox) {
        self.set_lease(now, lease_end, out);
        self.end_void_tenure(now, out);

        // One timer serves all requests. Each request that still has a deadline sets it again
        // below.
        if self.due <= now {
            self.due = Instant::FAR;
            self.service_changes += 1;
            self.changed.extend(self.own.values().map(|own| own.terms.name.clone()));
        }

        while let Some(name) = self.changed.pop_first() {
            self.update_holdings(&name);

            let entries = self.table.of(&name);
            let first = entries.first().map(Entry::id);
            let own_entries: Vec<Entry> =
                entries.iter().filter(|entry| entry.node == self.me).cloned().collect();
            for entry in own_entries {
                // The node whose request is first in line, unless `entry` is that request.
                let ahead = first.filter(|first| *first != entry.id()).map(|(node, _)| node);
                self.examine_storage(&entry, out);
                self.examine_rivals(now, &entry, out);
                self.examine(now, &entry, ahead, out);
            }
        }
    }

    /// Identifies the current tenure; `None` without quorum. The value is the time at which the
    /// tenure began, so a daemon that restarts within one boot never reuses it (LK-03).
    pub(crate) fn tenure(&self) -> Option<u64> {
        self.gate.quorate_since.map(Instant::as_nanos)
    }

    /// Records the end of this node's lease, and reacts if the node has gained or lost quorum.
    fn set_lease(&mut self, now: Instant, lease_end: Instant, out: &mut Outbox) {
        self.gate.leased_until = self.gate.leased_until.max(lease_end);
        let is_quorate = now < lease_end;
        let was_quorate = self.gate.quorate_since.is_some();
        if is_quorate != was_quorate {
            self.change_tenure(now, is_quorate.then_some(now), out);
        }

        // Quorum normally means that no other partition can grant locks. But with `two_node`, the
        // other node may have quorum too, until it is known to be off. `token_floor` has to know,
        // because it keeps new fencing tokens above all that another partition has granted (LK-14).
        let Gate { rules, fencing, .. } = &self.gate;
        let peer_may_grant = rules.pair.is_some() && !fencing.unfenced.is_empty();
        self.token_floor.set_exclusive(now, is_quorate && !peer_may_grant, &rules.working);
    }

    /// Ends the current tenure, if any, so that this node loses all its locks for good (LK-03).
    /// `quorate_since` is the beginning of the next tenure, or `None` if the node has no quorum.
    pub(super) fn change_tenure(
        &mut self,
        now: Instant,
        quorate_since: Option<Instant>,
        out: &mut Outbox,
    ) {
        self.gate.quorate_since = quorate_since;
        self.examine_all();

        for number in self.numbers_where(|own| matches!(own.phase, Phase::Holding { .. })) {
            self.record_loss(number);
            // If the lease was given up early, clients still see its original end until the daemon
            // has updated their shared memory. So their work may run until then.
            self.begin_ending(number, now.max(self.gate.leased_until));
            self.notify(number, LockOutcome::Lost, out);
        }

        // Without quorum, the delivery of a release may take long, so no client waits for it.
        if quorate_since.is_none() {
            for number in self.numbers_where(|own| own.phase == Phase::Releasing) {
                self.confirm_release(number, out);
            }
        }
    }

    /// Takes the next step for one of this node's requests. `ahead` is the node whose request is
    /// first in line, or `None` if `entry` itself is first.
    fn examine(&mut self, now: Instant, entry: &Entry, ahead: Option<NodeId>, out: &mut Outbox) {
        let number = entry.number;
        let Some(phase) = self.phase(number) else { return };
        match phase {
            Phase::Waiting => {
                if self.poll_overtake_timer(now, entry) {
                    let overtake = |name| LockOperation::Overtake { name, number };
                    self.send(number, Phase::Taking, out, overtake);
                } else if let Some(token) = entry.token {
                    // Only the holder has a *fencing token*, the number that identifies a grant.
                    self.grant_or_yield(now, entry, token, ahead, out);
                } else {
                    self.take_or_wait(now, entry, ahead, out);
                }
            }
            // The previous holder may have passed the lock to this request while its `Take` was in
            // flight. Such an *heir* need not wait for absent nodes. That privilege ends with the
            // next view, so the grant is made now, and not when the `Take` is delivered (LK-06).
            Phase::Taking => {
                if let Some(token) = entry.token {
                    self.grant_or_yield(now, entry, token, ahead, out);
                }
            }
            Phase::Holding { is_revoked: false } if self.must_hand_over(entry) => {
                self.set_phase(number, Phase::Holding { is_revoked: true });
                self.notify(number, LockOutcome::Revoked, out);
            }
            Phase::Ending { ends_at } if ends_at <= now => self.release(number, out),
            Phase::Ending { ends_at } => self.due = self.due.min(ends_at),
            Phase::Holding { .. } | Phase::Yielding | Phase::Releasing => {}
        }
    }

    /// Whether a holder should be asked to stop its work cleanly, and to release the lock.
    fn must_hand_over(&self, holder: &Entry) -> bool {
        holder.is_revoked
            || self.is_leaving
            || self.lacks_storage(holder.terms.kind)
            || self.needs_new_token(holder)
    }

    /// Starts or stops the timer for overtaking, and returns whether it has expired.
    ///
    /// The request that is first in line may never take the free lock, for example because its node
    /// is a member without quorum. So the timer runs while `entry` could take it instead (LK-10).
    fn poll_overtake_timer(&mut self, now: Instant, entry: &Entry) -> bool {
        let first = self.table.of(&entry.terms.name).first();
        let is_left_free = first.is_some_and(|first| first != entry && first.is_waiting());
        let could_take =
            is_left_free && entry.is_waiting() && self.hindrance(now, &entry.terms).is_none();

        let Some(own) = self.own.get_mut(&entry.number) else { return false };
        if !could_take {
            own.overtakes_at = None;
            return false;
        }
        let overtakes_at = *own.overtakes_at.get_or_insert(now + OVERTAKE_AFTER);
        if now < overtakes_at {
            self.due = self.due.min(overtakes_at);
            return false;
        }
        own.overtakes_at = None;
        true
    }

    /// Takes the next step for a request that is not the holder in the table.
    fn take_or_wait(
        &mut self,
        now: Instant,
        entry: &Entry,
        ahead: Option<NodeId>,
        out: &mut Outbox,
    ) {
        let number = entry.number;
        match self.hindrance_of_entry(now, entry, ahead) {
            // A view has a limited number of fencing tokens. If they are used up, wait for the
            // next.
            None if entry.is_waiting() && self.table.has_tokens() => self.take(number, out),
            // The client has asked not to wait for such a hindrance.
            Some(hindrance) if gives_up(&entry.terms, &hindrance) => {
                self.notify(number, LockOutcome::Busy(hindrance), out);
                self.detach(number);
                self.release(number, out);
            }
            _ => self.wake_after_timed_waits(now, &entry.terms),
        }
    }

    /// Takes the next step for a request that the table has made the holder, with the fencing token
    /// `token`, but whose client has not been told yet. If the work may not start after all, the
    /// lock is given back.
    fn grant_or_yield(
        &mut self,
        now: Instant,
        entry: &Entry,
        token: u64,
        ahead: Option<NodeId>,
        out: &mut Outbox,
    ) {
        let number = entry.number;
        let may_start = !entry.is_revoked
            && !self.is_void(entry)
            && self.hindrance_of_entry(now, entry, ahead).is_none();
        match self.tenure() {
            // A unit that needs fencing may start only when the other members have stored its
            // holder on their disks. The request keeps the lock until then (FR-18). The
            // same holds for the copy lock of an absent node (LK-22).
            Some(_)
                if may_start && (self.is_unstored(entry) || self.is_seizure_unstored(entry)) => {}
            Some(tenure) if may_start => {
                self.set_phase(number, Phase::Holding { is_revoked: false });
                self.record_grant(&entry.terms.name, token);
                let grant = Grant { token, tenure, config_version: self.gate.rules.version };
                self.notify(number, LockOutcome::Granted(grant), out);
            }
            _ => {
                let give_back = |name| LockOperation::Yield { name, number };
                self.send(number, Phase::Yielding, out, give_back);
            }
        }
    }

    /// Sets the timer for the waits that end without any input: the time that the work of absent
    /// nodes needs to stop, and the wait for the wall clock.
    fn wake_after_timed_waits(&mut self, now: Instant, terms: &LockTerms) {
        let is_heir = false;
        let usual_wait_end = self.gate.opens_at(terms.kind, is_heir);
        // A service may be configured with a longer time to stop, and the later end counts.
        if let Some(stopped_at) = usual_wait_end.max(self.gate.stopped_at(&terms.name))
            && now < stopped_at
        {
            self.due = self.due.min(stopped_at);
        }
        if let Some(end) = self.clock_wait_end(now) {
            self.due = self.due.min(end);
        }
    }

    /// Fencing tokens are derived from the view's epoch. If that is too far ahead of the wall
    /// clock, grants wait until the returned time, when the clock has caught up (LK-14).
    fn clock_wait_end(&self, now: Instant) -> Option<Instant> {
        self.token_floor.wait_end(now, self.table.epoch, &self.gate.rules.working)
    }

    /// Why a request in the table may not start its work now; `None` if it may.
    fn hindrance_of_entry(
        &self,
        now: Instant,
        entry: &Entry,
        ahead: Option<NodeId>,
    ) -> Option<Hindrance> {
        match ahead {
            Some(node) => Some(Hindrance::Held(node)),
            None => self.hindrance_when_first(now, &entry.terms, entry.is_heir),
        }
    }

    /// Why a request that is not an heir could not start its work now, even if it were first in
    /// line; `None` if it could.
    pub(super) fn hindrance(&self, now: Instant, terms: &LockTerms) -> Option<Hindrance> {
        let is_heir = false;
        self.hindrance_when_first(now, terms, is_heir)
    }

    fn hindrance_when_first(
        &self,
        now: Instant,
        terms: &LockTerms,
        is_heir: bool,
    ) -> Option<Hindrance> {
        if self.is_leaving {
            return Some(Hindrance::Leaving);
        }
        if let Some(hindrance) = self.gate.hindrance(now, self.me, terms, is_heir) {
            return Some(hindrance);
        }

        // Each new fencing token must be higher than those that absent nodes have granted, which
        // can require a new view, or a wait for the clock (LK-14).
        let needs_new_view = self.token_floor.needed_epoch(self.table.epoch).is_some();
        let awaits_clock = self.clock_wait_end(now).is_some();
        if needs_new_view || awaits_clock || self.lacks_storage(terms.kind) {
            return Some(Hindrance::Waiting);
        }

        if self.is_seizure_hindered(&terms.name) {
            return Some(Hindrance::Waiting);
        }

        // The same unit may still be running under the lock of a service that has been removed from
        // the configuration. An heir is exempt, because its predecessor was running already
        // (LK-15).
        if is_heir {
            return None;
        }
        self.blocking_removed_holder(terms).map(Hindrance::Held)
    }
}
