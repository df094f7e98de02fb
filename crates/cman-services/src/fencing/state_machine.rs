//! Fencing records and open fencings of all nodes, and the requests of this node's clients.

use super::{
    AGENT_MAX, Absence, FenceError, FenceEvent, FenceRecord, FenceRequest, FenceStep, FenceWork,
};
use crate::{
    message::Message,
    output::{Output, Session, ViewInfo},
    service::Service,
};
use bytes::Bytes;
use cman_types::{MemberId, NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::record;
use std::collections::{BTreeMap, VecDeque};

/// What a member sends about a request of one of its clients.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Operation {
    /// Identifies the request at its sender.
    pub(crate) number: u64,
    pub(crate) request: FenceRequest,
}

record!(Operation { number: u64, request: FenceRequest }, |operation| operation
    .request
    .step
    .text()
    .len()
    <= AGENT_MAX);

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

/// The state of this service. The known things are the same at all synchronized nodes (FR-01).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Fencing {
    me: NodeId,
    /// The members of the last view, sorted, and its epoch.
    members: Vec<MemberId>,
    epoch: u64,
    known: Snapshot,
    /// The clients that wait for the delivery of this node's operations.
    pending: BTreeMap<u64, (Session, NodeId)>,
    /// The nodes that clients of this node fence.
    running: BTreeMap<NodeId, Session>,
    /// The number of the last operation that this node sent.
    sent: u64,
}

impl Fencing {
    pub(crate) fn new(me: MemberId) -> Self {
        Self {
            me: me.node,
            members: Vec::new(),
            epoch: 0,
            known: Snapshot::default(),
            pending: BTreeMap::new(),
            running: BTreeMap::new(),
            sent: 0,
        }
    }

