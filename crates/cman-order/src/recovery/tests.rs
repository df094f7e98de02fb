//! Tests of the plan by which a view ends.
//!
//! Each survivor reports the *units* of messages that it has, and the *order records* that give
//! units their sequence numbers. The plan lists the units that all survivors then deliver. A *hole*
//! is a sequence number for which no survivor has the record, or none has the unit. The *tail* of
//! the plan has the units without a known sequence number.
//!
//! The survivors are the members 0 and 1, or 0 alone. The members 2 and 3 have failed.

use super::*;

/// Gives `count` units of `sender`, starting at its unit `from`, the sequence numbers from `first`
/// on.
fn run(first: u64, sender: u16, from: u64, count: u32) -> OrderRecord {
    OrderRecord { first, run: Run { sender, from, count } }
}

/// An entry in the tail of a plan.
fn tail(sender: u16, from: u64, count: u32) -> OrderRecord {
    run(UNNUMBERED, sender, from, count)
}

/// The report of a survivor that has delivered the sequence up to `delivered`. Each entry of
/// `units` is (sender, first unit, last unit).
fn holdings(delivered: u64, units: &[(u16, u64, u64)], records: &[OrderRecord]) -> Holdings {
    Holdings { delivered, stable: 0, units: units.to_vec(), records: records.to_vec() }
}

fn plan_of(survivors: &[(u16, Holdings)]) -> Vec<OrderRecord> {
    let reports: Vec<_> = survivors.iter().map(|(member, report)| (*member, report)).collect();
    let (sequence, _stable) = plan(&reports);
    sequence
}

#[test]
fn empty_reports_give_an_empty_plan() {
    assert_eq!(plan(&[]), (vec![], 0));
    assert_eq!(plan_of(&[(0, Holdings::default()), (1, Holdings::default())]), []);
}

/// Only member 0 has the record for number 4, and only member 1 has its unit. The plan starts at
/// number 2, because member 0 has delivered only number 1.
#[test]
fn records_and_units_of_different_survivors_are_combined() {
    let got = plan_of(&[
        (0, holdings(1, &[(2, 1, 2)], &[run(1, 2, 1, 4)])),
        (1, holdings(3, &[(2, 1, 4)], &[run(1, 2, 1, 3)])),
    ]);
    assert_eq!(got, [run(2, 2, 2, 3)]);
}

/// Number 2 is a hole, because nobody has member 3's unit. Number 4, from the failed member 2,
/// could be a reaction to it, and is dropped. Number 3 is from a survivor, and stays.
#[test]
fn units_of_failed_senders_are_dropped_after_a_missing_unit() {
    let records = [run(1, 2, 1, 1), run(2, 3, 1, 1), run(3, 0, 1, 1), run(4, 2, 2, 1)];
    let held = [(2, 1, 2), (0, 1, 1)];
    let got = plan_of(&[(0, holdings(0, &held, &records)), (1, Holdings::default())]);
    assert_eq!(got, [run(1, 2, 1, 1), run(3, 0, 1, 1)]);
}

/// Number 2 is a hole, because nobody has its record. So number 3, from a failed member, is
/// dropped.
#[test]
fn units_of_failed_senders_are_dropped_after_a_missing_record() {
    let records = [run(1, 2, 1, 1), run(3, 2, 2, 1), run(4, 1, 1, 1)];
    let held = [(2, 1, 2), (1, 1, 1)];
    let got = plan_of(&[(0, holdings(0, &held, &records)), (1, holdings(0, &held, &[]))]);
    assert_eq!(got, [run(1, 2, 1, 1), run(4, 1, 1, 1)]);
}

/// Member 2's unit 2 is missing, so its unit 3 is dropped, although it is in the same run.
#[test]
fn a_run_is_cut_at_its_first_missing_unit() {
    let records = [run(1, 2, 1, 3), run(4, 0, 1, 1)];
    let got = plan_of(&[(0, holdings(0, &[(2, 1, 1), (2, 3, 3), (0, 1, 1)], &records))]);
    assert_eq!(got, [run(1, 2, 1, 1), run(4, 0, 1, 1)]);
}

/// Only member 1's first unit has a record. The units of the failed member 2 are dropped.
#[test]
fn the_tail_has_the_unordered_units_of_survivors_sorted_by_sender() {
    let held = [(2, 1, 2), (1, 1, 3), (0, 1, 1)];
    let got = plan_of(&[
        (0, holdings(0, &held, &[run(1, 1, 1, 1)])),
        (1, holdings(0, &[(1, 1, 4)], &[])),
    ]);
    assert_eq!(got, [run(1, 1, 1, 1), tail(0, 1, 1), tail(1, 2, 3)]);
}

/// The record of member 0's unit 2 is lost, so that unit goes into the tail. Its unit 3 has a
/// record, but must follow it there.
#[test]
fn the_units_of_one_sender_stay_in_order() {
    let records = [run(1, 0, 1, 1), run(3, 0, 3, 1), run(4, 1, 1, 1)];
    let held = [(0, 1, 3), (1, 1, 1)];
    let got = plan_of(&[(0, holdings(0, &held, &records)), (1, holdings(1, &held, &records))]);
    assert_eq!(got, [run(1, 0, 1, 1), run(4, 1, 1, 1), tail(0, 2, 2)]);
}

/// Both survivors have delivered the units 1 to 3, but still store them.
#[test]
fn delivered_units_are_not_in_the_tail() {
    let held = holdings(3, &[(0, 1, 5)], &[run(1, 0, 1, 3)]);
    assert_eq!(plan_of(&[(0, held.clone()), (1, held)]), [tail(0, 4, 2)]);
}

#[test]
fn the_highest_reported_stable_position_is_returned() {
    let report = |stable| Holdings { delivered: stable, stable, ..Holdings::default() };
    let (_, stable) = plan(&[(0, &report(3)), (1, &report(7)), (2, &report(5))]);
    assert_eq!(stable, 7);
}

/// The faulty report has zeros, numbers that overflow, a reversed range and unknown senders.
#[test]
fn a_faulty_report_causes_neither_a_panic_nor_a_long_plan() {
    let max = u64::MAX;
    let records = [
        run(0, 0, 1, 1),
        run(1, 0, 0, 1),
        run(1, 0, 1, 0),
        run(max, 0, 1, 1),
        run(2, 0, max, 1),
        run(1, 9, 1, u32::MAX),
        run(max - 1, 1, 1, 1),
        run(3, 1, max - 1, 1),
    ];
    let units = [(0, 0, max), (1, 5, 2), (9, 1, 3), (7, max, max)];

    for delivered in [0, 1, max - 1, max] {
        let bad = holdings(delivered, &units, &records);
        let good = holdings(0, &[(1, 1, 1)], &[run(1, 1, 1, 1)]);
        for plan in [plan_of(&[(0, bad.clone())]), plan_of(&[(0, bad), (1, good)])] {
            // The bound is generous. The reports have only nine records and two survivors.
            assert!(plan.len() < 20, "{plan:?}");
        }
    }
}
