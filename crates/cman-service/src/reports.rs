//! What the requests for the lock of a service mean.
//!
//! A service runs on the node that holds its lock. On each node that is meant to run the service, a
//! program called the *keeper* has a request for that lock. All members can read the lock table, so
//! the requests double as status reports (KP-01). A request has flags, a *rank*, of which the
//! lowest wins, and a *note* with free text.
//!
//! Released versions depend on this encoding, so it cannot change. This module reads and writes it,
//! and the rest of cman works with [`Reports`].
//!
//! | [`Role`] | the request | its note |
//! |---|---|---|
//! | `Holder` | has a fencing token | a [`HolderState`] |
//! | `Candidate` | can win the lock | `starting`, perhaps with the last failure |
//! | `LastResort` | can win, but ranks behind all candidates | the same |
//! | `NotReady` | cannot win | `not ready: PROBLEM` |
//! | `Obstacle` | cannot win | any other text |
//! | `Occupied` | keeps all nodes from winning | the state of a stop |
//! | `ForeignUse` | keeps all nodes from winning | `starting: not up: HOW` |

use cman_config::ServiceConfig;
use cman_ipc::locks::{Hindrance, ListedLock};
use cman_types::{
    NodeId,
    holder_state::HolderState,
    lock::{LockKind, LockName, LockTerms},
    text,
};
use core::{cmp::Reverse, fmt};

/// A node on which the service has failed adds this to its rank for as long as nothing shows that
/// the fault is repaired. Every other candidate then comes first (KP-17).
pub(crate) const UNPROVEN_RANK: u32 = 1 << 19;
/// A node on which the service has failed to come up adds this as well, until the service has
/// worked on some node again. The nodes that have not tried yet then come first (KP-17).
pub(crate) const TRIED_RANK: u32 = 1 << 18;
/// A node that is not ready adds this to its rank, so that every ready node comes first (KP-22).
pub(crate) const LAST_RESORT_RANK: u32 = 1 << 20;
/// The problem that a node reports while the first run of its readiness check is taking long.
pub(crate) const NO_RESULT_YET: &str = "no result yet";

/// A node that was granted the lock of a service, and has not released it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    pub node: NodeId,
    /// The fencing token of its grant. A later grant has a greater one.
    pub token: u64,
    /// The state of the service on that node.
    pub state: HolderState,
    /// False if the node is known to have lost the lock or to be giving it up, so that it is only
    /// listed until its work has ended.
    pub is_eligible: bool,
}

impl Holder {
    /// Whether the service was already running when the daemon of its node started. The new daemon
    /// then holds the lock for it, with the token 0 (LK-07).
    pub const fn is_inherited(&self) -> bool {
        self.token == 0
    }

    /// Whether the service runs, but fails its check or has a broken interface.
    pub fn is_unusable(&self) -> bool {
        // The `ready` command chooses between nodes, and does not show whether the service works.
        matches!(self.state, HolderState::Unhealthy(_)) && !self.is_not_ready()
    }

    /// Whether the service runs, and only its `ready` command fails.
    pub fn is_not_ready(&self) -> bool {
        // The problem is then itself a note of the form `not ready: PROBLEM` (KP-21).
        let HolderState::Unhealthy(problem) = &self.state else { return false };
        matches!(HolderState::from_note(problem), HolderState::NotReady(_))
    }
}

/// Suppose that a systemd unit of the service `web` needs a unit of the service `db`. A node that
/// is not running `db` then reports this obstacle for `web` (KP-14). This type is the only writer
/// and reader of that note, which released keepers write too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MissingService<'a> {
    /// Which unit needs which, as a clause.
    pub need: &'a str,
    /// The name of the other service.
    pub service: &'a str,
}

impl<'a> MissingService<'a> {
    const BEFORE_NAME: &'static str = ", and the service ";
    const AFTER_NAME: &'static str = " is not running here";

    fn parse(note: &'a str) -> Option<Self> {
        let (need, service) =
            note.strip_suffix(Self::AFTER_NAME)?.rsplit_once(Self::BEFORE_NAME)?;
        Some(Self { need, service })
    }
}

impl fmt::Display for MissingService<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}{}", self.need, Self::BEFORE_NAME, self.service, Self::AFTER_NAME)
    }
}

/// The relation of one node to a service. The texts are clauses for operators.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// The node was granted the lock. There can be several such nodes: see [`Reports::holder`].
    Holder(Holder),
    /// The node would take the service over.
    Candidate,
    /// The node is not ready, but would take the service because no other node does (KP-22).
    LastResort,
    /// The node cannot run the service, because its readiness check has not passed (KP-21).
    NotReady(String),
    /// The node cannot run the service for another reason.
    Obstacle(String),
    /// A unit runs there without the lock. No node may start until this stop is complete (KP-10).
    Occupied(HolderState),
    /// No node may start, because something else there uses the service's disk in this way (KP-37).
    ForeignUse(String),
}

