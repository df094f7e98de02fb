//! `libvotequorum`: the votes of the nodes, and the *quorum device*, a voter that is not a node.
//! The program of a device can also publish *extra information* to all nodes, which is kept in the
//! key map.
//!
//! | module | content |
//! |---|---|
//! | `entry` | the exported functions |
//! | `info` | the votes of a node |
//! | `device` | the quorum device |
//! | `layouts` | the C structures |

mod device;
mod entry;
mod info;
mod layouts;

use crate::{
    connection::{Connection, Received},
    error::{Error, Result},
    guard::lock,
    handle::{Handle, Library},
    handle_table::Table,
    ring_id::{RingId, node_list},
    tracking::{self, Tracking},
};
use cman_client::ipc::{
    ClassicRequest, CorosyncEvent, CorosyncRequest, Message, Reply, Request,
    classic::DeviceStatus,
    corosync::{KeyChange, change, device_key},
};
use layouts::{Callbacks, ExtraInfoNotify, Node};
use std::{
    ffi::c_uint,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

static HANDLES: Table<Handle<Votequorum>> = Table::new();

/// The part of a handle that only this library has.
#[derive(Debug)]
pub(crate) struct Votequorum {
    callbacks: Callbacks,
    extra_info: Option<ExtraInfoNotify>,
    tracking: Tracking,
    /// The value that the program passed to `votequorum_trackstart`, and that its callbacks
    /// receive.
    context: AtomicU64,
    /// The list of nodes that `receive` has fetched for the next event of quorum.
    nodes: Mutex<Vec<Node>>,
}

impl Library for Votequorum {
    fn table() -> &'static Table<Handle<Self>> {
        &HANDLES
    }

    /// The callback for quorum gets all known nodes, but the daemon's event names only the members.
    /// So the list is requested here.
    fn receive(&self, connection: &Connection) -> Result<Received> {
        let received = connection.receive()?;
        if let Received::Message(Message::Corosync(CorosyncEvent::Quorum { ring, .. })) = &received
        {
            let mut nodes = info::known_nodes(connection)?;
            for node in &mut nodes {
                // The list may be newer than the event. The event's members must appear as members.
                let is_member = ring.members.iter().any(|member| member.get() == node.nodeid);
                if is_member {
                    node.state = info::MEMBER;
                }
            }
            *lock(&self.nodes) = nodes;
        }
        Ok(received)
    }

    fn deliver(&self, id: u64, message: Message) {
        let Message::Corosync(event) = message else { return };
        let context = self.context.load(Ordering::Acquire);
        match event {
            CorosyncEvent::Quorum { quorate, .. } => {
                let Some(notify) = self.callbacks.quorum else { return };
                let mut nodes = std::mem::take(&mut *lock(&self.nodes));
                let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
                // SAFETY: the program gave the function with this signature. The list has `count`
                // entries; it is a copy, so the program may write to it.
                unsafe { notify(id, context, quorate.into(), count, nodes.as_mut_ptr()) }
            }
            CorosyncEvent::Nodes { ring, .. } => {
                let Some(notify) = self.callbacks.nodelist else { return };
                let (count, mut members) = node_list(&ring.members);
                // SAFETY: as above.
                unsafe { notify(id, context, RingId::of(&ring), count, members.as_mut_ptr()) }
            }
            CorosyncEvent::ExpectedVotes(votes) => {
                let Some(notify) = self.callbacks.expected else { return };
                // SAFETY: as above.
                unsafe { notify(id, context, votes) }
            }
            CorosyncEvent::KeyChanged(KeyChange { key, new, .. }) => {
                let node = key.strip_prefix(device_key::EXTRA_INFO).and_then(|id| id.parse().ok());
                let (Some(notify), Some(node)) = (self.extra_info, node) else { return };
                let mut info = new.bytes;
                let size = u32::try_from(info.len()).unwrap_or(u32::MAX);
                // SAFETY: as above.
                unsafe { notify(id, context, node, size, info.as_mut_ptr().cast()) }
            }
            _ => {}
        }
    }
}

/// The id of the tracker for the keys with extra information.
const EXTRA_INFO_TRACK: u64 = 1;

impl Handle<Votequorum> {
    /// Requests the current state, and later changes.
    fn start_tracking(&self, flags: c_uint) -> Result<()> {
        let was_on = self.library.tracking.is_on();
        let started = self.library.tracking.start(&self.connection, flags);
        if self.library.extra_info.is_none() || !matches!(started, Ok(()) | Err(Error::EXIST)) {
            return started;
        }

        // The program also has a callback for extra information, so track those keys.
        let current = if tracking::wants_current(flags) { change::CURRENT } else { 0 };
        let later = change::ADD | change::MODIFY | change::DELETE;
        let later = if was_on || tracking::wants_changes(flags) { later } else { 0 };
        let key = device_key::EXTRA_INFO.to_owned();
        let changes = change::PREFIX | current | later;
        let request = CorosyncRequest::KeyTrack { track: EXTRA_INFO_TRACK, key, changes };
        self.connection.execute(Request::Corosync(request))?;
        started
    }

    /// Returns whether the program was tracking.
    fn stop_tracking(&self) -> Result<bool> {
        let was_on = self.library.tracking.stop(&self.connection)?;
        if was_on && self.library.extra_info.is_some() {
            let request = CorosyncRequest::KeyUntrack { track: EXTRA_INFO_TRACK };
            self.connection.execute(Request::Corosync(request))?;
        }
        Ok(was_on)
    }
}

/// The quorum device of this node; `None` if there is none.
fn registered_device(connection: &Connection) -> Result<Option<DeviceStatus>> {
    match connection.find(Request::Classic(ClassicRequest::DeviceGet))? {
        Some(Reply::Device(device)) => Ok(Some(device)),
        Some(_) => Err(connection.protocol_error()),
        None => Ok(None),
    }
}
