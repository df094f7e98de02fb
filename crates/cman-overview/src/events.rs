//! Events as text, one line each.

use crate::{history::name, older_daemons::with_names, time};
use cman_client::ipc::{
    Event, EventMessage, NodeStatus,
    event::{ChangeReason, ConfigEvent, NearMissEvent, ShutdownEvent, ViewEvent},
    sentences::LinkState,
};
pub use cman_types::text::one_line;
use cman_types::{NodeId, Span};
use std::time::Duration;

/// A daemon that could not record its end has ended within this time after that event.
const UNRECORDED_END_NS: u64 = 60_000_000_000;

/// The line of an event, with its line end. Programs may choose a part of the text.
#[must_use]
pub fn line(message: &EventMessage) -> String {
    format!("{} {}\n", time::local_ms(message.at), one_line(&what(&message.event, &[])))
}

/// The same with the names of those that recorded it, and of the nodes.
pub(crate) fn line_by(message: &EventMessage, by: &str, nodes: &[NodeStatus]) -> String {
    let what = crash(message).unwrap_or_else(|| named(&message.event, nodes));
    let what = one_line(&format!("{by}: {what}"));
    format!("{} {what}\n", time::local_ms(message.at))
}

/// An event that the node `own` recorded, for people, without a line end.
pub(crate) fn short(message: &EventMessage, own: &str, nodes: &[NodeStatus]) -> String {
    let what = match &message.event {
        Event::Quorum(event) if !event.text.is_empty() => with_names(&event.text, nodes),
        Event::Fencing(event) if !event.text.is_empty() => event.text.clone(),
        Event::Shutdown(event) => crash(message).map_or_else(
            || format!("the daemon of {own} ended: {}", event.text),
            |crash| format!("{own} {crash}"),
        ),
        event => named(event, nodes),
    };
    format!("{} {}", time::local(message.at), one_line(&what))
}

/// What a node did whose daemon could not record its end, without a subject. `None` for other
/// events.
#[must_use]
pub fn crash(message: &EventMessage) -> Option<String> {
    let Event::Shutdown(end) = &message.event else { return None };
    let [from, to] = [0, UNRECORDED_END_NS].map(|it| time::of_day(message.at.saturating_add(it)));
    (end.text == ShutdownEvent::UNRECORDED)
        .then(|| format!("crashed or lost power between {from} and {to}"))
}

/// What happened, with the names of the nodes, also if an earlier release has recorded it.
#[must_use]
pub fn named(event: &Event, nodes: &[NodeStatus]) -> String {
    match event {
        // These have no ids, and may quote what users have written.
        Event::Service(_)
        | Event::Interruption(_)
        | Event::Config(ConfigEvent { other: None, .. }) => what(event, nodes),
        _ => with_names(&what(event, nodes), nodes),
    }
}

/// The configured name of a node, or its number.
#[must_use]
pub fn name_or_id(id: NodeId, nodes: &[NodeStatus]) -> String {
    let node = nodes.iter().find(|node| node.id == id);
    node.map_or_else(|| id.to_string(), |node| node.name.clone())
}

/// Whether an event is about a node.
#[must_use]
pub fn concerns(event: &Event, node: NodeId) -> bool {
    match event {
        Event::Config(event) => event.other.is_some_and(|other| other.node == node),
        Event::Fencing(event) => event.node == node,
        Event::Interruption(event) => event.node == node,
        Event::Link(event) => event.node == Some(node),
        Event::NearMiss(event) => event.node == node,
        Event::Node(event) => event.node == node,
        Event::Port(event) => event.node == node,
        Event::Service(event) => [event.node, event.previous].contains(&Some(node)),
        Event::View(event) => event.joined.contains(&node) || event.left.contains(&node),
        _ => false,
    }
}

fn what(event: &Event, nodes: &[NodeStatus]) -> String {
    match event {
        Event::Config(event) => {
            with_text(format!("configuration {}", event.config_version), &event.text)
        }
        Event::Fencing(event) => with_text(
            format!("fencing of {} {}", name(event.node, nodes), event.change.name()),
            &event.text,
        ),
        Event::Link(event) => {
            let state = if event.up { "up" } else { "down" };
            if (LinkState { link: event.link, is_up: event.up }).begins(&event.text) {
                return event.text.clone();
            }
            let path = event
                .node
                .map(|node| format!(", path to {}", name(node, nodes)))
                .unwrap_or_default();
            with_text(format!("link {}{path} {state}", event.link), &event.text)
        }
        Event::Node(event) => {
            with_text(format!("{} {}", name(event.node, nodes), event.change.name()), &event.text)
        }
        Event::Port(event) => {
            let state = if event.bound { "bound" } else { "free again" };
            format!("port {} {state}", event.port)
        }
        Event::Quorum(event) => {
            let state = if event.quorate { "quorate" } else { "inquorate" };
            with_text(state.to_owned(), &event.text)
        }
        Event::Interruption(event) => {
            let node = name(event.node, nodes);
            format!("service {} was interrupted on {node}: {}", event.service, event.cause)
        }
        Event::NearMiss(event) => near_miss(event, &name(event.node, nodes)),
        Event::Service(event) => event.text.clone(),
        Event::Shutdown(event) => with_text("shutdown".to_owned(), &event.text),
        Event::View(event) => {
            with_text(view(event, |id| name_or_id(id, nodes)), &reasons(event, nodes))
        }
        // An event that the library knows and this tool does not.
        other => format!("{other:?}"),
    }
}

fn near_miss(event: &NearMissEvent, node: &str) -> String {
    let what = if event.paused { "was paused" } else { "could not reach any other node" };
    let [length, tolerance] = [event.length_ms, event.tolerance_ms].map(Duration::from_millis);
    format!("near miss: {node} {what} for {}; the tolerance is {}", Span(length), Span(tolerance))
}

fn view(event: &ViewEvent, name: impl Fn(NodeId) -> String) -> String {
    let mut text = format!("view {} of coordinator {}", event.epoch, name(event.coordinator));
    for (word, nodes) in
        [("members", &event.members), ("joined", &event.joined), ("left", &event.left)]
    {
        if !nodes.is_empty() {
            let names: Vec<_> = nodes.iter().copied().map(&name).collect();
            text.push_str(&format!(", {word} {}", names.join(" ")));
        }
    }
    text
}

/// The reason for each node that joined or left. The event's own text repeats them and adds the
/// members.
#[must_use]
pub fn reasons(event: &ViewEvent, nodes: &[NodeStatus]) -> String {
    let clause = |ChangeReason { node, reason, evidence }: &ChangeReason| match evidence.as_str() {
        "" => format!("{} {reason}", name(*node, nodes)),
        evidence => format!("{} {reason} ({evidence})", name(*node, nodes)),
    };
    event.reasons.iter().map(clause).collect::<Vec<_>>().join("; ")
}

fn with_text(head: String, text: &str) -> String {
    if text.is_empty() { head } else { format!("{head}: {text}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::fake_daemon::member_node;

    #[test]
    fn the_words_of_a_user_stay() {
        let text = "maintenance (rack node 1)".to_owned();
        let event = Event::Config(ConfigEvent { config_version: 2, other: None, text });
        let shown = named(&event, &[member_node(NodeId::MIN, "db-a")]);
        assert_eq!(shown, "configuration 2: maintenance (rack node 1)");
    }
}
