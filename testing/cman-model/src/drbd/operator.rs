//! The part of the DRBD model that describes the operator (DR-08).
//!
//! If the current copy is lost, the operator may start the service on the other one with
//! `--accept-data-loss`. The configuration then names the lost copy as *discarded*, so that it
//! cannot run the service with its old data. It is trusted again when its *keeper*, the program
//! that runs the service there, reports that it is in sync.
//!
//! The command also gives the keeper of the remaining copy a *permission* (`is_loss_accepted`) to
//! start the service although that copy may lack writes. The permission ends as soon as either node
//! uses the service.
//!
//! `--accept-data-loss` is a single step here: nothing happens between its check of the keepers'
//! reports and its effects. A step returns `None` if it is impossible in the current state.

use super::{
    Node, Power, Transition,
    keeper::Confirmation,
    kernel::{Disk, KernelStep, Role},
    require,
};

/// A step of DR-08 that concerns one node's copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OperatorStep {
    /// `--accept-data-loss` names this node, so the other copy is discarded.
    AcceptLoss,
    /// The two copies have diverged. `drbdadm connect --discard-my-data` on the discarded node has
    /// its copy overwritten with the other one.
    Overwrite,
    /// The keeper of the discarded copy reports whether that is in sync.
    Report,
    /// The operator removes the discarded copy's entry from the configuration, relying on that
    /// report, however old it is.
    TrustAgain,
}

impl OperatorStep {
    pub(super) const ALL: [Self; 4] =
        [Self::AcceptLoss, Self::Overwrite, Self::Report, Self::TrustAgain];
}

/// What the configuration says about a copy. A keeper starts nothing before it has read the current
/// configuration, so the model lets a change take effect at once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Trust {
    Trusted,
    Discarded,
    /// It is discarded, and its keeper's last report says that it is in sync.
    ReportedInSync,
}

impl Trust {
    pub(super) fn withdraw_report(&mut self) {
        if *self == Self::ReportedInSync {
            *self = Self::Discarded;
        }
    }
}

impl Transition<'_> {
    pub(super) fn run_operator(&mut self, step: OperatorStep) -> Option<()> {
        match step {
            OperatorStep::AcceptLoss => {
                require(!forbids_loss(self.own) && !forbids_loss(self.partner))?;
                require(self.own.drbd.disk().is_intact())?;
                self.partner.trust = Trust::Discarded;
                self.partner.keeper.is_loss_accepted = false;
                self.own.trust = Trust::Trusted;
                self.own.keeper.is_loss_accepted = true;
                // The operator writes off what this copy lacks now, but no later write.
                self.own.drbd.lacks_write = false;
            }
            OperatorStep::Overwrite => {
                let (own, peer) = (&mut self.own.drbd, &mut self.partner.drbd);
                require(self.own.trust != Trust::Trusted && self.partner.power == Power::On)?;
                require(own.is_split_from(peer) && own.role == Role::Secondary)?;
                own.become_sync_target();
                self.run_kernel(KernelStep::Connect)?;
            }
            OperatorStep::Report => {
                require(self.own.trust != Trust::Trusted)?;
                let own = &self.own.drbd;
                // `has_met` means that it is connected to a peer that has a disk.
                let is_in_sync = own.disk() == Disk::UpToDate && own.has_met(&self.partner.drbd);
                self.own.trust = if is_in_sync { Trust::ReportedInSync } else { Trust::Discarded };
            }
            OperatorStep::TrustAgain => {
                require(self.own.trust == Trust::ReportedInSync)?;
                self.own.trust = Trust::Trusted;
                // A permission counts only while the other copy is discarded.
                self.partner.keeper.is_loss_accepted = false;
            }
        }
        Some(())
    }
}

/// Whether this node makes the command refuse `--accept-data-loss`. It does if it has the service,
/// or if its copy is known to be current: its keeper has reported it as in sync, or has seen the
/// partner confirm that.
///
/// A third sign of a current copy is deliberately not tested here: DRBD's mark that the peer is
/// outdated. The command would learn of that mark only from the node's keeper, which may be down.
fn forbids_loss(node: &Node) -> bool {
    node.keeper.service.has_lock()
        || node.trust == Trust::ReportedInSync
        || node.keeper.confirmation == Confirmation::Seen
}
