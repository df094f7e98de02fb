//! Nodes and foreign views that want to join, as the coordinator collects them.

use cman_types::{Instant, MemberId, NodeId, View};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::data_path::ProbeAnswers;

/// After this number of probes, a foreign view is admitted without its members that never answered.
const PROBES_MAX: u32 = 8;

/// The join requests, and the nodes outside the view that this node lately answered.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct JoinRequests {
    requests: BTreeMap<NodeId, JoinRequest>,
    due: Option<Instant>,
}

/// The request of one node, or of the coordinator of one view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct JoinRequest {
    from: MemberId,
    nonce: u64,
    first: Instant,
    last: Instant,
    probed: Instant,
    probes: u32,
    /// The node has answered, but the coordinator lets it wait. That is no failure of the node.
    is_postponed: bool,
    /// The node was in no view since it started.
    is_new: bool,
    joiner: Joiner,
    answers: BTreeMap<MemberId, ProbeAnswers>,
}

/// The sender of a join request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Joiner {
    /// A candidate.
    Node,
    /// A foreign view. `None` until its coordinator has sent it.
    View(Option<View>),
}

/// A probe that must be sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DueProbe {
    pub to: MemberId,
    pub nonce: u64,
    /// Whether the receiver shall send its member list.
    pub want_members: bool,
}

/// A request that was given up because its probes were not answered.
#[derive(Debug)]
pub(crate) struct FailedRequest {
    pub node: NodeId,
    /// Nodes that answered on the control lane only.
    pub without_data_path: Vec<NodeId>,
}

impl JoinRequests {
    pub(crate) fn clear(&mut self) {
        self.requests.clear();
        self.due = None;
    }

    /// When the requests must be processed again.
    pub(crate) fn due(&self) -> Instant {
        self.due.unwrap_or(Instant::FAR)
    }

    /// Adds a request, or renews the one that `from` made before.
    pub(crate) fn add(
        &mut self,
        now: Instant,
        from: MemberId,
        nonce: u64,
        is_new: bool,
        joiner: Joiner,
    ) {
        let known = self.requests.get_mut(&from.node).filter(|request| {
            let is_node = |joiner: &Joiner| matches!(joiner, Joiner::Node);
            request.from == from && is_node(&request.joiner) == is_node(&joiner)
        });
        if let Some(request) = known {
            request.last = now;
        } else {
            let request = JoinRequest {
                from,
                nonce,
                first: now,
                last: now,
                probed: Instant::ZERO,
                probes: 0,
                is_postponed: false,
                is_new,
                joiner,
                answers: BTreeMap::new(),
            };
            self.requests.insert(from.node, request);
        }
        self.due = Some(now);
    }

    /// Notes that these nodes could join, but have to wait.
    pub(crate) fn postpone(&mut self, joining: &BTreeSet<MemberId>) {
        for request in self.requests.values_mut() {
            request.is_postponed |= joining.contains(&request.from);
        }
    }

    /// Whether the node made a request itself.
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.requests.contains_key(&node)
    }

    /// Whether the node made a request and was in no view before.
    pub(crate) fn is_new(&self, node: NodeId) -> bool {
        self.requests.get(&node).is_some_and(|request| request.is_new)
    }

    /// The coordinator of a foreign view sends its member list with its answer.
    pub(crate) fn record_members(&mut self, from: MemberId, nonce: u64, members: View) {
        let answered = |request: &&mut JoinRequest| request.nonce == nonce && request.from == from;
        if let Some(request) = self.requests.values_mut().find(answered)
            && let Joiner::View(view @ None) = &mut request.joiner
        {
            *view = Some(members);
            request.probed = Instant::ZERO;
        }
    }

    /// The answers of a node to the probes with this nonce, to be completed.
    pub(crate) fn answers_mut(
        &mut self,
        now: Instant,
        from: MemberId,
        nonce: u64,
    ) -> Option<&mut ProbeAnswers> {
        let request = self.requests.values_mut().find(|request| request.nonce == nonce)?;
        self.due = Some(now);
        Some(request.answers.entry(from).or_default())
    }

    /// Removes requests that were not renewed, and those whose probes were not answered. Returns
    /// the latter.
    pub(crate) fn expire(&mut self, now: Instant, timeout: Duration) -> Vec<FailedRequest> {
        let mut failed = Vec::new();
        self.requests.retain(|&node, request| {
            let old = now.since(request.last) >= timeout;
            let unanswered = request.probes > PROBES_MAX * 2;
            if unanswered && !request.is_postponed {
                let lacking = request.answers.iter().filter(|(_, answers)| answers.lacks_data());
                let without_data_path = lacking.map(|(id, _)| id.node).collect();
                failed.push(FailedRequest { node, without_data_path });
            }
            !old && !unanswered
        });
        failed
    }

    /// The probes that must be sent now. Each request is probed once in `pause`.
    pub(crate) fn due_probes(&mut self, now: Instant, pause: Duration) -> Vec<DueProbe> {
        let mut probes = Vec::new();
        for request in self.requests.values_mut() {
            if now.since(request.probed) < pause && request.probed > Instant::ZERO {
                continue;
            }
            request.probed = now;
            request.probes += 1;
            let nonce = request.nonce;
            let probe = |to, want_members| DueProbe { to, nonce, want_members };
            match &request.joiner {
                Joiner::Node => probes.push(probe(request.from, false)),
                Joiner::View(None) => probes.push(probe(request.from, true)),
                Joiner::View(Some(view)) => {
                    let silent = view.ids().filter(|id| request.answered(id).is_none());
                    probes.extend(silent.map(|id| probe(id, false)));
                }
            }
        }
        probes
    }

    /// The nodes whose requests are complete. The answers of a single node must be newer than
    /// `window`.
    pub(crate) fn admissible(&self, now: Instant, window: Duration) -> BTreeSet<MemberId> {
        let complete = self.requests.values().filter_map(|request| request.admissible(now, window));
        complete.flatten().collect()
    }

    /// Sets when the requests are processed again: twice in a heartbeat, and when the `batch` time
    /// of the oldest request is over. Returns the end of that time; `None` if there is no request.
    pub(crate) fn schedule(
        &mut self,
        now: Instant,
        heartbeat: Duration,
        batch: Duration,
    ) -> Option<Instant> {
        let batch_end =
            self.requests.values().map(|request| request.first).min().map(|at| at + batch);
        self.due = batch_end.map(|end| (now + heartbeat / 2).min(end.max(now + heartbeat / 4)));
        batch_end
    }
}

impl JoinRequest {
    /// The nodes that this request would add now, if it is complete.
    fn admissible(&self, now: Instant, window: Duration) -> Option<Vec<MemberId>> {
        match &self.joiner {
            Joiner::Node => {
                let at = self.answered(&self.from)?;
                (now.since(at) <= window).then(|| vec![self.from])
            }
            Joiner::View(Some(view)) => {
                let here = view.ids().filter(|id| self.answered(id).is_some());
                let here: Vec<MemberId> = here.collect();
                let complete = here.len() == view.members.len()
                    || (self.probes >= PROBES_MAX && here.len() * 2 >= view.members.len());
                (complete && here.contains(&self.from)).then_some(here)
            }
            Joiner::View(None) => None,
        }
    }

    /// When this node had answered on both lanes, if it has.
    fn answered(&self, id: &MemberId) -> Option<Instant> {
        self.answers.get(id).and_then(|answers| answers.complete())
    }
}
