//! The text of `cman why SERVICE`, which explains where a service runs and how it got there.

use cman_client::ipc::{NodeStatus, diagnosis::Diagnosis};
use cman_overview::{
    events::one_line,
    service_history::ServiceHistory,
    services::{ServiceRow, failed_starts},
    time,
};

/// How many entries of the history are shown. Each is a period in which the service had one state.
const PERIODS_MAX: usize = 20;

/// Describes the present state of the service, which nodes could take it over, and its history.
pub(crate) fn sentences(
    service: &ServiceRow,
    diagnosis: &Diagnosis,
    history: &ServiceHistory,
    nodes: &[NodeStatus],
) -> Vec<String> {
    let mut sentences = vec![format!("{}.", service.sentence())];
    // The service is on some node, so say which others could take it over, and why the rest cannot.
    if service.node.is_some() {
        sentences.push(match service.standby.as_slice() {
            [] => "No other node can take it over.".to_owned(),
            nodes => format!("It can move to {}.", nodes.join(", then to ")),
        });
        let obstacles = service.obstacles.iter();
        sentences.extend(obstacles.map(|obstacle| format!("It cannot run on {obstacle}.")));
    }
    sentences.extend(failed_starts(&service.name, diagnosis));
    sentences.extend(service.copies_sentence());
    if let Some(last) = history.failovers(nodes).last() {
        let at = time::local(last.at);
        sentences.push(format!("Its last failover was at {at}: {}.", last.describe()));
    }
    let mut lines: Vec<_> = sentences.iter().map(|sentence| one_line(sentence)).collect();

    // Repetitions of the same period are folded into one entry with a count.
    let periods = history.folded();
    let omitted = periods.len().saturating_sub(PERIODS_MAX);
    match omitted {
        0 if history.periods.is_empty() => {}
        0 => lines.push("History:".to_owned()),
        _ => lines.push(format!("History (the last {PERIODS_MAX} entries; --json has all):")),
    }
    for (period, repetitions) in periods.into_iter().skip(omitted) {
        let repeated = match repetitions {
            0 => String::new(),
            1 => " (and once more after that)".to_owned(),
            count => format!(" (and {count} more times after that)"),
        };
        lines.push(format!(
            "  {}  {}{repeated}",
            time::local(period.since),
            period.describe(nodes)
        ));
    }
    lines
}
