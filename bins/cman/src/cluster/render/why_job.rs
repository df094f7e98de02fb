//! The text of `cman why JOB`, which lists the latest runs of a command of `cman run`.

use cman_client::ipc::{Event, NodeStatus, event::JobChange, nodes::NodeState};
use cman_overview::{
    history::{Recorded, name},
    time,
};
use cman_types::{NodeId, Span};
use std::{collections::BTreeMap, time::Duration};

const RUNS_MAX: usize = 20;

/// What the members have recorded of one run. Times are in nanoseconds since 1970.
struct Run {
    node: NodeId,
    /// The time of the first event.
    at: u64,
    has_start: bool,
    last_change: JobChange,
    last_at: u64,
}

impl Run {
    fn describe(&self, nodes: &[NodeStatus]) -> String {
        let node = name(self.node, nodes);
        let length = Span(Duration::from_nanos(self.last_at - self.at));
        let is_present =
            |node: &NodeStatus| node.id == self.node && node.state == NodeState::Member;
        match self.last_change {
            JobChange::Started if nodes.iter().any(is_present) => {
                format!("started on {node}, and has not ended yet")
            }
            JobChange::Started => {
                format!("started on {node}, which has left without reporting its end")
            }
            JobChange::Ended(status) if self.has_start => {
                format!("ran on {node} for {length}, and ended with status {status}")
            }
            JobChange::Ended(status) => format!("ended on {node} with status {status}"),
            JobChange::Lost if self.has_start => format!("started on {node}, and was lost"),
            JobChange::Lost => format!("was lost on {node}"),
        }
    }
}

/// Returns `None` if the `events`, which are sorted by time, have no run of this job.
pub(crate) fn sentences(
    job: &str,
    events: &[Recorded],
    nodes: &[NodeStatus],
) -> Option<Vec<String>> {
    // The token of the job's lock identifies a run, and is greater for each later one.
    let mut runs = BTreeMap::new();
    for Recorded { message, .. } in events {
        if let Event::Job(event) = &message.event
            && event.name == job
        {
            let run = runs.entry(event.token).or_insert(Run {
                node: event.node,
                at: message.at,
                has_start: event.change == JobChange::Started,
                last_change: event.change,
                last_at: message.at,
            });
            // An end is certain, whereas a loss may be the guess of a node that has missed it.
            if !matches!(run.last_change, JobChange::Ended(_)) && event.change != JobChange::Started
            {
                run.last_change = event.change;
                run.last_at = message.at;
            }
        }
    }

    let last = runs.values().next_back()?;
    let mut lines = vec![format!("The last run of job {job} {}.", last.describe(nodes))];
    // A loss stays in the list, however many runs have followed.
    let first_recent = runs.len().saturating_sub(RUNS_MAX);
    let is_shown =
        |(index, run): &(usize, &Run)| *index >= first_recent || run.last_change == JobChange::Lost;
    let shown: Vec<_> = runs.values().enumerate().filter(is_shown).map(|(_, run)| run).collect();
    lines.push("Latest runs:".to_owned());
    lines.extend(
        shown.iter().map(|run| format!("  {}  {}", time::local(run.at), run.describe(nodes))),
    );
    if shown.iter().any(|run| run.last_change == JobChange::Lost) {
        lines.push(
            "A run is lost if its node fails or leaves, or if `cman run` is stopped or killed. Its \
             work may be incomplete, and cman does not repeat it."
                .to_owned(),
        );
    }
    Some(lines)
}
