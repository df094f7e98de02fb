//! The rules that the model obeys, in the order of the steps of `docs/safety.md`.
//!
//! A *lease* is a node's permission to act, and rests on the *promises* of other nodes. The
//! *tolerance* sets its length. The *witness* gives a deciding vote to the nodes that the last
//! *record* of its log names, and a record's *hold* is how long they may act after they have lost
//! that vote. A machine's *guard* lets the watchdog reset it if it writes without quorum. Each node
//! has a copy of the *table* of lock holders.

/// A rule that a test can remove from the model.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// Not a rule, but the first assumption: a clock may drift, but never stands still.
    ClocksRun,
    /// Step 1: a lease counts from when it was sent, however late the node reads it.
    LeaseCountsFromSending,
    /// Step 1: a hub's lease counts from its heartbeat, however late the grant arrives.
    HubLeaseCountsFromSending,
    /// Steps 1, 4 and 7: each wait is longer than what it waits for, in case the clocks drift.
    MarginForDrift,
    /// Step 2: a lease needs more than half of the votes.
    Majority,
    /// Step 3: a view waits for its members' promises to the nodes that it leaves out.
    WaitForPromises,
    /// Step 4: a node that a record leaves out must not write the next one (W-05).
    OnlyNamedNodesWrite,
    /// Step 4: a new vote of the witness does not count at once (W-04).
    WaitForWitness,
    /// Step 4: a lease by the witness is no longer than the hold of its record (W-14).
    LeaseWithinHold,
    /// Step 4: a new vote waits for the holds of all earlier records (W-07).
    WaitForEarlierHolds,
    /// Step 4: a node checks the log again before it writes a record that names another (W-11).
    SoleVoteEndsFirst,
    /// Step 5: a node that has booted assumes that it has just promised a lease to all.
    WaitAfterBoot,
    /// Step 6: a promise keeps its length when the tolerance is lowered.
    PromisesKeepTheirLength,
    /// Step 6: the wait after a boot uses the stored length of a promise (CF-05).
    StoredPromiseLength,
    /// Step 7: the watchdog resets a machine that writes without quorum (FR-09).
    Watchdog,
    /// Step 7: the wait for a guard counts only uninterrupted quorum (FR-09, FR-14).
    GuardWaitNeedsQuorum,
    /// Step 7: a fencing counts only until the node returns (FR-04).
    FencingEndsWithReturn,
    /// Step 7: of two reports about a node, the one about its later loss counts (FR-05).
    LaterReportWins,
    /// Step 8: the lock is not granted before the absent nodes are fenced (LK-05).
    WaitForFencing,
    /// Step 8: the lock is granted only on a node with quorum (LK-03).
    LockNeedsQuorum,
    /// Step 8: the lock is not granted while the table has a holder (LK-01).
    OneHolderInTable,
    /// Step 8: a member that has lost the lock stays in the table until it has stopped (LK-07).
    HeldUntilStopped,
    /// Step 8: a keeper that starts late does so only in the tenure of its grant (LK-03).
    GrantEndsWithTenure,
    /// Step 8: only a holder that has never lost the lock hands it over directly (LK-06).
    HandoverNeedsTenure,
}
