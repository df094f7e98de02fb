//! The input of all diagnoses, [`Observations`], and the assessment of the cluster that follows
//! from it.
//!
//! Besides its own status, a node has two sources about the others. Each daemon *announces* the
//! problems of its machine. And the *keepers*, the programs that run services, report through their
//! requests for the locks of the services. The *arbiter* is the tie-breaker of the cluster: a
//! witness on shared storage, or a quorum device.

use crate::{LongWaits, Waits, alarms, maintenance, milliseconds, outlook};
use cman_config::{Config, Fencing};
use cman_ipc::{
    ClusterState, StatusReply,
    diagnosis::{Arbiter, Diagnosis},
    fencing::{FenceForecast, Standing},
    locks::ListedLock,
    problems::{Problem, ProblemCode},
    services::ServiceStatus,
};
use cman_node::Status;
use cman_service::status::{PendingFencings, Place};
use cman_types::{Instant, NodeId, NodeSet};
use cman_witness_log::Report;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// A fault of a large cluster may concern all members. Only the first problems are listed.
const ANNOUNCED_MAX: usize = 16;

/// What one node knows at one moment.
#[derive(Debug)]
pub struct Observations<'a> {
    /// That moment by the monotonic clock of the node.
    pub at: Instant,
    /// The same moment, counted from 1970.
    pub wall: Duration,
    /// The configuration in force.
    pub config: &'a Config,
    /// Its fence methods.
    pub fencing: &'a Fencing,
    /// The status of the node.
    pub status: &'a Status,
    /// The requests of all members for the locks of services.
    pub locks: &'a [ListedLock],
    /// The pairs of a service and a node whose lock request is missing, but has been missing so
    /// briefly that it may still come.
    pub expected_requests: BTreeSet<Place>,
    /// The nodes that this daemon has seen as members.
    pub seen_nodes: NodeSet,
    /// Those of them whose last membership ended because they fell silent.
    pub silent_nodes: NodeSet,
    /// Why cman has decided that these nodes leave, as a clause that follows "because" (LK-16).
    pub withdrawals: BTreeMap<NodeId, String>,
    /// What the members have announced (AN-01).
    pub announced: BTreeMap<NodeId, Announced>,
    /// The report of each member on which `cman-witness` runs.
    pub witness_reports: BTreeMap<NodeId, Report>,
    /// What this node's fence service, the program that fences lost nodes, is waiting for.
    pub fence_forecasts: Vec<FenceForecast>,
    /// What the daemon has found out about its own machine.
    pub machine: Machine,
}

/// The part of a member's announcement that concerns the diagnosis.
#[derive(Clone, Debug, Default)]
pub struct Announced {
    /// The problems of its machine.
    pub problems: Vec<Problem>,
    /// During a maintenance: the version of the configuration that has announced a network outage,
    /// once the node is ready to tolerate that outage (MT-02).
    pub prepared_for: Option<u64>,
    /// The waits that long timeouts cause on the member.
    pub waits: Waits,
    /// The checksum of its records of service outages, once it has announced them.
    pub outage_digest: Option<u32>,
}

/// The results of the tests that a daemon makes on its own machine.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// The alarms about work that has run on two nodes at once. Every member raises them itself.
    pub overlaps: Vec<Problem>,
    /// The problems of its disks, interfaces, keys and limits.
    pub problems: Vec<Problem>,
    /// Whether its watchdog is about to reset it.
    pub is_resetting: bool,
    /// Whether its guard is running, but promises nothing for lack of evidence (FR-21).
    pub has_unproven_watchdog: bool,
}

impl Observations<'_> {
    /// The problems that the other members have announced.
    pub(crate) fn problems_of_others(&self) -> impl Iterator<Item = Problem> {
        let others = self.announced.iter().filter(|(node, _)| **node != self.status.me.node);
        others.flat_map(|(&node, announced)| {
            let name = self.config.node_name(node);
            // A missing vote of the witness is left out, because `alarms::witness` reports it.
            let is_shown = |problem: &&Problem| problem.code != ProblemCode::WitnessVoteNew;
            announced.problems.iter().filter(is_shown).map(move |problem| {
                Problem::new(problem.code, format!("on {name}: {}", problem.text)).on(node)
            })
        })
    }

    pub(crate) fn long_waits(&self) -> LongWaits {
        LongWaits::of(self.status, &self.announced)
    }

    /// The members that do not respond, whether or not their removal has begun. A maintenance may
    /// have announced an outage of the network, in which silence says nothing about a node.
    pub(crate) fn silent_members(&self, waits: &LongWaits) -> NodeSet {
        let being_removed = self.status.patience.unresponsive.iter();
        if self.status.timing.is_extended() {
            return being_removed.collect();
        }
        being_removed.chain(waits.silent_members().iter()).collect()
    }

    pub(crate) fn pending_fencings(&self, silent: &NodeSet) -> PendingFencings {
        let Self { config, fencing, status, fence_forecasts, .. } = self;
        outlook::pending_fencings(config, fencing, status, fence_forecasts, silent)
    }

    /// The services as the history of events shows them. An *obstacle* says why a node cannot run a
    /// service. A request that is missing only for a moment is not listed as one, because it would
    /// be mistaken for the reason of a move.
    #[must_use]
    pub fn services_for_events(&self) -> Vec<ServiceStatus> {
        let mut services = self.services();
        for service in &mut services {
            service.obstacles.retain(|obstacle| !obstacle.is_passing);
        }
        services
    }

    /// Converts an earlier moment into nanoseconds since 1970.
    #[must_use]
    pub fn wall_ns(&self, then: Instant) -> u64 {
        let wall = self.wall.saturating_sub(self.at.since(then));
        u64::try_from(wall.as_nanos()).unwrap_or(u64::MAX)
    }
}

