//! Whether the decision to fence a node still holds.
//!
//! Delays and agents take many seconds. Meanwhile the victim may rejoin, or this node may end up in
//! a minority, and switching the victim off would then harm a working cluster. So a client keeps
//! comparing the present state with the one in which it decided (FR-10).
//!
//! Two numbers reveal what the victim has done since. Its *period* changes whenever it rejoins, and
//! its *incarnation* changes whenever its daemon restarts.

use super::{FencingStatus, NodeFencing, Standing};
use cman_types::NodeId;

/// The circumstances in which a fencing began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decision {
    /// The state of the victim at the time of the decision.
    victim: NodeFencing,
    /// Whether the fencing has to stop if this node loses quorum.
    needs_quorum: bool,
    origin: Origin,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Origin {
    /// The cluster fences a lost node by itself.
    Automatic,
    /// A program or an administrator has asked for the fencing, and waits for its result.
    Requested,
}

/// Why a decision no longer holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Revoked {
    /// The victim has rejoined since the decision, even if it is absent again now.
    #[error("the node has returned")]
    Returned,
    /// This node has lost quorum, so the victim may belong to the working part of the cluster.
    #[error("this node has lost its quorum")]
    NoQuorum,
    /// Another program or an administrator has reported that the victim is fenced.
    #[error("the node is fenced already")]
    Fenced,
    /// The victim turns out to have left cleanly, or was removed from the configuration.
    #[error("the node need not be fenced any more")]
    NotLost,
}

impl Decision {
    pub(super) const fn automatic(victim: NodeFencing, needs_quorum: bool) -> Self {
        Self { victim, needs_quorum, origin: Origin::Automatic }
    }

    /// The decision of a program or an administrator to fence `node`. Returns `None` if that node
    /// is not configured.
    #[must_use]
    pub fn requested(node: NodeId, status: &FencingStatus) -> Option<Self> {
        Some(Self {
            victim: *status.of(node)?,
            needs_quorum: status.quorate,
            origin: Origin::Requested,
        })
    }

    /// The victim, as it was at the time of the decision.
    #[must_use]
    pub const fn victim(&self) -> &NodeFencing {
        &self.victim
    }

    /// Whether the cluster has decided by itself, so that no caller waits for the result.
    #[must_use]
    pub const fn is_automatic(&self) -> bool {
        matches!(self.origin, Origin::Automatic)
    }

    /// Checks whether the next step of the fencing, such as a delay or an agent, may begin.
    ///
    /// # Errors
    /// Fails if the victim has returned or no longer has to be fenced, or if quorum was lost.
    pub fn may_begin(&self, status: &FencingStatus) -> Result<(), Revoked> {
        // A member is fenced only on request, for reasons that the cluster cannot check.
        if self.victim.standing == Standing::Member {
            return Ok(());
        }

        let current = status.of(self.victim.node).ok_or(Revoked::NotLost)?;
        if current.standing == Standing::Member || current.period != self.victim.period {
            return Err(Revoked::Returned);
        }
        if self.needs_quorum && !status.quorate {
            return Err(Revoked::NoQuorum);
        }

        match (self.victim.standing, current.standing) {
            (Standing::Lost, Standing::Fenced) => Err(Revoked::Fenced),
            // The cluster never fences a node that has left cleanly, but a caller may want to.
            (Standing::Lost, Standing::Left) if self.is_automatic() => Err(Revoked::NotLost),
            _ => Ok(()),
        }
    }

    /// Checks whether an agent that is already running may go on.
    ///
    /// Suppose that an agent resets n3, and that n3 boots and rejoins before the agent has exited.
    /// If the agent were killed now, the program that requested the fencing would see a failure,
    /// and would reset n3 again. So such an agent may finish.
    ///
    /// # Errors
    /// Apart from that exception, it fails whenever [`Self::may_begin`] does.
    pub fn may_continue(&self, status: &FencingStatus) -> Result<(), Revoked> {
        let has_restarted = status.of(self.victim.node).is_some_and(|current| {
            current.standing == Standing::Member && current.incarnation != self.victim.incarnation
        });

        // The restart suggests that the agent has worked only if the victim had fallen silent. A
        // daemon that was restarting anyway, or had never been seen, may have come up by itself.
        let was_seen = self.victim.incarnation != 0;
        let was_silent = was_seen && !self.victim.is_restarting;

        if has_restarted && was_silent && !self.is_automatic() {
            Ok(())
        } else {
            self.may_begin(status)
        }
    }
}