/// What one node reports about one service.
#[derive(Clone, Copy, Debug)]
pub struct Report<'a> {
    service: &'a str,
    request: &'a ListedLock,
}

/// The reports about all services in a list of locks.
pub fn all(locks: &[ListedLock]) -> impl Iterator<Item = Report<'_>> {
    locks.iter().filter_map(|request| {
        let service = request.terms.name.service()?;
        Some(Report { service, request })
    })
}

impl<'a> Report<'a> {
    /// The name of the service.
    pub const fn service(self) -> &'a str {
        self.service
    }

    /// The node that reports.
    pub const fn node(self) -> NodeId {
        self.request.node
    }

    /// The kind of work that the service had when the node made its request.
    pub const fn kind(self) -> LockKind {
        self.request.terms.kind
    }

    fn state(self) -> HolderState {
        HolderState::from_note(&self.request.terms.note)
    }

    pub fn role(self) -> Role {
        let terms = &self.request.terms;
        if let Some(holder) = self.as_holder() {
            return Role::Holder(holder);
        }
        match self.state() {
            HolderState::NotUp(how) if terms.is_occupied => Role::ForeignUse(how),
            stop if terms.is_occupied => Role::Occupied(stop),
            _ if terms.is_candidate && terms.rank >= LAST_RESORT_RANK => Role::LastResort,
            _ if terms.is_candidate => Role::Candidate,
            HolderState::NotReady(_) => Role::NotReady(text::one_line(&terms.note)),
            _ => Role::Obstacle(text::one_line(&terms.note)),
        }
    }

    /// The grant of this node, if it has one. Use this to find every node on which the work may be
    /// running, and [`Reports::holder`] to find the one node that has the service.
    pub fn as_holder(self) -> Option<Holder> {
        Some(Holder {
            node: self.node(),
            token: self.request.token?,
            state: self.state(),
            is_eligible: self.is_eligible(),
        })
    }

    /// Whether the node can win the lock, or may keep the lock that it holds.
    pub const fn is_eligible(self) -> bool {
        self.request.terms.is_candidate
    }

    /// Whether the node ranks behind the others because the service has failed there (KP-17).
    pub const fn is_unproven(self) -> bool {
        self.request.terms.rank & UNPROVEN_RANK != 0
    }

    /// Whether the service has failed to come up there since it last worked on any node (KP-17).
    const fn has_tried(self) -> bool {
        self.request.terms.rank & TRIED_RANK != 0
    }

    /// What a candidate or a last resort is waiting for; `None` for all other roles.
    pub const fn waits_for(self) -> Option<&'a Hindrance> {
        self.request.hindrance.as_ref()
    }

    /// Why the last start on this node has failed, if the node is willing to try again (KP-17).
    pub fn failed_start(self) -> Option<String> {
        match self.state() {
            HolderState::StartFailed(problem) => Some(problem),
            _ => None,
        }
    }

    /// Whether the node is not ready only because its readiness check has not finished yet.
    pub(crate) fn awaits_readiness_result(self) -> bool {
        self.role() == Role::NotReady(not_ready_note(NO_RESULT_YET))
    }

    /// Whether the obstacle of this node is a [`MissingService`] for which the node is a candidate.
    /// If that service fails over to the node, this service follows. So the node is in effect a
    /// standby (KP-14).
    pub fn would_follow(self, locks: &'a [ListedLock]) -> bool {
        // Finds this node's report on the service that `report` names as missing.
        let needed = |report: &Self| {
            let missing = MissingService::parse(&report.request.terms.note)?;
            all(locks).find(|other| (other.service, other.node()) == (missing.service, self.node()))
        };
        // The needed service may itself need another one. The limit ends a cycle of such needs.
        let mut chain = core::iter::successors(needed(&self), needed).take(locks.len());
        chain.any(|report| report.role() == Role::Candidate && report.failed_start().is_none())
    }

    /// Whether the node is not ready for a service that requires readiness. That is the normal
    /// state of a database replica, so it is no cause for an alarm (KP-23).
    pub fn is_replica(self, service: &ServiceConfig) -> bool {
        service.ready.as_ref().is_some_and(|check| check.is_required)
            && matches!(self.role(), Role::NotReady(_))
    }
}

/// What all nodes report about one service.
#[derive(Clone, Debug)]
pub struct Reports<'a>(Vec<Report<'a>>);

impl<'a> Reports<'a> {
    /// Selects the reports about the service with this name from a list of locks.
    pub fn of(service: &str, locks: &'a [ListedLock]) -> Self {
        Self(all(locks).filter(|report| report.service == service).collect())
    }

