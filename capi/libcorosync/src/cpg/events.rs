//! Receives the events of `libcpg`, and passes them to the program's callbacks.
//!
//! There are three kinds: a message, a change of the group's members, and a new *ring*, which is
//! corosync's term for the membership of the cluster.

use super::{
    Cpg,
    layouts::{Address, ModelV1, Name},
};
use crate::{
    connection::{Connection, Received},
    error::Result,
    guard::lock,
    pointer::aligned,
    ring_id::{RingId, node_list},
};
use cman_client::ipc::{
    CorosyncEvent, GroupConfig, GroupEvent, GroupMessage, Message, corosync::Ring,
};
use cman_types::Process;

/// With the flag `CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF`, a program expects the current ring
/// right after the event of its own join. The daemon does not send that, so the library remembers
/// the last ring, and repeats it.
#[derive(Debug, Default)]
pub(super) struct RingEvents {
    last: Ring,
    repeat: Repeat,
}

/// The state of the repeated event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Repeat {
    /// Not requested, or done.
    #[default]
    Never,
    /// The program has not joined yet.
    AfterJoin,
    /// It is the next event.
    Now,
}

impl RingEvents {
    pub(super) const fn new(last: Ring, repeat: bool) -> Self {
        let repeat = if repeat { Repeat::AfterJoin } else { Repeat::Never };
        Self { last, repeat }
    }
}

/// Receives the next event.
pub(super) fn receive(cpg: &Cpg, connection: &Connection) -> Result<Received> {
    let mut rings = lock(&cpg.rings);
    let received = match rings.repeat {
        Repeat::Never => connection.receive_ahead()?,
        // If this event is the join, the descriptor must stay readable for the repeated ring.
        Repeat::AfterJoin => connection.receive_and_hold()?,
        Repeat::Now => {
            connection.release();
            rings.repeat = Repeat::Never;
            let ring = CorosyncEvent::Ring(rings.last.clone());
            return Ok(Received::Message(Message::Corosync(ring)));
        }
    };

    if let Received::Message(Message::Corosync(CorosyncEvent::Ring(ring))) = &received {
        rings.last.clone_from(ring);
    }
    if rings.repeat == Repeat::AfterJoin {
        if is_own_join(cpg, connection, &received) {
            rings.repeat = Repeat::Now;
        } else {
            connection.release();
        }
    }
    Ok(received)
}

fn is_own_join(cpg: &Cpg, connection: &Connection, received: &Received) -> bool {
    let Received::Message(Message::Group(GroupEvent::Config(config))) = received else {
        return false;
    };
    let pid = lock(&cpg.membership).pid();
    let own = |process: &Process| connection.node() == Ok(process.node) && pid == Some(process.pid);
    config.joined.iter().any(|(process, _)| own(process))
}

impl ModelV1 {
    /// Passes an event to its callback. An event without a callback is dropped.
    pub(super) fn deliver(&self, id: u64, message: Message) {
        match message {
            Message::Group(GroupEvent::Message(message)) => self.message(id, &message),
            Message::Group(GroupEvent::Config(config)) => self.config(id, &config),
            Message::Corosync(CorosyncEvent::Ring(ring)) => self.ring(id, &ring),
            _ => {}
        }
    }

    fn message(&self, id: u64, message: &GroupMessage) {
        let Some(deliver) = self.deliver else { return };
        let GroupMessage { group, sender, payload, .. } = message;
        let name = Name::new(group);
        let mut words = aligned(payload);
        let memory = words.as_mut_ptr().cast();
        // SAFETY: the program gave the function with this signature. The memory has that many
        // bytes; it is a copy, so the program may write to it.
        unsafe {
            deliver(id, &raw const name, sender.node.get(), sender.pid, memory, payload.len())
        }
    }

    fn config(&self, id: u64, config: &GroupConfig) {
        let Some(confchg) = self.confchg else { return };
        let GroupConfig { group, members, left, joined } = config;
        let name = Name::new(group);
        let members: Vec<_> = members.iter().map(Address::member).collect();
        let [left, joined] =
            [left, joined].map(|list| list.iter().map(Address::changed).collect::<Vec<_>>());
        // SAFETY: as above. Each list has as many entries as its count says, and the pointer of an
        // empty one is not NULL.
        unsafe {
            confchg(
                id,
                &raw const name,
                members.as_ptr(),
                members.len(),
                left.as_ptr(),
                left.len(),
                joined.as_ptr(),
                joined.len(),
            );
        }
    }

    fn ring(&self, id: u64, ring: &Ring) {
        let Some(totem_confchg) = self.totem_confchg else { return };
        let (count, members) = node_list(&ring.members);
        // SAFETY: as above.
        unsafe { totem_confchg(id, RingId::of(ring), count, members.as_ptr()) }
    }
}
