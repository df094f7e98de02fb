//! The Unix sockets that are bound to files, by sock_diag(7). `/proc` has only their paths, which
//! may be relative or outdated.

use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkBuffer, NlasIterator};
use rustix::{
    net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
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
/// The header of netlink, and `struct unix_diag_req`.
const REQUEST_BYTES: u32 = 16 + 24;
/// `struct unix_diag_msg`
const REPLY_HEADER_BYTES: usize = 16;
const DATAGRAM_BYTES_MAX: usize = 32 * 1024;
/// Within the kernel, these are the low bits of the number of a device.
const MINOR_BITS: u32 = 20;

#[derive(Debug)]
pub(super) struct Bound {
    /// The inode of the socket itself, not of its file.
    pub(super) inode: u32,
    /// `MAJOR:MINOR`
    pub(super) file_system: String,
}

/// Lists the bound sockets of all network namespaces that have a process.
pub(super) fn bound() -> Vec<Bound> {
    let links = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path().join("ns/net"));
    let namespaces: BTreeMap<_, _> =
        links.filter_map(|link| Some((fs::read_link(&link).ok()?, link))).collect();
    let visit =
        move || namespaces.values().flat_map(|link| enter_and_list(link)).flatten().collect();
    // The calling thread has to stay in its namespace.
    thread::Builder::new()
        .spawn(visit)
        .ok()
        .and_then(|handle| handle.join().ok())
        .unwrap_or_default()
}

fn enter_and_list(namespace: &Path) -> io::Result<Vec<Bound>> {
    move_into_link_name_space(File::open(namespace)?.as_fd(), Some(LinkNameSpaceType::Network))?;
    let family = AddressFamily::NETLINK;
    let protocol = Some(netlink::SOCK_DIAG);
    let socket = net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
    net::send(&socket, &request(), SendFlags::empty())?;
    let mut found = Vec::new();
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let (length, _) = net::recv(&socket, &mut datagram[..], RecvFlags::empty())?;
        let mut rest = &datagram[..length];
        while !rest.is_empty() {
            let message = NetlinkBuffer::new_checked(rest).map_err(io::Error::other)?;
            if message.message_type() != SOCK_DIAG_BY_FAMILY {
                return Ok(found);
            }
            found.extend(parse(message.payload()));
            rest = &rest[message.length() as usize..];
        }
    }
}

fn request() -> Vec<u8> {
    let mut message = NetlinkBuffer::new(vec![0; REQUEST_BYTES as usize]);
    message.set_length(REQUEST_BYTES);
    message.set_message_type(SOCK_DIAG_BY_FAMILY);
    message.set_flags(NLM_F_REQUEST | NLM_F_DUMP);
    let all_states = [0xff; 4];
    let any_inode = [0; 4];
    let no_cookie = [0; 4];
    let fields = [
        [AF_UNIX, 0, 0, 0],
        all_states,
        any_inode,
        UDIAG_SHOW_VFS.to_ne_bytes(),
        no_cookie,
        no_cookie,
    ];
    let mut bytes = message.into_inner();
    NetlinkBuffer::new(&mut bytes).payload_mut().copy_from_slice(fields.as_flattened());
    bytes
}

fn parse(reply: &[u8]) -> Option<Bound> {
    let second_word = |bytes: &[u8]| Some(u32::from_ne_bytes(bytes.get(4..8)?.try_into().ok()?));
    let mut attributes = NlasIterator::new(reply.get(REPLY_HEADER_BYTES..)?).map_while(Result::ok);
    let device =
        second_word(attributes.find(|attribute| attribute.kind() == UNIX_DIAG_VFS)?.value())?;
    let file_system = format!("{}:{}", device >> MINOR_BITS, device % (1 << MINOR_BITS));
    Some(Bound { inode: second_word(reply)?, file_system })
}
