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

/// The paused node may meet only the third node, or only its partner after a reboot (LK-22).
#[test]
fn a_seizure_must_be_on_the_disk_of_each_member() {
    assert_pause_loses_a_commit(ThirdNode, Mutant::OtherDisksAreNotAwaited);
    assert_pause_loses_a_commit(Witness, Mutant::OwnDiskIsNotAwaited);
}

/// The witness names the paused node again as soon as it is in a view with its partner, which may
/// die before it has told of the seizure (LK-22).
#[test]
fn a_sync_that_does_not_end_must_count_as_a_seizure() {
    assert_pause_loses_a_commit(Witness, Mutant::UnfinishedSyncIsIgnored);
    assert_pause_loses_a_commit(Witness, Mutant::UnsyncedMemberIsNeverLost);
}

/// Nothing is stored about a member. If it is paused during the sync, it never learns that it has
/// lost the service (LK-22).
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

/// The old server may catch up while an older copy is on its way to replace it (PG-03, PG-04).
#[test]
fn a_repaired_copy_must_be_confirmed_anew() {
    assert_loses_a_commit(Mutant::LockIsKeptDuringRepair);
    assert_loses_a_commit(Mutant::ConfirmsWithoutTarget);
}

/// A former primary may still be running, and offer its old data (PG-02, PG-04, PG-07).
#[test]
fn the_mark_must_protect_the_only_whole_copy_from_a_repair() {
    assert_loses_a_commit(Mutant::MarkedCopyIsRepaired);
    assert_loses_a_commit(Mutant::MarkIsNotSynced);
    assert_loses_a_commit(Mutant::PairsWithoutTarget);
}
