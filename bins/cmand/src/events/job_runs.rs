//! Records the runs of *jobs*, the commands of `cman run`, as events, and decides when a run is
//! lost (LK-21).
//!
//! Every member sees each run begin and end in the table of locks. If the node of a run leaves the
//! members, only the side with quorum knows that the run cannot go on.

use super::{
    Events,
    history::{History, event_of},
};
use bytes::Bytes;
use cman_config::Config;
use cman_diagnosis::jobs::JobLog;
use cman_io::clock;
use cman_ipc::{
    Event, EventMessage,
    event::{JobChange, JobEvent},
    problems::Problem,
};
use cman_node::Status;
use cman_replicated::locks::JobNews;
use cman_types::NodeId;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct JobRuns {
    own_node: NodeId,
    log: JobLog,
    /// The losses of the runs whose nodes have left. They count once this node has quorum.
    unseen: Vec<JobEvent>,
    /// False until a daemon that has started knows which of its losses others have made good.
    is_informed: bool,
}

impl JobRuns {
    /// Continues after the events of earlier daemons. A job cannot outlive the daemon of its node,
    /// so the runs that they have left unfinished are added to the history as lost.
    pub(super) fn restore(own_node: NodeId, history: &History) -> Self {
        let mut log = JobLog::default();
        let mut last_at = 0;
        for EventMessage { at, event, .. } in history.messages() {
            last_at = at;
            if let Event::Job(event) = event {
                log.record(Duration::from_nanos(at), &event);
            }
        }

        for loss in log.unfinished_on(own_node) {
            log.record(clock::wall(), &loss);
            history.add(&EventMessage { at: last_at, monotonic_ns: 0, event: Event::Job(loss) });
        }
        Self { own_node, is_informed: !log.has_open_loss(), log, unseen: Vec::new() }
    }
}

impl Events {
    pub(crate) fn on_job(&self, news: JobNews) {
        match news {
            JobNews::Changed(event) => {
                // A later run has got the lock, so an earlier one that is out of sight is over.
                let is_earlier =
                    |run: &mut JobEvent| run.name == event.name && run.token < event.token;
                let lost: Vec<_> = self.job_runs.lock().unseen.extract_if(.., is_earlier).collect();
                for event in lost.into_iter().chain([event]) {
                    self.publish_run(event);
                }
            }
            JobNews::OutOfSight(loss) => self.job_runs.lock().unseen.push(loss),
        }
    }

    /// Decides on the runs whose nodes have left. A node that is back reports its runs by itself.
    pub(crate) fn settle_unseen_runs(&self, status: &Status) {
        if !status.quorate {
            return;
        }
        let unseen = std::mem::take(&mut self.job_runs.lock().unseen);
        for loss in unseen {
            if status.view.iter().all(|view| view.member_of_node(loss.node).is_none()) {
                self.publish_run(loss);
            }
        }
    }

    pub(crate) fn has_losses_to_check(&self) -> bool {
        let runs = self.job_runs.lock();
        !runs.is_informed || runs.log.has_open_loss()
    }

    /// Learns from the encoded events of the members which lost runs have been repeated while this
    /// node had no quorum.
    pub(crate) fn learn_of_runs(&self, events: impl Iterator<Item = Bytes>) {
        let mut runs = self.job_runs.lock();
        for message in events.filter_map(|event| event_of(&event)) {
            if let Event::Job(event) = message.event {
                runs.log.learn(Duration::from_nanos(message.at), &event);
            }
        }
        runs.is_informed = true;
    }

    fn publish_run(&self, event: JobEvent) {
        let mut runs = self.job_runs.lock();
        if !runs.log.record(clock::wall(), &event) {
            return;
        }
        let is_own = event.node == runs.own_node;
        drop(runs);
        if event.change == JobChange::Lost {
            tracing::warn!("a run of job {} on node {} was lost", event.name, event.node);
        }
        self.publish_now(Event::Job(event));
        // After a power cut of all nodes, only this node can tell whether its run had ended.
        if is_own {
            self.history.store_soon();
        }
    }

    pub(crate) fn job_alarms(&self, config: &Config) -> Vec<Problem> {
        let runs = self.job_runs.lock();
        if runs.is_informed { runs.log.alarms(clock::wall(), config) } else { Vec::new() }
    }
}
