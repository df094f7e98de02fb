//! A short form of `cargo xtask model`, which explores all orders of events in one view change.
//!
//! Some tests inject a deliberate `Fault`, to prove that the model can detect a violation.

use cman_model::{
    fault::Fault,
    model::{Budget, ViewChange},
    report::{Report, explore},
    start::Start,
};

/// `passes` is how often time may pass, so that timeouts fire.
const NO_FAILURES: Budget = Budget { losses: 0, crashes: 0, passes: 1 };
const ONE_OF_EACH_FAILURE: Budget = Budget { losses: 1, crashes: 1, passes: 1 };

fn run(start: Start, budget: Budget, fault: Fault, state_limit: Option<usize>) -> Report {
    let report = explore(ViewChange { start, budget, fault }, state_limit);
    println!("{start:<20} {fault:?} {report}");
    report
}

/// Explores the view change from each start. Starts with a crashed node are small enough to be
/// explored completely, and the others are cut short.
#[test]
fn invariants_hold() {
    for start in Start::ALL {
        let is_exhaustive = matches!(start, Start::MemberDead | Start::CoordinatorDead);
        let (budget, state_limit) =
            if is_exhaustive { (NO_FAILURES, None) } else { (ONE_OF_EACH_FAILURE, Some(8_000)) };
        let report = run(start, budget, Fault::None, state_limit);
        assert!(report.broken.is_empty(), "{start}: {report}");
        // A model that gets stuck early would break no property either.
        assert!(report.states > 1000, "{start}: {report}");
        assert_eq!(report.complete, is_exhaustive, "{start}: {report}");
    }
}

/// The names of the properties that the fault breaks first.
fn broken_properties(start: Start, fault: Fault) -> Vec<&'static str> {
    let report = run(start, NO_FAILURES, fault, None);
    report.broken.iter().map(|broken| broken.property).collect()
}

/// One node is told to deliver fewer of the old view's last messages than the other. *Virtual
/// synchrony* demands that both deliver the same ones.
#[test]
fn a_plan_that_differs_is_noticed() {
    let broken = broken_properties(Start::CoordinatorDead, Fault::PlansDiffer);
    assert!(broken.contains(&"virtual synchrony"), "{broken:?}");
}

/// One node does not report which messages it holds, so a message that only it has is lost.
#[test]
fn unreported_holdings_are_detected() {
    let broken = broken_properties(Start::CoordinatorDead, Fault::HoldingsOmitted);
    assert!(broken.contains(&"own messages are delivered"), "{broken:?}");
}

/// One node gets a proposal with another list of members.
#[test]
fn members_that_differ_are_noticed() {
    let broken = broken_properties(Start::CoordinatorDead, Fault::MembersDiffer);
    assert!(broken.contains(&"same view, same members"), "{broken:?}");
}

#[test]
fn a_run_is_the_same_each_time() {
    let count = || run(Start::MemberDead, NO_FAILURES, Fault::None, None).states;
    assert_eq!(count(), count());
}
