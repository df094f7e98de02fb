//! Handles an administrator or a program that wants a node fenced, or that confirms that it is off.
//!
//! Another program may be fencing the same node. The one that holds the *claim* has the exclusive
//! right to do that.

use crate::fencing::{
    agent::CHECK_INTERVAL,
    agent_runs::AgentRunner,
    claim::{self, Claim, Refusal},
    record,
    request::Origin,
};
use cman_replicated::fencing::{Decision, FencingStatus, NodeFencing, Standing};
use cman_tool_support::Failure;
use std::io::{self, IsTerminal};

impl AgentRunner<'_> {
    /// Fences the node.
    ///
    /// If this program runs as the fence agent of another one, such as Pacemaker, it is enough that
    /// anybody fences the node. So it waits for the holder of the claim, and does not fence the
    /// node twice. An administrator's request is carried out even without the claim.
    pub(crate) fn fence_on_request(&mut self) -> Result<(), Failure> {
        let node = &self.target.node;
        let name = &node.name;
        // This fails if the node has no fence method.
        self.target.methods()?;
        let status = claim::status(&self.request.run_dir);
        self.check_quorum(status.as_ref())?;

        // The decision records the node's present state, so that a later change can be noticed.
        let decision = status.and_then(|status| Decision::requested(node.id, &status));
        let mut claim = Claim::new(&self.request.run_dir, node.id, decision);
        let is_agent = self.caller.is_some();
        loop {
            match claim.take() {
                Err(Refusal::Needless) if is_agent => break,
                Ok(()) if is_agent && self.is_fenced_since(decision) => break,
                Err(Refusal::Taken) if is_agent => {}
                Err(Refusal::Busy) => {}
                // This program has the claim, or goes ahead without it: for an administrator, or
                // because the daemon does not answer.
                _ => match self.fence(claim) {
                    // The attempt was ended because another program has been faster.
                    Err(_) if self.report.was_revoked && self.is_fenced_since(decision) => break,
                    result => return result,
                },
            }

            // Wait a moment before the claim is requested again.
            if self.signals.interrupt(CHECK_INTERVAL).unwrap_or_default() {
                return Err(Failure::new(format!("Interrupted before {name} was fenced."), ""));
            }
        }

        self.report.text = format!("{name} is fenced already.\n");
        Ok(())
    }

    /// What the members know about the node now.
    pub(crate) fn state(&self) -> Option<NodeFencing> {
        let status = claim::status(&self.request.run_dir).filter(|status| status.is_synced)?;
        status.of(self.target.node.id).copied()
    }

    /// Whether another program has fenced the node since `decision` was made.
    fn is_fenced_since(&self, decision: Option<Decision>) -> bool {
        let Some((now, decision)) = self.state().zip(decision) else { return false };
        let before = decision.victim();
        // A node that is fenced while it is a member stays one until the others notice its silence.
        // The period changes whenever a node joins, so an equal period shows that none has joined
        // since.
        let is_newly_fenced_member =
            now.is_fenced_member && !before.is_fenced_member && now.period == before.period;
        now.standing == Standing::Fenced || is_newly_fenced_member
    }

    /// Objects to a request on a node without quorum, because the nodes that it has lost are
    /// probably the healthy ones. The nodes of a `two_node` cluster have to fence without quorum.
    fn check_quorum(&mut self, status: Option<&FencingStatus>) -> Result<(), Failure> {
        if status.is_none_or(|status| status.quorate) || self.target.is_two_node {
            return Ok(());
        }
        let name = &self.target.node.name;
        let sentence =
            format!("This node has no quorum: the others probably go on, and may need {name}.");
        self.refuse_unless_forced(
            sentence,
            &format!("{name} is not fenced. Use a node with quorum, or add --force."),
        )
    }

    /// Refuses a dangerous request, unless it has `--force`. A script that runs the classic
    /// `fence_node` only gets a warning.
    pub(crate) fn refuse_unless_forced(
        &mut self,
        sentence: String,
        advice: &str,
    ) -> Result<(), Failure> {
        if self.request.force {
            return Ok(());
        }
        if self.request.origin == Origin::Cman || io::stdin().is_terminal() {
            return Err(Failure::new(sentence, advice));
        }
        self.warn(sentence);
        Ok(())
    }

    /// Records that an administrator has switched the node off.
    pub(crate) fn acknowledge(&mut self) -> Result<(), Failure> {
        let node = &self.target.node;
        let run_dir = &self.request.run_dir;
        let mut daemon = claim::connect(run_dir)?;
        // A node that has just been switched off may still count as a member.
        daemon.remove_silent_members()?;
        let status = daemon.fencing_status()?;

        let state = status.of(node.id);
        if node.id == status.node || state.is_some_and(|state| state.standing == Standing::Member) {
            return Err(Failure::new(
                format!("{} is a member of the cluster, so it is not off.", node.name),
                format!("`cman fence now {}` fences it.", node.name),
            ));
        }
        self.check_quorum(Some(&status))?;

        record::confirmed(run_dir, node.id, state.map(|state| state.period))?;
        self.report.recorded = true;
        self.report.text = format!("Recorded: you confirmed that {} is off.\n", node.name);
        Ok(())
    }
}
