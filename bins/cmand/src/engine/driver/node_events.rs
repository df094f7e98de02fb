//! Distributes the events of the *node*, which is the state machine of the cluster protocol.
//!
//! State that must survive a restart goes to the disk thread. The *last will*, a datagram to be
//! sent if the daemon crashes, goes to the *companion* process that sends it. The rest goes to
//! clients. For services, fencing and *ports* (numbers that clients bind in order to exchange
//! messages) the node has no events, so this module compares the node's state with what was
//! reported last.

use super::NodeDriver;
use crate::engine::{EngineEvent, FencingStep, Outcome};
use cman_io::state_file::{FirstReleaseVotes, StoredState};
use cman_ipc::Message;
use cman_node::{Event, FenceProgress, LastWill, Store};
use cman_record::Record;
use cman_types::NodeId;

impl NodeDriver {
    /// Handles all events of the node. Returns the outcome if the node has ended.
    pub(super) fn drain_events(&mut self) -> Option<Outcome> {
        loop {
            // A view (list of members) is *synced* when its members have exchanged their state.
            // Asking before each event keeps that report in its place among the events.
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
                    // If the node was asked to give up its votes and could not, this is the reason.
                    let votes_kept = self.node.votes_kept().map(str::to_owned);
                    return Some(votes_kept.map_or(Outcome::Left, Outcome::LeftWithVotes));
                }
                Event::Store(store) => self.store(store),
                // The *memory* is what the node must know about fencing after a restart.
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
                // The node has room for messages again, so waiting requests get another run.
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
        let current = self.node.ports_bound().filter(|port| *port != 0).collect();
        let before = std::mem::replace(&mut self.progress.ports, current);
        for &port in before.symmetric_difference(&self.progress.ports) {
            let bound = self.progress.ports.contains(&port);
            self.dispatcher.publish(EngineEvent::Port { port, bound });
        }
    }

    /// Wakes the task that watches the services, and the clients that wait for changes of the
    /// locks, if the node's counters of such changes have moved.
    pub(super) fn report_locks(&mut self) {
        let changes = self.node.service_changes();
        if std::mem::replace(&mut self.progress.service_changes, changes) != changes {
            self.control.services_changed.notify_one();
            self.control.lock_changes.of_services.announce();
        }
        let changes = self.node.lock_changes();
        if std::mem::replace(&mut self.progress.lock_changes, changes) != changes {
            self.control.lock_changes.of_all.announce();
        }
    }

    /// Reports what has changed about the nodes that have to be fenced. Usually there are none.
    pub(super) fn report_fencings(&mut self) {
        let reported = self.progress.fencings.iter().map(|(node, progress)| (*node, progress));
        if self.node.open_fencings().eq(reported) {
            return;
        }
        let current =
            self.node.open_fencings().map(|(node, progress)| (node, progress.clone())).collect();
        let before = std::mem::replace(&mut self.progress.fencings, current);

        // A failing attempt may be repeated for hours. Only the first of a series of failures is
        // reported, so that they do not displace all other events.
        let is_new = |(node, progress): &(&NodeId, &FenceProgress)| match before.get(node) {
            Some(FenceProgress::Failed { .. }) => !matches!(progress, FenceProgress::Failed { .. }),
            before => before != Some(progress),
        };
        let changed = self.progress.fencings.iter().filter(is_new);
        let changed = changed.map(|(node, progress)| (*node, FencingStep::Open(progress.clone())));

        // A node that no longer needs fencing has either been fenced, or is a member again. In the
        // latter case it has no record of a fencing, and nothing is reported.
        let closed = before.keys().filter(|node| !self.progress.fencings.contains_key(node));
        let done = closed.filter_map(|node| {
            Some((*node, FencingStep::Done(self.node.last_fencing(*node)?.clone())))
        });

        for (node, step) in done.chain(changed) {
            self.dispatcher.publish(EngineEvent::Fencing { node, step });
        }
    }
}
