//! The text of `cman why SERVICE`, which explains where a service runs and how it got there.

use cman_client::ipc::ClusterState;
use cman_overview::{
    events::one_line,
    history::name,
    service_history::{ServiceHistory, last_failover},
    services::{ServiceRow, failed_starts},
    time,
};
use cman_types::Span;

/// How many entries of the history are shown. Each is a period in which the service had one state.
const PERIODS_MAX: usize = 20;

/// Describes the present state of the service, which nodes could take it over, and its history.
pub(crate) fn sentences(
    service: &ServiceRow,
    state: &ClusterState,
    history: &ServiceHistory,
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
    sentences.extend(failed_starts(&service.name, &state.diagnosis));
    sentences.extend(service.copies_sentence());
    if let Some(last) = last_failover(state, &service.name)
        && let (Some(until), Some(length), Some(to)) = (last.until, last.length(), last.next_node)
    {
        sentences.push(format!(
            "Its last failover was at {}: {} moved from {} to {} after {}.",
            time::local(until),
            service.name,
            last.node_name,
            name(to, &state.nodes),
            Span(length)
        ));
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
        lines.push(format!("  {}  {}{repeated}", time::local(period.since), period.describe()));
    }
    lines
}
