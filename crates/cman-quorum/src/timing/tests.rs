//! Tests how the timers follow from the configuration, and that `docs/spec/timers.md` is correct.
//!
//! A node is declared dead after it has been silent for the *token timeout*. Its *lease*, without
//! which it may not act, must have expired by then. A *tolerance* is the longest outage that must
//! have no effect, and lengthens both. A *maintenance* is an announced outage, which sets a longer
//! tolerance or token timeout for a while.

use super::{Timing, timers::METHODS};
use cman_types::timeouts::Timeouts;
use core::time::Duration;

const SPECIFICATION: &str = include_str!("../../../../docs/spec/timers.md");

const DEFAULT_TOKEN_MS: u32 = 1800;
const DEFAULT: Timeouts = Timeouts {
    token: ms(DEFAULT_TOKEN_MS),
    tolerance: Duration::ZERO,
    maintenance_token: Duration::ZERO,
    maintenance_tolerance: Duration::ZERO,
};

const fn ms(count: u32) -> Duration {
    Duration::from_millis(count as u64)
}

pub(super) type Timer = fn(&Timing) -> Duration;

/// The timers that are missing from `METHODS`, because the macro `timers!` does not generate them.
const OTHER_TIMERS: &[(&str, Timer)] = &[
    ("token", |timing| timing.token),
    ("base_token", |timing| timing.base_token),
    ("heartbeat_interval", |timing| timing.heartbeat_interval),
    ("lease", |timing| timing.lease),
    ("stall_bound", |timing| timing.stall_bound),
    ("tolerance", |timing| timing.tolerance),
    ("lease_left_min", Timing::lease_left_min),
    ("flush_timeout", Timing::flush_timeout),
    ("recovery_margin", Timing::recovery_margin),
    ("frozen_timeout", Timing::frozen_timeout),
    ("leave_timeout", Timing::leave_timeout),
    ("deputy_reply_window", Timing::deputy_reply_window),
];

fn all_timers() -> impl Iterator<Item = (&'static str, Timer)> {
    OTHER_TIMERS.iter().chain(METHODS).copied()
}

/// A row of the specification's tables that names a timer, such as:
///
/// ```text
/// | resend | `resend` | T/20; at most 60 ms | 60 ms | longer than a round trip | R-20 |
/// ```
struct Row {
    name: &'static str,
    formula: &'static str,
    default: &'static str,
}

fn parse_row(line: &'static str) -> Option<Row> {
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    let ["", _title, quoted_name, formula, default, _reason, _rule, ""] = cells[..] else {
        return None;
    };

    let name = quoted_name.strip_prefix('`')?.strip_suffix('`')?;
    Some(Row { name, formula, default })
}

fn specified_rows() -> impl Iterator<Item = Row> {
    SPECIFICATION.lines().filter_map(parse_row)
}

fn parse_ms(text: &str) -> Option<f64> {
    text.strip_suffix(" ms")?.parse().ok()
}

/// Evaluates a formula such as `0.4 T`, `B/2; any remark` or `T/20; at most 60 ms`, in
/// milliseconds. T is the token timeout, B the heartbeat interval, and L the lease.
fn evaluate(formula: &str, token_ms: f64) -> Option<f64> {
    let (term, remark) = formula.split_once("; ").unwrap_or((formula, ""));
    let (factor, fraction) = term.split_once(' ').unwrap_or(("1", term));
    let (symbol, divisor) = fraction.split_once('/').unwrap_or((fraction, "1"));

    let symbol_ms = match symbol {
        "T" => token_ms,
        "B" => token_ms / 12.0,
        "L" => token_ms * 0.75,
        _ => return None,
    };
    let factor: f64 = factor.parse().ok()?;
    let divisor: f64 = divisor.parse().ok()?;
    let value_ms = symbol_ms * factor / divisor;

    match remark.strip_prefix("at most ").and_then(parse_ms) {
        Some(limit_ms) => Some(value_ms.min(limit_ms)),
        None => Some(value_ms),
    }
}

