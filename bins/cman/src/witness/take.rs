//! `cman witness take`: makes the witness vote for this node and the members that it can reach
//! (W-08).
//!
//! The witness is a tie-breaker, which consists of a log whose last record names the nodes that
//! have its vote. If those nodes are all dead, no other node can get the vote, unless an operator
//! declares that they are off. This module also has the related waits that other commands need.

use super::{members::Members, program};
use crate::{
    fencing::record,
    maintenance::waits,
    ui::{
        Common,
        deadline::{Deadline, timed_out},
    },
};
use cman_client::ipc::fencing::{NodeFencing, Standing};
use cman_config::{Parsed, WitnessConfig};
use cman_tool_support::Failure;
use std::time::Duration;

const QUORUM_INTERVAL: Duration = Duration::from_millis(50);

/// A new vote normally counts within this many of the intervals at which the log is read, plus the
/// token timeout, after which a silent node counts as dead.
const POLLS_UNTIL_VOTE_COUNTS: u32 = 3;
/// A wait for the vote gives up after this multiple of the normal time, plus the margin.
const DEADLINE_FACTOR: u32 = 4;
const DEADLINE_MARGIN_S: u64 = 5;

/// Takes the vote, and waits until this node has quorum.
pub(crate) fn run(common: &Common, witness: &WitnessConfig) -> Result<(), Failure> {
    program::run(common, &["take".as_ref()], None)?;
    common.tell("Waiting until no other node can still be using the vote of the witness.");
    if wait_for_quorum(common, witness)? {
        return Ok(());
    }
    let text = "The witness has chosen this node, but the node has no quorum yet.";
    Err(timed_out(text, "`cman status` shows why."))
}

/// Returns whether this node gets quorum in the time that a new vote needs.
pub(super) fn wait_for_quorum(common: &Common, witness: &WitnessConfig) -> Result<bool, Failure> {
    let mut daemon = common.connect_admin()?;
    let deadline = vote_deadline(witness, daemon.status()?.promise.token_ms);
    waits::until(common, deadline, |text| common.tell(text), || Ok(daemon.status()?.quorum.quorate))
}

/// Waits until the witness, if there is one, votes for the present members. This has to precede the
/// removal of an absent node. As long as the log names that node, it could get quorum through the
/// witness, even after it has been removed from the configuration (W-05).
pub(crate) fn wait_for_record(common: &Common) -> Result<(), Failure> {
    let mut members = Members::connect(common)?;
    let config = members.configuration()?.config;
    let Some(witness) = config.voting_witness() else { return Ok(()) };

    let deadline = vote_deadline(witness, members.daemon.status()?.promise.token_ms);
    // The witness votes only if its last record names exactly the members, so one vote is enough.
    let read = || members.of(&witness.id).map(|all| all.iter().any(|member| member.has_vote));
    if !deadline.poll(QUORUM_INTERVAL, read, |&has_vote| has_vote)? {
        return Err(Failure::new(
            "The node stays in the configuration, because the witness could still vote for it.",
            "Repeat the command when `cman witness status` succeeds. If the store is gone for \
             good, add --force, and set up a new witness afterwards.",
        ));
    }
    Ok(())
}

/// Records that these nodes are off, as `cman fence confirm` does, so that nothing waits for their
/// fencing.
///
/// A node is skipped if it has no fence method, or has joined or has been fenced in the meantime.
/// So is a node that is known to have an armed watchdog (`guard_ms`). The watchdog fences it within
/// seconds, which is safe even if the operator is wrong.
pub(crate) fn confirm_off(
    common: &Common,
    parsed: &Parsed,
    names: &[String],
) -> Result<(), Failure> {
    let status = common.connect_admin()?.fencing_status()?;
    let declared = parsed.config.nodes.iter().filter(|node| names.contains(&node.name));
    for node in declared.filter(|node| !parsed.fencing.methods(node.id).is_empty()) {
        let state = status.of(node.id);
        let needs_confirmation = |state: &NodeFencing| {
            !matches!(state.standing, Standing::Member | Standing::Fenced)
                && state.guard_ms.is_none()
        };
        if state.is_none_or(needs_confirmation) {
            // The period tells this loss of the node from earlier and later ones.
            record::confirmed(&common.run_dir, node.id, state.map(|state| state.period))?;
        }
    }
    Ok(())
}

/// A generous deadline for a new vote to count. `token_ms` is the token timeout.
pub(super) fn vote_deadline(witness: &WitnessConfig, token_ms: u64) -> Deadline {
    let token = Duration::from_millis(token_ms);
    let expected = witness.poll * POLLS_UNTIL_VOTE_COUNTS + token;
    Deadline::in_seconds((expected * DEADLINE_FACTOR).as_secs() + DEADLINE_MARGIN_S)
}