/// The state of the cluster, without what only the real daemon knows.
#[must_use]
pub fn cluster_state(seen: &Observations<'_>, status: StatusReply) -> ClusterState {
    let state = ClusterState::new(status, crate::replies::nodes(seen), diagnosis(seen));
    ClusterState { services: seen.services(), ..state }
}

/// The alarms, and the facts from which clients judge whether the cluster is doing its job.
#[must_use]
pub fn diagnosis(seen: &Observations<'_>) -> Diagnosis {
    let Observations { config, fencing, status, locks, .. } = *seen;
    let mut problems = alarms::of_node(seen);
    let mut announced: Vec<_> = seen.problems_of_others().collect();

    let waits = seen.long_waits();
    // The cluster can rely on the arbiter only if its vote counts for every member.
    let arbiter_works = !waits.delays_witness()
        && !problems.iter().chain(&announced).any(|problem| problem.code.concerns_arbiter());

    // A node that has lost a job announces that when it returns, but this node may know it already.
    let knows_loss =
        |node| problems.iter().any(|own| own.code == ProblemCode::JobLost && own.node == node);
    announced.retain(|problem| problem.code != ProblemCode::JobLost || !knows_loss(problem.node));
    problems.extend(announced.into_iter().take(ANNOUNCED_MAX));
    problems.extend(alarms::services::all(seen));
    for node in status.patience.unresponsive.iter() {
        if !waits.silent_members().contains(node) {
            let text =
                format!("{} is not responding, and is being evicted", config.node_name(node));
            problems.push(Problem::new(ProblemCode::NodeLate, text).on(node));
        }
    }

    // A member that has cost the others their quorum is not simply late: it will not be removed.
    let awaited = problems.iter().filter(|problem| problem.code == ProblemCode::NodeSilent);
    let awaited: Vec<_> = awaited.map(|problem| problem.node).collect();
    problems.retain(|problem| {
        problem.code != ProblemCode::NodeLate || !awaited.contains(&problem.node)
    });

    let fencings = seen.pending_fencings(&seen.silent_members(&waits));
    for alarm in &mut problems {
        alarm.outlook = outlook::of_alarm(seen, &waits, &fencings, alarm).unwrap_or(alarm.outlook);
    }

    let arbiter_votes = if arbiter_works { status.view_votes.device } else { 0 };
    Diagnosis {
        problems,
        quorum_outlook: outlook::quorum_outlook(config, status, &fencings),
        redundancy: crate::redundancy(config, fencing, status, locks, &waits, arbiter_votes),
        arbiter: arbiter(status, config, arbiter_works),
        fenced: status.fencing.with(Standing::Fenced).map(|fenced| fenced.node).collect(),
        drained: config.nodes.iter().filter(|node| node.drained).map(|node| node.id).collect(),
        maintenance: maintenance::status(seen),
        normal_in_ms: milliseconds(waits.normal_in()),
        last_outage: maintenance::last_outage(seen),
    }
}

fn arbiter(status: &Status, config: &Config, works: bool) -> Option<Arbiter> {
    let witness = config.witness.as_ref().map(|witness| witness.location.to_string());
    let exists = witness.is_some() || config.quorum_device.is_some() || status.device.is_some();
    let offered_votes = status.view_votes.device;
    // While a change of votes is incomplete, there are several majorities. The first is the current
    // one. It limits the votes of the arbiter, so that two partitions cannot both have quorum.
    let votes = status
        .view_votes
        .majorities
        .first()
        .map_or(0, |majority| majority.device_votes(offered_votes));
    let is_ready =
        works && status.device.as_ref().is_some_and(|device| device.alive && !device.waiting);
    exists.then_some(Arbiter { witness, votes, is_ready })
}
