//! Whether the decision to fence a node still holds.
//!
//! Delays and agents take many seconds. Meanwhile the victim may rejoin, or this node may end up in
//! a minority, and switching the victim off would then harm a working cluster. So a client keeps
//! comparing the present state with the one in which it decided (FR-10).

use super::{FencingStatus, NodeFencing, Standing};
use cman_types::NodeId;

/// The circumstances in which a fencing began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decision {
    victim: NodeFencing,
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
    /// The node has been a member since.
    #[error("the node has returned")]
    Returned,
    /// This part of the cluster may not act.
    #[error("this node has lost its quorum")]
    NoQuorum,
    /// Another program or an administrator has reported it.
    #[error("the node is fenced already")]
    Fenced,
    /// The node left in order, or was removed from the configuration.
    #[error("the node need not be fenced any more")]
    NotLost,
}

impl Decision {
    /// The cluster fences a lost node by itself.
    pub(super) const fn automatic(victim: NodeFencing, needs_quorum: bool) -> Self {
        Self { victim, needs_quorum, origin: Origin::Automatic }
    }

    /// A program or an administrator wants a node fenced. `None` if it is not configured.
    #[must_use]
    pub fn requested(node: NodeId, status: &FencingStatus) -> Option<Self> {
        Some(Self {
            victim: *status.of(node)?,
            needs_quorum: status.quorate,
            origin: Origin::Requested,
        })
    }

    /// The node, as it was at the decision.
    #[must_use]
    pub const fn victim(&self) -> &NodeFencing {
        &self.victim
    }

    /// Whether the cluster has decided it by itself.
    #[must_use]
    pub const fn is_automatic(&self) -> bool {
        matches!(self.origin, Origin::Automatic)
    }

    /// Whether a delay, a method or a device may begin.
    ///
    /// # Errors
    /// The reason for which the fencing has to stop.
    pub fn may_begin(&self, status: &FencingStatus) -> Result<(), Revoked> {
        // A member is fenced only on request, for reasons that the cluster cannot check.
        if self.victim.standing == Standing::Member {
            return Ok(());
        }
        let now = status.of(self.victim.node).ok_or(Revoked::NotLost)?;
        if now.standing == Standing::Member || now.period != self.victim.period {
            return Err(Revoked::Returned);
        }
        if self.needs_quorum && !status.quorate {
            return Err(Revoked::NoQuorum);
        }
        match (self.victim.standing, now.standing) {
            (Standing::Lost, Standing::Fenced) => Err(Revoked::Fenced),
            (Standing::Lost, Standing::Left) if self.is_automatic() => Err(Revoked::NotLost),
            _ => Ok(()),
        }
    }

    /// Whether an agent that runs may go on. A machine may boot before its agent has ended. Its
    /// caller needs the result then, and would fence it again after a failure.
    ///
    /// # Errors
    /// The reason for which the fencing has to stop.
    pub fn may_continue(&self, status: &FencingStatus) -> Result<(), Revoked> {
        let has_restarted = status.of(self.victim.node).is_some_and(|now| {
            now.standing == Standing::Member && now.incarnation != self.victim.incarnation
        });
        // A daemon that had ended, or was never seen, starts without the help of the agent.
        let was_silent = !self.victim.is_restarting && self.victim.incarnation != 0;
        if has_restarted && was_silent && !self.is_automatic() {
            Ok(())
        } else {
            self.may_begin(status)
        }
    }
}
