//! Formats the rows of a benchmark's table, which compares cman with one other program.

use cman_e2e::cost::median;

/// A title that begins with a newline gets an empty line above it, which starts a new table.
pub(super) fn print_row(title: &str, ours: &str, theirs: &str, ratio: &str, goal: &str) {
    let (newline, title) = title.split_at(usize::from(title.starts_with('\n')));
    println!("{newline}{title:<32}{ours:<36}{theirs:<36}{ratio:<7}{goal}");
}

pub(super) fn verdict(goal: &str, is_met: bool) -> String {
    format!("{goal}: {}", if is_met { "ok" } else { "FALLS SHORT" })
}

pub(super) fn longest(values: &[f64]) -> f64 {
    values.iter().copied().fold(f64::NAN, f64::max)
}

/// Formats values as `median (minimum .. maximum)`.
pub(super) fn spread(values: &[f64]) -> String {
    let least = values.iter().copied().fold(f64::NAN, f64::min);
    let text = format!("{:.3} ({least:.3} .. {:.3})", median(values), longest(values));
    if values.is_empty() { "-".to_owned() } else { text }
}
