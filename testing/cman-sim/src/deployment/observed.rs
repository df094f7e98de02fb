//! Collects what the daemon of a host would know, so that the checkers can ask the real code behind
//! `cman status` and `cman check` what it would show.
//!
//! The simulator runs the protocol of each node, but not the daemon around it. Real daemons
//! exchange *announcements* about their own state. Here these are computed directly from the status
//! of the other members, and the reports about the *witness*, a tie-breaker on shared storage, are
//! derived from whether a node has its vote.

use cman_config::Config;
use cman_diagnosis::{Announced, LongWaits, Machine, Observations, alarms, maintenance, replies};
use cman_ipc::{ClusterState, outages::ServiceOutage};
use cman_node::Status;
use cman_types::NodeId;
use cman_verdict::{Health, Verdict};
use cman_witness_log::{Problem, ProblemKind, Report};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::Deployment;
use crate::{scenarios::helpers::status, world::World};

/// The status of a host, in which every node is shown as running its fence service, the program
/// that fences other nodes. The simulated fence services always run, but do not report that.
pub(crate) fn status_with_fencers(world: &World, on: usize) -> Option<Status> {
    let mut own = status(world, on)?;
    for node in &mut own.nodes {
        node.presence.service = Some(Default::default());
    }
    Some(own)
}

/// The status of each member of the view in `own`, except those whose daemon is not running.
pub(crate) fn member_statuses(world: &World, own: &Status) -> BTreeMap<NodeId, Status> {
    let members = own.view.iter().flat_map(|view| view.nodes());
    members.filter_map(|node| Some((node, status(world, world.host_of(node)?)?))).collect()
}

/// What these members would announce.
pub(crate) fn announcements(
    members: &BTreeMap<NodeId, Status>,
    config: &Config,
) -> BTreeMap<NodeId, Announced> {
    let announced = |member: &Status| Announced {
        waits: LongWaits::of(member, &BTreeMap::new()).own(),
        prepared_for: maintenance::prepared_for(member, config),
        problems: Vec::from_iter(alarms::witness::missing_vote(member, config)),
        ..Announced::default()
    };
    members.iter().map(|(node, member)| (*node, announced(member))).collect()
}

/// Calls `judge` with the replies that a client would get from a daemon that has these
/// observations.
pub(super) fn with_facts<T>(
    seen: &Observations<'_>,
    outages: &[ServiceOutage],
    judge: impl FnOnce(&ClusterState) -> T,
) -> T {
    let state = cman_diagnosis::cluster_state(seen, replies::status(seen, seen.at));
    judge(&ClusterState { outages: outages.to_vec(), ..state })
}

impl Deployment<'_> {
    /// Calls `judge` with what the daemon of a host knows now. Returns `None` if the host has no
    /// daemon.
    pub(super) fn observe<T>(
        &self,
        on: usize,
        judge: impl FnOnce(Observations<'_>) -> T,
    ) -> Option<T> {
        let host = &self.world.hosts[on];
        let parsed = host.in_force().parsed()?;
        let own = status_with_fencers(self.world, on)?;
        let statuses = member_statuses(self.world, &own);

        let witness_report = |member: &Status| {
            let has_vote = member.device.as_ref().is_some_and(|device| device.alive);
            let problem = if has_vote {
                None
            } else {
                Some(Problem { kind: ProblemKind::Unreachable, text: "no vote".to_owned() })
            };
            Report { problem, ..Report::default() }
        };

        Some(judge(Observations {
            at: host.clock.local(self.world.now),
            wall: Duration::from_nanos(self.world.now),
            config: &parsed.config,
            fencing: &parsed.fencing,
            status: &own,
            // The empty prefix selects the requests for all locks.
            locks: &self.requests(on, ""),
            expected_requests: BTreeSet::new(),
            // Every configured node counts as having been seen, and each absent one as silent.
            seen_nodes: own.nodes.iter().map(|node| node.id).collect(),
            silent_nodes: own
                .nodes
                .iter()
                .filter(|node| node.member.is_none())
                .map(|node| node.id)
                .collect(),
            withdrawals: BTreeMap::new(),
            announced: announcements(&statuses, &parsed.config),
            witness_reports: statuses
                .iter()
                .map(|(node, member)| (*node, witness_report(member)))
                .collect(),
            fence_forecasts: self.keepers.machines.forecasts(on).to_vec(),
            machine: Machine {
                problems: Vec::from_iter(alarms::votes::failing_device(&own, &parsed.config)),
                overlaps: self.keepers.overlaps_of(on).alarms(&parsed.config),
                ..Machine::default()
            },
        }))
    }

    /// Whether `cman check` on a host would say OK.
    pub(super) fn looks_healthy(&self, on: usize) -> bool {
        // No past outages are passed in.
        let health =
            |seen: Observations<'_>| with_facts(&seen, &[], |facts| Verdict::of(facts).health);
        self.observe(on, health) == Some(Health::Good)
    }

    /// What a host reports about the failures that the cluster can survive. `None` without quorum.
    pub(super) fn redundancy(&self, on: usize) -> Option<cman_ipc::diagnosis::Redundancy> {
        self.observe(on, |seen| {
            seen.status.quorate.then(|| cman_diagnosis::diagnosis(&seen).redundancy)
        })?
    }
}
