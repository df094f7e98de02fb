//! Fencing records and open fencings of all nodes, and the requests of this node's clients.

use super::{
    AGENT_MAX, Absence, FenceError, FenceEvent, FenceRecord, FenceRequest, FenceStep, FenceWork,
};
use crate::{
    ClientEvent, Services,
    message::{AllSnapshots, FenceOperation, Message},
    output::{Outbox, Session, ViewInfo},
};
use bytes::Bytes;
use cman_types::{MemberId, NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::record;
use std::collections::BTreeMap;

/// What a member knows about all nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) records: BTreeMap<NodeId, FenceRecord>,
    /// The nodes that are no members any more, and members that a client fences.
    pub(crate) absent: BTreeMap<NodeId, Absence>,
    /// The milliseconds within which guards reset members that lost their quorum.
    pub(crate) guards: BTreeMap<NodeId, u32>,
    /// Whether a client has named the unknown nodes since the cluster started (FR-08).
    pub(crate) is_settled: bool,
}

record!(Snapshot {
    records: BTreeMap<NodeId, FenceRecord>,
    absent: BTreeMap<NodeId, Absence>,
    guards: BTreeMap<NodeId, u32>,
    is_settled: bool,
});

/// The state of this service. The known things are the same at all synchronized nodes (G-02).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Fencing {
    me: NodeId,
    /// The members of the last view, sorted, and its epoch.
    members: Vec<MemberId>,
    epoch: u64,
    /// This is the snapshot, too. It is about all nodes, because fenced ones cannot send theirs.
    pub(crate) known: Snapshot,
    /// The clients that wait for the delivery of this node's operations.
    pending: BTreeMap<u64, Session>,
    /// The nodes that clients of this node fence.
    running: BTreeMap<NodeId, Session>,
    /// The number of the last operation that this node sent.
    sent: u64,
}

impl Services {
    /// The last reported fencing of a node.
    #[must_use]
    pub fn fenced(&self, node: NodeId) -> Option<&FenceRecord> {
        self.fencing.known.records.get(&node)
    }

    /// The last reported fencings of all nodes.
    pub fn all_fenced(&self) -> impl Iterator<Item = (NodeId, &FenceRecord)> {
        self.fencing.known.records.iter().map(|(node, record)| (*node, record))
    }

    /// The milliseconds within which a guard resets the machine of a node that lost its quorum: the
    /// guard of a member, or the one that a node had when it was lost.
    #[must_use]
    pub fn guard_of(&self, node: NodeId) -> Option<u32> {
        if self.fencing.member(node).is_some() {
            // It may have returned without the guard that it had before.
            return self.fencing.known.guards.get(&node).copied();
        }
        self.fencing.known.absent.get(&node)?.guard_ms
    }

    /// What the members do about a node that has to be fenced.
    #[must_use]
    pub fn open_fencing(&self, node: NodeId) -> Option<&FenceWork> {
        self.fencing.open_for(node)
    }

    /// The last failure of the open fencing of a node, also while another attempt runs.
    #[must_use]
    pub fn fencing_failure(&self, node: NodeId) -> Option<&FenceWork> {
        let absence = self.fencing.known.absent.get(&node)?;
        absence.work.as_ref().and(absence.failure.as_ref())
    }

    /// The nodes that have to be fenced.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceWork)> {
        let absent = self.fencing.known.absent.iter();
        absent.filter_map(|(node, absence)| Some((*node, absence.work.as_ref()?)))
    }
}

