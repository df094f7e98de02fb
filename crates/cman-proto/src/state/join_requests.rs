//! The coordinator's list of nodes that want to join its view.
//!
//! A request comes from a single node, or from the coordinator of another view that should merge
//! with this one. The sender keeps it alive by repeating its announcement, the *hello*. Meanwhile
//! the coordinator probes the joining nodes, to check the network path. A probe has to be answered
//! on both UDP ports, which are called the control *lane* and the data lane.

use cman_types::{Instant, MemberId, NodeId, View};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::data_path::ProbeAnswers;

/// After this many rounds of probes, a view is admitted without the members that have not answered.
const PROBES_BEFORE_PARTIAL_MERGE: u32 = 8;

/// After this many rounds of probes, a request has failed.
const PROBES_MAX: u32 = 16;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct JoinRequests {
    requests: BTreeMap<NodeId, JoinRequest>,
    /// When the requests must next be processed.
    due: Option<Instant>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct JoinRequest {
    from: MemberId,
    /// The number that an answer must repeat to count for this request.
    nonce: u64,
    first_hello_at: Instant,
    last_hello_at: Instant,
    /// When the last round of probes was sent. [`Instant::ZERO`] makes the next one due at once.
    probed_at: Instant,
    probe_rounds: u32,
    /// Whether the node has answered, but the coordinator has made it wait. If the request expires
    /// then, that does not count against the node.
    is_postponed: bool,
    /// Whether the node has not been in any view since it started.
    is_new: bool,
    joiner: Joiner,
    answers: BTreeMap<MemberId, ProbeAnswers>,
}

/// Who wants to join.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Joiner {
    /// A single node that has no working view.
    Node,
    /// Another view. It is `None` until its coordinator has sent the list of members.
    View(Option<View>),
}

/// A probe that must be sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DueProbe {
    pub to: MemberId,
    pub nonce: u64,
    /// Whether the receiver should answer with the members of its view.
    pub want_members: bool,
}

/// A request that was given up because its probes were not answered.
#[derive(Debug)]
pub(crate) struct FailedRequest {
    pub node: NodeId,
    /// The nodes that answered on the control lane only.
    pub without_data_path: Vec<NodeId>,
}

impl JoinRequests {
    pub(crate) fn clear(&mut self) {
        self.requests.clear();
        self.due = None;
    }

    pub(crate) fn due(&self) -> Instant {
        self.due.unwrap_or(Instant::FAR)
    }

