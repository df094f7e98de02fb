//! Checks the guarantees for messages (P1 to P5 in `docs/spec/order.md`).
//!
//! The simulator lets the nodes send test messages. [`Messages`] records each message that a node
//! accepts for sending, and passes each delivery and each view change to these checkers:
//!
//! | file | invariant | source |
//! |---|---|---|
//! | [`agreement`] | members of a view deliver prefixes of one sequence | P1 |
//! | [`causality`] | no message before one that it may depend on | P5 |
//! | [`integrity`] | delivered messages were sent, and are complete | P1 |
//! | [`safe`] | a safe message is delivered by all members that continue | P4 |
//! | [`senders`] | for each sender no gap within a view and no repetition; all own messages | P3 |
//! | [`synchrony`] | members that continue together delivered the same messages | P2 |

mod agreement;
mod causality;
mod integrity;
mod safe;
mod senders;
mod synchrony;

use cman_node::Deliver;
use cman_types::{MemberId, ViewId};
use std::collections::{BTreeMap, BTreeSet};

use crate::violation::{Check, Violation};

/// Identifies a test message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key {
    pub sender: MemberId,
    /// Counts the messages that this run of the sender's daemon has accepted, from 1.
    pub number: u64,
}

/// An accepted message.
#[derive(Clone, Debug)]
struct Sent {
    /// Length of its payload.
    length: usize,
    /// Whether it may be delivered only when all members have it.
    safe: bool,
    /// The last message that the sender had delivered by then, and the view of that delivery.
    after: Option<(ViewId, Key)>,
}

/// Deliveries of one node in its present view.
#[derive(Clone, Debug, Default)]
struct Delivered {
    view: Option<ViewId>,
    sequence: Vec<Key>,
    /// The same messages, for fast lookups.
    set: BTreeSet<Key>,
    /// The number of the newest message of each sender.
    newest: BTreeMap<MemberId, u64>,
    /// The position of the last message: the sequence number of its data frame, and its index
    /// within that frame.
    position: (u64, u32),
}

/// The checker for all test messages of a world.
#[derive(Debug, Default)]
pub struct Messages {
    sent: BTreeMap<MemberId, Vec<Sent>>,
    in_current_view: BTreeMap<MemberId, Delivered>,
    /// For each receiver and sender, the number of the newest message delivered in any view.
    newest_ever: BTreeMap<(MemberId, MemberId), u64>,
    agreement: agreement::Agreement,
    safe: safe::Safe,
    senders: senders::Senders,
    synchrony: synchrony::Synchrony,
    /// Deliveries of each node in each view that it left.
    in_past_views: BTreeMap<(ViewId, MemberId), BTreeSet<Key>>,
    /// The number of messages that nodes have accepted for sending.
    pub accepted: u64,
    /// The number of deliveries, summed over all members.
    pub delivered: u64,
}

/// The phase of a view in which a message is delivered. When a view ends, the node delivers the
/// remaining messages. At some point among them it reports the *transitional event*. The messages
/// after that event may no longer reach all members of the old view.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The view is working normally.
    Working,
    /// The view is ending, and the transitional event is still to come.
    Closing,
    /// The transitional event has been reported.
    Transitional,
}

/// The key of a test message. Returns `None` for the messages that nodes send for their own
/// purposes.
#[must_use]
pub fn key_of(deliver: &Deliver) -> Option<Key> {
    if !integrity::is_test_message(deliver) {
        return None;
    }
    Some(Key { sender: deliver.sender, number: integrity::number_of(deliver)? })
}

impl Messages {
    /// Whether some member has delivered this message at a position in the sequence of its view.
    #[must_use]
    pub fn had_position(&self, deliver: &Deliver) -> bool {
        key_of(deliver).is_some_and(|key| self.agreement.has_position(deliver.view, &key))
    }

    /// Whether a node has delivered a message in its present view.
    #[must_use]
    pub fn has_delivered(&self, me: &MemberId, key: &Key) -> bool {
        self.in_current_view.get(me).is_some_and(|delivered| delivered.set.contains(key))
    }

    /// Builds the key and the payload of a node's next message. Only [`Messages::accept`] records
    /// the message as sent.
    #[must_use]
    pub fn compose(&self, sender: MemberId, length: usize) -> (Key, Vec<u8>) {
        let number = self.sent.get(&sender).map_or(0, Vec::len) as u64 + 1;
        let key = Key { sender, number };
        (key, integrity::payload(&key, length))
    }

