//! Follows each lock request of this node's clients, from its arrival to its release.
//!
//! A *keeper* is a client that requests a lock, and runs work under it, such as a database. Two
//! things decide when it may start. The *table*, which is the same on all members, says which
//! request is first in line. The *gate*, which is local, says whether a former holder on an absent
//! node has certainly stopped. [`Locks`] acts on both: it sends operations to all members, and
//! events to the keepers. A request normally passes through these phases:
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
//! This file has the state, the inputs from the cluster, and the elementary steps of a request.
//! Inputs mostly just record what has changed. [`Locks::advance`], in `progress`, then examines the
//! affected requests, and chooses the next step for each.

mod clients;
mod departures;
mod fenced_units;
mod merges;
mod progress;
mod seizures;
mod work_times;

pub use departures::{DepartureNotice, Departures};

use super::{
    Entry, LockEvent, LockKind, LockName, LockOperation, LockOutcome, LockRules, LockTerms, WorkId,
    gate::{FencingFacts, Gate, wait_without_keeper},
    issued_tokens::IssuedTokens,
    rivals::Rivals,
    table::Table,
    takeovers::Takeovers,
    tokens::TokenFloor,
};
use crate::{
    ClientEvent,
    fencing::Token,
    message::Message,
    output::{Outbox, Output, Session},
};
use cman_reports::{Content, HolderState, ServiceReport};
use cman_types::{
    Epoch, Instant, NodeId, NodeSet,
    lock::{Payload, REQUESTS_MAX},
};
use fenced_units::FencedUnits;
use seizures::Seizures;
use std::collections::{BTreeMap, BTreeSet};

/// How a client names one of its requests: by its session, and an id that the client has chosen.
type ClientRequestId = (Session, u64);

/// What this node knows about one of its own requests, beyond its entry in the table.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct OwnRequest {
    /// The client that gets the events. `None` if it is gone, or if the daemon made the request.
    client: Option<ClientRequestId>,
    terms: LockTerms,
    phase: Phase,
    /// Set while the lock is free, but the request that is first in line does not take it. At this
    /// time, this request takes the lock instead (LK-10).
    overtakes_at: Option<Instant>,
    /// While this node is cut off from its storage, a waiting request stops being a *candidate*,
    /// which may win, and says why. These are its original terms, which are restored afterwards.
    terms_as_candidate: Option<LockTerms>,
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
        /// Whether the client has been asked to stop its work cleanly, and to release the lock.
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
    /// The holders of one lock that have met in a merge of partitions.
    rivals: Rivals,
    /// The last *fencing token* of each lock that a client here has got. That is a number which
    /// comes with a lock, and is higher for each new holder.
    pub(crate) issued_tokens: IssuedTokens,
    /// Finds the locks that other nodes have taken over while this one was away.
    pub(crate) takeovers: Takeovers,
    /// The fencing tokens of this node's holders that are no longer the highest of their lock,
    /// because the last merge has revealed a later grant in another partition (LK-11).
    outranked: BTreeSet<u64>,
    /// The state of the locks of systemd units that use fencing.
    units: FencedUnits,
    /// What this node knows about copy locks that are taken from their owners.
    seizures: Seizures,
    /// Keeps new fencing tokens above those that absent nodes have granted.
    pub(crate) token_floor: TokenFloor,
    /// The work that each holder started, by its fencing token. Only the holders that were granted
    /// their lock before the last change of the configuration are listed.
    pub(super) begun_works: BTreeMap<u64, WorkId>,
    /// The requests of this node, by the number that identifies them in the table.
    own: BTreeMap<u64, OwnRequest>,
    /// The number of each request that has a client.
    numbers: BTreeMap<ClientRequestId, u64>,
    last_number: u64,
    /// Whether this node is handing its locks over, in order to leave the cluster (LK-09).
    is_leaving: bool,
    /// The connected keeper that has sent a `Sweep`. It has thereby taken responsibility for
    /// stopping the units that earlier keepers have left running.
    sweeper: Option<Session>,
    /// The locks that have changed since the last [`Self::advance`].
    changed: BTreeSet<LockName>,
    /// When all requests of this node must be examined again.
    due: Instant,
    /// A counter that grows whenever the locks of services may have changed.
    pub(super) service_changes: u64,
    /// How many operations on all other locks have been delivered.
    pub(super) other_changes: u64,
}