    /// Adds a request, or renews the previous one if it has the same sender and kind of joiner.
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
            request.last_hello_at = now;
        } else {
            let request = JoinRequest {
                from,
                nonce,
                first_hello_at: now,
                last_hello_at: now,
                probed_at: Instant::ZERO,
                probe_rounds: 0,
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

    /// Whether the node has made a request itself, rather than through its coordinator.
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.requests.contains_key(&node)
    }

    /// Whether the node has made a request, and has not been in any view since it started.
    pub(crate) fn is_new(&self, node: NodeId) -> bool {
        self.requests.get(&node).is_some_and(|request| request.is_new)
    }

    /// Records the members of a joining view, which its coordinator has sent in answer to a probe.
    /// They are probed next, without a pause.
    pub(crate) fn record_members(&mut self, from: MemberId, nonce: u64, view: View) {
        let mut requests = self.requests.values_mut();
        let request = requests.find(|request| request.nonce == nonce && request.from == from);
        if let Some(request) = request
            && request.joiner == Joiner::View(None)
        {
            request.joiner = Joiner::View(Some(view));
            request.probed_at = Instant::ZERO;
        }
    }

    /// Returns the place in which to record an answer of `from` to a probe with this nonce. The
    /// requests become due, since that answer may complete one.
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

    /// Removes the requests that have not been renewed for `timeout`, or have used up their probes.
    /// Returns those that have used up their probes, except for the ones that the coordinator
    /// itself has made wait.
    pub(crate) fn expire(&mut self, now: Instant, timeout: Duration) -> Vec<FailedRequest> {
        let mut failed = Vec::new();
        self.requests.retain(|&node, request| {
            let is_abandoned = now.since(request.last_hello_at) >= timeout;
            let is_out_of_probes = request.probe_rounds > PROBES_MAX;
            if is_out_of_probes && !request.is_postponed {
                let lacking = request.answers.iter().filter(|(_, answers)| answers.lacks_data());
                let without_data_path = lacking.map(|(id, _)| id.node).collect();
                failed.push(FailedRequest { node, without_data_path });
            }
            !is_abandoned && !is_out_of_probes
        });
        failed
    }

    /// Returns the probes that must be sent now. Each request gets one round per `interval`.
    pub(crate) fn due_probes(&mut self, now: Instant, interval: Duration) -> Vec<DueProbe> {
        let mut probes = Vec::new();
        for request in self.requests.values_mut() {
            if request.probed_at > Instant::ZERO && now.since(request.probed_at) < interval {
                continue;
            }
            request.probed_at = now;
            request.probe_rounds += 1;

            let probe = DueProbe { to: request.from, nonce: request.nonce, want_members: false };
            match &request.joiner {
                Joiner::Node => probes.push(probe),
                // The members of a joining view have to be asked for before they can be probed.
                Joiner::View(None) => probes.push(DueProbe { want_members: true, ..probe }),
                Joiner::View(Some(view)) => {
                    let unanswered = view.ids().filter(|id| request.answered_at(id).is_none());
                    probes.extend(unanswered.map(|to| DueProbe { to, ..probe }));
                }
            }
        }
        probes
    }

    /// Returns the nodes that could be admitted now. For a single node, the answer must not be
    /// older than `max_age`.
    pub(crate) fn admissible(&self, now: Instant, max_age: Duration) -> BTreeSet<MemberId> {
        let requests = self.requests.values();
        requests.filter_map(|request| request.admissible(now, max_age)).flatten().collect()
    }

    /// Sets when the requests are next processed, and returns when the present batch ends. Returns
    /// `None` if there is no request.
    ///
    /// All requests that arrive within `batch` of the oldest one are admitted together.
    pub(crate) fn schedule(
        &mut self,
        now: Instant,
        heartbeat: Duration,
        batch: Duration,
    ) -> Option<Instant> {
        let oldest = self.requests.values().map(|request| request.first_hello_at).min();
        let batch_end = oldest.map(|oldest| oldest + batch);
        // The next run is at the end of the batch, but between a quarter and half a heartbeat away.
        self.due = batch_end.map(|end| end.clamp(now + heartbeat / 4, now + heartbeat / 2));
        batch_end
    }
}

impl JoinRequest {
    /// Returns the nodes that this request would add, or `None` if too few have answered.
    fn admissible(&self, now: Instant, max_age: Duration) -> Option<Vec<MemberId>> {
        match &self.joiner {
            Joiner::Node => {
                let at = self.answered_at(&self.from)?;
                (now.since(at) <= max_age).then(|| vec![self.from])
            }
            Joiner::View(Some(view)) => self.admissible_members(view),
            Joiner::View(None) => None,
        }
    }

    /// A view is admitted when all its members have answered. A dead member must not prevent the
    /// merge, so after a while half of them suffice, if their coordinator is among them.
    fn admissible_members(&self, view: &View) -> Option<Vec<MemberId>> {
        let answered: Vec<MemberId> =
            view.ids().filter(|id| self.answered_at(id).is_some()).collect();
        let has_all = answered.len() == view.members.len();
        let has_half = answered.len() * 2 >= view.members.len();
        let has_enough = has_all || (has_half && self.probe_rounds >= PROBES_BEFORE_PARTIAL_MERGE);
        (has_enough && answered.contains(&self.from)).then_some(answered)
    }

    /// Returns when a node answered, or `None` unless it has done so on both lanes.
    fn answered_at(&self, id: &MemberId) -> Option<Instant> {
        self.answers.get(id).and_then(|answers| answers.complete())
    }
}
