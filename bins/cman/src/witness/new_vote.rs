//! Waits until the vote of the witness counts on a node that has started. Before that, the stop of
//! the other node would interrupt quorum.

use super::{members::Members, take::vote_deadline};
use crate::ui::{Common, deadline::Deadline, progress::Progress};
use cman_client::ipc::problems::ProblemCode;
use cman_tool_support::Failure;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(100);

/// The problems that each start passes through, and those that need an operator.
const PASSING: [ProblemCode; 3] =
    [ProblemCode::WitnessNotAsked, ProblemCode::WitnessBehind, ProblemCode::WitnessVoteNew];
const LASTING: [ProblemCode; 3] =
    [ProblemCode::WitnessUnreachable, ProblemCode::WitnessDenied, ProblemCode::WitnessFailing];

/// A witness that does not work is only a warning: the node has started, and has quorum.
pub(crate) fn wait(
    common: &Common,
    deadline: Deadline,
    progress: &Progress,
) -> Result<(), Failure> {
    let Ok(witness) = Members::connect_to_read(common)?.voting_witness() else {
        return Ok(());
    };
    let mut daemon = common.connect()?;
    let status = daemon.status()?;
    let usual = vote_deadline(&witness, status.promise.token_ms);
    progress.set_message("Waiting until the vote of the witness counts");
    let mut is_named = false;
    loop {
        let problems = daemon.diagnosis()?.map(|it| it.problems).unwrap_or_default();
        let mut own = problems.iter().filter(|it| it.node == Some(status.node));
        if let Some(wait) = own.clone().find(|it| !is_named && it.code == ProblemCode::VoteDelayed)
        {
            progress.line(&format!("Waiting: {}.", wait.text));
            is_named = true;
        }
        let found = own.find(|it| PASSING.contains(&it.code) || LASTING.contains(&it.code));
        let Some(problem) = found else { return Ok(()) };
        if LASTING.contains(&problem.code) || usual.has_passed() || deadline.has_passed() {
            progress.line(&format!("Warning: {}.", problem.text));
            return Ok(());
        }
        deadline.sleep(INTERVAL);
    }
}
