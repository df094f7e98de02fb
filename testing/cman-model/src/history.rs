//! The history of a node in the model of a view change: the views and messages that its clients
//! have seen. The model's properties compare these histories between nodes.
//!
//! While a view is *working*, all members deliver messages in one order. When the view ends, each
//! node sees a *transitional* event, and may then deliver a few more messages. Those may not have
//! reached the members that are missing from the next view.

use cman_proto::Event;
use cman_types::{NodeId, ViewId};

/// A message as it was delivered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Message {
    /// Its sequence number in the view. The coordinator assigns these, and this is 0 if the
    /// coordinator failed before the number arrived.
    pub number: u64,
    pub sender: NodeId,
    /// Its content, unique in a run.
    pub content: u8,
}

/// An observation of a node's clients.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Observation {
    /// A view was installed.
    View {
        id: ViewId,
        members: Vec<NodeId>,
        /// Members with the same previous view as this node.
        transitional: Vec<NodeId>,
    },
    /// A message was delivered.
    Message {
        /// The view in which it was sent.
        view: ViewId,
        message: Message,
    },
    /// Messages from here to the next view were not known to be held by all members.
    Transitional,
}

impl Observation {
    /// The observation that an event of the engine causes, if any.
    #[must_use]
    pub fn of(event: &Event) -> Option<Self> {
        match event {
            Event::View(change) => Some(Self::View {
                id: change.view.id,
                members: change.view.nodes().collect(),
                transitional: change.transitional.clone(),
            }),
            Event::Deliver(deliver) => Some(Self::Message {
                view: deliver.view,
                message: Message {
                    number: deliver.number,
                    sender: deliver.sender.node,
                    content: deliver.payload.first().copied().unwrap_or_default(),
                },
            }),
            Event::Transitional(_) => Some(Self::Transitional),
            _ => None,
        }
    }
}

/// What a node has seen during one view.
#[derive(Clone, Debug)]
pub struct ViewPeriod {
    pub id: ViewId,
    pub members: Vec<NodeId>,
    /// The messages that were delivered before the transitional event.
    pub regular: Vec<Message>,
    /// The messages that were delivered after that event.
    pub transitional_messages: Vec<Message>,
    /// The next view of this node, and the members that moved to it together.
    pub next: Option<(ViewId, Vec<NodeId>)>,
}

impl ViewPeriod {
    /// The sender and content of each message that was delivered in the view.
    pub fn delivered(&self) -> impl Iterator<Item = (NodeId, u8)> + '_ {
        self.regular
            .iter()
            .chain(&self.transitional_messages)
            .map(|message| (message.sender, message.content))
    }
}

/// Splits a history into its views.
#[must_use]
pub fn periods(observations: &[Observation]) -> Vec<ViewPeriod> {
    let mut periods: Vec<ViewPeriod> = Vec::new();
    let mut is_working = true;
    for observation in observations {
        match observation {
            Observation::View { id, members, transitional } => {
                if let Some(last) = periods.last_mut() {
                    last.next = Some((*id, transitional.clone()));
                }
                periods.push(ViewPeriod {
                    id: *id,
                    members: members.clone(),
                    regular: Vec::new(),
                    transitional_messages: Vec::new(),
                    next: None,
                });
                is_working = true;
            }
            Observation::Transitional => is_working = false,
            Observation::Message { message, .. } => {
                let Some(last) = periods.last_mut() else { continue };
                if is_working {
                    last.regular.push(*message);
                } else {
                    last.transitional_messages.push(*message);
                }
            }
        }
    }
    periods
}