    pub(crate) fn of(&self, node: NodeId) -> Option<&FenceRecord> {
        self.known.records.get(&node)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (NodeId, &FenceRecord)> {
        self.known.records.iter().map(|(node, record)| (*node, record))
    }

    pub(crate) fn open_for(&self, node: NodeId) -> Option<&FenceWork> {
        self.known.absent.get(&node)?.work.as_ref()
    }

    /// The last failure of an open fencing.
    pub(crate) fn failure_of(&self, node: NodeId) -> Option<&FenceWork> {
        let absence = self.known.absent.get(&node)?;
        absence.work.as_ref().and(absence.failure.as_ref())
    }

    /// The guard of a member, or the one that a node had when it was lost.
    pub(crate) fn guard_of(&self, node: NodeId) -> Option<u32> {
        if self.members.iter().any(|member| member.node == node) {
            // It may have returned without the guard that it had before.
            return self.known.guards.get(&node).copied();
        }
        self.known.absent.get(&node)?.guard_ms
    }

    /// The nodes that have to be fenced.
    pub(crate) fn open(&self) -> impl Iterator<Item = (NodeId, &FenceWork)> {
        let absent = self.known.absent.iter();
        absent.filter_map(|(node, absence)| Some((*node, absence.work.as_ref()?)))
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

    /// FR-02.
    pub(crate) fn on_client(
        &mut self,
        session: Session,
        request: FenceRequest,
        out: &mut VecDeque<Output>,
    ) -> Result<(), FenceError> {
        let size = request.step.text().len();
        if size > AGENT_MAX {
            return Err(FenceError::AgentTooLong { size });
        }
        self.pending.insert(self.sent + 1, (session, request.node));
        self.send(request, out);
        Ok(())
    }

    fn send(&mut self, request: FenceRequest, out: &mut VecDeque<Output>) {
        self.sent += 1;
        // A guard may end as soon as its withdrawal is delivered (FR-09).
        let safe = matches!(request.step, FenceStep::Guarded { .. });
        let payload = Message::Fence(Operation { number: self.sent, request }).to_bytes();
        out.push_back(Output::Multicast { payload, safe, urgent: false });
    }

    /// A report remains valid when its client is gone, but another one may fence the nodes that it
    /// was about to fence (FR-07).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut VecDeque<Output>) {
        self.pending.retain(|_, (one, _)| *one != session);
        let of_client = self.running.iter().filter(|(_, one)| **one == session);
        let ended: Vec<NodeId> = of_client.map(|(node, _)| *node).collect();
        for node in ended {
            self.running.remove(&node);
            self.give_up(node, out);
        }
    }

    fn give_up(&mut self, node: NodeId, out: &mut VecDeque<Output>) {
        let step = FenceStep::Failed { problem: Bytes::new() };
        self.send(FenceRequest { node, step }, out);
    }

    fn member(&self, node: NodeId) -> Option<MemberId> {
        self.members.iter().find(|member| member.node == node).copied()
    }

    fn apply(&mut self, sender: MemberId, request: FenceRequest) -> Result<(), FenceError> {
        let FenceRequest { node, step } = request;
        match step {
            FenceStep::Done { at, agent } => self.note(node, at, agent),
            FenceStep::Start { if_lost } => return self.start(sender, node, if_lost),
            FenceStep::Failed { problem } => self.fail(sender, node, problem),
            FenceStep::Settle { unknown } => self.settle(&unknown),
            FenceStep::Guarded { within_ms } => self.set_guard(node, within_ms),
        }
        Ok(())
    }

    /// FR-03.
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

    /// FR-07.
    fn start(&mut self, sender: MemberId, node: NodeId, if_lost: bool) -> Result<(), FenceError> {
        let (member, epoch) = (self.member(node), self.epoch);
        if member.is_none() && self.of(node).is_some_and(|record| record.fenced) {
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

    /// FR-08.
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

    /// FR-09.
    fn set_guard(&mut self, node: NodeId, within_ms: u32) {
        if within_ms == 0 {
            self.known.guards.remove(&node);
        } else if self.member(node).is_some() {
            self.known.guards.insert(node, within_ms);
        }
    }

    /// FR-07.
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
}

impl Service for Fencing {
    type Operation<'a> = Operation;

    type Snapshot = Snapshot;

    /// The snapshot is about all nodes, because the fenced ones cannot send their own.
    fn snapshot(&self) -> Snapshot {
        self.known.clone()
    }

    /// What is known about lost nodes is kept; see [`Self::on_view`].
    fn on_nodes_lost(&mut self, _kept: &[NodeId], _out: &mut VecDeque<Output>) {}

    /// FR-05.
    fn on_synced(&mut self, snapshots: BTreeMap<NodeId, Snapshot>, _out: &mut VecDeque<Output>) {
        let mut known = Snapshot::default();
        for (member, snapshot) in snapshots {
            known.is_settled |= snapshot.is_settled;
            // Each member knows its own guard best.
            known.guards.extend(snapshot.guards.into_iter().filter(|(node, _)| *node == member));
            for (node, record) in snapshot.records {
                let stands = match known.records.remove(&node) {
                    Some(other) => record.or_newer(other),
                    None => record,
                };
                known.records.insert(node, stands);
            }
            for (node, absence) in snapshot.absent {
                let absence = absence.reported_by(member);
                let stands = match known.absent.remove(&node) {
                    Some(other) => absence.combined(other),
                    None => absence,
                };
                known.absent.insert(node, stands);
            }
        }
        // All members drop the same ones.
        while known.records.len() > NODES_MAX {
            known.records.pop_last();
        }
        while known.absent.len() > NODES_MAX {
            known.absent.pop_last();
        }
        self.known = known;
        self.drop_settled();
    }

    fn on_operation(
        &mut self,
        sender: MemberId,
        operation: Operation,
        _delivered: &Bytes,
        out: &mut VecDeque<Output>,
    ) {
        let Operation { number, request } = operation;
        let node = request.node;
        let starts = matches!(request.step, FenceStep::Start { .. });
        let ends = matches!(request.step, FenceStep::Done { .. } | FenceStep::Failed { .. });
        let result = self.apply(sender, request);
        if sender.node != self.me {
            return;
        }
        match self.pending.remove(&number) {
            Some((session, node)) => {
                if starts && result.is_ok() {
                    self.running.insert(node, session);
                } else if ends {
                    self.running.remove(&node);
                }
                let event = FenceEvent { node, result };
                out.push_back(Output::Client { session, event: event.into() });
            }
            // The client that wanted to fence the node is gone.
            None if starts && result.is_ok() => self.give_up(node, out),
            None => {}
        }
    }
}
