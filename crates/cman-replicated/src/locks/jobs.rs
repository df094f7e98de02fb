//! Notices when the runs of jobs begin and end, so that each daemon can record them (LK-21).
//!
//! A *job* is the command of `cman run`, which keeps a [`JobMark`] in its request for the lock. A
//! run may last only milliseconds, so it has to be noticed with each operation on the table.

use super::{Entry, LockName, LockOperation, table::Table};
use cman_ipc::event::{JobChange, JobEvent};
use cman_reports::{Content, JobMark};
use cman_types::{NodeId, NodeSet};

/// What a member learns about a run.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum JobNews {
    Changed(JobEvent),
    /// Its node is no longer a member. The run is lost, unless that node is the one with quorum.
    OutOfSight(JobEvent),
}

fn event(entry: &Entry, change: JobChange) -> Option<JobEvent> {
    let name = entry.terms.name.as_str().to_owned();
    Some(JobEvent { name, node: entry.node, token: entry.token?, change })
}

fn is_running(entry: &Entry) -> bool {
    JobMark::of(&entry.terms) == Some(JobMark::Running)
}

/// The change of a run that `operation` is about to make.
pub(super) fn of_operation(
    table: &Table,
    sender: NodeId,
    operation: &LockOperation,
) -> Option<JobNews> {
    let holder = |name: &LockName, number| {
        let mut holders = table.of(name).iter().take_while(|entry| entry.is_holder());
        holders.find(|entry| entry.id() == (sender, number))
    };
    let (entry, new_mark) = match operation {
        LockOperation::Update { name, number, payload, .. } => {
            (holder(name, *number)?, JobMark::from_payload(payload))
        }
        LockOperation::Release { name, number, .. } => (holder(name, *number)?, None),
        _ => return None,
    };
    let change = match (is_running(entry), new_mark) {
        (false, Some(JobMark::Running)) => JobChange::Started,
        (false, _) | (true, Some(JobMark::Running)) => return None,
        (true, Some(JobMark::Ended(status))) => JobChange::Ended(status),
        (true, _) => JobChange::Lost,
    };
    event(entry, change).map(JobNews::Changed)
}

/// The runs on the nodes that a new view leaves out.
pub(super) fn out_of_sight<'a>(
    table: &'a Table,
    kept: &'a NodeSet,
) -> impl Iterator<Item = JobNews> + 'a {
    let dropped = table.entries().filter(|entry| !kept.contains(entry.node) && is_running(entry));
    dropped.filter_map(|entry| event(entry, JobChange::Lost)).map(JobNews::OutOfSight)
}
