//! Asks the keepers of some nodes a question, and collects their answers (KP-16).
//!
//! The *keeper* is the program `cman-services`, which runs the services of a node. A command has no
//! connection to it. Instead the command publishes its question in the table of locks, under a
//! unique name, and each keeper publishes its answer under that name. The question vanishes when
//! the command closes its session.

use crate::ui::{Common, deadline::Deadline};
use cman_client::{
    LockSession, Socket,
    locks::{LockChange, LockName, LockScope},
};
use cman_reports::Content;
use cman_service::{
    inquiry::{Answer, Line, Question},
    times::{ANSWER_BEGIN_TIMEOUT, ANSWER_TIME_MAX, TRIAL_BEGIN_TIMEOUT},
};
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::{collections::BTreeMap, time::Duration};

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
    let mut changes = common.watch_locks(LockScope::Services)?;
    // The id of this node and the time make the name unique. The final dot keeps it from being the
    // beginning of another name.
    let key = format!("question/{}.{}.", daemon.status()?.node, cman_io::clock::now().as_nanos());
    let name = LockName::internal(&key).map_err(Failure::of)?;
    let mut session = LockSession::open(&common.run_dir, Socket::Admin, "cman")?;
    session.request(question.to_message(name.clone()))?;
    session.finish_sending()?;

    // A keeper must begin its answer within a short time, and gets more time to finish it.
    let is_trial = matches!(question, Question::Steps(_) | Question::Check(_));
    let begin_timeout = if is_trial { TRIAL_BEGIN_TIMEOUT } else { ANSWER_BEGIN_TIMEOUT };
    let must_begin = Deadline::after(Some(begin_timeout));
    let must_finish = Deadline::after(Some(begin_timeout + ANSWER_TIME_MAX));
    loop {
        if let Some(event) = session.next_event(Some(Duration::ZERO))?
            && let LockChange::Refused(refusal) = event.change
        {
            return Err(cman_client::Error::Refused(refusal).into());
        }

        // A complete answer is listed after the announcement of its node, and replaces it here.
        let mut published: BTreeMap<_, _> =
            Answer::all(&daemon.locks_below(name.as_str())?).collect();
        published.retain(|node, _| nodes.contains(node));

        let limits = nodes.iter().filter_map(|node| match published.get(node) {
            None => Some(must_begin),
            Some(Answer::Begun) => Some(must_finish),
            Some(Answer::Complete(_)) => None,
        });
        let Some(next_limit) = limits.filter(|limit| !limit.has_passed()).reduce(Deadline::min)
        else {
            return Ok(complete_answers(published));
        };
        changes.wait(next_limit.left())?;
    }
}

fn complete_answers(published: BTreeMap<NodeId, Answer>) -> Answers {
    let lines = |(node, answer)| match answer {
        Answer::Complete(lines) => Some((node, lines)),
        Answer::Begun => None,
    };
    published.into_iter().filter_map(lines).collect()
}

/// The first problem that a node reports in its answer, such as why it cannot start a service.
pub(super) fn obstacle(answers: &Answers, node: NodeId) -> Option<&str> {
    answers.get(&node)?.iter().find_map(|line| match line {
        Line::Obstacle(text) => Some(text.as_str()),
        _ => None,
    })
}
