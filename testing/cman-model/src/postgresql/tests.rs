//! Runs the model of a replicated PostgreSQL. With the rules of `docs/spec/postgresql.md`, no
//! acknowledged commit may be lost. With any *mutant*, which is a deliberate mistake in one rule,
//! the model must find such a loss.
//!
//! A node proves that its copy is current by holding its *copy lock*, whose *token* the partner has
//! *confirmed*, or by the *mark* that it has gone alone. It *seizes* the partner's copy lock before
//! it goes alone. Nodes that meet exchange their state in a *sync*.

use super::{
    Clocks, Mutant, Replication,
    TieBreaker::{self, ThirdNode, Witness},
    properties::{NO_COMMIT_IS_LOST, ONE_COPY_IS_WHOLE},
};
use crate::report::explore;

fn assert_safe(model: Replication) {
    let report = explore(model, None);
    println!("{model:?}: {report}");
    assert!(report.complete && report.broken.is_empty(), "{report}");
}

fn assert_breaks(model: Replication) {
    let report = explore(model, None);
    println!("{model:?}: {report}");
    // The search stops at the first loss, which may be of either kind.
    let losses = [NO_COMMIT_IS_LOST, ONE_COPY_IS_WHOLE];
    let has_loss = report.broken.iter().any(|broken| losses.contains(&broken.property));
    assert!(has_loss, "{model:?}: {report}");
}

fn assert_pause_loses_a_commit(tie_breaker: TieBreaker, mutant: Mutant) {
    assert_breaks(Replication { tie_breaker, clocks: Clocks::MayStop, mutant: Some(mutant) });
}

/// Most mistakes need no stopped clock, and the search is much shorter without one.
const fn with_running_clocks(mutant: Mutant) -> Replication {
    Replication { tie_breaker: ThirdNode, clocks: Clocks::Run, mutant: Some(mutant) }
}

fn assert_loses_a_commit(mutant: Mutant) {
    assert_breaks(with_running_clocks(mutant));
}

/// All faults may happen, and clocks may stop (INV-COPY, LK-22, PG-03 to PG-07).
#[test]
fn a_pair_with_a_witness_loses_no_commit() {
    assert_safe(Replication::with(Witness));
}

/// All faults may happen, and clocks may stop (INV-COPY, LK-22, PG-03 to PG-07).
#[test]
fn a_pair_with_a_third_node_loses_no_commit() {
    assert_safe(Replication::with(ThirdNode));
}

/// A paused node resumes with its lease, gets quorum with the third node, and never notices that
/// its partner has gone on without it. Clocks that run would hide this (LK-22).
#[test]
fn a_seizure_must_be_remembered_if_a_clock_can_stop() {
    assert_pause_loses_a_commit(ThirdNode, Mutant::SeizureIsForgotten);
    assert_safe(with_running_clocks(Mutant::SeizureIsForgotten));
}

/// A node that was absent during a seizure has to learn of it from whichever node it meets next.
/// That may be only the third node, or only its partner after the partner has rebooted (LK-22).
#[test]
fn a_seizure_must_be_on_the_disk_of_each_member() {
    assert_pause_loses_a_commit(ThirdNode, Mutant::OtherDisksAreNotAwaited);
    assert_pause_loses_a_commit(Witness, Mutant::OwnDiskIsNotAwaited);
}

/// The *witness* is a tie-breaker that votes only for members of the last view that it has
/// recorded. A paused node resumes and enters a view with its partner, so it can get that vote
/// again. If the partner dies before the sync has reported the seizure, the resumed node has quorum
/// with an old copy, and does not know that the copy is old (LK-22).
#[test]
fn a_sync_that_does_not_end_must_count_as_a_seizure() {
    assert_pause_loses_a_commit(Witness, Mutant::UnfinishedSyncIsIgnored);
    assert_pause_loses_a_commit(Witness, Mutant::UnsyncedMemberIsNeverLost);
}

/// A seizure is stored only if the owner of the lock is absent, not if the owner is a member of the
/// view. But a member may be paused during the sync, before it learns that it has lost the service.
/// If its copy lock were seized then, no record would stop it from resuming the service (LK-22).
#[test]
fn a_seizure_must_wait_until_a_member_has_released_the_service() {
    assert_pause_loses_a_commit(ThirdNode, Mutant::HolderOfServiceIsSeized);
}

/// Before a node goes alone, its partner must have lost the proof that it is current, and must not
/// have been promoted (DR-07, PG-05).
#[test]
fn going_alone_needs_a_seizure_and_an_active_service() {
    assert_loses_a_commit(Mutant::GoesAloneWithoutSeizure);
    assert_loses_a_commit(Mutant::FormerHolderGoesAlone);
}

/// A copy may have missed commits between two grants of its lock (DR-05, PG-04).
#[test]
fn a_promotion_needs_a_confirmation_of_the_present_token() {
    assert_loses_a_commit(Mutant::EachStandbyIsCurrent);
    assert_loses_a_commit(Mutant::ConfirmationOutlivesLock);
}

/// Otherwise the next commit can be missing on a partner that stays confirmed (PG-04).
#[test]
fn only_a_node_whose_commits_will_wait_may_confirm() {
    assert_loses_a_commit(Mutant::ConfirmsAfterSeizure);
    assert_loses_a_commit(Mutant::ConfirmsWithMark);
    assert_loses_a_commit(Mutant::PairsWithoutCheckpoints);
}

/// A repair reads the partner's data, and later replaces the node's copy by that data. In between,
/// the old copy may receive further commits, which the replacement lacks. So the node must give up
/// its copy lock, and be confirmed only when the replacement has caught up (PG-03, PG-04).
#[test]
fn a_repaired_copy_must_be_confirmed_anew() {
    assert_loses_a_commit(Mutant::LockIsKeptDuringRepair);
    assert_loses_a_commit(Mutant::ConfirmsWithoutTarget);
}

/// A node that has gone alone has commits that its partner lacks. The partner may still be running
/// as a primary, so a repair could replace the only whole copy by the partner's old data. The mark
/// forbids that repair, so the mark must survive a reboot, and stay until the partner has caught up
/// (PG-02, PG-04, PG-07).
#[test]
fn the_mark_must_protect_the_only_whole_copy_from_a_repair() {
    assert_loses_a_commit(Mutant::MarkedCopyIsRepaired);
    assert_loses_a_commit(Mutant::MarkIsNotSynced);
    assert_loses_a_commit(Mutant::PairsWithoutTarget);
}
