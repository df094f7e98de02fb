//! Runs the model of DRBD. With the rules of `docs/spec/drbd.md`, no acknowledged write may be
//! lost. With any *mutant*, which is a deliberate mistake in one rule, the model must find such a
//! loss.
//!
//! A node proves that its copy is current by holding its *copy lock*, whose *token* the partner has
//! *confirmed*, or by DRBD's *mark* that the peer is outdated. DRBD asks its fence-peer *handler*
//! before it goes on alone. Each test cites the rules that it covers.
//!
//! To *promote* a node is to make it DRBD's primary, which may write. A copy is *discarded* if the
//! operator has given up its data.

use super::{
    Fault::{self, Cut, Disconnect, DiskFailure, KeeperRestart, PowerCut},
    Mirroring, Mutant, Operator,
    properties::{DISCARDED_COPY_STAYS_DOWN, NO_WRITE_IS_LOST},
};
use crate::report::explore;

fn assert_safe(operator: Operator, faults: &'static [Fault]) {
    let report = explore(Mirroring { faults, operator, mutant: None }, None);
    println!("{operator:?}: {report}");
    assert!(report.complete && report.broken.is_empty(), "{report}");
}

fn assert_breaks(operator: Operator, mutant: Mutant, faults: &'static [Fault]) {
    let report = explore(Mirroring { faults, operator, mutant: Some(mutant) }, None);
    println!("{mutant:?}: {report}");
    // The search stops at the first loss, which may be on the trusted copy or on the discarded one.
    let losses = [NO_WRITE_IS_LOST, DISCARDED_COPY_STAYS_DOWN];
    let has_loss = report.broken.iter().any(|broken| losses.contains(&broken.property));
    assert!(has_loss, "{mutant:?}: {report}");
}

/// Each mutant gets only the faults that it needs, which makes the search much shorter.
fn assert_loses_a_write(mutant: Mutant, faults: &'static [Fault]) {
    assert_breaks(Operator::Waits, mutant, faults);
}

/// All faults may happen, and the operator never gives a copy up (INV-COPY, DR-03, DR-04, DR-05,
/// DR-06, DR-07).
#[test]
fn the_service_runs_only_on_a_copy_that_has_every_write() {
    assert_safe(Operator::Waits, Fault::ALL);
}

/// The faults are explored in two groups, because all together take too long (INV-COPY, DR-08).
#[test]
fn only_the_writes_that_the_operator_gives_up_are_lost() {
    assert_safe(Operator::AcceptsLoss, &[Cut, PowerCut, Disconnect, KeeperRestart]);
    assert_safe(Operator::AcceptsLoss, &[DiskFailure, Disconnect]);
}

/// The complete form of the previous test (INV-COPY, DR-08).
#[test]
#[ignore = "takes longer than all other tests of this model together"]
fn an_accepted_loss_is_safe_with_all_faults_together() {
    assert_safe(Operator::AcceptsLoss, Fault::ALL);
}

/// The disk may fail while the node is being promoted (DR-03).
#[test]
fn a_start_must_check_its_own_disk_after_the_promotion() {
    assert_loses_a_write(Mutant::PromotionIsNotChecked, &[DiskFailure]);
}

/// A node that still shows as secondary may be waiting for the handler, and become primary after
/// the stop (DR-03).
#[test]
fn a_stop_must_wait_for_a_promotion_in_progress() {
    assert_loses_a_write(Mutant::StopOnlyReadsRole, &[Cut, DiskFailure, Disconnect]);
}

/// A copy whose disk has failed misses writes, although its node stays connected (DR-04).
#[test]
fn a_copy_lock_must_end_when_the_disk_is_not_up_to_date() {
    assert_loses_a_write(Mutant::LockIsKeptWithAnyDisk, &[DiskFailure]);
}

/// A copy may have missed writes between two grants of its lock, so the confirmation of one grant
/// says nothing about the next (DR-05).
#[test]
fn a_confirmation_must_belong_to_one_token() {
    assert_loses_a_write(Mutant::ConfirmationOutlivesLock, &[Cut]);
    assert_loses_a_write(Mutant::ConfirmationNamesNoToken, &[Cut]);
    assert_loses_a_write(Mutant::DrbdIsReadBeforeToken, &[Cut]);
}

/// Neither the node itself nor just any partner without a disk can tell that a copy is current
/// (DR-05).
#[test]
fn a_confirmation_must_come_from_a_partner_that_knows_the_data() {
    assert_loses_a_write(Mutant::NodeConfirmsItself, &[Cut]);
    assert_loses_a_write(Mutant::DisklessPeerCounts, &[DiskFailure]);
    assert_loses_a_write(Mutant::UncheckedPrimaryConfirms, &[DiskFailure]);
}

/// Neither an earlier check, nor a merely consistent disk, nor a single sight of a connection is
/// enough (DR-06).
#[test]
fn a_start_needs_fresh_evidence_that_the_copy_is_current() {
    assert_loses_a_write(Mutant::NoSecondCheck, &[Cut]);
    assert_loses_a_write(Mutant::ConsistentDiskCounts, &[PowerCut]);
    assert_loses_a_write(Mutant::ConnectedNodeDoesNotWait, &[Cut, DiskFailure]);
}

/// Before a node goes on alone, its partner must have lost the proof that its copy is current
/// (DR-07).
#[test]
fn the_handler_must_not_simply_agree() {
    assert_loses_a_write(Mutant::HandlerAllowsEachPromotion, &[Cut]);
    assert_loses_a_write(Mutant::HandlerTakesNoLock, &[Cut]);
}

/// Once the service has run on the other copy, the mark is false (DR-08).
#[test]
fn the_mark_of_a_discarded_copy_must_not_count() {
    assert_breaks(Operator::AcceptsLoss, Mutant::DiscardedMarkCounts, &[Cut]);
}

/// The confirmation may date from before the copy was discarded (DR-05, DR-08).
#[test]
fn an_old_confirmation_must_not_revive_a_discarded_copy() {
    let mutant = Mutant::ConfirmationIsSeenWithDisklessPeer;
    let faults = &[DiskFailure, Disconnect];
    assert_breaks(Operator::AcceptsLoss, mutant, faults);
}
