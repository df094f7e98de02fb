//! Asks the keepers of some nodes a question, and collects their answers (KP-16).
//!
//! The *keeper* is the program `cman-services`, which runs the services of a node. A command has no
//! connection to it. Instead the command publishes its question as requests for a lock with a
//! unique name. All nodes see these requests, and they are never granted. A keeper answers with
//! requests of its own for that name, one for each [`Line`], and ends with [`Line::Done`]. The
//! question vanishes when the command closes its session.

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

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The lines of each node that has answered.
pub(super) type Answers = BTreeMap<NodeId, Vec<Line>>;

/// Sends the question, and waits for the answers of these nodes. A node that does not complete its
/// answer in time is missing from the result.
pub(super) fn ask(
    common: &Common,
    nodes: &[NodeId],
    question: &Question,
) -> Result<Answers, Failure> {
    if nodes.is_empty() {
        return Ok(Answers::new());
    }

    let mut daemon = common.connect_admin()?;
    // The id of this node and the time make the name unique.
    let id = format!("{}.{}.", daemon.status()?.node.get(), cman_io::clock::now().as_nanos());
    let name = inquiry::name(&id).map_err(Failure::of)?;
    let mut session = LockSession::open(&common.run_dir, Socket::Admin, "cman")?;
    for terms in question.to_requests(&name) {
        session.request(terms)?;
    }

    let began = Instant::now();
    // A keeper must begin its answer within this time, and gets more time to finish it. A trial of
    // the steps of a service, such as its mounts, has a longer limit, because it must not miss an
    // idle keeper.
    let begin_timeout = if matches!(question, Question::Steps(_)) {
        TRIAL_BEGIN_TIMEOUT
    } else {
        ANSWER_BEGIN_TIMEOUT
    };
    loop {
        // Reading the events also sends the requests for which the socket had no room before.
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
        thread::sleep(POLL_INTERVAL);
    }
}

/// The first problem that a node reports in its answer, such as why it cannot start a service.
pub(super) fn obstacle(answers: &Answers, node: NodeId) -> Option<&str> {
    answers.get(&node)?.iter().find_map(|line| match line {
        Line::Obstacle(text) => Some(text.as_str()),
        _ => None,
    })
}
