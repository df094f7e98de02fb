//! Deliberate mistakes in the rules for a replicated PostgreSQL. With each one, the model must find
//! a run that loses a commit. That shows both that the rule is needed and that the model can see
//! the loss.
//!
//! A node proves that its copy is current by holding its *copy lock*, whose *token* the partner has
//! *confirmed*, or by the *mark* that it has gone alone. It *seizes* the partner's copy lock before
//! it goes alone. A *target* is a position in its log that the partner has to reach.

/// A rule that is left out or weakened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// Nobody remembers the seizure of an absent node's copy lock (LK-22).
    SeizureIsForgotten,
    /// A seizure is granted before it is on the disk of its own node (LK-22).
    OwnDiskIsNotAwaited,
    /// A seizure is granted before the third node has stored it (LK-22).
    OtherDisksAreNotAwaited,
    /// A node keeps its locks although its partner has left before sending its state (LK-22).
    UnfinishedSyncIsIgnored,
    /// A node does not notice that its partner has left a view whose sync never ended (LK-22).
    UnsyncedMemberIsNeverLost,
    /// The free copy lock of a member is seized although that member holds the service (LK-22).
    HolderOfServiceIsSeized,
    /// A node goes alone without taking the partner's copy lock (DR-07).
    GoesAloneWithoutSeizure,
    /// A primary goes alone although its service is not active any more (PG-05).
    FormerHolderGoesAlone,
    /// A standby is promoted although it is neither confirmed nor has the mark (PG-04).
    EachStandbyIsCurrent,
    /// A node stays confirmed after its copy lock has ended (DR-05).
    ConfirmationOutlivesLock,
    /// A node confirms its partner between the seizure and the mark (PG-04).
    ConfirmsAfterSeizure,
    /// A node confirms its partner although its commits do not wait for it (PG-04).
    ConfirmsWithMark,
    /// A paired node confirms any token, without seeing the partner reach a target (PG-04).
    ConfirmsWithoutTarget,
    /// A primary gives its mark up before its commits are sure to wait (PG-04).
    PairsWithoutCheckpoints,
    /// A node keeps its copy lock while its data is being replaced (PG-03).
    LockIsKeptDuringRepair,

    // The last three let a repair discard the only whole copy. The partner's report would be a
    // second safeguard against that, on which the model does not rely.
    /// A primary gives its mark up before the partner has caught up (PG-04).
    PairsWithoutTarget,
    /// A reboot loses the mark (PG-02).
    MarkIsNotSynced,
    /// A node repairs its copy although it has the mark (PG-07).
    MarkedCopyIsRepaired,
}
