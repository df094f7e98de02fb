//! `cman why`, which explains why a node last left the cluster, or why a service is in its present
//! state. This module collects the facts from the daemon, and `render` turns them into sentences.

use super::{kill, log::connect};
use crate::{
    cluster::render::{self, why::Story},
    service::outages::tied_services,
    ui::{Common, output},
};
use cman_client::{
    Connection,
    ipc::{Event, NodesReply, StatusReply},
};
use cman_overview::{
    history,
    service_history::{PeriodJson, ServiceHistory},
    services::{self, ServiceRow},
};
use cman_tool_support::Failure;
use cman_types::NodeId;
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
}

/// Explains the node or the service `name`, by default this node.
pub(crate) fn run(common: &Common, name: Option<&str>) -> Result<(), Failure> {
    let mut daemon = connect(common)?;
    let status = daemon.status()?;
    let nodes = daemon.nodes()?;
    let name = name.unwrap_or(&status.node_name);
    // A name that is not that of a node is tried as that of a service.
    match kill::find(&nodes, name) {
        Ok(id) => explain_node(common, &mut daemon, &status, &nodes, id),
        Err(unknown) => explain_service(common, &mut daemon, &status, &nodes, name, unknown),
    }
}

fn explain_node(
    common: &Common,
    daemon: &mut Connection,
    status: &StatusReply,
    nodes: &NodesReply,
    id: NodeId,
) -> Result<(), Failure> {
    let Some(node) = nodes.nodes.iter().find(|node| node.id == id) else { return Ok(()) };
    let mut members = daemon.member_events()?;
    // The clocks of the members may differ, so convert all times to the clock of this node.
    history::align(&mut members);

    let story = Story {
        node,
        nodes: &nodes.nodes,
        members: &members,
        links: status.links.len(),
        has_quorum: status.quorum.quorate,
        dialect: common.dialect,
    };
    let mut sentences = story.sentences();
    let is_change = |event: &_| matches!(event, Event::Node(change) if change.node == id);
    sentences.extend(last_outage(daemon, &status.node_name, is_change)?);
    print_sentences(common, Subject::Node(&node.name), &sentences, None)
}

/// Fails with `unknown` if no service has this name.
fn explain_service(
    common: &Common,
    daemon: &mut Connection,
    status: &StatusReply,
    nodes: &NodesReply,
    name: &str,
    unknown: Failure,
) -> Result<(), Failure> {
    let nodes = &nodes.nodes;
    let (services, forecast) = services::read(daemon)?;
    let service = services.into_iter().find(|service| service.name == name).ok_or(unknown)?;
    let diagnosis = daemon.diagnosis()?;
    // The row is the service's present state as `cman status` shows it, and `past` is its history.
    let row = ServiceRow::new(&service, nodes)
        .with_forecast(&forecast, nodes)
        .with_dependable_standbys(&diagnosis, nodes);
    let events = history::merge(daemon.member_events()?);
    let past = ServiceHistory::of_members(&service, &events).with_outages(&daemon.outages()?);

    // An alarm that the service has run on two nodes at once comes first.
    let mut sentences = Vec::from_iter(tied_services(&diagnosis).remove(name));
    sentences.extend(render::why_service::sentences(&row, &diagnosis, &past, nodes));
    let is_change = |event: &_| matches!(event, Event::Service(change) if change.service == name);
    sentences.extend(last_outage(daemon, &status.node_name, is_change)?);
    print_sentences(common, Subject::Service(name), &sentences, Some(past.json(nodes)))
}

/// Describes the last network outage that this node, `own`, has seen, if it may explain the last
/// change of the node or the service. `is_change` selects the events of such changes.
fn last_outage(
    daemon: &mut Connection,
    own: &str,
    is_change: impl Fn(&Event) -> bool,
) -> Result<Vec<String>, Failure> {
    let Some(outage) = daemon.diagnosis()?.last_outage else {
        return Ok(Vec::new());
    };
    let change = daemon.past_events()?.into_iter().rfind(|message| is_change(&message.event));
    // An outage long before the last change does not explain it. Without a change, any outage is
    // shown.
    Ok(render::why_outage::sentences(own, outage, change.map_or(0, |message| message.at)))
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
