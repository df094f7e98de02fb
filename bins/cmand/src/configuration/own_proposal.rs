//! Lets a task that proposes a configuration wait until the members have accepted or refused it.
//! This node makes one proposal at a time.

use cman_io::lock::Lock;
use cman_types::ConfigId;
use tokio::sync::{Mutex, MutexGuard, oneshot};

/// `Ok` if the members have switched to the configuration, or else the reason for the refusal.
type Decision = Result<(), String>;

#[derive(Debug, Default)]
pub(crate) struct OwnProposal {
    /// Held by the task that is proposing.
    proposing: Mutex<()>,
    /// The undecided proposal, and where to send the decision.
    open: Lock<Option<(ConfigId, oneshot::Sender<Decision>)>>,
}

impl OwnProposal {
    /// Waits until no other proposal of this node is open.
    pub(crate) async fn wait_for_turn(&self) -> MutexGuard<'_, ()> {
        self.proposing.lock().await
    }

    /// Subscribes to the next decision on this configuration. Call it before proposing, or the
    /// decision may be missed.
    pub(crate) fn next_decision(&self, id: ConfigId) -> oneshot::Receiver<Decision> {
        let (sender, decision) = oneshot::channel();
        *self.open.lock() = Some((id, sender));
        decision
    }

    /// The members have decided on a configuration, which another node may have proposed.
    pub(crate) fn on_decision(&self, id: ConfigId, decision: Decision) {
        if let Some((_, sender)) = self.open.lock().take_if(|(open, _)| *open == id) {
            let _gave_up = sender.send(decision);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_decision_on_the_same_configuration_counts() {
        let proposal = OwnProposal::default();
        let id = ConfigId { version: 6, hash: 1 };
        proposal.on_decision(id, Err("earlier".into()));

        let mut decision = proposal.next_decision(id);
        proposal.on_decision(ConfigId { hash: 2, ..id }, Ok(()));
        assert!(decision.try_recv().is_err());

        proposal.on_decision(id, Err("no".into()));
        assert_eq!(decision.try_recv(), Ok(Err("no".into())));
    }
}
