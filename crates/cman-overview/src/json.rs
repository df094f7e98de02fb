//! The output of `cman status --json`: the state of the cluster, and cman's verdict on its health.
//!
//! Programs rely on it, so fields may be added, but never renamed or removed.

use crate::{Overview, services::ServiceRow, time};
use cman_client::ipc::{
    NodeStatus,
    diagnosis::{Arbiter, MaintenanceStatus},
    problems::{Outlook, Problem},
};
use cman_types::{NodeId, text::one_line};
use cman_verdict::{Finding, losses::Loss, words::name};
use serde::{Serialize, Serializer, ser::SerializeStruct};

/// What `cman status --json` prints.
#[derive(Debug, Serialize)]
pub struct Json<'a> {
    /// The version of this format.
    schema: u32,
    cluster: &'a str,
    health: &'static str,
    summary: String,
    reason: String,
    quorate: bool,
    /// How many more nodes may fail without harm.
    may_fail: usize,
    /// A smallest set of failures that the cluster would not survive. It is `None` without quorum.
    weak_point: Option<LossJson>,
    nodes: Vec<NodeJson<'a>>,
    arbiter: Option<ArbiterRow>,
    maintenance: Option<MaintenanceJson<'a>>,
    /// The time until the normal timeouts apply again after a maintenance.
    normal_in_ms: u64,
    /// The groups of programs that communicate through the cluster. Older scripts expect them under
    /// the key `services`.
    #[serde(rename = "services")]
    groups: Option<Vec<String>>,
    /// The services that cman runs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    managed_services: Vec<ServiceRow>,
    /// The texts of the problems that `summary` does not cover.
    troubles: Vec<String>,
    /// All problems, with their details.
    problems: Vec<ProblemJson>,
    events: Vec<String>,
}

impl<'a> Json<'a> {
    /// Converts the overview.
    #[must_use]
    pub fn new(overview: &'a Overview) -> Self {
        let verdict = overview.verdict();
        let releases = overview.mixed_releases();
        let node = |node: &'a NodeStatus| {
            let (since, reason) = overview.since(node);
            NodeJson {
                id: node.id.get(),
                name: &node.name,
                state: node.state.name(),
                state_text: overview.state_text(node),
                drained: overview.is_drained(node),
                since: since.map(time::rfc3339_ms),
                reason,
                release: releases.get(&node.id).cloned(),
            }
        };

        let nodes = &overview.nodes;
        let quorate = overview.status.quorum.quorate;
        Self {
            schema: 1,
            cluster: &overview.status.cluster,
            health: verdict.health.name(),
            summary: verdict.summary(),
            reason: verdict.reason(),
            quorate,
            may_fail: verdict.may_fail,
            weak_point: quorate.then(|| LossJson::new(&verdict.weak_point, |id| name(id, nodes))),
            nodes: nodes.iter().map(node).collect(),
            arbiter: overview.diagnosis.arbiter.as_ref().map(ArbiterRow::new),
            maintenance: overview.diagnosis.maintenance.as_ref().map(MaintenanceJson::new),
            normal_in_ms: overview.diagnosis.normal_in_ms,
            groups: overview.groups(),
            managed_services: overview.service_rows(),
            troubles: verdict.troubles().map(|problem| problem.text.clone()).collect(),
            problems: verdict
                .problems
                .iter()
                .map(|finding| ProblemJson::new(finding, nodes))
                .collect(),
            events: overview.last_events(),
        }
    }
}

#[derive(Debug, Serialize)]
struct NodeJson<'a> {
    id: u32,
    name: &'a str,
    state: &'static str,
    /// The state as the text output shows it.
    state_text: &'static str,
    drained: bool,
    since: Option<String>,
    reason: Option<String>,
    /// Only while the releases of the members differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    release: Option<String>,
}

/// The maintenance in force.
#[derive(Debug, Serialize)]
pub struct MaintenanceJson<'a> {
    until: String,
    outage_ms: Option<u64>,
    services: &'a [String],
    reason: Option<&'a str>,
}

impl<'a> MaintenanceJson<'a> {
    /// Converts the daemon's reply.
    #[must_use]
    pub fn new(status: &'a MaintenanceStatus) -> Self {
        Self {
            until: time::rfc3339_ms(status.until),
            outage_ms: status.outage_ms,
            services: &status.services,
            reason: Some(status.reason.as_str()).filter(|reason| !reason.is_empty()),
        }
    }
}

/// A problem with the name of its node.
#[derive(Debug, Serialize)]
pub struct ProblemJson {
    code: &'static str,
    severity: &'static str,
    node: Option<String>,
    service: Option<String>,
    text: String,
    command: Option<String>,
    #[serde(flatten, serialize_with = "outlook_fields")]
    outlook: Outlook,
    log: Vec<LogLineJson>,
}

#[derive(Debug, Serialize)]
struct LogLineJson {
    node: String,
    text: String,
}

/// Writes an [`Outlook`], which says whether and when a problem ends by itself, as two fields.
pub(crate) fn outlook_fields<S: Serializer>(outlook: &Outlook, to: S) -> Result<S::Ok, S::Error> {
    let mut fields = to.serialize_struct("Outlook", 2)?;
    fields.serialize_field("ends_by_itself", &outlook.ends_by_itself())?;
    fields.serialize_field("ends_in_ms", &outlook.ends_in_ms())?;
    fields.end()
}

impl ProblemJson {
    /// Replaces the id of the node by its name.
    #[must_use]
    pub fn new(finding: &Finding, nodes: &[NodeStatus]) -> Self {
        let Finding { problem, log } = finding.clone();
        let Problem { code, severity, node, service, text, command, outlook } = problem;
        let line = |(node, text)| LogLineJson { node: name(node, nodes), text };
        let log = log.into_iter().map(line).collect();
        let node = node.map(|node| name(node, nodes));
        Self {
            code: code.name(),
            severity: severity.name(),
            node,
            service,
            text,
            command,
            outlook,
            log,
        }
    }
}

/// What would happen if certain nodes failed.
#[derive(Debug, Serialize)]
pub struct LossJson {
    nodes: Vec<String>,
    ends_quorum: bool,
    unfenced: Vec<String>,
    stopped_services: Vec<String>,
}

impl LossJson {
    /// Replaces the ids of nodes by their names.
    pub fn new(loss: &Loss, name: impl Fn(NodeId) -> String) -> Self {
        Self {
            nodes: loss.nodes.iter().map(&name).collect(),
            ends_quorum: loss.ends_quorum,
            unfenced: loss.unfenced.iter().copied().map(name).collect(),
            stopped_services: loss.stopped.clone(),
        }
    }
}

/// The voter that is not a node, either a witness or a quorum device, for tables and as JSON.
#[derive(Debug, Serialize)]
pub struct ArbiterRow {
    pub kind: &'static str,
    pub location: Option<String>,
    pub ready: bool,
    pub votes: u32,
    pub state_text: &'static str,
}

impl ArbiterRow {
    /// Converts the daemon's reply.
    #[must_use]
    pub fn new(&Arbiter { ref witness, votes, is_ready }: &Arbiter) -> Self {
        // `votes` is 0 if the nodes leave no room for a further vote, as three nodes do, or if the
        // arbiter offers none.
        let state_text = match (is_ready, votes) {
            (true, 0) => "idle",
            (true, _) => "votes",
            (false, 0) => "no vote",
            (false, _) => "impaired",
        };
        let kind = if witness.is_some() { "witness" } else { "device" };
        Self {
            kind,
            location: witness.as_deref().map(one_line),
            ready: is_ready,
            votes,
            state_text,
        }
    }
}
