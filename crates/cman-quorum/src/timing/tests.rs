//! Tests of the timers.

use super::{timers::METHODS, *};

pub(super) type Timer = fn(&Timing) -> Duration;

/// The timers that `timers!` does not declare.
const FIELDS: &[(&str, Timer)] = &[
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

/// The method, value and default of each row of the specification that names a method.
fn specified() -> Vec<[&'static str; 3]> {
    let row = |line: &'static str| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let ["", _, method, value, default, _, _, ""] = cells[..] else { return None };
        Some([method.strip_prefix('`')?.strip_suffix('`')?, value, default])
    };
    include_str!("../../../../docs/spec/timers.md").lines().filter_map(row).collect()
}

fn milliseconds(text: &str) -> Option<f64> {
    text.strip_suffix(" ms")?.parse().ok()
}

/// The milliseconds of a value such as `0.4 T`, `B/2; remark` or `T/20; at most 60 ms`.
fn evaluate(value: &str, token_ms: f64) -> Option<f64> {
    let (formula, remark) = value.split_once("; ").unwrap_or((value, ""));
    let (factor, rest) = formula.split_once(' ').unwrap_or(("1", formula));
    let (letter, divisor) = rest.split_once('/').unwrap_or((rest, "1"));
    let base = match letter {
        "T" => token_ms,
        "B" => token_ms / 12.0,
        "L" => token_ms * 0.75,
        _ => return None,
    };
    let limit = remark.strip_prefix("at most ").and_then(milliseconds).unwrap_or(f64::MAX);
    Some(limit.min(base * factor.parse::<f64>().ok()? / divisor.parse::<f64>().ok()?))
}

#[test]
fn the_specification_has_the_value_of_each_timer() {
    for [name, value, default] in specified() {
        let timer = FIELDS.iter().chain(METHODS).find(|(known, _)| *known == name);
        let (_, timer) = timer.unwrap_or_else(|| panic!("`Timing` has no `{name}`"));
        let actual = |token_ms: u32| {
            timer(&Timing::new(Duration::from_millis(token_ms.into()))).as_secs_f64() * 1000.0
        };
        for token_ms in [200, 1800, 300_000] {
            let expected = evaluate(value, token_ms.into());
            let expected = expected.unwrap_or_else(|| panic!("{name}: no formula: {value}"));
            assert!((actual(token_ms) - expected).abs() < 0.001, "{name} is not {value}");
        }
        let is_default = |ms: f64| (actual(1800) - ms).abs() <= 0.5;
        assert!(milliseconds(default).is_some_and(is_default), "{name} is not {default}");
    }
}

#[test]
fn the_specification_names_each_timer() {
    let rows = specified();
    for (name, _) in FIELDS.iter().chain(METHODS) {
        assert!(rows.iter().any(|row| row[0] == *name), "timers.md lacks `{name}`");
    }
}

#[test]
fn the_inequality_holds_for_every_token() {
    for ms in [200, 1000, 2000, 10_000, 300_000] {
        assert!(Timing::new(Duration::from_millis(ms)).inequality_holds(), "{ms}");
    }
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

const DEFAULT: Timeouts = Timeouts {
    token: ms(1800),
    tolerance: Duration::ZERO,
    maintenance_token: Duration::ZERO,
    maintenance_tolerance: Duration::ZERO,
};

///
#[test]
fn the_specification_lists_the_timers_that_a_tolerance_extends() {
    let usual = Timing::of(DEFAULT);
    let long = Timing::of(Timeouts { tolerance: ms(600_000), ..DEFAULT });
    let mut paragraphs = include_str!("../../../../docs/spec/timers.md").split("\n\n");
    let listed = paragraphs.find(|text| text.starts_with("A tolerance")).unwrap();
    for (name, timer) in FIELDS.iter().chain(METHODS) {
        let is_listed = listed.contains(&format!("`{name}`"));
        assert_eq!(timer(&long) > timer(&usual), is_listed, "{name}");
    }
}

///
#[test]
fn a_death_is_detected_soon_after_the_tolerance() {
    for tolerance in [1000, 2500, 5000].map(ms) {
        let timing = Timing::of(Timeouts { tolerance, ..DEFAULT });
        assert!(timing.token <= tolerance + ms(1300), "{timing:?}");
        assert!(timing.follows_tolerance() && !timing.is_extended());
        // W-21: a pair waits for its witness no longer than without a tolerance.
        let wait = |timing: Timing| timing.view_by_witness(ms(1000)) - timing.token;
        assert_eq!(wait(timing), wait(Timing::of(DEFAULT)));
    }
    let long = Timing::of(Timeouts { maintenance_tolerance: ms(120_000), ..DEFAULT });
    assert!(long.token <= ms(130_000) && long.is_extended(), "{long:?}");
}

/// CF-08: nodes form a cluster only if they all derive these times.
#[test]
fn the_times_of_a_tolerance_never_change() {
    let timing = Timing::of(Timeouts { tolerance: ms(5000), ..DEFAULT });
    assert_eq!((timing.lease, timing.token), (ms(5803), ms(6284)));
}

/// R-262, CF-05
#[test]
fn every_mix_of_settings_keeps_the_inequality_and_shortens_nothing() {
    let times = [0, 700, 730, 1000, 5000, 9000, 600_000].map(ms);
    for token in [200, 1800, 8000, 300_000].map(ms) {
        for (tolerance, longer) in times.iter().flat_map(|&one| times.map(|other| (one, other))) {
            let usual = Timeouts { token, tolerance, ..DEFAULT };
            let by_token = Timeouts { maintenance_token: longer, ..usual };
            let by_tolerance = Timeouts { maintenance_tolerance: longer, ..usual };
            let usual = Timing::of(usual);
            for timing in [usual, Timing::of(by_token), Timing::of(by_tolerance)] {
                assert!(timing.inequality_holds(), "{timing:?}");
                assert!(timing.tolerance >= tolerance && timing.token >= usual.token);
                assert!(Timing::new(timing.token_of_promises()).lease >= timing.lease);
            }
        }
    }
}

/// these are the times of releases 0.4.0 and 0.5.0.
#[test]
fn the_token_of_a_maintenance_keeps_its_meaning() {
    let long = Timing::of(Timeouts { maintenance_token: ms(75_000), ..DEFAULT });
    let times = (long.token, long.lease, long.stall_bound, long.heartbeat_interval);
    assert_eq!(times, (ms(75_000), ms(56_250), ms(15_000), ms(150)));
    assert_eq!((long.tolerance, long.witness_lease(true)), (ms(30_000), long.lease));
    assert_eq!(
        Timing::of(Timeouts { maintenance_token: ms(900), ..DEFAULT }),
        Timing::new(ms(1800))
    );
}

#[test]
fn a_longer_lease_would_break_it() {
    let mut timing = Timing::new(Duration::from_secs(2));
    timing.lease = timing.token * 4 / 5;
    assert!(!timing.inequality_holds());
}
