//! `cman why`.

use super::{kill, log::connect};
use crate::{
    cluster::render::{self, why::Story},
    service::outages::overlap_alarms,
    ui::{Common, output},
};
use cman_client::{Connection, ipc::Event};
use cman_overview::{
    history,
    service_history::{PeriodJson, ServiceHistory},
    services::{self, ServiceRow},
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
}

/// Explains the last departure of a node, or the state of a service; by default of this node.
pub(crate) fn run(common: &Common, name: Option<&str>) -> Result<(), Failure> {
    let mut daemon = connect(common)?;
    let (status, nodes) = (daemon.status()?, daemon.nodes()?);
    let name = name.unwrap_or(&status.node_name);
    let id = match kill::find(&nodes, name) {
        Ok(id) => id,
        Err(no_node) => {
            let (services, forecast) = services::read(&mut daemon)?;
            let service = services.into_iter().find(|service| service.name == name);
            let service = service.ok_or(no_node)?;
            let diagnosis = daemon.diagnosis()?.unwrap_or_default();
            let row = ServiceRow::new(&service, &nodes.nodes)
                .with_forecast(&forecast, &nodes.nodes)
                .with_dependable_standbys(&diagnosis, &nodes.nodes);
            let past = history::merge(daemon.member_events()?);
            let past = ServiceHistory::of_members(&service, &past).with_outages(&daemon.outages()?);
            let mut sentences = Vec::from_iter(overlap_alarms(&diagnosis).remove(name));
            sentences.extend(render::why_service::sentences(&row, &diagnosis, &past, &nodes.nodes));
            let is_change = |event: &_| matches!(event, Event::Service(it) if it.service == name);
            sentences.extend(last_outage(&mut daemon, &status.node_name, is_change)?);
            return print_sentences(
                common,
                Subject::Service(name),
                &sentences,
                Some(past.json(&nodes.nodes)),
            );
        }
    };
    let Some(node) = nodes.nodes.iter().find(|node| node.id == id) else { return Ok(()) };
    let mut members = daemon.member_events()?;
    history::align(&mut members);
    let (links, has_quorum) = (status.links.len(), status.quorum.quorate);
    let mut sentences = Story {
        node,
        nodes: &nodes.nodes,
        members: &members,
        links,
        has_quorum,
        dialect: common.dialect,
    }
    .sentences();
    let is_change = |event: &_| matches!(event, Event::Node(it) if it.node == id);
    sentences.extend(last_outage(&mut daemon, &status.node_name, is_change)?);
    print_sentences(common, Subject::Node(&node.name), &sentences, None)
}

/// `is_change` selects the events of the node or the service.
fn last_outage(
    daemon: &mut Connection,
    own: &str,
    is_change: impl Fn(&Event) -> bool,
) -> Result<Vec<String>, Failure> {
    let Some(outage) = daemon.diagnosis()?.and_then(|it| it.last_outage) else {
        return Ok(Vec::new());
    };
    let change = daemon.past_events()?.into_iter().rfind(|message| is_change(&message.event));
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
