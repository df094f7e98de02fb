//! Medians, ratios, the table, JSON.

use super::{
    figure::{Figure, Wanted},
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
    /// Ours.
    Cman,
    /// The peer.
    Corosync,
    /// The last release of ours.
    Release,
    /// The network and the kernel by themselves.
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
            let (failed, all) = (self.failures.len(), self.values.len() + self.failures.len());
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
    /// One more value.
    pub(crate) fn value(&mut self, figure: Figure, measured: Measured, value: f64) {
        self.runs(figure, measured).values.push(value);
    }

    /// Counts a failed run.
    pub(crate) fn failure(&mut self, figure: Figure, measured: Measured, why: &str) {
        self.runs(figure, measured).failures.push(why.to_owned());
    }

    /// The figures whose measurement of cman has failed. The failure of a peer is only a result.
    pub(crate) fn failed(&self) -> Vec<Figure> {
        let has_failed = |runs: &Runs| !runs.failures.is_empty();
        let failed =
            self.0.iter().filter(|(_, it)| it.get(&Measured::Cman).is_some_and(has_failed));
        failed.map(|(figure, _)| *figure).collect()
    }

    fn runs(&mut self, figure: Figure, measured: Measured) -> &mut Runs {
        self.0.entry(figure).or_default().entry(measured).or_default()
    }

    /// For people.
    pub(crate) fn table(&self) -> String {
        let mut heads = vec!["figure", "unit", "cman", "corosync", "ratio"];
        let has_release = self.0.values().any(|sides| sides.contains_key(&Measured::Release));
        heads.extend(["last release", "ratio"].into_iter().filter(|_| has_release));
        let mut rows = vec![heads.into_iter().chain(["wanted"]).map(str::to_owned).collect()];
        for (&figure, sides) in &self.0 {
            let text = |measured| sides.get(&measured).map_or_else(String::new, Runs::text);
            let (name, unit) = (figure.to_string(), figure.unit().to_owned());
            if sides.contains_key(&Measured::Wire) {
                rows.push(vec![format!("machine: {name}"), unit, text(Measured::Wire)]);
                continue;
            }
            let mut row = vec![name, unit, text(Measured::Cman)];
            for other in
                [Measured::Corosync].into_iter().chain(has_release.then_some(Measured::Release))
            {
                let ratio = ratio(figure, sides, other);
                row.extend([
                    text(other),
                    ratio.map_or_else(|| "-".into(), |it| format!("{it:.2}")),
                ]);
            }
            row.extend(self.verdict(figure));
            rows.push(row);
        }
        aligned(&rows)
    }

    /// The target of a figure, and whether it is reached.
    fn verdict(&self, figure: Figure) -> Option<String> {
        let (text, holds) = self.judge(figure, figure.wanted()?);
        let verdict = match holds {
            None => "",
            Some(true) => ": yes",
            Some(false) => ": FALLS SHORT",
        };
        Some(text + verdict)
    }

    /// The target in words, and whether it is reached: by the medians, and without a failed run.
    fn judge(&self, figure: Figure, wanted: Wanted) -> (String, Option<bool>) {
        let cman = |figure| self.0.get(&figure)?.get(&Measured::Cman);
        let value = cman(figure).and_then(Runs::median);
        let (reference, name) = figure.reference();
        let reference = cman(reference).or_else(|| self.0.get(&reference)?.get(&Measured::Wire));
        let factor = value.zip(reference.and_then(Runs::median)).map(|(value, base)| value / base);
        let is = factor.map_or_else(String::new, |f| format!(" (is {f:.2})"));
        let (text, holds) = match wanted {
            Wanted::Ratio(least) => {
                let ratio =
                    self.0.get(&figure).and_then(|sides| ratio(figure, sides, Measured::Corosync));
                (format!("{least}"), ratio.map(|ratio| ratio >= least))
            }
            Wanted::Kept(least) => {
                (format!("{least} of {name}{is}"), factor.map(|kept| kept >= least))
            }
            Wanted::Grown(most) => {
                (format!("at most {most} of {name}{is}"), factor.map(|grown| grown <= most))
            }
            Wanted::AtMost(most) => (format!("at most {most}"), value.map(|value| value <= most)),
            Wanted::AtLeast(least) => {
                (format!("at least {least}"), value.map(|value| value >= least))
            }
            Wanted::Anything => ("more than 0".to_owned(), value.map(|value| value > 0.0)),
        };
        let failed = cman(figure).is_some_and(|runs| !runs.failures.is_empty());
        (text, if failed { Some(false) } else { holds })
    }

    fn entry(&self, figure: Figure) -> Value {
        let mut entry = json!({ "figure": figure.to_string(), "unit": figure.unit() });
        if let (Some(entry), Some(sides)) = (entry.as_object_mut(), self.0.get(&figure)) {
            for (measured, runs) in sides {
                entry.insert(measured.to_string(), runs.json());
            }
            if !sides.contains_key(&Measured::Wire) {
                let judged = figure.wanted().map(|wanted| self.judge(figure, wanted));
                let (wanted, holds) = judged.unzip();
                entry.insert("ratio".to_owned(), json!(ratio(figure, sides, Measured::Corosync)));
                entry.insert("wanted".to_owned(), json!(wanted));
                entry.insert("holds".to_owned(), json!(holds.flatten()));
            }
        }
        entry
    }

    /// For programs.
    pub(crate) fn json(&self, plan: &Plan, machine: &Machine) -> Value {
        let figures: Vec<_> = self.0.keys().map(|&figure| self.entry(figure)).collect();
        let machine = machine.json();
        json!({
            "machine": machine, "repeat": plan.repeat, "seconds": plan.seconds,
            "messages": plan.messages, "figures": figures,
        })
    }
}

