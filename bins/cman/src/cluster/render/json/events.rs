//! The JSON form of the cluster's events, as `cman log --json` prints them and hook programs read
//! them. Each event is one object, whose field `event` names its kind.

use cman_client::ipc::{
    Event, EventMessage,
    event::{
        ConfigEvent, JobChange, LinkEvent, NearMissEvent, PortEvent, QuorumEvent, ShutdownEvent,
        ViewEvent,
    },
};
use cman_overview::{history::Recorded, time};
use cman_types::NodeId;
use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct EventJson<'a> {
    /// The wall-clock time.
    at: String,
    monotonic_ns: u64,
    #[serde(flatten)]
    fields: Fields<'a>,
    /// The ids of the nodes that have recorded the event. Only `cman log` has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    recorded_by: Option<Vec<u32>>,
}

#[derive(Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Fields<'a> {
    Config(&'a ConfigEvent),
    Fencing {
        node: u32,
        change: &'a str,
        text: &'a str,
    },
    Interruption {
        service: &'a str,
        node: u32,
        planned: bool,
        unnoticed_ms: u64,
        text: &'a str,
    },
    Job {
        name: &'a str,
        node: u32,
        token: u64,
        change: &'a str,
        status: Option<u8>,
    },
    Link(&'a LinkEvent),
    /// A pause or a network outage has used up more than half of what the cluster tolerates.
    NearMiss(&'a NearMissEvent),
    Node {
        node: u32,
        state: &'a str,
        change: &'a str,
        reason: &'a str,
        text: &'a str,
    },
    MessagePort(&'a PortEvent),
    Quorum(&'a QuorumEvent),
    Service {
        service: &'a str,
        state: &'a str,
        node: Option<u32>,
        previous: Option<u32>,
        text: &'a str,
    },
    Shutdown(&'a ShutdownEvent),
    /// The nodes have agreed on a new list of members.
    View(&'a ViewEvent),
    /// A kind of event that `cman_client` has, but for which no JSON form is defined here.
    Other {
        text: String,
    },
}

/// An event as it happens.
pub(crate) fn event(message: &EventMessage) -> EventJson<'_> {
    let fields = match &message.event {
        Event::Config(event) => Fields::Config(event),
        Event::Fencing(event) => Fields::Fencing {
            node: event.node.get(),
            change: event.change.name(),
            text: &event.text,
        },
        Event::Interruption(event) => Fields::Interruption {
            service: &event.service,
            node: event.node.get(),
            planned: event.is_planned,
            unnoticed_ms: event.unnoticed_ms,
            text: &event.cause,
        },
        Event::Job(event) => Fields::Job {
            name: &event.name,
            node: event.node.get(),
            token: event.token,
            change: event.change.name(),
            status: if let JobChange::Ended(status) = event.change { Some(status) } else { None },
        },
        Event::Link(event) => Fields::Link(event),
        Event::NearMiss(event) => Fields::NearMiss(event),
        Event::Node(event) => Fields::Node {
            node: event.node.get(),
            state: event.state.name(),
            change: event.change.name(),
            reason: &event.reason,
            text: &event.text,
        },
        Event::Port(event) => Fields::MessagePort(event),
        Event::Quorum(event) => Fields::Quorum(event),
        Event::Service(event) => Fields::Service {
            service: &event.service,
            state: event.state.name(),
            node: event.node.map(NodeId::get),
            previous: event.previous.map(NodeId::get),
            text: &event.text,
        },
        Event::Shutdown(event) => Fields::Shutdown(event),
        Event::View(event) => Fields::View(event),
        other => Fields::Other { text: format!("{other:?}") },
    };
    let at = time::rfc3339_us(message.at);
    EventJson { at, monotonic_ns: message.monotonic_ns, fields, recorded_by: None }
}

/// One line of `cman log --json`: an event, and the nodes that recorded it.
pub(crate) fn recorded(recorded: &Recorded) -> EventJson<'_> {
    EventJson { recorded_by: Some(super::ids(&recorded.by)), ..event(&recorded.message) }
}
