//! Connects the engine to the *services* that clients use, such as process groups, locks and
//! fencing.
//!
//! The services form a replicated state machine, `Node::replicated`. The engine, which runs the
//! membership protocol, gives it views (lists of members) and messages in the same order on all
//! members. In return, it produces messages to send and events for clients. After each view change,
//! the members exchange snapshots of their state, and the view is *synced* when that is complete.

use cman_order::Message;
use cman_proto::event::{Deliver, ViewChange};
use cman_replicated::{Output, ViewInfo};
use cman_types::{Instant, NodeId};
use cman_wire::frame::{Change, MembershipReason};

use crate::{
    node::{FinishedTransfer, Node},
    output::Event,
};

impl Node {
    /// Passes a delivered message to the services.
    pub(crate) fn deliver(&mut self, deliver: Deliver) {
        if self.setup.observe {
            self.events.push_back(Event::Deliver(deliver.clone()));
        }
        self.replicated.on_deliver(deliver.sender, deliver.payload);
    }

    /// Tells the services about a new view. All messages of the old view have been delivered.
    pub(crate) fn install_view_in_services(&mut self, now: Instant, change: &ViewChange) {
        let ViewChange { view, transitional, changes, .. } = change;
        let departed: Vec<NodeId> = changes
            .iter()
            .filter(|change| self.has_left_cleanly(change))
            .map(|change| change.node)
            .collect();

        // The services must also know how this view can have quorum: whether it needs a quorum
        // device (a voter that is not a node), and whether it overlaps with every earlier quorum.
        self.replicated.set_needs_device(!self.is_majority_without_device(view));
        self.note_majority(view);
        self.replicated.on_view(now, &ViewInfo { view, transitional, departed: &departed });

        // Clients must learn which members their groups have lost before they learn of the view.
        self.poll_services(now);
    }

    /// Whether a node has left at its own request with nothing running, and so needs no fencing.
    fn has_left_cleanly(&self, change: &Change) -> bool {
        if !matches!(change.reason, MembershipReason::Left | MembershipReason::Removed) {
            return false;
        }
        // A node normally stops its work before it leaves. But one that was deleted from the
        // configuration leaves at once, and may still be writing to shared storage (FR-16).
        self.is_configured(change.node) || !self.replicated.may_write(change.node)
    }

    /// Handles the outputs of the services. Returns whether there were any.
    pub(crate) fn poll_services(&mut self, now: Instant) -> bool {
        let mut had_output = false;
        while let Some(output) = self.replicated.poll() {
            had_output = true;
            match output {
                Output::Client { session, event } => {
                    self.events.push_back(Event::Client { session, event });
                }
                Output::Group { listeners, event } => {
                    self.events.push_back(Event::Group { listeners, event });
                }
                Output::Multicast { payload, safe, urgent } => {
                    self.engine.send_unbounded(now, Message { payload, safe }, urgent);
                }
                Output::Announced { node, value } => {
                    self.events.push_back(Event::Announced { node, value });
                }
                Output::LockConflict(conflict) => {
                    self.events.push_back(Event::LockConflict(conflict))
                }
                Output::Job(news) => self.events.push_back(Event::Job(news)),
                Output::Returned(news) => self.events.push_back(Event::Returned(news)),
                Output::Remember { number, memory } => {
                    self.events.push_back(Event::Remember { number, memory });
                }
                // A slow reader has caught up, so its senders may continue.
                Output::Resumed => self.events.push_back(Event::QueueReady),
                // The snapshots of these members are overdue, so they are to be removed.
                Output::Evict { nodes } => self.engine.evict_unsynced(now, &nodes),
                // The snapshot has arrived after all, so the member may stay.
                Output::Spare { node } => self.engine.spare_synced(node),
                Output::Synced { view } => {
                    // The caller is to learn of this after the events that are queued by now.
                    let events_before = self.events.len();
                    self.finished_transfer = Some(FinishedTransfer { view, events_before });
                    // Clients whose messages were refused during the exchange may try again.
                    if core::mem::take(&mut self.queue_ready_wanted) {
                        self.events.push_back(Event::QueueReady);
                    }
                }
            }
        }
        had_output
    }
}
