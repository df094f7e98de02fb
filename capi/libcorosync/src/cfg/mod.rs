//! `libcfg`: addresses of nodes, and requests to end a node.
//!
//! | module | content |
//! |---|---|
//! | `entry` | the exported functions |
//! | `link_status` | the links between nodes |
//! | `layouts` | the C structures |

mod entry;
mod layouts;
mod link_status;

use crate::{
    error::{Error, Result},
    handle::{Handle, Library},
    handle_table::Table,
};
use cman_client::ipc::{Message, NodeStatus, Notice};
use cman_types::NodeId;
use layouts::Shutdown;
use std::sync::atomic::AtomicBool;

static HANDLES: Table<Handle<Cfg>> = Table::new();

/// The part of a handle that only this library has.
#[derive(Debug)]
pub(crate) struct Cfg {
    /// The function of the program that answers whether this node may leave.
    shutdown: Option<Shutdown>,
    /// Whether the program votes on shutdowns.
    is_voting: AtomicBool,
}

impl Library for Cfg {
    fn table() -> &'static Table<Handle<Self>> {
        &HANDLES
    }

    fn deliver(&self, id: u64, message: Message) {
        if let (Some(shutdown), Message::Notice(Notice::TryShutdown { anyway, .. })) =
            (self.shutdown, message)
        {
            // SAFETY: the program gave the function with this signature.
            unsafe { shutdown(id, anyway.into()) }
        }
    }
}

impl Handle<Cfg> {
    /// A configured node; this one if the number is 0.
    fn node(&self, number: u32) -> Result<NodeStatus> {
        let id = NodeId::new(number).map_or_else(|| self.connection.node(), Ok)?;
        self.connection.nodes()?.into_iter().find(|node| node.id == id).ok_or(Error::NOT_EXIST)
    }
}
