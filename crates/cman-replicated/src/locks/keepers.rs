//! Follows each request of this node's clients, from its arrival to its release.
//!
//! The table says which request is next, and the gate says when its work may start. This module
//! acts on both: it sends operations to all members, and events to the clients. A request normally
//! passes through these phases:
//!
//! ```text
//!  Waiting ──▶ Taking ──▶ Holding ─────────────────────────▶ Releasing
//!     ▲          │           │        the client releases        ▲
//!     │          ▼           │                                   │ the work has ended
//!     └────── Yielding       └───────────▶ Ending ───────────────┘
//!                          the lock is lost, or the keeper is gone
//! ```
//!
//! The gate is checked before `Take` is sent, and again when it has been delivered, because a node
//! may have been lost in between. If the second check fails, the request yields (LK-01).
//!
//! Inputs mostly just record what has changed. [`Locks::advance`] then examines the affected
//! requests, and takes the next step for each.

mod departures;
mod fenced_units;
mod work_times;

pub use departures::{DepartureNotice, Departures};

use super::{
    Entry, Grant, Hindrance, LockError, LockEvent, LockKind, LockName, LockOperation, LockOutcome,
    LockRequest, LockRules, LockTerms, MoveTarget, WorkId,
    gate::{FencingFacts, Gate, wait_without_keeper},
    issued_tokens::IssuedTokens,
    rivals::Rivals,
    table::Table,
    takeovers::Takeovers,
    tokens::TokenFloor,
};
use crate::{
    ClientEvent,
    message::{AllSnapshots, Message},
    output::{Outbox, Output, Session},
};
use cman_types::{
    Epoch, FeatureLevel, Instant, NodeId, NodeSet,
    holder_state::HolderState,
    lock::{NOTE_BYTES_MAX, NOTE_LEAVING, REQUESTS_MAX},
};
use core::time::Duration;
use fenced_units::FencedUnits;
use std::collections::{BTreeMap, BTreeSet};

/// How long a request that could take a free lock leaves it to the request that is first in line
/// (LK-10). This is longer than the first request has to wait by LK-04.
const OVERTAKE_AFTER: Duration = Duration::from_secs(4);

/// A request of this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Own {
    /// The client's session, and its own id for the request. `None` if no client wants events.
    client: Option<(Session, u64)>,
    terms: LockTerms,
    phase: Phase,
    /// When it will overtake. Set while it could take the free lock, but is not first in line.
    overtakes_at: Option<Instant>,
    /// The note to restore. Set while the request is not a candidate only because this node is cut
    /// off from its storage.
    note_as_candidate: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Phase {
    Waiting,
    /// A `Take` or an `Overtake` has been sent, but not yet delivered.
    Taking,
    /// A `Yield` has been sent, but not yet delivered.
    Yielding,
    /// The client has the lock.
    Holding {
        is_revoked: bool,
    },
    /// The lock is lost or its keeper is gone, but the work may still be running. The request keeps
    /// blocking the lock until it is released, which happens by itself at `ends_at`.
    Ending {
        ends_at: Instant,
    },
    /// A `Release` has been sent, but not yet delivered.
    Releasing,
}

/// The lock service of one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Locks {
    pub(crate) me: NodeId,
    pub(super) table: Table,
    pub(super) gate: Gate,
    rivals: Rivals,
    pub(crate) issued_tokens: IssuedTokens,
    pub(crate) takeovers: Takeovers,
    /// The tokens of this node's holders that the last merge has shown to be too low (LK-11).
    outranked: BTreeSet<u64>,
    units: FencedUnits,
    pub(crate) token_floor: TokenFloor,
    /// The work with which each holder began, by token. It covers the holders that began before the
    /// last change of the configuration.
    pub(super) begun_works: BTreeMap<u64, WorkId>,
    /// The requests of this node, by the number that identifies them in the table.
    own: BTreeMap<u64, Own>,
    /// The number of each request that has a client, by the client's session and id.
    numbers: BTreeMap<(Session, u64), u64>,
    last_number: u64,
    is_leaving: bool,
    /// The connected keeper that has sent a sweep. It is responsible for stopping the units that
    /// earlier keepers have left running.
    sweeper: Option<Session>,
    /// The locks that have changed since the last [`Self::advance`].
    changed: BTreeSet<LockName>,
    /// When all requests of this node must be examined again.
    due: Instant,
    /// Grows whenever the list of services may have changed.
    pub(super) service_changes: u64,
}

