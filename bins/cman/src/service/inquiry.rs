//! Asks the keepers of other nodes (KP-16).

use crate::ui::Common;
use cman_client::{LockSession, Socket};
use cman_service::{
    inquiry::{self, Line, Question},
    times::{ANSWER_BEGIN_TIMEOUT, ANSWER_TIME_MAX, TRIAL_BEGIN_TIMEOUT},
};
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(20);

/// The lines of each node that has answered.
pub(super) type Answers = BTreeMap<NodeId, Vec<Line>>;

/// Waits for the answers of these nodes.
pub(super) fn ask(
    common: &Common,
    nodes: &[NodeId],
    question: &Question,
) -> Result<Answers, Failure> {
    if nodes.is_empty() {
        return Ok(Answers::new());
    }
    let mut daemon = common.connect_admin()?;
    let id = format!("{}.{}.", daemon.status()?.node.get(), cman_io::clock::now().as_nanos());
    let name = inquiry::name(&id).map_err(Failure::of)?;
    let mut session = LockSession::open(&common.run_dir, Socket::Admin, "cman")?;
    for terms in question.to_requests(&name) {
        session.request(terms)?;
    }
    let began = Instant::now();
    let begin_timeout = if matches!(question, Question::Steps(_)) {
        TRIAL_BEGIN_TIMEOUT
    } else {
        ANSWER_BEGIN_TIMEOUT
    };
    loop {
        // This sends the requests for which the socket had no room.
        while session.next_event(Some(Duration::ZERO))?.is_some() {}
        let mut answers = Answers::new();
        for request in daemon.locks_below(name.as_str())? {
            if let Some(line) = Line::from_terms(&request.terms) {
                answers.entry(request.node).or_default().push(line);
            }
        }
        let is_awaited = |node| match answers.get(node) {
            None => began.elapsed() < begin_timeout,
            Some(lines) if lines.contains(&Line::Done) => false,
            Some(_) => began.elapsed() < begin_timeout + ANSWER_TIME_MAX,
        };
        if !nodes.iter().any(is_awaited) {
            answers.retain(|node, lines| nodes.contains(node) && lines.contains(&Line::Done));
            return Ok(answers);
        }
        thread::sleep(POLL);
    }
}

/// Why a node cannot start a service, by its answer.
pub(super) fn obstacle(answers: &Answers, node: NodeId) -> Option<&str> {
    answers.get(&node)?.iter().find_map(|line| match line {
        Line::Obstacle(text) => Some(text.as_str()),
        _ => None,
    })
}