/// The value that the code gives to the timer `name`, if only the token timeout is configured.
fn actual_ms(name: &str, token_ms: u32) -> f64 {
    let Some((_, timer)) = all_timers().find(|&(known, _)| known == name) else {
        panic!("`Timing` has no `{name}`");
    };
    timer(&Timing::new(ms(token_ms))).as_secs_f64() * 1000.0
}

#[test]
fn the_specification_has_the_formula_of_each_timer() {
    for Row { name, formula, .. } in specified_rows() {
        for token_ms in [200, DEFAULT_TOKEN_MS, 300_000] {
            let Some(specified_ms) = evaluate(formula, token_ms.into()) else {
                panic!("{name}: no formula: {formula}");
            };

            let error_ms = (actual_ms(name, token_ms) - specified_ms).abs();
            assert!(error_ms < 0.001, "{name} is not {formula}");
        }
    }
}

#[test]
fn the_specification_has_the_default_of_each_timer_to_the_nearest_millisecond() {
    for Row { name, default, .. } in specified_rows() {
        let Some(specified_ms) = parse_ms(default) else {
            panic!("{name}: no time in milliseconds: {default}");
        };

        let error_ms = (actual_ms(name, DEFAULT_TOKEN_MS) - specified_ms).abs();
        assert!(error_ms <= 0.5, "{name} is not {default}");
    }
}

#[test]
fn the_specification_names_each_timer() {
    for (name, _) in all_timers() {
        assert!(specified_rows().any(|row| row.name == name), "timers.md lacks `{name}`");
    }
}

/// A tolerance must slow down only the timers that have to outlast an outage (R-262).
#[test]
fn the_specification_lists_the_timers_that_a_tolerance_extends() {
    let usual = Timing::of(DEFAULT);
    let tolerant = Timing::of(Timeouts { tolerance: ms(600_000), ..DEFAULT });
    let mut paragraphs = SPECIFICATION.split("\n\n");
    let list = paragraphs.find(|text| text.starts_with("A tolerance")).unwrap();

    for (name, timer) in all_timers() {
        let is_extended = timer(&tolerant) > timer(&usual);
        let is_listed = list.contains(&format!("`{name}`"));
        assert_eq!(is_extended, is_listed, "{name}");
    }
}

#[test]
fn a_lease_expires_before_its_node_is_declared_dead_with_any_token_timeout() {
    for token_ms in [200, 1000, 2000, 10_000, 300_000] {
        assert!(Timing::new(ms(token_ms)).inequality_holds(), "{token_ms}");
    }
}

/// With the fifth that a client may need for its last action, nothing is left for clock drift.
#[test]
fn a_lease_of_four_fifths_of_the_token_timeout_would_expire_too_late() {
    let mut timing = Timing::new(ms(2000));

    timing.lease = timing.token * 4 / 5;

    assert!(!timing.inequality_holds());
}

/// A death looks like an outage until the tolerance is over, but should be detected soon after that
/// (R-262).
#[test]
fn a_death_is_detected_soon_after_the_tolerance() {
    let extra_delay_max = ms(1300);

    for tolerance in [ms(1000), ms(2500), ms(5000)] {
        let timing = Timing::of(Timeouts { tolerance, ..DEFAULT });

        assert!(timing.token <= tolerance + extra_delay_max, "{timing:?}");
        assert!(timing.follows_tolerance());
        assert!(!timing.is_extended(), "there is no maintenance");
    }
}

#[test]
fn a_death_is_detected_soon_after_the_tolerance_of_a_maintenance() {
    let timing = Timing::of(Timeouts { maintenance_tolerance: ms(120_000), ..DEFAULT });

    assert!(timing.token <= ms(130_000), "{timing:?}");
    assert!(timing.is_extended(), "{timing:?}");
}

