//! `cman lock list`: shows who holds each lock of the cluster, and who waits for it and why.
//!
//! There is one row for each request. Services use locks too: each node that may run a service
//! requests its lock. A request carries a *note*, a free text from the program that made it, and,
//! once it is granted, a fencing token.

use crate::ui::{Common, json::Schema, output};
use cman_client::{
    ipc::nodes::NodeStatus,
    locks::{ListedLock, LockKind},
};
use cman_overview::{events::name_or_id, history, table};
use cman_reports::{Content, HolderState, ServiceReport};
use cman_tool_support::Failure;
use cman_types::text::one_line;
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
    requests.retain(|request| !request.terms.name.is_internal());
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

/// The note of a program, or what a node reports about a service.
fn note(request: &ListedLock) -> String {
    match ServiceReport::of(&request.terms) {
        Some(report) => report.to_string(),
        None => request.terms.note.clone(),
    }
}

/// A node that waits for the lock of a service has the note `starting`, because that is what it
/// would do with the lock. The table shows it as `standby`.
fn note_in_table(request: &ListedLock) -> String {
    let state = ServiceReport::of(&request.terms).map(|report| report.holder_state());
    let is_standby = request.token.is_none() && state == Some(HolderState::Starting);
    if is_standby { "standby".to_owned() } else { one_line(&note(request)) }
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
    note: String,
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
        note: note(request),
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
            note_in_table(request),
            waits_because(request, nodes).unwrap_or_default(),
        ]
    };
    table::text(TITLES, requests.iter().map(row))
}
