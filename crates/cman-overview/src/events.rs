//! Formats events as text, one line each.
//!
//! Parts of a text come from clients or users, so control characters and line breaks are escaped. A
//! *view* is a list of members that the nodes have agreed on.

use crate::{history::name, sentences::with_names, time};
use cman_client::ipc::{
    Event, EventMessage, NodeStatus,
    event::{
        ChangeReason, ConfigEvent, JobChange, JobEvent, NearMissEvent, ShutdownEvent, ViewEvent,
    },
    sentences::LinkState,
};
pub use cman_types::text::one_line;
use cman_types::{NodeId, Span};
use std::time::Duration;

/// A daemon that crashes cannot record its end. The next daemon adds a shutdown event, and the real
/// end lies at most this long after the time of that event.
pub(crate) const UNRECORDED_END_NS: u64 = 60_000_000_000;
/// The text of such an event once it has been given the time at which the others lost the node.
pub(crate) const OBSERVED_CRASH: &str = "it was killed, or its machine stopped, shortly before";

/// The line of an event, with its time and a newline. Nodes appear with their ids.
#[must_use]
pub fn line(message: &EventMessage) -> String {
    format!("{} {}\n", time::local_ms(message.at), one_line(&describe(&message.event, &[])))
}

/// Like [`line()`], but nodes appear with their names. `by` names the nodes that recorded the
/// event.
pub(crate) fn line_by(message: &EventMessage, by: &str, nodes: &[NodeStatus]) -> String {
    let what = crash(message).unwrap_or_else(|| named(&message.event, nodes));
    let what = one_line(&format!("{by}: {what}"));
    format!("{} {what}\n", time::local_ms(message.at))
}

/// A shorter form for `cman status`, without a newline. `own` names the node that recorded the
/// event.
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

/// If the event stands for a crash, describes it in words that follow the name of the node.
#[must_use]
pub fn crash(message: &EventMessage) -> Option<String> {
    let Event::Shutdown(end) = &message.event else { return None };
    if end.text == OBSERVED_CRASH {
        return Some("crashed or lost power".to_owned());
    }
    if end.text != ShutdownEvent::UNRECORDED {
        return None;
    }
    let from = time::of_day(message.at);
    let to = time::of_day(message.at.saturating_add(UNRECORDED_END_NS));
    Some(format!("crashed or lost power between {from} and {to}"))
}

/// Describes an event with the names of the nodes. `describe` names the nodes in the fields of the
/// event. But earlier releases have also recorded texts such as "node 3", and [`with_names`]
/// replaces the ids in those.
#[must_use]
pub fn named(event: &Event, nodes: &[NodeStatus]) -> String {
    match event {
        // The texts of these events contain no ids. They may quote a user, whose words must stay. A
        // configuration event without `other` reports a newly active version. With `other`, it
        // reports that another node has a different version, and may give the id of that node.
        Event::Service(_)
        | Event::Interruption(_)
        | Event::Job(_)
        | Event::Config(ConfigEvent { other: None, .. }) => describe(event, nodes),
        _ => with_names(&describe(event, nodes), nodes),
    }
}

/// The configured name of a node, or else its bare number, such as `3`. For an unknown node,
/// [`name`] gives `node 3` instead.
#[must_use]
pub fn name_or_id(id: NodeId, nodes: &[NodeStatus]) -> String {
    let node = nodes.iter().find(|node| node.id == id);
    node.map_or_else(|| id.to_string(), |node| node.name.clone())
}

/// Whether an event is about a node.
#[must_use]
pub fn concerns(event: &Event, node: NodeId) -> bool {
    match event {
        // `other` is the node that was found to have a different configuration.
        Event::Config(event) => event.other.is_some_and(|other| other.node == node),
        Event::Fencing(event) => event.node == node,
        Event::Interruption(event) => event.node == node,
        Event::Job(event) => event.node == node,
        Event::Link(event) => event.node == Some(node),
        Event::NearMiss(event) => event.node == node,
        Event::Node(event) => event.node == node,
        Event::Port(event) => event.node == node,
        Event::Service(event) => [event.node, event.previous].contains(&Some(node)),
        Event::View(event) => event.joined.contains(&node) || event.left.contains(&node),
        _ => false,
    }
}

/// Describes an event. Unlike [`named`], this leaves the ids in its recorded text as they are.
fn describe(event: &Event, nodes: &[NodeStatus]) -> String {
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
            // The recorded text may already begin with the link and its state.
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
        Event::Job(event) => job(event, &name(event.node, nodes)),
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

fn job(JobEvent { name, change, .. }: &JobEvent, node: &str) -> String {
    match change {
        JobChange::Started => format!("job {name} started on {node}"),
        JobChange::Ended(status) => format!("job {name} ended on {node} with status {status}"),
        JobChange::Lost => format!("job {name} was lost on {node} before it had ended"),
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

/// Lists why each node has joined or left. This is shorter than the event's own text, which also
/// repeats the members.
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
    fn node_ids_in_the_words_of_a_user_are_not_replaced() {
        let text = "maintenance (rack node 1)".to_owned();
        let event = Event::Config(ConfigEvent { config_version: 2, other: None, text });
        let shown = named(&event, &[member_node(NodeId::MIN, "db-a")]);
        assert_eq!(shown, "configuration 2: maintenance (rack node 1)");
    }
}
