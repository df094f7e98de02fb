//! `libcpg`: closed process groups. Processes on any node join a group by its name, and all members
//! receive its messages and its changes of membership in the same order.
//!
//! | module | content |
//! |---|---|
//! | `entry` | the exported functions |
//! | `events` | events, and their callbacks |
//! | `membership` | joining, leaving, and sending |
//! | `iteration` | lists of groups |
//! | `buffers` | memory for messages that the program sends repeatedly |
//! | `layouts` | the C structures |

mod buffers;
mod entry;
mod events;
mod iteration;
mod layouts;
mod membership;

use crate::{
    connection::{Connection, Received},
    error::Result,
    handle::{Handle, Library},
    handle_table::Table,
};
use buffers::Buffers;
use cman_client::ipc::Message;
use events::RingEvents;
use layouts::ModelV1;
use membership::Membership;
use std::sync::Mutex;

static HANDLES: Table<Handle<Cpg>> = Table::new();

/// The part of a handle that only this library has.
#[derive(Debug)]
pub(crate) struct Cpg {
    /// The functions of the program.
    callbacks: ModelV1,
    membership: Mutex<Membership>,
    rings: Mutex<RingEvents>,
    buffers: Mutex<Buffers>,
}

impl Library for Cpg {
    fn table() -> &'static Table<Handle<Self>> {
        &HANDLES
    }

    fn receive(&self, connection: &Connection) -> Result<Received> {
        events::receive(self, connection)
    }

    fn deliver(&self, id: u64, message: Message) {
        self.callbacks.deliver(id, message);
    }

    fn end(handle: &Handle<Self>, id: u64) -> Result<()> {
        iteration::ITERATIONS.retain(|iteration| iteration.owner != id);
        handle.end_memberships()
    }
}