impl Fencing {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            members: Vec::new(),
            epoch: 0,
            known: Snapshot::default(),
            pending: BTreeMap::new(),
            running: BTreeMap::new(),
            sent: 0,
        }
    }

    fn open_for(&self, node: NodeId) -> Option<&FenceWork> {
        self.known.absent.get(&node)?.work.as_ref()
    }

    /// Incarnations that are no longer in the view went down (FR-04). Those that did not leave have
    /// to be fenced (FR-06).
    pub(crate) fn on_view(&mut self, info: &ViewInfo<'_>) {
        let members: Vec<MemberId> = info.view.ids().collect();
        let before = core::mem::replace(&mut self.members, members);
        self.epoch = info.view.id.epoch.0;
        for gone in before.iter().filter(|member| !info.view.contains(member)) {
            let record = self.known.records.get_mut(&gone.node);
            let is_fenced = record.is_some_and(|record| {
                record.went_down();
                record.fenced
            });
            let running = self.known.absent.remove(&gone.node).and_then(|absence| absence.work);
            let is_settled = is_fenced || info.departed.contains(&gone.node);
            let work = (!is_settled).then(|| running.unwrap_or(FenceWork::Requested));
            let guard_ms = self.known.guards.remove(&gone.node);
            let absence =
                Absence { since: self.epoch, work, last: Some(*gone), guard_ms, failure: None };
            self.known.absent.insert(gone.node, absence);
        }
        self.drop_settled();
    }

    /// A member need not be fenced, unless a client wants it. Who is not a member fences no node.
    fn drop_settled(&mut self) {
        let Self { members, known: Snapshot { records, absent, .. }, .. } = self;
        for (node, absence) in absent.iter_mut() {
            match &absence.work {
                Some(FenceWork::Running { by, .. }) if members.contains(by) => {}
                Some(_) if records.get(node).is_some_and(|it| it.fenced) => absence.work = None,
                Some(FenceWork::Running { .. }) => absence.work = Some(FenceWork::Requested),
                _ => {}
            }
        }
        let is_member = |node| members.iter().any(|member| member.node == node);
        absent.retain(|&node, absence| {
            !is_member(node) || matches!(absence.work, Some(FenceWork::Running { .. }))
        });
    }

    /// Sends a request; the client is answered when it was delivered (FR-02).
    pub(crate) fn on_client(
        &mut self,
        session: Session,
        request: FenceRequest,
        out: &mut Outbox,
    ) -> Result<(), FenceError> {
        let size = request.step.text_bytes();
        if size > AGENT_MAX {
            return Err(FenceError::AgentTooLong { size });
        }
        self.pending.insert(self.sent + 1, session);
        self.send(request, out);
        Ok(())
    }

    fn send(&mut self, request: FenceRequest, out: &mut Outbox) {
        self.sent += 1;
        // A guard may end as soon as its withdrawal is delivered (FR-09).
        let safe = matches!(request.step, FenceStep::Guarded { .. });
        out.multicast_as(&Message::Fence(FenceOperation { number: self.sent, request }), safe);
    }

    /// A report remains valid when its client is gone, but another one may fence the nodes that it
    /// was about to fence (FR-07).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        self.pending.retain(|_, one| *one != session);
        let of_client = self.running.iter().filter(|(_, one)| **one == session);
        let ended: Vec<NodeId> = of_client.map(|(node, _)| *node).collect();
        for node in ended {
            self.running.remove(&node);
            self.give_up(node, out);
        }
    }

    fn give_up(&mut self, node: NodeId, out: &mut Outbox) {
        let step = FenceStep::Failed { problem: Bytes::new() };
        self.send(FenceRequest { node, step }, out);
    }

    fn member(&self, node: NodeId) -> Option<MemberId> {
        self.members.iter().find(|member| member.node == node).copied()
    }

    /// Applies the request of a client of any member, and answers the client if it is here.
    pub(crate) fn on_operation(
        &mut self,
        sender: MemberId,
        operation: FenceOperation,
        out: &mut Outbox,
    ) {
        let FenceOperation { number, request: FenceRequest { node, step } } = operation;
        let starts = matches!(step, FenceStep::Start { .. });
        let ends = matches!(step, FenceStep::Done { .. } | FenceStep::Failed { .. });
        let mut result = Ok(());
        match step {
            FenceStep::Done { at, agent } => self.note(node, at, agent),
            FenceStep::Start { if_lost } => result = self.start(sender, node, if_lost),
            FenceStep::Failed { problem } => self.fail(sender, node, problem),
            FenceStep::Settle { unknown } => self.settle(&unknown),
            FenceStep::Guarded { within_ms } => self.set_guard(node, within_ms),
        }
        if sender.node != self.me {
            return;
        }
        let (client, started) = (self.pending.remove(&number), starts && result.is_ok());
        match client {
            Some(session) if started => _ = self.running.insert(node, session),
            Some(_) if ends => _ = self.running.remove(&node),
            // The client that wanted to fence the node is gone.
            None if started => self.give_up(node, out),
            _ => {}
        }
        out.notify(client, ClientEvent::Fence(FenceEvent { node, result }));
    }

    /// Records that a node was fenced (FR-03).
    fn note(&mut self, node: NodeId, at: u64, agent: Bytes) {
        let member = self.member(node);
        let known = self.known.records.contains_key(&node);
        if !known && self.known.records.len() >= NODES_MAX {
            return;
        }
        // A machine may have started again before its fence agent has ended.
        let work = self.known.absent.get_mut(&node).and_then(|absence| absence.work.take());
        let victim = match work {
            Some(FenceWork::Running { victim, .. }) => victim,
            _ => member,
        };
        let while_up = member.is_some() && member == victim;
        self.known.records.insert(node, FenceRecord { at, agent, fenced: true, while_up });
        self.drop_settled();
    }

    /// Lets one client at a time fence a node (FR-07).
    fn start(&mut self, sender: MemberId, node: NodeId, if_lost: bool) -> Result<(), FenceError> {
        let (member, epoch) = (self.member(node), self.epoch);
        if member.is_none() && self.known.records.get(&node).is_some_and(|record| record.fenced) {
            return Err(FenceError::AlreadyFenced);
        }
        if let Some(FenceWork::Running { by, .. }) = self.open_for(node) {
            return Err(FenceError::Running { by: by.node });
        }
        if if_lost && self.open_for(node).is_none() {
            return Err(FenceError::NotLost);
        }
        let unknown = || Absence { since: epoch, ..Absence::default() };
        let absence = self.known.absent.entry(node).or_insert_with(unknown);
        let victim = member.or(absence.last);
        absence.work = Some(FenceWork::Running { by: sender, victim });
        Ok(())
    }

    /// Requests the fencing of unknown nodes, once after the start of the cluster (FR-08).
    fn settle(&mut self, unknown: &NodeSet) {
        if core::mem::replace(&mut self.known.is_settled, true) {
            return;
        }
        let since = self.epoch;
        for node in unknown.iter().filter(|node| self.member(*node).is_none()).collect::<Vec<_>>() {
            let work = Some(FenceWork::Requested);
            let absence = Absence { since, work, ..Absence::default() };
            self.known.absent.entry(node).or_insert(absence);
        }
    }

    /// Records or withdraws the guard of a member (FR-09).
    fn set_guard(&mut self, node: NodeId, within_ms: u32) {
        if within_ms == 0 {
            self.known.guards.remove(&node);
        } else if self.member(node).is_some() {
            self.known.guards.insert(node, within_ms);
        }
    }

    /// Ends the attempt of the sender, so that another client may begin (FR-07).
    fn fail(&mut self, sender: MemberId, node: NodeId, problem: Bytes) {
        let Some(absence) = self.known.absent.get_mut(&node) else { return };
        if !matches!(absence.work, Some(FenceWork::Running { by, .. }) if by == sender) {
            return;
        }
        let failure =
            (!problem.is_empty()).then_some(FenceWork::Failed { by: sender.node, problem });
        absence.work = Some(failure.clone().unwrap_or(FenceWork::Requested));
        absence.failure = failure.or(absence.failure.take());
        self.drop_settled();
    }

    /// Combines what all members know (FR-05).
    pub(crate) fn on_synced(&mut self, all: AllSnapshots) {
        let mut known = Snapshot::default();
        for (member, snapshots) in all {
            let Snapshot { records, absent, guards, is_settled } = snapshots.fencing;
            known.is_settled |= is_settled;
            // Each member knows its own guard best.
            known.guards.extend(guards.into_iter().filter(|(node, _)| *node == member));
            merge(&mut known.records, records, FenceRecord::or_newer);
            let absent = absent.into_iter().map(|(node, it)| (node, it.reported_by(member)));
            merge(&mut known.absent, absent, Absence::combined);
        }
        self.known = known;
        self.drop_settled();
    }
}

/// Adds the reports of a member about nodes. `combine` decides between a report and an earlier one.
fn merge<T>(
    known: &mut BTreeMap<NodeId, T>,
    reports: impl IntoIterator<Item = (NodeId, T)>,
    combine: fn(T, T) -> T,
) {
    for (node, report) in reports {
        let stands = known.remove(&node).into_iter().fold(report, combine);
        known.insert(node, stands);
    }
    // All members drop the same ones.
    while known.len() > NODES_MAX {
        known.pop_last();
    }
}
