//! `cman lock list`: shows who holds each lock of the cluster, and who waits for it and why.
//!
//! There is one row for each request. Services use locks too: each node that may run a service
//! requests its lock. A request carries a *note*, a free text from the program that made it, and,
//! once it is granted, a fencing token.

use super::job_mark::LockNote;
use crate::ui::{Common, json::Schema, output};
use cman_client::{
    ipc::nodes::NodeStatus,
    locks::{ListedLock, LockKind},
};
use cman_overview::{events::name_or_id, history, table};
use cman_tool_support::Failure;
use cman_types::{holder_state::HolderState, text::one_line};
use serde::Serialize;

const TITLES: [&str; 6] = ["Lock", "Node", "State", "Token", "Note", "Waits because"];

#[derive(Serialize)]
struct Listing<'a> {
    schema: Schema,
    quorate: bool,
    requests: Vec<RequestJson<'a>>,
}

/// Shows the requests of all members.
pub(crate) fn run(common: &Common) -> Result<(), Failure> {
    let mut daemon = common.connect()?;
    let mut requests = daemon.locks()?;
    let nodes = daemon.nodes()?.nodes;
    // The senders of alerts use requests only to pass notices between the nodes. Hide those.
    requests.retain(|request| {
        !request.terms.name.as_str().starts_with(cman_verdict::alerts::requests::PREFIX)
    });
    let quorate = daemon.status()?.quorum.quorate;

    if common.json {
        let requests = requests.iter().map(|request| request_json(request, &nodes)).collect();
        return output::json_line(&Listing { schema: Schema, quorate, requests });
    }
    if !quorate {
        output::message(
            "This node has no quorum, so it holds no locks. Other nodes may hold some.",
        );
    }
    output::text(&table(&requests, &nodes))
}

const fn state(request: &ListedLock) -> &'static str {
    match (request.token, request.terms.is_candidate) {
        (Some(_), _) => "holds",
        (None, true) => "waits",
        // The request does not want the lock, and only publishes its note.
        (None, false) => "declines",
    }
}

/// The note as the table shows it. A node that waits for the lock of a service already has the note
/// `starting`, because that is what it would do with the lock. It is shown as `standby`.
fn note(request: &ListedLock) -> String {
    let text = LockNote::of(request).text;
    let is_standby = request.terms.name.service().is_some()
        && request.token.is_none()
        && HolderState::from_note(text) == HolderState::Starting;
    if is_standby { "standby".to_owned() } else { one_line(text) }
}

fn waits_because(request: &ListedLock, nodes: &[NodeStatus]) -> Option<String> {
    request.hindrance.as_ref().map(|why| why.describe(|node| history::name(node, nodes)))
}

#[derive(Serialize)]
struct RequestJson<'a> {
    lock: &'a str,
    node_id: u32,
    node_name: String,
    state: &'a str,
    token: Option<u64>,
    kind: &'a str,
    note: &'a str,
    waits_because: Option<String>,
}

fn request_json<'a>(request: &'a ListedLock, nodes: &[NodeStatus]) -> RequestJson<'a> {
    let kind = match request.terms.kind {
        LockKind::Address => "address",
        LockKind::Process => "process",
        LockKind::Unit => "unit",
        LockKind::FencedUnit => "fenced_unit",
    };
    RequestJson {
        lock: request.terms.name.as_str(),
        node_id: request.node.get(),
        node_name: name_or_id(request.node, nodes),
        state: state(request),
        token: request.token,
        kind,
        note: LockNote::of(request).text,
        waits_because: waits_because(request, nodes),
    }
}

fn table(requests: &[ListedLock], nodes: &[NodeStatus]) -> String {
    let row = |request: &ListedLock| {
        [
            request.terms.name.to_string(),
            name_or_id(request.node, nodes),
            state(request).to_owned(),
            request.token.map(|token| token.to_string()).unwrap_or_default(),
            note(request),
            waits_because(request, nodes).unwrap_or_default(),
        ]
    };
    table::text(TITLES, requests.iter().map(row))
}
