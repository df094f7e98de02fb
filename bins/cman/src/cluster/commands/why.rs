//! `cman why`, which explains why a node last left the cluster, why a service is in its present
//! state, or what has become of the runs of a job. This module collects the facts from the daemon,
//! and `render` turns them into sentences.

use super::{kill, log::connect};
use crate::{
    cluster::render::{self, why::Story},
    service::outages::tied_services,
    ui::{Common, output},
};
use cman_client::{
    Connection,
    ipc::{
        ClusterState, Event, NodeStatus, NodesReply, problems::ProblemCode, services::ServiceStatus,
    },
};
use cman_overview::{
    history,
    service_history::{PeriodJson, ServiceHistory},
    services::ServiceRow,
};
use cman_tool_support::Failure;
use serde::Serialize;

#[derive(Debug, Serialize)]
struct Json<'a> {
    #[serde(flatten)]
    subject: Subject<'a>,
    sentences: &'a [String],
    /// Only for a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Vec<PeriodJson>>,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum Subject<'a> {
    Node(&'a str),
    Service(&'a str),
    Job(&'a str),
}

/// Explains the node, the service or the job `name`, by default this node.
pub(crate) fn run(common: &Common, name: Option<&str>) -> Result<(), Failure> {
    let mut daemon = connect(common)?;
    let state = daemon.cluster_state(false)?;
    let name = name.unwrap_or(&state.status.node_name);

    let id = kill::find(&NodesReply { nodes: state.nodes.clone() }, name);
    if let Some(node) = state.nodes.iter().find(|node| id.as_ref().is_ok_and(|id| *id == node.id)) {
        let mut sentences = node_sentences(common, &mut daemon, &state, node)?;
        sentences.extend(namesake_job(&mut daemon, &state, name)?);
        return print_sentences(common, Subject::Node(&node.name), &sentences, None);
    }
    if let Some(service) = state.services.iter().find(|service| service.name == name) {
        let history = Some(ServiceHistory::of(&state, name).json());
        let mut sentences = service_sentences(&state, service);
        sentences.extend(namesake_job(&mut daemon, &state, name)?);
        return print_sentences(common, Subject::Service(name), &sentences, history);
    }
    match job_sentences(&mut daemon, &state, name)? {
        Some(sentences) => print_sentences(common, Subject::Job(name), &sentences, None),
        None => id.map(drop).map_err(|unknown| {
            unknown.with_advice("No service has this name, and no run of such a job is recorded.")
        }),
    }
}

fn job_sentences(
    daemon: &mut Connection,
    state: &ClusterState,
    name: &str,
) -> Result<Option<Vec<String>>, Failure> {
    let events = history::merge(daemon.member_events()?);
    Ok(render::why_job::sentences(name, &events, &state.nodes))
}

/// The runs of a job that has the name of a node or a service, if an alarm refers to them.
fn namesake_job(
    daemon: &mut Connection,
    state: &ClusterState,
    name: &str,
) -> Result<Vec<String>, Failure> {
    let mut alarms =
        state.diagnosis.problems.iter().filter(|alarm| alarm.code == ProblemCode::JobLost);
    if alarms.all(|alarm| alarm.service.as_deref() != Some(name)) {
        return Ok(Vec::new());
    }
    Ok(job_sentences(daemon, state, name)?.unwrap_or_default())
}

fn node_sentences(
    common: &Common,
    daemon: &mut Connection,
    state: &ClusterState,
    node: &NodeStatus,
) -> Result<Vec<String>, Failure> {
    let mut members = daemon.member_events()?;
    // The clocks of the members may differ, so convert all times to the clock of this node.
    history::align(&mut members);

    let story = Story {
        node,
        nodes: &state.nodes,
        members: &members,
        links: state.status.links.len(),
        has_quorum: state.status.quorum.quorate,
        dialect: common.dialect,
    };
    let mut sentences = Vec::new();
    if state.is_silent(node.id) {
        sentences.push(format!("{} is not responding, but has not been removed yet.", node.name));
    }
    sentences.extend(story.sentences());
    let is_change = |event: &_| matches!(event, Event::Node(change) if change.node == node.id);
    sentences.extend(last_outage(state, is_change));
    Ok(sentences)
}

/// The present state of a service, and its history.
pub(super) fn service_sentences(state: &ClusterState, service: &ServiceStatus) -> Vec<String> {
    let ClusterState { nodes, diagnosis, .. } = state;
    let name = service.name.as_str();
    // The row is the service's present state as `cman status` shows it, and `past` is its history.
    let row = ServiceRow::new(service, nodes).with_dependable_standbys(diagnosis, nodes);
    let past = ServiceHistory::of(state, name);

    // An alarm that the service has run on two nodes at once comes first.
    let mut sentences = Vec::from_iter(tied_services(diagnosis).remove(name));
    sentences.extend(render::why_service::sentences(&row, state, &past));
    let is_change = |event: &_| matches!(event, Event::Service(change) if change.service == name);
    sentences.extend(last_outage(state, is_change));
    sentences
}

/// Describes the last network outage that this node has seen, if it may explain the last change of
/// the node or the service. `is_change` selects the events of such changes.
fn last_outage(state: &ClusterState, is_change: impl Fn(&Event) -> bool) -> Vec<String> {
    let Some(outage) = state.diagnosis.last_outage else { return Vec::new() };
    let change = state.events.iter().rfind(|message| is_change(&message.event));
    // An outage long before the last change does not explain it. Without a change, any outage is
    // shown.
    let changed_at = change.map_or(0, |message| message.at);
    render::why_outage::sentences(&state.status.node_name, outage, changed_at)
}

fn print_sentences(
    common: &Common,
    subject: Subject<'_>,
    sentences: &[String],
    history: Option<Vec<PeriodJson>>,
) -> Result<(), Failure> {
    if common.json {
        return output::json_line(&Json { subject, sentences, history });
    }
    output::text(&(sentences.join("\n") + "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_json_has_all_fields_of_release_0_3_0() {
        let of = |subject| {
            serde_json::to_string(&Json { subject, sentences: &[], history: None }).unwrap()
        };
        assert_eq!(of(Subject::Node("n1")), r#"{"node":"n1","sentences":[]}"#);
        assert_eq!(of(Subject::Service("web")), r#"{"service":"web","sentences":[]}"#);
    }
}
