//! Collects the values that `cargo xtask bench peer` has measured, and prints them as a table or as
//! JSON.
//!
//! A *figure* is one line of the table, such as the latency with three nodes. It is measured
//! several times for each system. The medians are compared with each other, and with the target of
//! the figure.

use super::{
    figure::{Figure, Target},
    machine::Machine,
    plan::Plan,
};
use cman_e2e::cost::median;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fmt::{self, Write},
};

/// The measured system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Measured {
    Cman,
    Corosync,
    /// The last release of cman.
    Release,
    /// The network and the kernel, without any cluster.
    Wire,
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cman => "cman",
            Self::Corosync => "corosync",
            Self::Release => "release",
            Self::Wire => "network",
        })
    }
}

/// All runs of one figure.
#[derive(Clone, Debug, Default)]
struct Runs {
    values: Vec<f64>,
    failures: Vec<String>,
}

impl Runs {
    fn median(&self) -> Option<f64> {
        (!self.values.is_empty()).then(|| median(&self.values))
    }

    /// The median, the smallest and the largest value, and what failed.
    fn text(&self) -> String {
        let mut text = match self.median() {
            None => String::from("-"),
            Some(median) if self.values.len() == 1 => number(median),
            Some(median) => {
                let least = self.values.iter().copied().fold(f64::INFINITY, f64::min);
                let most = self.values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
                format!("{} ({} .. {})", number(median), number(least), number(most))
            }
        };
        if !self.failures.is_empty() {
            let failed = self.failures.len();
            let all = self.values.len() + self.failures.len();
            // Writing to a string cannot fail.
            _ = write!(text, ", {failed} of {all} failed");
        }
        text
    }

    fn json(&self) -> Value {
        json!({ "median": self.median(), "values": self.values, "failures": self.failures })
    }
}

/// Everything that was measured.
#[derive(Clone, Debug, Default)]
pub(crate) struct Results(BTreeMap<Figure, BTreeMap<Measured, Runs>>);

impl Results {
    pub(crate) fn add_value(&mut self, figure: Figure, measured: Measured, value: f64) {
        self.runs(figure, measured).values.push(value);
    }

    pub(crate) fn add_failure(&mut self, figure: Figure, measured: Measured, why: &str) {
        self.runs(figure, measured).failures.push(why.to_owned());
    }

    /// The figures for which a run of cman has failed. Failures of the other systems do not count.
    pub(crate) fn failed(&self) -> Vec<Figure> {
        let has_failed = |runs: &Runs| !runs.failures.is_empty();
        let failed = self
            .0
            .iter()
            .filter(|(_, by_system)| by_system.get(&Measured::Cman).is_some_and(has_failed));
        failed.map(|(figure, _)| *figure).collect()
    }

    fn runs(&mut self, figure: Figure, measured: Measured) -> &mut Runs {
        self.0.entry(figure).or_default().entry(measured).or_default()
    }

    /// Formats the results for the terminal.
    pub(crate) fn table(&self) -> String {
        let mut headings = vec!["figure", "unit", "cman", "corosync", "ratio"];
        let mut compared = vec![Measured::Corosync];
        if self.0.values().any(|by_system| by_system.contains_key(&Measured::Release)) {
            headings.extend(["last release", "ratio"]);
            compared.push(Measured::Release);
        }
        headings.push("wanted");

        let mut rows = vec![headings.into_iter().map(str::to_owned).collect()];
        for (&figure, by_system) in &self.0 {
            let text = |measured| by_system.get(&measured).map_or_else(String::new, Runs::text);
            let name = figure.to_string();
            let unit = figure.unit().to_owned();
            if by_system.contains_key(&Measured::Wire) {
                rows.push(vec![format!("machine: {name}"), unit, text(Measured::Wire)]);
                continue;
            }

            let mut row = vec![name, unit, text(Measured::Cman)];
            for &other in &compared {
                let ratio = ratio(figure, by_system, other);
                row.push(text(other));
                row.push(ratio.map_or_else(|| "-".into(), |ratio| format!("{ratio:.2}")));
            }
            row.extend(self.verdict(figure));
            rows.push(row);
        }
        aligned(&rows)
    }