/// How many times as good we are, by the medians.
fn ratio(figure: Figure, sides: &BTreeMap<Measured, Runs>, other: Measured) -> Option<f64> {
    let cman = sides.get(&Measured::Cman)?.median()?;
    let theirs = sides.get(&other)?.median()?;
    Some(figure.advantage(cman, theirs)).filter(|ratio| ratio.is_finite())
}

/// A number without insignificant digits.
fn number(value: f64) -> String {
    if value < 100.0 { format!("{value:.1}") } else { format!("{value:.0}") }
}

/// Rows with columns below each other.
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
            results.value(FAILOVER, Measured::Cman, ms);
        }
        results.value(FAILOVER, Measured::Corosync, 5000.0);
        results.failure(FAILOVER, Measured::Corosync, "it did not");
        let table = results.table();
        assert!(table.contains("2000 (1000 .. 3000)"), "{table}");
        assert!(table.contains("5000, 1 of 2 failed"), "{table}");
        assert_eq!(results.failed(), []);
        assert!(table.contains("2.50   3: FALLS SHORT"), "{table}");
    }

    #[test]
    fn without_a_value_there_is_no_ratio() {
        let mut results = Results::default();
        results.value(FAILOVER, Measured::Cman, 1000.0);
        results.failure(FAILOVER, Measured::Corosync, "it did not");
        assert!(results.table().contains("-, 1 of 1 failed"), "{}", results.table());
        assert_eq!(results.entry(FAILOVER).get("ratio"), Some(&Value::Null));
    }

    #[test]
    fn failed_run_misses_the_target() {
        let mut results = Results::default();
        results.value(FAILOVER, Measured::Cman, 1000.0);
        results.value(FAILOVER, Measured::Corosync, 5000.0);
        assert!(results.table().contains("3: yes"), "{}", results.table());
        results.failure(FAILOVER, Measured::Cman, "it did not");
        assert_eq!(results.failed(), [FAILOVER]);
        assert!(results.table().contains("3: FALLS SHORT"), "{}", results.table());
    }

    #[test]
    fn latency_is_compared_with_the_bare_daemons_at_its_rate() {
        let mut results = Results::default();
        let latency = Figure::Latency { nodes: 3, rate: 100, percent: 50, loss: Loss::NONE };
        results.value(latency, Measured::Cman, 280.0);
        results.value(Figure::BareDaemons { rate: 1000 }, Measured::Wire, 70.0);
        assert!(results.table().contains("of bare daemons\n"), "{}", results.table());
        results.value(Figure::BareDaemons { rate: 100 }, Measured::Wire, 250.0);
        assert!(results.table().contains("(is 1.12): yes"), "{}", results.table());
    }

    #[test]
    fn the_last_release_has_columns_only_if_it_was_measured() {
        let mut results = Results::default();
        results.value(FAILOVER, Measured::Cman, 1000.0);
        assert!(!results.table().contains("last release"), "{}", results.table());
        results.value(FAILOVER, Measured::Release, 1230.0);
        assert!(results.table().contains("1230          1.23"), "{}", results.table());
    }

    #[test]
    fn under_loss_we_compare_with_ourselves() {
        let mut results = Results::default();
        let rate = |loss| Figure::Rate { nodes: 5, size: 1024, senders: Senders::One, loss };
        results.value(rate(Loss::ONE), Measured::Cman, 700.0);
        assert!(results.table().contains("0.6 of lossless\n"), "{}", results.table());
        results.value(rate(Loss::NONE), Measured::Cman, 1000.0);
        assert!(results.table().contains("0.6 of lossless (is 0.70): yes"), "{}", results.table());
        results.value(rate(Loss::FIVE), Measured::Cman, 200.0);
        assert!(results.table().contains("(is 0.20): FALLS SHORT"), "{}", results.table());
    }
}
