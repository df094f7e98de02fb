//! Lists the Unix sockets that are bound to files, because such a socket keeps its file system from
//! being unmounted.
//!
//! The list comes from sock_diag(7), which reports the device of each file. `/proc` has only the
//! paths, which may be relative or outdated.

use cman_io::netlink::NetlinkClient;
use netlink_packet_core::{NLM_F_DUMP, NetlinkSerializable, NlasIterator};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::fd::AsFd,
    path::Path,
    thread,
};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const AF_UNIX: u8 = 1;
const UDIAG_SHOW_VFS: u32 = 2;
const UNIX_DIAG_VFS: u16 = 1;
/// The size of `struct unix_diag_req`.
const REQUEST_BYTES: usize = 24;
/// The size of `struct unix_diag_msg`.
const REPLY_HEADER_BYTES: usize = 16;
/// In the kernel's own format of a device number, the minor number takes this many low bits.
const MINOR_BITS: u32 = 20;

#[derive(Debug)]
pub(super) struct Bound {
    /// The inode of the socket itself, not of its file.
    pub(super) inode: u32,
    /// The device number of the file system that has the socket's file, as `MAJOR:MINOR`.
    pub(super) file_system: String,
}

/// Lists the bound sockets of all network namespaces that have a process.
pub(super) fn bound() -> Vec<Bound> {
    let links = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path().join("ns/net"));
    // Keep one link for each namespace.
    let namespaces: BTreeMap<_, _> =
        links.filter_map(|link| Some((fs::read_link(&link).ok()?, link))).collect();

    let visit =
        move || namespaces.values().flat_map(|link| enter_and_list(link)).flatten().collect();
    // A new thread enters the namespaces, because the calling thread has to stay in its own.
    thread::Builder::new()
        .spawn(visit)
        .ok()
        .and_then(|handle| handle.join().ok())
        .unwrap_or_default()
}

fn enter_and_list(namespace: &Path) -> io::Result<Vec<Bound>> {
    move_into_link_name_space(File::open(namespace)?.as_fd(), Some(LinkNameSpaceType::Network))?;

    let mut found = Vec::new();
    let mut client = NetlinkClient::sock_diag()?;
    // If the listing ends with an error, the sockets that were listed until then still count.
    let _incomplete = client.request(ListSockets, NLM_F_DUMP, |reply| found.extend(parse(reply)));
    Ok(found)
}

/// The request for all Unix sockets, each with the device and the inode of its file.
struct ListSockets;

impl NetlinkSerializable for ListSockets {
    fn message_type(&self) -> u16 {
        SOCK_DIAG_BY_FAMILY
    }

    fn buffer_len(&self) -> usize {
        REQUEST_BYTES
    }

    fn serialize(&self, buffer: &mut [u8]) {
        let family = [AF_UNIX, 0, 0, 0];
        let all_states = [0xff; 4];
        let any_inode = [0; 4];
        let show = UDIAG_SHOW_VFS.to_ne_bytes();
        let no_cookie = [0; 4];
        let fields = [family, all_states, any_inode, show, no_cookie, no_cookie];
        buffer.copy_from_slice(fields.as_flattened());
    }
}

fn parse(reply: &[u8]) -> Option<Bound> {
    let mut attributes = NlasIterator::new(reply.get(REPLY_HEADER_BYTES..)?).map_while(Result::ok);
    let file = attributes.find(|attribute| attribute.kind() == UNIX_DIAG_VFS)?;

    // `udiag_dev` of `struct unix_diag_vfs` and `udiag_ino` of the header are both at offset 4.
    let second_word = |bytes: &[u8]| Some(u32::from_ne_bytes(bytes.get(4..8)?.try_into().ok()?));
    let device = second_word(file.value())?;
    let inode = second_word(reply)?;

    let file_system = format!("{}:{}", device >> MINOR_BITS, device % (1 << MINOR_BITS));
    Some(Bound { inode, file_system })
}
