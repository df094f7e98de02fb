//! Records what the members of a view deliver, and checks it against the promises of
//! `docs/spec/order.md`:
//!
//! - P1: All members deliver the same sequence, even in different partitions.
//! - P3: The messages of a sender are delivered in its order, without gaps or duplicates.
//! - P4: If one member delivers a message that is marked as *safe*, all survivors deliver it.
//! - P5: A message is delivered only after everything that its sender had delivered before it sent
//!   the message.
//!
//! When a view ends, each member delivers its remaining messages, with a *transitional event*
//! somewhere among them. After that event, partitions may differ, so P1 and P4 do not apply.

use bytes::Bytes;
use cman_order::Delivery;
use cman_types::ViewId;

/// A message that a node has accepted from its client.
pub(crate) struct Accepted {
    pub(crate) payload: Bytes,
    pub(crate) safe: bool,
    /// The index of the sender's view at that time.
    pub(crate) view: usize,
    /// How many messages the sender had delivered in that view. Any of them may have caused this
    /// one.
    pub(crate) causes: usize,
}

/// When in the life of a view something was delivered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum When {
    /// During normal operation.
    Open,
    /// While the view was being closed, before or after the transitional event.
    BeforeTransition,
    AfterTransition,
}

/// Identifies a delivered message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Item {
    /// The sequence number that the stream has reported.
    pub(crate) number: u64,
    pub(crate) sender: usize,
    /// The position among all messages that the sender has accepted.
    pub(crate) index: usize,
}

/// A view, and what its members delivered in it.
pub(crate) struct View {
    pub(crate) id: ViewId,
    /// The indexes of the member nodes, in ascending order.
    pub(crate) members: Vec<usize>,
    pub(crate) coordinator: usize,
    /// For each member, the index of its first message in this view, among all that it has
    /// accepted.
    pub(crate) starts: Vec<usize>,
    pub(crate) logs: Vec<Log>,
    /// The longest sequence that any member has delivered before its transitional event.
    sequence: Vec<Item>,
    /// The safe messages that any member has delivered before its transitional event.
    safe: Vec<Item>,
}

/// What one member delivered in a view.
#[derive(Clone, Default)]
pub(crate) struct Log {
    pub(crate) items: Vec<Item>,
    /// The length of the longest prefix that `items` shares with the view's `sequence`.
    prefix: usize,
    /// How many messages of each member are among the `items`.
    of_sender: Vec<usize>,
    /// Whether the member has ended the view properly. A member that crashes never does.
    pub(crate) closed: bool,
}

impl View {
    pub(crate) fn new(id: ViewId, members: Vec<usize>, coordinator: usize) -> Self {
        let starts = vec![0; members.len()];
        let log = Log { of_sender: vec![0; members.len()], ..Log::default() };
        let logs = vec![log; members.len()];
        Self { id, members, coordinator, starts, logs, sequence: vec![], safe: vec![] }
    }

    /// The position of a node in the member list.
    pub(crate) fn index_of(&self, node: usize) -> usize {
        self.members.binary_search(&node).unwrap()
    }

    /// Records and checks a delivery at `member`. `view` is the index of this view, and `accepted`
    /// has all messages of the sender.
    pub(crate) fn deliver(
        &mut self,
        view: usize,
        member: usize,
        delivery: &Delivery,
        when: When,
        accepted: &[Accepted],
    ) {
        let sender = usize::from(delivery.sender);
        let log = &mut self.logs[member];
        assert!(!log.closed, "delivered in a view that is over");

        // P3: It must be the sender's next message.
        let index = self.starts[sender] + log.of_sender[sender];
        log.of_sender[sender] += 1;
        let message = accepted.get(index).expect("P3: delivered what was not sent");
        assert!(message.payload == delivery.payload, "P3: not the sender's next message");
        assert_eq!(message.safe, delivery.safe);
        let item = Item { number: delivery.number, sender, index };

        // P5: Its possible causes must have been delivered here. They are the first `causes`
        // entries of the view's sequence, unless the message was accepted in an earlier view.
        if message.view == view {
            assert!(message.causes <= log.prefix, "P5: {item:?} before its cause");
        }

        // P1: The first member to reach a place defines the sequence, and the others must agree.
        let place = log.items.len();
        log.items.push(item);
        if when != When::AfterTransition && place == self.sequence.len() {
            self.sequence.push(item);
        }
        let agrees = self.sequence.get(place) == Some(&item);
        assert!(agrees || when == When::AfterTransition, "P1: {item:?} at {place}");
        if agrees && log.prefix == place {
            log.prefix += 1;
        }

        if delivery.safe && when != When::AfterTransition {
            self.safe.push(item);
        }
    }

    /// Checks P4. Call it at the end of the run.
    pub(crate) fn check_safe(&self) {
        for (member, log) in self.logs.iter().enumerate().filter(|(_, log)| log.closed) {
            for item in &self.safe {
                assert!(log.items.contains(item), "P4: member {member} never delivered {item:?}");
            }
        }
    }
}
