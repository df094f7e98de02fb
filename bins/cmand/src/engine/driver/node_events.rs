//! Passes the events of the node to the disk, to the companion and to clients.

use super::NodeDriver;
use crate::engine::{EngineEvent, FencingStep, Outcome};
use cman_io::state_file::{FirstReleaseVotes, StoredState};
use cman_ipc::Message;
use cman_node::{Event, FenceProgress, LastWill, Store};
use cman_record::Record;
use cman_types::NodeId;

impl NodeDriver {
    /// Handles all events of the node. The last one may end the thread.
    pub(super) fn drain_events(&mut self) -> Option<Outcome> {
        loop {
            if let Some(view) = self.node.poll_synced() {
                self.dispatcher.publish(EngineEvent::Synced(view));
            }
            let event = self.node.poll_event()?;
            self.record_output(|| Record::event(&event));
            match event {
                Event::Fatal { text, rejection } => {
                    self.forward_event(Event::Fatal { text: text.clone(), rejection });
                    return Some(Outcome::Fatal(text));
                }
                Event::Left => {
                    let votes_kept = self.node.votes_kept().map(str::to_owned);
                    return Some(votes_kept.map_or(Outcome::Left, Outcome::LeftWithVotes));
                }
                Event::Store(store) => self.store(store),
                Event::Remember { number, memory } => {
                    self.stored.memory = Some((number, memory));
                    self.disk.submit(self.stored.clone());
                }
                Event::LastWill(LastWill { bytes, to }) => {
                    if let Some(companion) = &self.companion {
                        let to = to.into_iter().map(|address| self.network.scope(address));
                        companion.set_will(&bytes, to);
                    }
                }
                Event::Client { session, event } => self.dispatcher.deliver(session, event),
                Event::Group { listeners, event } => {
                    self.dispatcher.send(listeners, Message::Group(event));
                }
                Event::VoteChangeDone { ticket, result } => {
                    if let Some(answer) = self.progress.vote_changes.remove(&ticket) {
                        // The client may have given up.
                        let _gave_up = answer.send(result);
                    }
                }
                Event::QueueReady => {
                    self.dispatcher.capacity_available();
                    self.waker.wake();
                }
                event => self.forward_event(event),
            }
        }
    }

    fn store(&mut self, store: Store) {
        self.stored.set_state(StoredState {
            cluster: self.cluster,
            epoch_ceiling: store.epoch_ceiling,
            incarnation: self.incarnation,
            vote_state: store.vote_state,
            first_release: FirstReleaseVotes::default(),
            abstains: store.abstains,
            boot_id: self.boot_id.clone(),
        });
        self.disk.submit(self.stored.clone());
    }

    fn forward_event(&mut self, event: Event) {
        self.dispatcher.publish(EngineEvent::Node(Box::new(event)));
    }

    pub(super) fn report_port_changes(&mut self) {
        // Port 0 belongs to the node itself.
        let now = self.node.ports_bound().filter(|port| *port != 0).collect();
        let before = std::mem::replace(&mut self.progress.ports, now);
        for &port in before.symmetric_difference(&self.progress.ports) {
            let bound = self.progress.ports.contains(&port);
            self.dispatcher.publish(EngineEvent::Port { port, bound });
        }
    }

    pub(super) fn report_services(&mut self) {
        let changes = self.node.service_changes();
        if std::mem::replace(&mut self.progress.service_changes, changes) != changes {
            self.control.services_changed.notify_one();
        }
    }

    /// Reports what has changed about the nodes that have to be fenced. Usually there are none.
    pub(super) fn report_fencings(&mut self) {
        let reported = self.progress.fencings.iter().map(|(node, work)| (*node, work));
        if self.node.open_fencings().eq(reported) {
            return;
        }
        let now = self.node.open_fencings().map(|(node, work)| (node, work.clone())).collect();
        let before = std::mem::replace(&mut self.progress.fencings, now);
        // Attempts are repeated for hours. They must not displace all other events.
        let is_new = |(node, work): &(&NodeId, &FenceProgress)| match before.get(node) {
            Some(FenceProgress::Failed { .. }) => !matches!(work, FenceProgress::Failed { .. }),
            before => before != Some(work),
        };
        let changed = self.progress.fencings.iter().filter(is_new);
        let changed = changed.map(|(node, work)| (*node, FencingStep::Open(work.clone())));
        let closed = before.keys().filter(|node| !self.progress.fencings.contains_key(node));
        // Without a record the node is a member again.
        let done = closed.filter_map(|node| {
            Some((*node, FencingStep::Done(self.node.last_fencing(*node)?.clone())))
        });
        for (node, step) in done.chain(changed) {
            self.dispatcher.publish(EngineEvent::Fencing { node, step });
        }
    }
}
