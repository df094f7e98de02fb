//! An administrator or a program wants a node fenced, or declares it off.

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
    /// Fences the node. An agent waits for another program that is doing that; an administrator
    /// does not.
    pub(crate) fn fence_on_request(&mut self) -> Result<(), Failure> {
        let (node, name) = (self.target.node.id, &self.target.node.name);
        self.target.methods()?;
        let status = claim::status(&self.request.run_dir);
        self.check_quorum(status.as_ref())?;
        let decision = status.and_then(|status| Decision::requested(node, &status));
        let mut claim = Claim::new(&self.request.run_dir, node, decision);
        loop {
            match (claim.take(), self.caller) {
                (Err(Refusal::Needless), Some(_)) => break,
                (Err(Refusal::Taken), Some(_)) | (Err(Refusal::Busy), _) => {}
                (Ok(()), Some(_)) if self.is_fenced_since(decision) => break,
                _ => match self.fence(claim) {
                    Err(_) if self.report.was_revoked && self.is_fenced_since(decision) => break,
                    result => return result,
                },
            }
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

    /// Whether another program has fenced the node. A member stays one until its loss is detected.
    fn is_fenced_since(&self, decision: Option<Decision>) -> bool {
        let Some((now, decision)) = self.state().zip(decision) else { return false };
        let before = decision.victim();
        now.standing == Standing::Fenced
            || now.is_fenced_member && !before.is_fenced_member && now.period == before.period
    }

    /// The nodes that a node without quorum has lost are probably the healthy ones.
    fn check_quorum(&mut self, status: Option<&FencingStatus>) -> Result<(), Failure> {
        if status.is_none_or(|status| status.quorate) || self.target.is_of_pair {
            return Ok(());
        }
        let name = &self.target.node.name;
        let sentence =
            format!("This node has no quorum: the others probably go on, and may need {name}.");
        self.object(
            sentence,
            &format!("{name} is not fenced. Use a node with quorum, or add --force."),
        )
    }

    /// Refuses a dangerous request that a person has typed. A script that runs `fence_node` gets a
    /// warning.
    pub(crate) fn object(&mut self, sentence: String, advice: &str) -> Result<(), Failure> {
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
        let (node, run_dir) = (&self.target.node, &self.request.run_dir);
        let mut daemon = claim::connect(run_dir)?;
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