    /// The reports in the order of the lock table.
    pub fn iter(&self) -> impl Iterator<Item = Report<'a>> {
        self.0.iter().copied()
    }

    /// Whether no node has a request for the service.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The report of one node.
    pub fn of_node(&self, node: NodeId) -> Option<Report<'a>> {
        self.iter().find(|report| report.node() == node)
    }

    /// The node that has the service.
    ///
    /// After a split has healed, the table can list several holders until all but one have stopped.
    /// This function names the one that will remain, in the order by which the lock table settles
    /// the conflict (LK-11): a holder that has not lost the lock, then one that is not stopping,
    /// then the latest grant, then the lowest node id. The table also ranks a holder lower once it
    /// has been asked to hand the lock over. The requests do not show that, so this function sees
    /// it only a moment later, when the holder reports its stop.
    pub fn holder(&self) -> Option<Holder> {
        let holder = self.iter().filter_map(Report::as_holder).max_by_key(|holder| {
            (holder.is_eligible, !holder.state.is_ending(), holder.token, Reverse(holder.node))
        })?;
        Some(self.with_current_state(holder))
    }

    /// A keeper cannot change the note of a lock that the daemon has inherited. If such a service
    /// does not stop in time, the keeper reports that with a second request (KP-09). Returns the
    /// holder with the state from that request.
    fn with_current_state(&self, mut holder: Holder) -> Holder {
        let second = self.occupiers().find(|report| report.node() == holder.node);
        if let Some(Role::Occupied(stop)) = second.map(Report::role) {
            holder.state = stop;
        }
        holder
    }

    /// The candidates and last resorts, in the order in which they would get the lock.
    pub fn waiting(&self) -> impl Iterator<Item = Report<'a>> {
        self.iter().filter(|report| report.waits_for().is_some())
    }

    /// The waiting nodes that have not tried to start the service since it last worked.
    pub fn untried(&self) -> impl Iterator<Item = Report<'a>> {
        self.waiting().filter(|report| !report.has_tried())
    }

    /// The first node that keeps all nodes from getting the lock.
    pub fn occupier(&self) -> Option<Report<'a>> {
        self.occupiers().next()
    }

    pub(crate) fn occupiers(&self) -> impl Iterator<Item = Report<'a>> {
        self.iter().filter(|report| report.request.terms.is_occupied)
    }

    /// Whether the service runs on this node with fencing, and the keeper has given up stopping it.
    /// Another node may have taken it over in the meantime.
    pub fn awaits_fencing_of(&self, node: NodeId) -> bool {
        let has_fencing = |report: Report<'_>| report.kind() == LockKind::FencedUnit;
        let is_stuck = |holder: Holder| {
            holder.node == node
                && matches!(self.with_current_state(holder).state, HolderState::Stuck(_))
        };
        self.of_node(node).is_some_and(has_fencing)
            && self.iter().filter_map(Report::as_holder).any(is_stuck)
    }
}

/// The request for [`Role::Candidate`] or [`Role::LastResort`], depending on the rank.
pub(crate) fn candidate_terms(
    lock: LockName,
    kind: LockKind,
    rank: u32,
    state: &HolderState,
) -> LockTerms {
    LockTerms { kind, rank, note: state.to_string(), ..LockTerms::new(lock) }
}

/// The request for [`Role::Obstacle`] or [`Role::NotReady`], depending on the note.
pub(crate) fn obstacle_terms(lock: LockName, kind: LockKind, rank: u32, note: String) -> LockTerms {
    LockTerms { kind, rank, is_candidate: false, note, ..LockTerms::new(lock) }
}

/// The request for [`Role::Occupied`] or [`Role::ForeignUse`], depending on the note.
pub fn occupying_terms(lock: LockName, note: String) -> LockTerms {
    LockTerms { is_candidate: false, is_occupied: true, note, ..LockTerms::new(lock) }
}

pub(crate) fn not_ready_note(problem: &str) -> String {
    HolderState::NotReady(problem.to_owned()).to_string()
}

pub(crate) fn foreign_use_note(how: &str) -> String {
    HolderState::NotUp(how.to_owned()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case is a request, and the role that it encodes (KP-01).
    #[test]
    fn each_role_is_read_as_it_was_written() {
        let lock = || LockName::of_service("web").unwrap();
        let candidate =
            |rank| candidate_terms(lock(), LockKind::Unit, rank, &HolderState::Starting);
        let obstacle = |note| obstacle_terms(lock(), LockKind::Unit, 0, note);
        let stop = HolderState::Stuck("busy".into());
        for (terms, role) in [
            (candidate(2), Role::Candidate),
            (candidate(LAST_RESORT_RANK), Role::LastResort),
            (obstacle("drained".into()), Role::Obstacle("drained".into())),
            (obstacle(not_ready_note("status 1")), Role::NotReady("not ready: status 1".into())),
            (occupying_terms(lock(), stop.to_string()), Role::Occupied(stop)),
            (occupying_terms(lock(), foreign_use_note("swap")), Role::ForeignUse("swap".into())),
        ] {
            let locks = [ListedLock { node: NodeId::MIN, terms, token: None, hindrance: None }];
            assert_eq!(Reports::of("web", &locks).of_node(NodeId::MIN).unwrap().role(), role);
            assert!(Reports::of("db", &locks).is_empty());
        }
    }
}
