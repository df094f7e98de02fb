//! Describes the machine on which a benchmark runs, and warns if other work may have disturbed the
//! results.

use serde_json::{Value, json};
use std::{fs, thread::available_parallelism};

/// The highest load average per processor at which the machine counts as quiet.
const QUIET_MAX: f64 = 0.25;

/// This machine, before anything is measured.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    processors: usize,
    kernel: String,
    /// The number of running or waiting programs, averaged over the last minute.
    load: Option<f64>,
}

impl Machine {
    pub(crate) fn now() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let load =
            read("/proc/loadavg").split_whitespace().next().and_then(|word| word.parse().ok());
        Self {
            processors: available_parallelism().map_or(1, usize::from),
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            load,
        }
    }

    /// Returns a line for the head of the results.
    pub(crate) fn text(&self) -> String {
        let Self { processors, kernel, .. } = self;
        let load = self.load.map_or_else(|| "unknown".to_owned(), |load| format!("{load:.2}"));
        let warning = match self.load {
            Some(load) if load > QUIET_MAX * *processors as f64 => {
                ": NOT QUIET, other work disturbed these figures"
            }
            _ => "",
        };
        format!("{processors} processors, Linux {kernel}, load before the start {load}{warning}\n")
    }

    pub(crate) fn json(&self) -> Value {
        json!({ "processors": self.processors, "kernel": self.kernel, "load_before": self.load })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_load_is_reported() {
        let machine = |load| Machine { processors: 2, kernel: "6.1".to_owned(), load };
        assert!(machine(Some(3.0)).text().contains("NOT QUIET"));
        assert!(!machine(Some(0.1)).text().contains("NOT QUIET"));
        assert!(machine(None).text().contains("unknown"));
    }
}