/// Inputs from the configuration and the cluster, and queries.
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
            seizures: Seizures::default(),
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
            other_changes: 0,
        }
    }

    /// Holds the lock of a unit that may still be running from before the daemon restarted, so that
    /// no other node starts that unit. Call this before the first view (LK-07).
    pub(crate) fn inherit(&mut self, name: LockName) {
        if self.own.len() >= REQUESTS_MAX {
            return;
        }

        // Only the name of the lock has survived the restart. The unit may be one that writes to
        // shared storage and needs fencing, so assume that it is.
        let kind = LockKind::FencedUnit;
        let mut terms = LockTerms { kind, ..LockTerms::new(name) };
        show_abandoned(&mut terms);
        let number = self.add(None, terms.clone(), Phase::Ending { ends_at: Instant::FAR });
        // Requests are ranked by the view in which they arrived, and their position in it.
        let before_any_view = (0, 0);
        let entry = Entry::new(self.me, number, terms, before_any_view);
        self.table.insert(Entry { token: Some(Token::INHERITED.0), ..entry });
    }

    pub(crate) fn set_rules(&mut self, rules: LockRules) {
        self.remember_works();
        self.gate.rules = rules;
        self.examine_all();
    }

    /// Updates what the gate knows about absent nodes, and whether the view permits grants at all.
    pub(crate) fn set_absent(
        &mut self,
        fencing: FencingFacts,
        possible_holders: &NodeSet,
        view_permits_grants: bool,
    ) {
        self.gate.set_possible_holders(possible_holders.iter());
        self.gate.fencing = fencing;
        self.gate.view_permits_grants = view_permits_grants;
        self.examine_all();
    }

    /// Begins a new view. `kept` are the nodes that have entered it together with this one. If any
    /// node was lost, the gate begins to wait for its work to stop (LK-04).
    pub(crate) fn on_view(
        &mut self,
        now: Instant,
        epoch: Epoch,
        kept: &NodeSet,
        any_lost: bool,
        out: &mut Outbox,
    ) {
        for news in super::jobs::out_of_sight(&self.table, kept) {
            out.push(Output::Job(news));
        }
        self.table.on_view(epoch, kept);
        self.service_changes += 1;
        if any_lost {
            self.gate.lost_at = now;
        }
        self.set_seizable(NodeSet::new());
        self.rivals.retain_nodes(|node| kept.contains(node));
    }

    /// Applies an operation that has been delivered, whether from this node or from another member.
    pub(crate) fn on_operation(
        &mut self,
        sender: NodeId,
        operation: LockOperation,
        out: &mut Outbox,
    ) {
        if sender == self.me {
            self.on_own_operation(&operation, out);
        }
        if let Some(conflict) = self.rivals.on_operation(sender, &operation) {
            out.push(Output::LockConflict(conflict));
        }
        if let Some(news) = super::jobs::of_operation(&self.table, sender, &operation) {
            out.push(Output::Job(news));
        }

        // The holder of a service that is no longer configured can block the units of all other
        // services, as one of them may be the same unit. Its release would unblock them (LK-15).
        let name = operation.name();
        // A seizure, too, may be waiting for the release of a service's lock (LK-22).
        if self.is_removed(name) || (name.service().is_some() && self.is_seizing()) {
            self.examine_all();
        }
        // The reserved names are those that cman itself uses, such as the locks of services.
        if name.is_reserved() {
            self.service_changes += 1;
        } else {
            self.other_changes += 1;
        }
        self.changed.insert(name.clone());

        self.table.apply(sender, operation);
    }

    /// Ends the phase in which a request of this node has waited for the delivery of `operation`.
    /// After a `Take`, the next [`Self::advance`] reads from the table whether the request has won.
    fn on_own_operation(&mut self, operation: &LockOperation, out: &mut Outbox) {
        match *operation {
            LockOperation::Take { number, .. } | LockOperation::Overtake { number, .. }
                if self.phase(number) == Some(Phase::Taking) =>
            {
                self.set_phase(number, Phase::Waiting);
            }
            LockOperation::Yield { number, .. } if self.phase(number) == Some(Phase::Yielding) => {
                self.set_phase(number, Phase::Waiting);
            }
            LockOperation::Release { number, .. } => {
                self.confirm_release(number, out);
                self.own.remove(&number);
            }
            _ => {}
        }
    }

    /// Makes the next [`Self::advance`] examine all requests.
    fn examine_all(&mut self) {
        if !self.own.is_empty() {
            self.due = Instant::ZERO;
        }
        self.service_changes += 1;
    }

    pub(crate) const fn due(&self) -> Instant {
        self.due
    }

    pub(crate) const fn rules(&self) -> &LockRules {
        &self.gate.rules
    }

    /// The nodes that may run programs, as opposed to those that only vote.
    pub(crate) fn working_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.gate.rules.working.iter()
    }

    /// The nodes whose loss makes at least one kind of lock wait for fencing.
    pub(crate) fn nodes_needing_fencing(&self) -> impl Iterator<Item = NodeId> {
        self.gate.rules.nodes_to_fence_for(LockKind::FencedUnit).into_iter().flat_map(NodeSet::iter)
    }

    /// The locks under which work may run on this node, or whose release was not delivered yet.
    pub(crate) fn held(&self) -> impl Iterator<Item = &LockTerms> {
        let own_entries = self.table.entries().filter(|entry| entry.node == self.me);
        own_entries.filter(|entry| entry.is_holder()).map(|entry| &entry.terms)
    }

    /// Whether a unit may run on this node, and a connected keeper is responsible for it (LK-09).
    pub(super) fn has_attended_unit(&self) -> bool {
        self.own.values().any(|own| {
            let may_run = matches!(own.phase, Phase::Holding { .. } | Phase::Ending { .. });
            let is_adopted = self.sweeper.is_some() && own.terms.name.is_service();
            own.terms.kind.is_unit() && may_run && (own.client.is_some() || is_adopted)
        })
    }
}