    /// Records that the sender's node has accepted a message.
    pub fn accept(&mut self, key: Key, length: usize, safe: bool) {
        let after = self
            .in_current_view
            .get(&key.sender)
            .and_then(|delivered| Some((delivered.view?, *delivered.sequence.last()?)));
        self.sent.entry(key.sender).or_default().push(Sent { length, safe, after });
        self.accepted += 1;
    }

    /// Takes back the last [`Messages::accept`], because the node has refused the message.
    pub fn refuse(&mut self, sender: &MemberId) {
        if let Some(sent) = self.sent.get_mut(sender)
            && sent.pop().is_some()
        {
            self.accepted -= 1;
        }
    }

    /// Checks and records that the member `me` delivers a message. Only test messages are checked.
    pub fn deliver(&mut self, me: MemberId, deliver: &Deliver, phase: Phase) -> Check {
        if !integrity::is_test_message(deliver) {
            return Ok(());
        }

        let sent = self.sent.get(&deliver.sender).map_or(&[][..], Vec::as_slice);
        // Messages are numbered from 1.
        let find_sent = |number: u64| sent.get(usize::try_from(number.checked_sub(1)?).ok()?);
        let key = integrity::check(&me, deliver, |number| {
            find_sent(number).map(|sent| (sent.length, sent.safe))
        })?;
        let after = find_sent(key.number).and_then(|sent| sent.after);

        let mine = self.in_current_view.entry(me).or_default();
        if mine.view != Some(deliver.view) {
            let what = format!("{key:?} of view {:?} delivered in {:?}", deliver.view, mine.view);
            return Err(Violation::new("delivered in its view", &[me.node], what));
        }
        causality::check(&me, mine, &key, deliver.view, after)?;
        let last_of_sender = self.newest_ever.insert((me, key.sender), key.number);
        self.senders.check(&me, mine, &key, deliver.view, last_of_sender)?;

        // `deliver.number` is the sequence number of the data frame, and not that of the message in
        // `key`. Several small messages can share a frame.
        let position = if deliver.number == mine.position.0 {
            (deliver.number, mine.position.1 + 1)
        } else {
            (deliver.number, 0)
        };
        // A message has the sequence number 0 if its view ended before it was given a position.
        if deliver.number > 0 {
            self.agreement.check(&me, deliver.view, mine.position, position, &key, phase)?;
        }

        mine.position = position;
        mine.sequence.push(key);
        mine.set.insert(key);
        mine.newest.insert(key.sender, key.number);
        self.delivered += 1;

        // After the transitional event, the guarantee for safe messages no longer holds.
        if deliver.safe && phase != Phase::Transitional {
            let delivered_before_leaving = |member: &MemberId| {
                self.in_past_views.get(&(deliver.view, *member)).map(|keys| keys.contains(&key))
            };
            self.safe.check(&me, deliver.view, key, delivered_before_leaving)?;
        }
        Ok(())
    }

    /// The member `me` goes from the view `previous` to `view`. Checks that it has missed none of
    /// the messages that it had to deliver in `previous`.
    pub fn install(&mut self, me: MemberId, previous: Option<ViewId>, view: ViewId) -> Check {
        let old =
            self.in_current_view.insert(me, Delivered { view: Some(view), ..Delivered::default() });
        let (Some(previous), Some(old)) = (previous, old) else { return Ok(()) };
        self.safe.leave(&me, previous, &old.set)?;
        self.synchrony.check(&me, previous, view, &old.sequence)?;
        self.in_past_views.insert((previous, me), old.set);
        Ok(())
    }

    /// Checks the members of one view when nothing is happening any more. Each must have delivered
    /// all its own messages, and all must have delivered the same sequence in this view.
    pub fn check_idle(&self, members: &[MemberId]) -> Check {
        for me in members {
            let accepted = self.sent.get(me).map_or(0, Vec::len) as u64;
            let delivered = self.newest_ever.get(&(*me, *me)).copied().unwrap_or(0);
            if delivered < accepted {
                let what = format!("{me:?} delivered {delivered} of its own {accepted} messages");
                return Err(Violation::new("messages flow", &[me.node], what));
            }
        }

        let sequences =
            members.iter().filter_map(|me| Some((me, &self.in_current_view.get(me)?.sequence)));
        let Some((furthest, longest)) =
            sequences.clone().max_by_key(|(_, sequence)| sequence.len())
        else {
            return Ok(());
        };
        for (me, sequence) in sequences {
            if sequence != longest {
                let here = sequence.len();
                let there = longest.len();
                let what = format!("{me:?} delivered {here} messages, {furthest:?} {there}");
                return Err(Violation::new("messages arrive everywhere", &[me.node], what));
            }
        }
        Ok(())
    }
}
