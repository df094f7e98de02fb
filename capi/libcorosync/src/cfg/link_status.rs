//! Reports the state of the network links between the nodes, in the form that `corosync-cfgtool`
//! expects.

use super::{
    Cfg,
    layouts::{LINKS_MAX, LinkStatusV1, NodeStatusV1},
};
use crate::{
    error::{Error, Result},
    handle::Handle,
    pointer::padded,
};
use cman_client::ipc::{CorosyncRequest, Request, nodes::NodeState, status::LinkStatus};
use std::ffi::c_char;

impl Handle<Cfg> {
    /// Starts or stops voting on shutdowns.
    pub(super) fn vote(&self, on: bool) -> Result<()> {
        self.connection.execute(Request::Corosync(CorosyncRequest::VoteOnShutdown { on }))
    }

    /// Two texts for each link: its number with this node's address on it, and its state.
    pub(super) fn links(&self) -> Result<Vec<(String, String)>> {
        let links = self.connection.status()?.links;
        let state = |up| if up { "OK" } else { "FAULTY" };
        let text = |link: &LinkStatus| format!("{} {}", link.id, link.address);
        Ok(links.iter().map(|link| (text(link), state(link.up).to_owned())).collect())
    }

    /// Whether a configured node can be reached, and over which addresses.
    pub(super) fn node_status(&self, number: u32) -> Result<NodeStatusV1> {
        let node = self.node(number)?;
        let is_reachable = node.state == NodeState::Member;
        let mut status = NodeStatusV1 {
            version: 1,
            nodeid: node.id.get(),
            reachable: is_reachable.into(),
            remote: 0,
            external: 0,
            onwire_min: 0,
            onwire_max: 0,
            onwire_ver: 0,
            link_status: [LinkStatusV1::UNUSED; LINKS_MAX],
        };

        let links = self.connection.status()?.links;
        // With only one link, a member is reachable over it, so the paths need not be requested.
        let paths = if links.len() > 1 { self.connection.network_paths()?.paths } else { vec![] };
        let is_cut = |link| {
            let mut of_node = paths.iter().filter(|path| path.node == node.id);
            of_node.any(|path| path.link == link && !path.up)
        };

        // The daemon lists the node's address on link 0, and then those on the other links that are
        // up.
        let mut addresses = node.addresses.iter();
        for own in links {
            let Some(link) = status.link_status.get_mut(usize::from(own.id)) else { continue };
            let address = if own.up || own.id == 0 { addresses.next() } else { None };
            let is_connected = is_reachable && own.up && address.is_some() && !is_cut(own.id);
            link.enabled = 1;
            link.connected = is_connected.into();
            link.src_ipaddr = padded(own.address.to_string().as_bytes());
            if let Some(address) = address {
                link.dst_ipaddr = padded(address.to_string().as_bytes());
            }
        }
        Ok(status)
    }
}

/// Copies texts into an array of C strings. All come from `malloc`, because the program frees them.
pub(super) fn texts(texts: &[String]) -> Result<*mut *mut c_char> {
    // One entry more, because `malloc(0)` may return NULL.
    let size = (texts.len() + 1) * size_of::<*mut c_char>();
    // SAFETY: the size is not 0.
    let list: *mut *mut c_char = unsafe { libc::malloc(size) }.cast();
    if list.is_null() {
        return Err(Error::NO_MEMORY);
    }
    for (at, text) in texts.iter().enumerate() {
        // SAFETY: reads as many bytes as the text has.
        let copy = unsafe { libc::strndup(text.as_ptr().cast(), text.len()) };
        // SAFETY: the list has an entry for each text.
        unsafe { list.wrapping_add(at).write(copy) };
    }
    Ok(list)
}