impl Locks {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            table: Table::default(),
            gate: Gate::default(),
            rivals: Rivals::default(),
            issued_tokens: IssuedTokens::default(),
            takeovers: Takeovers::default(),
            outranked: BTreeSet::new(),
            units: FencedUnits::default(),
            token_floor: TokenFloor::default(),
            begun_works: BTreeMap::new(),
            own: BTreeMap::new(),
            numbers: BTreeMap::new(),
            last_number: 0,
            is_leaving: false,
            sweeper: None,
            changed: BTreeSet::new(),
            due: Instant::FAR,
            service_changes: 0,
        }
    }

    /// Makes the next [`Self::advance`] examine all requests.
    fn examine_all(&mut self) {
        if !self.own.is_empty() {
            self.due = Instant::ZERO;
        }
        self.service_changes += 1;
    }

    pub(crate) fn set_rules(&mut self, rules: LockRules) {
        self.remember_works();
        self.gate.rules = rules;
        self.examine_all();
    }

    /// Updates what the gate knows about absent nodes. `is_open` says whether the view is synced,
    /// and its feature level supports locks.
    pub(crate) fn set_absent(
        &mut self,
        fencing: FencingFacts,
        possible_holders: &NodeSet,
        is_open: bool,
    ) {
        self.gate.set_possible_holders(possible_holders.iter());
        (self.gate.fencing, self.gate.is_open) = (fencing, is_open);
        self.examine_all();
    }

    pub(crate) fn on_view(&mut self, now: Instant, epoch: Epoch, kept: &NodeSet, any_lost: bool) {
        self.table.on_view(epoch, kept);
        if any_lost {
            self.gate.lost_at = now;
        }
        self.rivals.retain_nodes(|node| kept.contains(node));
    }

    /// The requests of this node, for a sync.
    ///
    /// Only this node knows whether its holders in the table really have the lock, so it marks
    /// those that do not. One that has lost or is releasing the lock is listed as not a candidate,
    /// and one whose client has not been told yet as revoked (LK-11).
    pub(crate) fn snapshot(&self) -> Vec<Entry> {
        let marked = |mut entry: Entry| {
            match entry.token.and(self.own.get(&entry.number)).map(|own| own.phase) {
                None | Some(Phase::Holding { .. }) => {}
                Some(Phase::Ending { .. } | Phase::Releasing) => entry.terms.is_candidate = false,
                Some(Phase::Waiting | Phase::Taking | Phase::Yielding) => entry.is_revoked = true,
            }
            entry
        };
        self.table.entries().filter(|entry| entry.node == self.me).cloned().map(marked).collect()
    }

    pub(crate) fn on_synced(&mut self, all: &AllSnapshots) {
        self.table.on_synced(all);
        self.rivals = Rivals::of(&self.table);
        let issued = IssuedTokens::of_members(all);
        let own = self.table.entries().filter(|entry| entry.node == self.me);
        self.outranked =
            own.filter(|entry| issued.outrank(entry)).filter_map(|entry| entry.token).collect();
    }

    /// Holds the lock of a unit that may still be running from before the daemon restarted. Call
    /// this before the first view (LK-07).
    pub(crate) fn inherit(&mut self, name: LockName) {
        if self.own.len() < REQUESTS_MAX {
            let (kind, note) = (LockKind::FencedUnit, abandoned_note());
            let terms = LockTerms { kind, note, ..LockTerms::new(name) };
            let number = self.add(None, terms.clone(), Phase::Ending { ends_at: Instant::FAR });
            self.table
                .insert(Entry { token: Some(0), ..Entry::new(self.me, number, terms, (0, 0)) });
        }
    }

    fn add(&mut self, client: Option<(Session, u64)>, terms: LockTerms, phase: Phase) -> u64 {
        self.last_number += 1;
        self.numbers.extend(client.map(|client| (client, self.last_number)));
        self.own.insert(
            self.last_number,
            Own { client, terms, phase, overtakes_at: None, note_as_candidate: None },
        );
        self.last_number
    }

    pub(crate) fn on_client(
        &mut self,
        now: Instant,
        session: Session,
        request: LockRequest,
        out: &mut Outbox,
    ) -> Result<(), LockError> {
        match request {
            LockRequest::Acquire { id, terms } => {
                if let Err(outcome) = self.acquire(now, (session, id), terms, out) {
                    out.notify(Some(session), ClientEvent::Lock(LockEvent { id, outcome }));
                }
            }
            LockRequest::Release { id } => match self.numbers.get(&(session, id)) {
                Some(&number) => self.release(number, out),
                None => {
                    let event = LockEvent { id, outcome: LockOutcome::Released };
                    out.notify(Some(session), ClientEvent::Lock(event));
                }
            },
            LockRequest::Describe { id, note } => {
                if let Some(&number) = self.numbers.get(&(session, id)) {
                    self.update(number, out, |terms| terms.note = shortened(note));
                }
            }
            LockRequest::Sweep { remaining } => {
                self.sweeper = Some(session);
                let is_swept = |own: &Own| {
                    let is_abandoned =
                        own.client.is_none() && matches!(own.phase, Phase::Ending { .. });
                    is_abandoned
                        && own.terms.name.is_reserved()
                        && !remaining.contains(&own.terms.name)
                };
                self.select(is_swept).into_iter().for_each(|number| self.release(number, out));
            }
            LockRequest::Move { name, target } => return self.request_move(name, target, out),
        }
        Ok(())
    }

    fn select(&self, is_wanted: impl Fn(&Own) -> bool) -> Vec<u64> {
        self.own.iter().filter(|(_, own)| is_wanted(own)).map(|(number, _)| *number).collect()
    }

    /// Adds a request. If it ends at once, the error is the only event that its client gets.
    fn acquire(
        &mut self,
        now: Instant,
        client: (Session, u64),
        mut terms: LockTerms,
        out: &mut Outbox,
    ) -> Result<(), LockOutcome> {
        // A request for a reserved name that is not a candidate is a question to the keepers. It is
        // allowed at any feature level, so that a command can ask before it raises the level
        // (KP-36). It is never granted, so it does no harm that older members ignore it.
        let is_question = terms.name.is_reserved() && !terms.is_candidate;
        let refusals = [
            (self.gate.rules.level < FeatureLevel::LOCKS && !is_question, LockError::Level),
            (self.numbers.contains_key(&client), LockError::NumberInUse),
            (self.own.len() >= REQUESTS_MAX, LockError::TooMany),
            (self.gate.rules.lacks_fencing(terms.kind, self.me), LockError::NoFencing),
        ];
        if let Some((_, error)) = refusals.into_iter().find(|(applies, _)| *applies) {
            return Err(LockOutcome::Refused(error));
        }
        let hindrance = self.hindrance(now, &terms, false);
        if let Some(hindrance) = hindrance.clone().filter(|it| terms.is_try && ends_try(it)) {
            return Err(LockOutcome::Busy(hindrance));
        }
        terms.note = shortened(terms.note);
        if self.is_leaving {
            (terms.is_candidate, terms.note) = (false, NOTE_LEAVING.to_owned());
        }
        let is_free = self.table.of(&terms.name).is_empty() && terms.is_candidate;
        let number = self.add(Some(client), terms.clone(), Phase::Waiting);
        out.multicast(&Message::Lock(LockOperation::Request { number, terms }));
        // Sending `Take` right behind the request saves a round trip. If another request gets in
        // first, the table ignores it.
        if is_free && hindrance.is_none() {
            self.take(number, out);
        }
        Ok(())
    }

    fn request_move(
        &self,
        name: LockName,
        target: MoveTarget,
        out: &mut Outbox,
    ) -> Result<(), LockError> {
        let holds =
            |node| self.table.of(&name).iter().any(|it| it.node == node && it.token.is_some());
        match (self.table.target(&name, self.me, target), target) {
            (Some(_), _) => out.multicast(&Message::Lock(LockOperation::Move { name, target })),
            (None, MoveTarget::Node(node)) if !holds(node) => {
                return Err(LockError::NotWaiting(node));
            }
            (None, MoveTarget::Elsewhere) => return Err(LockError::NoSuccessor),
            (None, _) => {}
        }
        Ok(())
    }

    /// Sends an operation for a request, and moves the request to `phase`.
    fn send(
        &mut self,
        number: u64,
        phase: Phase,
        out: &mut Outbox,
        operation: impl FnOnce(LockName) -> LockOperation,
    ) {
        let Some(own) = self.own.get_mut(&number) else { return };
        own.phase = phase;
        out.multicast(&Message::Lock(operation(own.terms.name.clone())));
    }

    fn take(&mut self, number: u64, out: &mut Outbox) {
        self.send(number, Phase::Taking, out, |name| LockOperation::Take { name, number });
    }

    fn release(&mut self, number: u64, out: &mut Outbox) {
        let held_in = match self.own.get(&number).map(|own| own.phase) {
            None | Some(Phase::Releasing) => return,
            Some(Phase::Holding { .. }) => Some(self.table.epoch),
            Some(_) => None,
        };
        self.note_release(number);
        let release = |name| LockOperation::Release { name, number, held_in };
        self.send(number, Phase::Releasing, out, release);
        if self.gate.quorate_since.is_none() {
            self.confirm_release(number, out);
        }
    }

    /// Tells the client that its request has ended. A node without quorum does this without waiting
    /// for the delivery of the release, which silent members may hold up (LK-07).
    fn confirm_release(&mut self, number: u64, out: &mut Outbox) {
        self.notify(number, LockOutcome::Released, out);
        self.detach(number);
    }

    fn update(&mut self, number: u64, out: &mut Outbox, change: impl FnOnce(&mut LockTerms)) {
        let Some(Own { terms, .. }) = self.own.get_mut(&number) else { return };
        let before = terms.clone();
        change(terms);
        if *terms != before {
            let LockTerms { name, is_candidate, note, .. } = terms.clone();
            out.multicast(&Message::Lock(LockOperation::Update {
                name,
                number,
                is_candidate,
                note,
            }));
        }
    }

    fn notify(&self, number: u64, outcome: LockOutcome, out: &mut Outbox) {
        if let Some((session, id)) = self.own.get(&number).and_then(|own| own.client) {
            out.notify(Some(session), ClientEvent::Lock(LockEvent { id, outcome }));
        }
    }

    fn set_phase(&mut self, number: u64, phase: Phase) {
        self.own.entry(number).and_modify(|own| own.phase = phase);
    }

    /// Returns a request to `Waiting` if it is still in `phase`. Called when the operation that
    /// began that phase has been delivered.
    fn wait_again(&mut self, number: u64, phase: Phase) {
        if self.own.get(&number).is_some_and(|own| own.phase == phase) {
            self.set_phase(number, Phase::Waiting);
        }
    }

    /// Separates a request from its client, which gets no further events for it.
    fn detach(&mut self, number: u64) {
        if let Some(client) = self.own.get_mut(&number).and_then(|own| own.client.take()) {
            self.numbers.remove(&client);
        }
    }

    /// Moves a holder to `Ending`. Its lock is released once the work has certainly ended by
    /// itself, counting from `since`. A unit never ends by itself (LK-07).
    fn begin_end(&mut self, number: u64, since: Instant) {
        let Some(own) = self.own.get_mut(&number) else { return };
        let ends_at = wait_without_keeper(own.terms.kind).map_or(Instant::FAR, |wait| since + wait);
        own.phase = Phase::Ending { ends_at };
        self.due = self.due.min(ends_at);
    }

    /// Ends the requests of a client that has disconnected (G-18). A lock that it holds is not
    /// released at once, because the keeper's child processes may outlive its connection (LK-07).
    pub(crate) fn close_session(&mut self, now: Instant, session: Session, out: &mut Outbox) {
        self.sweeper.take_if(|sweeper| *sweeper == session);
        let numbers = self.numbers.range((session, 0)..=(session, u64::MAX));
        for number in numbers.map(|(_, number)| *number).collect::<Vec<_>>() {
            self.detach(number);
            match self.own.get(&number).map(|own| own.phase) {
                Some(Phase::Holding { .. }) => {
                    self.begin_end(number, now);
                    self.update(number, out, |terms| terms.note = abandoned_note());
                }
                // The keeper may have ended before it could say that its work is stopping.
                Some(Phase::Ending { .. }) => self.update(number, out, |terms| {
                    if terms.note.is_empty() {
                        terms.note = abandoned_note();
                    }
                }),
                _ => self.release(number, out),
            }
        }
    }

    /// Prepares for leaving the cluster: revokes this node's holders, and keeps its other requests
    /// from winning (LK-09).
    pub(crate) fn hand_over(&mut self, out: &mut Outbox) {
        self.is_leaving = true;
        for number in
            self.select(|own| matches!(own.phase, Phase::Waiting | Phase::Taking | Phase::Yielding))
        {
            self.update(number, out, |terms| {
                (terms.is_candidate, terms.note) = (false, NOTE_LEAVING.to_owned());
            });
        }
        self.examine_all();
    }

    /// The locks under which work may run on this node, or whose release was not delivered yet.
    pub(crate) fn held(&self) -> impl Iterator<Item = &LockTerms> {
        let held = self.table.entries().filter(|it| it.node == self.me && it.token.is_some());
        held.map(|entry| &entry.terms)
    }

    /// Whether a unit may run on this node, and a connected keeper is responsible for it (LK-09).
    pub(super) fn has_attended_unit(&self) -> bool {
        self.own.values().any(|own| {
            own.terms.kind.is_unit()
                && matches!(own.phase, Phase::Holding { .. } | Phase::Ending { .. })
                && (own.client.is_some() || self.sweeper.is_some() && own.terms.name.is_service())
        })
    }

    pub(crate) const fn rules(&self) -> &LockRules {
        &self.gate.rules
    }

    /// The nodes that may run programs.
    pub(crate) fn working_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.gate.rules.working.iter()
    }

    /// The nodes whose loss makes at least one kind of lock wait for fencing.
    pub(crate) fn fenced_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.gate.rules.fenced_for(LockKind::FencedUnit).into_iter().flat_map(NodeSet::iter)
    }

    /// Applies an operation that has been delivered, whether from this node or from another member.
    pub(crate) fn on_operation(&mut self, sender: NodeId, it: LockOperation, out: &mut Outbox) {
        match it {
            _ if sender != self.me => {}
            LockOperation::Take { number, .. } | LockOperation::Overtake { number, .. } => {
                self.wait_again(number, Phase::Taking)
            }
            LockOperation::Yield { number, .. } => self.wait_again(number, Phase::Yielding),
            LockOperation::Release { number, .. } => {
                self.confirm_release(number, out);
                self.own.remove(&number);
            }
            _ => {}
        }
        if let Some(conflict) = self.rivals.on_operation(sender, &it) {
            out.push(Output::LockConflict(conflict));
        }
        // The holder of a removed service may be blocking the units of all other services (LK-15).
        if self.is_removed(it.name()) {
            self.examine_all();
        }
        self.service_changes += u64::from(it.name().is_reserved());
        self.changed.insert(it.name().clone());
        self.table.apply(sender, it);
    }

    pub(crate) const fn due(&self) -> Instant {
        self.due
    }

    /// Records the end of this node's lease, and reacts if the node has gained or lost quorum.
    fn set_lease(&mut self, now: Instant, lease_end: Instant, out: &mut Outbox) {
        self.gate.leased_until = self.gate.leased_until.max(lease_end);
        let is_quorate = now < lease_end;
        if is_quorate != self.gate.quorate_since.is_some() {
            self.change_tenure(now, is_quorate, out);
        }
        let Gate { rules, fencing, .. } = &self.gate;
        let has_locks = is_quorate && rules.level >= FeatureLevel::LOCKS;
        // With `two_node`, the other node may have quorum too, until it is known to be off.
        let is_exclusive = has_locks && (rules.pair.is_none() || fencing.unfenced.is_empty());
        self.token_floor.set_exclusive(now, is_exclusive, &rules.working);
    }

    /// Ends the tenure, so that this node loses all its locks for good. A new tenure begins if the
    /// node has quorum (LK-03).
    fn change_tenure(&mut self, now: Instant, is_quorate: bool, out: &mut Outbox) {
        self.gate.quorate_since = is_quorate.then_some(now);
        self.examine_all();
        for number in self.select(|own| matches!(own.phase, Phase::Holding { .. })) {
            self.note_loss(number);
            // If the lease was given up early, keepers still see its original end until the daemon
            // has updated the lease page. So their work may run until then.
            self.begin_end(number, now.max(self.gate.leased_until));
            self.notify(number, LockOutcome::Lost, out);
        }
        for number in self.select(|own| !is_quorate && own.phase == Phase::Releasing) {
            self.confirm_release(number, out);
        }
    }

    /// Takes every step that the table, the time and the lease now allow. Call this before and
    /// after each input, so that no grant has to wait for the next input.
    pub(crate) fn advance(&mut self, now: Instant, lease_end: Instant, out: &mut Outbox) {
        self.set_lease(now, lease_end, out);
        if self.due <= now {
            self.due = Instant::FAR;
            self.service_changes += 1;
            self.changed.extend(self.own.values().map(|own| own.terms.name.clone()));
        }
        while let Some(name) = self.changed.pop_first() {
            self.note_holding(&name);
            let entries = self.table.of(&name);
            let first = entries.first().map(|first| (first.node, first.number));
            let own = entries.iter().filter(|entry| entry.node == self.me);
            for entry in own.cloned().collect::<Vec<_>>() {
                let ahead = first.filter(|first| *first != (entry.node, entry.number));
                self.follow_storage(&entry, out);
                self.examine_rivals(now, &entry, out);
                self.examine(now, &entry, ahead.map(|(node, _)| node), out);
            }
        }
    }

    /// Gives a lock up if a merge has revealed a rival that keeps it (LK-11).
    fn examine_rivals(&mut self, now: Instant, entry: &Entry, out: &mut Outbox) {
        let Some(deadline) = self.rivals.deadline(now, &self.table, entry) else { return };
        match self.own.get(&entry.number).map(|own| own.phase) {
            Some(Phase::Holding { .. }) if now < deadline => {
                self.due = self.due.min(deadline);
                return;
            }
            // A keeper may be watching only the lease page, which shows the tenure but no single
            // locks. So the whole tenure has to end.
            Some(Phase::Holding { .. }) => self.change_tenure(now, true, out),
            Some(Phase::Ending { .. }) => {}
            _ => return,
        }
        self.update(entry.number, out, |terms| terms.is_candidate = false);
    }

    /// Takes the next step for one of this node's requests. `ahead` is the node whose request is
    /// first in line, or `None` if `entry` itself is first.
    fn examine(&mut self, now: Instant, entry: &Entry, ahead: Option<NodeId>, out: &mut Outbox) {
        let number = entry.number;
        match self.own.get(&number).map(|own| own.phase) {
            Some(Phase::Waiting) if self.is_overtaking(now, entry) => {
                self.send(number, Phase::Taking, out, |name| LockOperation::Overtake {
                    name,
                    number,
                });
            }
            Some(Phase::Waiting) => self.examine_waiting(now, entry, ahead, out),
            // The request has inherited the lock while its `Take` was on its way. Act on that now,
            // because an heir loses its privilege with the next view (LK-06).
            Some(Phase::Taking) if entry.token.is_some() => {
                self.examine_waiting(now, entry, ahead, out);
            }
            Some(Phase::Holding { is_revoked: false }) if self.must_hand_over(entry) => {
                self.set_phase(number, Phase::Holding { is_revoked: true });
                self.notify(number, LockOutcome::Revoked, out);
            }
            Some(Phase::Ending { ends_at }) if ends_at <= now => self.release(number, out),
            Some(Phase::Ending { ends_at }) => self.due = self.due.min(ends_at),
            _ => {}
        }
    }

    /// Whether a holder should be asked to stop its work cleanly, and to release the lock.
    fn must_hand_over(&self, holder: &Entry) -> bool {
        holder.is_revoked
            || self.is_leaving
            || self.lacks_storage(holder.terms.kind)
            || self.needs_new_token(holder)
    }

    /// Whether a holder should be revoked because a merge has shown its token to be too low.
    ///
    /// While a former rival is still stopping, the lock could not be granted again anyway, so the
    /// holder keeps working until that rival has released it (LK-11).
    fn needs_new_token(&self, holder: &Entry) -> bool {
        let is_rival = |other: &Entry| other != holder && other.token.is_some();
        holder.token.is_some_and(|token| self.outranked.contains(&token))
            && !self.table.of(&holder.terms.name).iter().any(is_rival)
    }

    /// Whether a request should overtake now, because the first in line has left the lock free for
    /// too long. That request's node may be a member without quorum (LK-10). This also starts and
    /// stops the timer for overtaking.
    fn is_overtaking(&mut self, now: Instant, entry: &Entry) -> bool {
        let first = self.table.of(&entry.terms.name).first();
        let could_take = first.is_some_and(|first| first != entry && first.is_waiting())
            && entry.is_waiting()
            && self.hindrance(now, &entry.terms, false).is_none();
        let Some(own) = self.own.get_mut(&entry.number) else { return false };
        own.overtakes_at = could_take.then(|| own.overtakes_at.unwrap_or(now + OVERTAKE_AFTER));
        let is_due = own.overtakes_at.take_if(|at| *at <= now).is_some();
        self.due = self.due.min(own.overtakes_at.unwrap_or(Instant::FAR));
        is_due
    }

    /// Takes the next step for a request whose client does not have the lock yet. If `entry` has a
    /// token, the table has already made it the holder.
    fn examine_waiting(
        &mut self,
        now: Instant,
        entry: &Entry,
        ahead: Option<NodeId>,
        out: &mut Outbox,
    ) {
        let (number, terms) = (entry.number, &entry.terms);
        let hindrance =
            ahead.map(Hindrance::Held).or_else(|| self.hindrance(now, terms, entry.is_heir));
        match (hindrance, entry.token, self.tenure()) {
            // A fenced unit may start only when the other members have stored its holder (FR-18).
            (None, Some(_), Some(_)) if !entry.is_revoked && self.is_unstored(entry) => {}
            (None, Some(token), Some(tenure)) if !entry.is_revoked => {
                self.set_phase(number, Phase::Holding { is_revoked: false });
                self.note_grant(&terms.name, token);
                self.notify(
                    number,
                    LockOutcome::Granted(Grant {
                        token,
                        tenure,
                        config_version: self.gate.rules.version,
                    }),
                    out,
                );
            }
            // The table has made it the holder, but it is revoked or may not start its work.
            (_, Some(_), _) => {
                self.send(number, Phase::Yielding, out, |name| LockOperation::Yield {
                    name,
                    number,
                });
            }
            (None, None, _) if entry.is_waiting() && self.table.has_tokens() => {
                self.take(number, out)
            }
            (Some(hindrance), None, _) if entry.terms.is_try && ends_try(&hindrance) => {
                self.notify(number, LockOutcome::Busy(hindrance), out);
                self.detach(number);
                self.release(number, out);
            }
            _ => {
                // Keep waiting, and look again when one of the timed waits ends.
                let opens_at = self.gate.opens_at(terms.kind, false);
                let opens_at =
                    opens_at.max(self.gate.stopped_at(&terms.name)).filter(|at| now < *at);
                self.due = self.due.min(opens_at.unwrap_or(Instant::FAR));
                self.due = self.due.min(self.clock_wait_end(now).unwrap_or(Instant::FAR));
            }
        }
    }

    fn clock_wait_end(&self, now: Instant) -> Option<Instant> {
        self.token_floor.wait_end(now, self.table.epoch, &self.gate.rules.working)
    }

    /// Why a request of this node may not start its work now, apart from its place in line; `None`
    /// if it may.
    fn hindrance(&self, now: Instant, terms: &LockTerms, is_heir: bool) -> Option<Hindrance> {
        let leaving = self.is_leaving.then_some(Hindrance::Leaving);
        let awaits_tokens = self.token_floor.above(self.table.epoch).is_some()
            || self.clock_wait_end(now).is_some();
        let waiting =
            (self.lacks_storage(terms.kind) || awaits_tokens).then_some(Hindrance::Waiting);
        leaving
            .or_else(|| self.gate.hindrance(now, self.me, terms, is_heir))
            .or(waiting)
            .or_else(|| self.removed_holder_before(terms).filter(|_| !is_heir).map(Hindrance::Held))
    }

    /// Identifies the current stretch of quorum; `None` without quorum. The value is the time at
    /// which the stretch began, so a daemon that restarts within one boot never reuses it (LK-03).
    pub(crate) fn tenure(&self) -> Option<u64> {
        self.gate.quorate_since.map(Instant::as_nanos)
    }
}

/// Whether a try gives up at this hindrance. It sits out only the waits that end by themselves.
const fn ends_try(hindrance: &Hindrance) -> bool {
    !matches!(hindrance, Hindrance::Waiting)
}

fn abandoned_note() -> String {
    HolderState::Stopping("its keeper or its daemon has ended".to_owned()).to_string()
}

fn shortened(mut note: String) -> String {
    while note.len() > NOTE_BYTES_MAX {
        note.pop();
    }
    note
}