/// The elementary steps of a request. Those that take a number do nothing if its request has ended.
impl Locks {
    /// Records a new request, and returns its number.
    fn add(&mut self, client: Option<ClientRequestId>, terms: LockTerms, phase: Phase) -> u64 {
        self.last_number += 1;
        let number = self.last_number;

        if let Some(client) = client {
            self.numbers.insert(client, number);
        }
        let own = OwnRequest { client, terms, phase, overtakes_at: None, terms_as_candidate: None };
        self.own.insert(number, own);
        number
    }

    fn numbers_where(&self, is_wanted: impl Fn(&OwnRequest) -> bool) -> Vec<u64> {
        self.own.iter().filter(|(_, own)| is_wanted(own)).map(|(number, _)| *number).collect()
    }

    fn phase(&self, number: u64) -> Option<Phase> {
        self.own.get(&number).map(|own| own.phase)
    }

    fn set_phase(&mut self, number: u64, phase: Phase) {
        self.own.entry(number).and_modify(|own| own.phase = phase);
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

    /// Changes what a request carries, or whether it is a candidate, and informs all members.
    fn update(&mut self, number: u64, out: &mut Outbox, change: impl FnOnce(&mut LockTerms)) {
        let Some(OwnRequest { terms, .. }) = self.own.get_mut(&number) else { return };
        let mut changed = terms.clone();
        change(&mut changed);

        if changed != *terms && changed.is_within_limits() {
            terms.clone_from(&changed);
            let LockTerms { name, is_candidate, note, payload, .. } = changed;
            let update = LockOperation::Update { name, number, is_candidate, note, payload };
            out.multicast(&Message::Lock(update));
        }
    }

    /// Moves a holder to `Ending`. Its lock is released once the work has certainly ended by
    /// itself, counting from `since`. A systemd unit never ends by itself (LK-07).
    fn begin_ending(&mut self, number: u64, since: Instant) {
        let Some(own) = self.own.get_mut(&number) else { return };
        let ends_at = wait_without_keeper(own.terms.kind).map_or(Instant::FAR, |wait| since + wait);
        own.phase = Phase::Ending { ends_at };
        self.due = self.due.min(ends_at);
    }

    fn release(&mut self, number: u64, out: &mut Outbox) {
        // Only a holder that has never lost its lock may pass it directly to the next, which then
        // need not wait for absent nodes. Such a holder names the present view in `held_in`
        // (LK-06).
        let held_in = match self.phase(number) {
            None | Some(Phase::Releasing) => return,
            Some(Phase::Holding { .. }) => Some(self.table.epoch),
            Some(_) => None,
        };
        self.record_release(number);
        let release = |name| LockOperation::Release { name, number, held_in };
        self.send(number, Phase::Releasing, out, release);

        // Without quorum, silent members may hold up the delivery for a long time. This node grants
        // nothing then anyway, so the client need not wait (LK-07).
        if self.gate.quorate_since.is_none() {
            self.confirm_release(number, out);
        }
    }

    /// Tells the client that its request has ended.
    fn confirm_release(&mut self, number: u64, out: &mut Outbox) {
        self.notify(number, LockOutcome::Released, out);
        self.detach(number);
    }

    fn notify(&self, number: u64, outcome: LockOutcome, out: &mut Outbox) {
        if let Some((session, id)) = self.own.get(&number).and_then(|own| own.client) {
            out.notify(Some(session), ClientEvent::Lock(LockEvent { id, outcome }));
        }
    }

    /// Separates a request from its client, which gets no further events for it.
    fn detach(&mut self, number: u64) {
        if let Some(client) = self.own.get_mut(&number).and_then(|own| own.client.take()) {
            self.numbers.remove(&client);
        }
    }
}

/// Lets a request say what this node has done to it, in place of what its client has said. The lock
/// of a service gets the report itself, and that of a user's program gets its text as a note.
fn show(terms: &mut LockTerms, report: &ServiceReport) {
    if terms.name.is_service() {
        terms.payload = report.to_payload();
    } else if !terms.name.is_internal() {
        terms.note = report.to_string();
        terms.payload = Payload::default();
    }
}

/// Marks a holder whose work may still be running without a keeper.
fn show_abandoned(terms: &mut LockTerms) {
    let state = HolderState::Stopping("its keeper or its daemon has ended".into());
    show(terms, &ServiceReport::Holder(state));
}
