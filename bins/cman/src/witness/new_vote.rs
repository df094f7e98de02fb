//! Lets `cman start` wait until the vote of the witness counts on this node.
//!
//! The witness is the tie-breaker that lets half of the nodes keep quorum. Its vote takes a moment
//! to count on a node that has just started. If the operator stopped the other node before then,
//! quorum would be interrupted.

use super::{members::Members, take::vote_deadline};
use crate::ui::{Common, deadline::Deadline, progress::Progress};
use cman_client::ipc::problems::ProblemCode;
use cman_tool_support::Failure;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(100);

/// The problems that occur during every start, and end by themselves.
const TRANSIENT: [ProblemCode; 3] =
    [ProblemCode::WitnessNotAsked, ProblemCode::WitnessBehind, ProblemCode::WitnessVoteNew];
/// The problems that need an operator.
const LASTING: [ProblemCode; 3] =
    [ProblemCode::WitnessUnreachable, ProblemCode::WitnessDenied, ProblemCode::WitnessFailing];

/// Waits until the daemon reports no problem with the witness on this node. If the witness does not
/// work, or the wait takes too long, this only prints a warning, because the node has started and
/// has quorum.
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
    let expected_by = vote_deadline(&witness, status.promise.token_ms);
    progress.set_message("Waiting until the vote of the witness counts");

    let mut has_explained_delay = false;
    loop {
        let mut problems = daemon.diagnosis()?.problems;
        problems.retain(|problem| problem.node == Some(status.node));

        // If the daemon says why the vote is delayed, pass that on once.
        let delay = problems.iter().find(|problem| problem.code == ProblemCode::VoteDelayed);
        if let Some(delay) = delay
            && !has_explained_delay
        {
            progress.line(&format!("Waiting: {}.", delay.text));
            has_explained_delay = true;
        }

        let found = problems
            .iter()
            .find(|problem| TRANSIENT.contains(&problem.code) || LASTING.contains(&problem.code));
        let Some(problem) = found else { return Ok(()) };
        if LASTING.contains(&problem.code) || expected_by.has_passed() || deadline.has_passed() {
            progress.line(&format!("Warning: {}.", problem.text));
            return Ok(());
        }
        deadline.sleep(INTERVAL);
    }
}
