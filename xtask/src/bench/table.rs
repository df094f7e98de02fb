//! The rows of a table that compares cman with one peer.

use cman_e2e::cost::median;

pub(super) fn print_row(title: &str, ours: &str, theirs: &str, ratio: &str, goal: &str) {
    let (blank, title) = title.split_at(usize::from(title.starts_with('\n')));
    println!("{blank}{title:<32}{ours:<36}{theirs:<36}{ratio:<7}{goal}");
}

pub(super) fn verdict(goal: &str, is_met: bool) -> String {
    format!("{goal}: {}", if is_met { "ok" } else { "FALLS SHORT" })
}

pub(super) fn longest(values: &[f64]) -> f64 {
    values.iter().copied().fold(f64::NAN, f64::max)
}

/// The median, the least and the greatest value.
pub(super) fn spread(values: &[f64]) -> String {
    let least = values.iter().copied().fold(f64::NAN, f64::min);
    let text = format!("{:.3} ({least:.3} .. {:.3})", median(values), longest(values));
    if values.is_empty() { "-".to_owned() } else { text }
}
