//! `cman alert test`: lets every member send a test message, because any of them may have to send
//! the real alerts (AL-09).
//!
//! The command publishes a request on the [`Board`], where the nodes exchange notices. The *sender*
//! on each member runs the alert command, and publishes the outcome there.

use super::{board::Board, configuration, delivery::COMMAND_TIMEOUT};
use crate::ui::{Answer, Common, json::Schema, progress::Progress};
use cman_client::{
    ipc::{NodeStatus, nodes::NodeState},
    locks::LockScope,
};
use cman_io::clock;
use cman_overview::table;
use cman_reports::{Clause, Content};
use cman_tool_support::Failure;
use cman_types::NodeId;
use cman_verdict::alerts::requests::Notice;
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A sender that is running publishes some notice within this time.
const PRESENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// This allows for two runs of the alert command, because the sender may have to finish a real
/// alert before the test.
const ANSWER_TIMEOUT: Duration = COMMAND_TIMEOUT.saturating_mul(2).saturating_add(PRESENCE_TIMEOUT);
const NO_ANSWER: &str = "it did not answer; run `systemctl restart cman-notify` there";

type Outcomes = BTreeMap<NodeId, Result<(), String>>;

#[derive(Serialize)]
struct Tested<'a> {
    schema: Schema,
    tests: Vec<NodeResult<'a>>,
}

#[derive(Serialize)]
struct NodeResult<'a> {
    node: &'a str,
    result: &'static str,
    error: Option<&'a str>,
}

/// Tests the command on all members. The exit status is 0 if it has succeeded on each.
pub(crate) fn run(common: &Common) -> Result<Answer, Failure> {
    let mut board = Board::open(common)?;
    let config = configuration(&mut board.daemon)?;
    if config.alert.is_none() {
        let advice = "Set one with `cman alert set COMMAND`.";
        return Err(Failure::new("This cluster has no alert command.", advice));
    }
    let mut nodes = board.daemon.nodes()?.nodes;
    nodes.sort_by(|one, other| one.name.cmp(&other.name));
    let members = nodes.iter().filter(|node| node.state == NodeState::Member);
    let members: Vec<_> = members.map(|node| node.id).collect();
    if members.is_empty() {
        let advice = "Run `cman alert test` again when it has joined.";
        return Err(Failure::new("This node is not a member of the cluster yet.", advice));
    }

    let progress = Progress::new(common.json);
    progress.set_message("Every node is sending a test message.".to_owned());
    Ok(answer(&nodes, &ask(common, &mut board, &members, config.config_version)?))
}

/// Returns an outcome for each of the members.
fn ask(
    common: &Common,
    board: &mut Board,
    members: &[NodeId],
    config_version: u64,
) -> Result<Outcomes, Failure> {
    let began = clock::now();
    // The id tells the answers to this test from those to other tests.
    let own_id = format!("{}.{}", board.daemon.status()?.node.get(), began.as_nanos());
    let question = [Notice::Test { id: own_id.clone(), config_version }];
    let mut outcomes = Outcomes::new();
    let mut senders = BTreeSet::new();
    let mut changes = common.watch_locks(LockScope::Services)?;
    while members.iter().any(|node| !outcomes.contains_key(node)) {
        board.publish(&question)?;
        let waited = clock::now().since(began);
        let next_limit = if waited < PRESENCE_TIMEOUT { PRESENCE_TIMEOUT } else { ANSWER_TIMEOUT };
        changes.wait(Some(next_limit.saturating_sub(waited)))?;
        for (node, notice) in Notice::all(&board.read()?) {
            match notice {
                Notice::Tested { id, outcome } if id == own_id => {
                    outcomes.insert(node, outcome.map_err(|Clause(reason)| reason));
                }
                Notice::Offer | Notice::Failing(_) => {
                    senders.insert(node);
                }
                Notice::Test { .. } | Notice::Tested { .. } => {}
            }
        }
        // A node that has published no notice probably has no sender, and is given up on sooner.
        for node in members {
            let timeout = if senders.contains(node) { ANSWER_TIMEOUT } else { PRESENCE_TIMEOUT };
            if clock::now().since(began) > timeout {
                outcomes.entry(*node).or_insert_with(|| Err(NO_ANSWER.to_owned()));
            }
        }
    }
    Ok(outcomes)
}

fn answer(nodes: &[NodeStatus], outcomes: &Outcomes) -> Answer {
    let mut tests = Vec::new();
    for node in nodes {
        let (result, error) = match outcomes.get(&node.id) {
            Some(Ok(())) => ("sent", None),
            Some(Err(reason)) => ("failed", Some(reason.as_str())),
            None => ("absent", Some("test again when it is back")),
        };
        tests.push(NodeResult { node: &node.name, result, error });
    }
    let rows = tests.iter().map(|test| [test.node, test.result, test.error.unwrap_or_default()]);
    let text = table::text(["NODE", "RESULT", "DETAILS"], rows.map(|row| row.map(str::to_owned)));
    let has_passed = outcomes.values().all(Result::is_ok);
    let advice = if has_passed {
        "Check that a test message has arrived from each node that sent one."
    } else {
        "The alert command is stored, but does not work on every node. Repair the cause and run \
         `cman alert test`, or set another command."
    };
    let answer = Answer::new(text, Tested { schema: Schema, tests }).with_verdict(has_passed);
    Answer { messages: vec![advice.to_owned()], ..answer }
}