    /// The target of a figure, and whether it is reached.
    fn verdict(&self, figure: Figure) -> Option<String> {
        let (text, holds) = self.check_target(figure, figure.target()?);
        let verdict = match holds {
            None => "",
            Some(true) => ": yes",
            Some(false) => ": FALLS SHORT",
        };
        Some(text + verdict)
    }

    /// Returns the target in words, and whether cman's median reaches it. That is `None` if a
    /// needed value is missing. A failed run of cman always misses the target.
    fn check_target(&self, figure: Figure, target: Target) -> (String, Option<bool>) {
        let cman = |figure| self.0.get(&figure)?.get(&Measured::Cman);
        let value = cman(figure).and_then(Runs::median);

        // A relative target refers to another figure, either of cman or of the bare network.
        let (reference, name) = figure.reference();
        let reference = cman(reference).or_else(|| self.0.get(&reference)?.get(&Measured::Wire));
        let factor = value.zip(reference.and_then(Runs::median)).map(|(value, base)| value / base);
        let actual = factor.map_or_else(String::new, |factor| format!(" (is {factor:.2})"));

        let (text, holds) = match target {
            Target::Ratio(least) => {
                let ratio = self
                    .0
                    .get(&figure)
                    .and_then(|by_system| ratio(figure, by_system, Measured::Corosync));
                (format!("{least}"), ratio.map(|ratio| ratio >= least))
            }
            Target::MinFactor(least) => {
                (format!("{least} of {name}{actual}"), factor.map(|kept| kept >= least))
            }
            Target::MaxFactor(most) => {
                (format!("at most {most} of {name}{actual}"), factor.map(|grown| grown <= most))
            }
            Target::AtMost(most) => (format!("at most {most}"), value.map(|value| value <= most)),
            Target::AtLeast(least) => {
                (format!("at least {least}"), value.map(|value| value >= least))
            }
            Target::AboveZero => ("more than 0".to_owned(), value.map(|value| value > 0.0)),
        };

        let failed = cman(figure).is_some_and(|runs| !runs.failures.is_empty());
        (text, if failed { Some(false) } else { holds })
    }

    fn json_entry(&self, figure: Figure) -> Value {
        let mut entry = json!({ "figure": figure.to_string(), "unit": figure.unit() });
        if let (Some(entry), Some(by_system)) = (entry.as_object_mut(), self.0.get(&figure)) {
            for (measured, runs) in by_system {
                entry.insert(measured.to_string(), runs.json());
            }
            if !by_system.contains_key(&Measured::Wire) {
                let judged = figure.target().map(|target| self.check_target(figure, target));
                let (wanted, holds) = judged.unzip();
                entry.insert(
                    "ratio".to_owned(),
                    json!(ratio(figure, by_system, Measured::Corosync)),
                );
                entry.insert("wanted".to_owned(), json!(wanted));
                entry.insert("holds".to_owned(), json!(holds.flatten()));
            }
        }
        entry
    }

    pub(crate) fn json(&self, plan: &Plan, machine: &Machine) -> Value {
        let figures: Vec<_> = self.0.keys().map(|&figure| self.json_entry(figure)).collect();
        let machine = machine.json();
        json!({
            "machine": machine, "repeat": plan.repeat, "seconds": plan.seconds,
            "messages": plan.messages, "figures": figures,
        })
    }
}

/// Returns how many times as good as the other system cman is, by the medians.
fn ratio(figure: Figure, by_system: &BTreeMap<Measured, Runs>, other: Measured) -> Option<f64> {
    let cman = by_system.get(&Measured::Cman)?.median()?;
    let theirs = by_system.get(&other)?.median()?;
    Some(figure.advantage(cman, theirs)).filter(|ratio| ratio.is_finite())
}

/// A number without insignificant digits.
fn number(value: f64) -> String {
    if value < 100.0 { format!("{value:.1}") } else { format!("{value:.0}") }
}