/// After it has detected a death, the survivor of a pair waits for the vote of the *witness*, an
/// external tie-breaker. It must not have to wait for the tolerance a second time (W-21).
#[test]
fn a_tolerance_does_not_lengthen_the_wait_for_the_witness() {
    let poll_interval = ms(1000);
    let wait_after_detection =
        |timing: Timing| timing.view_by_witness(poll_interval) - timing.token;
    let usual_wait = wait_after_detection(Timing::of(DEFAULT));

    for tolerance in [ms(1000), ms(2500), ms(5000)] {
        let timing = Timing::of(Timeouts { tolerance, ..DEFAULT });
        assert_eq!(wait_after_detection(timing), usual_wait);
    }
}

/// Nodes form a cluster only if they all derive the same times, so a new release must not change
/// these values (CF-08).
#[test]
fn the_times_of_a_tolerance_never_change() {
    let timing = Timing::of(Timeouts { tolerance: ms(5000), ..DEFAULT });

    assert_eq!(timing.lease, ms(5803));
    assert_eq!(timing.token, ms(6284));
}

/// Whichever settings are combined, none may cancel another or make the lease unsafe (R-262).
#[test]
fn every_mix_of_settings_keeps_the_lease_safe_and_shortens_nothing() {
    // The default token timeout tolerates 720 ms by itself, so 700 and 730 lie on either side.
    let outages = [0, 700, 730, 1000, 5000, 9000, 600_000].map(ms);

    for token in [200, DEFAULT_TOKEN_MS, 8000, 300_000].map(ms) {
        for tolerance in outages {
            let usual = Timeouts { token, tolerance, ..DEFAULT };
            assert_safe_and_tolerant(usual, usual);

            for time in outages {
                assert_safe_and_tolerant(Timeouts { maintenance_token: time, ..usual }, usual);
                assert_safe_and_tolerant(Timeouts { maintenance_tolerance: time, ..usual }, usual);
            }
        }
    }
}

fn assert_safe_and_tolerant(timeouts: Timeouts, without_maintenance: Timeouts) {
    let timing = Timing::of(timeouts);
    assert!(timing.inequality_holds(), "{timing:?}");
    assert!(timing.tolerance >= without_maintenance.tolerance, "{timing:?}");
    assert!(timing.token >= Timing::of(without_maintenance).token, "{timing:?}");

    // After a reboot, a node waits for earlier leases to expire. It derives their length from a
    // token timeout that it has stored, so that must not give a shorter lease (CF-05).
    let after_reboot = Timing::new(timing.token_of_promises());
    assert!(after_reboot.lease >= timing.lease, "{timing:?}");
}

/// A stored configuration may announce an outage with a longer token timeout (R-262).
#[test]
fn the_token_timeout_of_a_maintenance_determines_the_other_times() {
    let timing = Timing::of(Timeouts { maintenance_token: ms(75_000), ..DEFAULT });

    // The lease is 3/4 of the token timeout, the stall bound 1/5, and the tolerance 2/5. Only the
    // heartbeat interval keeps its default.
    assert_eq!(timing.token, ms(75_000));
    assert_eq!(timing.lease, ms(56_250));
    assert_eq!(timing.stall_bound, ms(15_000));
    assert_eq!(timing.heartbeat_interval, ms(150));
    assert_eq!(timing.tolerance, ms(30_000));

    // Unlike a tolerance, a longer token timeout also lengthens the leases that depend on the
    // witness when its vote is for a majority of the nodes.
    let is_for_majority = true;
    assert_eq!(timing.witness_lease(is_for_majority), timing.lease);
}

#[test]
fn a_maintenance_with_a_shorter_token_timeout_changes_nothing() {
    let timing = Timing::of(Timeouts { maintenance_token: DEFAULT.token / 2, ..DEFAULT });

    assert_eq!(timing, Timing::new(DEFAULT.token));
}
