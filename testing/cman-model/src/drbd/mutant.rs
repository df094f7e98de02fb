//! Deliberate mistakes in the rules for DRBD. With each one, the model must find a run that loses a
//! write. That shows both that the rule is needed and that the model can see the loss.
//!
//! A *keeper* runs the service on a node, and a *reading* is one query of DRBD's state by it. A
//! node proves that its copy is current by holding its *copy lock*, whose *token* the partner has
//! *confirmed*, or by DRBD's *mark* that the peer is outdated. DRBD asks its fence-peer *handler*
//! before it goes on alone.

/// A rule that is left out or weakened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// A node stays confirmed after its copy lock has ended (DR-05).
    ConfirmationOutlivesLock,
    /// A confirmation counts for whichever token the node has when it sees it (DR-05).
    ConfirmationNamesNoToken,
    /// A keeper confirms the token that its partner has at the end of the reading (DR-05).
    DrbdIsReadBeforeToken,
    /// A node's own reading confirms its own token (DR-05).
    NodeConfirmsItself,
    /// A node that has asked for the service does not check its copy again when it gets it (DR-06).
    NoSecondCheck,
    /// A disk that is only `Consistent` allows a start (DR-06).
    ConsistentDiskCounts,
    /// The handler agrees to the promotion of a node that was merely connected (DR-07). A connected
    /// node normally waits before it starts (DR-06), which would hide that mistake. So this mutant
    /// includes [`Self::ConnectedNodeDoesNotWait`].
    HandlerAllowsEachPromotion,
    /// The handler agrees without taking the partner's copy lock (DR-07).
    HandlerTakesNoLock,
    /// A connection to a diskless secondary is enough to be confirmed by it (DR-05).
    DisklessPeerCounts,
    /// A keeper keeps its copy lock while its disk is not `UpToDate` (DR-04).
    LockIsKeptWithAnyDisk,
    /// A stop counts as verified while a promotion still waits for the handler's answer (DR-03).
    StopOnlyReadsRole,
    /// The mark of a copy that was given up allows a start (DR-08).
    DiscardedMarkCounts,
    /// A single reading that shows a connection to a peer with a disk allows a start (DR-06).
    ConnectedNodeDoesNotWait,
    /// The start goes on after the promotion, even if the node's own disk has failed (DR-03).
    PromotionIsNotChecked,
    /// A diskless primary confirms its partner before its promotion has been checked (DR-05).
    UncheckedPrimaryConfirms,
    /// A node accepts a confirmation while it is connected to a peer that has no disk (DR-05).
    ConfirmationIsSeenWithDisklessPeer,
}