/// Pads the cells, so that the columns line up.
fn aligned(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column| rows.iter().filter_map(|row| row.get(column)).map(String::len).max();
    let widths: Vec<_> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{
        super::{loss::Loss, plan::Senders},
        *,
    };

    const FAILOVER: Figure = Figure::Failover { nodes: 3, token_ms: None };

    #[test]
    fn the_table_has_medians_ratios_and_failures() {
        let mut results = Results::default();
        for ms in [2000.0, 3000.0, 1000.0] {
            results.add_value(FAILOVER, Measured::Cman, ms);
        }
        results.add_value(FAILOVER, Measured::Corosync, 5000.0);
        results.add_failure(FAILOVER, Measured::Corosync, "it did not");
        let table = results.table();
        assert!(table.contains("2000 (1000 .. 3000)"), "{table}");
        assert!(table.contains("5000, 1 of 2 failed"), "{table}");
        assert_eq!(results.failed(), []);
        assert!(table.contains("2.50   3: FALLS SHORT"), "{table}");
    }

    #[test]
    fn without_a_value_there_is_no_ratio() {
        let mut results = Results::default();
        results.add_value(FAILOVER, Measured::Cman, 1000.0);
        results.add_failure(FAILOVER, Measured::Corosync, "it did not");
        assert!(results.table().contains("-, 1 of 1 failed"), "{}", results.table());
        assert_eq!(results.json_entry(FAILOVER).get("ratio"), Some(&Value::Null));
    }

    #[test]
    fn failed_run_misses_the_target() {
        let mut results = Results::default();
        results.add_value(FAILOVER, Measured::Cman, 1000.0);
        results.add_value(FAILOVER, Measured::Corosync, 5000.0);
        assert!(results.table().contains("3: yes"), "{}", results.table());
        results.add_failure(FAILOVER, Measured::Cman, "it did not");
        assert_eq!(results.failed(), [FAILOVER]);
        assert!(results.table().contains("3: FALLS SHORT"), "{}", results.table());
    }

    #[test]
    fn latency_is_compared_with_the_bare_daemons_at_its_rate() {
        let mut results = Results::default();
        let latency = Figure::Latency { nodes: 3, rate: 100, percent: 50, loss: Loss::NONE };
        results.add_value(latency, Measured::Cman, 280.0);
        results.add_value(Figure::BareDaemons { rate: 1000 }, Measured::Wire, 70.0);
        assert!(results.table().contains("of bare daemons\n"), "{}", results.table());
        results.add_value(Figure::BareDaemons { rate: 100 }, Measured::Wire, 250.0);
        assert!(results.table().contains("(is 1.12): yes"), "{}", results.table());
    }

    #[test]
    fn the_last_release_has_columns_only_if_it_was_measured() {
        let mut results = Results::default();
        results.add_value(FAILOVER, Measured::Cman, 1000.0);
        assert!(!results.table().contains("last release"), "{}", results.table());
        results.add_value(FAILOVER, Measured::Release, 1230.0);
        assert!(results.table().contains("1230          1.23"), "{}", results.table());
    }

    #[test]
    fn the_rust_client_is_listed_after_libcpg_and_compared_only_with_the_last_release() {
        let libcpg = Figure::Rate { nodes: 3, size: 64, senders: Senders::All, loss: Loss::NONE };
        let rust = libcpg.with_rust_client().unwrap();
        let mut results = Results::default();
        results.add_value(rust, Measured::Cman, 9000.0);
        results.add_value(rust, Measured::Release, 6000.0);
        results.add_value(libcpg, Measured::Cman, 4000.0);
        results.add_value(libcpg, Measured::Corosync, 1000.0);

        let table = results.table();

        let lines = table.lines().skip(1);
        let lines: Vec<_> =
            lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let expected = [
            "3 nodes, 64 B, all send 1/s 4000 1000 4.00 - 3: yes",
            "Rust client: 3 nodes, 64 B, all send 1/s 9000 - 6000 1.50",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn rate_under_loss_is_compared_with_the_lossless_rate() {
        let mut results = Results::default();
        let rate = |loss| Figure::Rate { nodes: 5, size: 1024, senders: Senders::One, loss };
        results.add_value(rate(Loss::ONE), Measured::Cman, 700.0);
        assert!(results.table().contains("0.6 of lossless\n"), "{}", results.table());
        results.add_value(rate(Loss::NONE), Measured::Cman, 1000.0);
        assert!(results.table().contains("0.6 of lossless (is 0.70): yes"), "{}", results.table());
        results.add_value(rate(Loss::FIVE), Measured::Cman, 200.0);
        assert!(results.table().contains("(is 0.20): FALLS SHORT"), "{}", results.table());
    }
}
