//! Sends and receives many datagrams with one system call (UDP segmentation offload).
//!
//! The kernel accepts datagrams of equal size and destination as one packet and splits it as late
//! as possible: in the network card, or not at all if the receiver is on the same host. So a packet
//! costs about as much as one datagram. In the other direction a socket may receive several
//! datagrams of one sender together. Linux supports sending since 4.18 and receiving since 5.0.
//! Where the kernel or the path to a destination does not, datagrams are sent one by one.

use super::{
    Pending,
    socket_options::{last_error, set_option},
};
use rustix::{
    io::Errno,
    net::{SendFlags, SocketAddrAny, addr::SocketAddrStorage, sendto},
};
use std::{
    cell::RefCell,
    collections::BTreeSet,
    io::{self, IoSlice},
    mem::{MaybeUninit, offset_of, size_of},
    net::SocketAddr,
    os::fd::{AsRawFd, OwnedFd},
    ptr::null_mut,
};

/// The largest number of datagrams in a packet that all kernels accept.
const DATAGRAMS_MAX: usize = 64;
/// The largest packet in bytes that fits IPv6 and IPv4 with their options.
const SENT_MAX: usize = 64_000;
/// The largest number of destinations that are remembered to refuse segmentation. One that is
/// forgotten costs one refused system call.
const REFUSING_MAX: usize = 1024;
/// The largest packet that is received, in bytes.
const PACKET_MAX: usize = 1 << 16;
/// With room for a second packet, the call that receives a single one also shows that the socket is
/// empty.
const PACKETS_PER_CALL: usize = 2;
/// The room that [`receive`] needs.
pub(crate) const BUFFER_BYTES: usize = PACKETS_PER_CALL * PACKET_MAX;

/// Combines the datagrams of one socket into packets. The segment size belongs to each call and not
/// to the socket, so other threads may send single datagrams at the same time.
#[derive(Debug)]
pub(crate) struct Packets {
    /// A kernel that does not know the option would ignore it, and send one long datagram.
    is_supported: bool,
    /// Destinations whose path refuses segmentation, for example because of IPsec or, with older
    /// kernels, a small MTU.
    refusing: RefCell<BTreeSet<SocketAddr>>,
}

impl Packets {
    pub(crate) fn of(fd: &OwnedFd) -> Self {
        let is_supported = set_option(fd, libc::SOL_UDP, libc::UDP_SEGMENT, 0).is_ok();
        Self { is_supported, refusing: RefCell::default() }
    }

    /// Sends datagrams in order. A datagram that cannot be sent does not stop the later ones.
    ///
    /// # Errors
    /// Returns the last error.
    pub(crate) fn send(
        &self,
        fd: &OwnedFd,
        to: &SocketAddr,
        datagrams: &[IoSlice<'_>],
    ) -> rustix::io::Result<()> {
        let mut result = Ok(());
        let mut rest = datagrams;
        let mut segmented = self.is_supported && !self.refusing.borrow().contains(to);
        while !rest.is_empty() {
            let length = if segmented { datagrams_in_next_packet(rest) } else { 1 };
            let (packet, others) = rest.split_at(length);
            let sent = match packet {
                [datagram] => send_single(fd, to, datagram),
                _ => send_segmented(fd, to, packet),
            };
            match sent {
                Ok(()) => {}
                Err(error) if length > 1 && refuses_segmentation(error) => {
                    let mut refusing = self.refusing.borrow_mut();
                    if refusing.len() == REFUSING_MAX {
                        refusing.pop_first();
                    }
                    refusing.insert(*to);
                    segmented = false;
                    continue;
                }
                Err(error) => result = Err(error),
            }
            rest = others;
        }
        result
    }
}

pub(crate) fn send_single(
    fd: &OwnedFd,
    to: &SocketAddr,
    datagram: &[u8],
) -> rustix::io::Result<()> {
    sendto(fd, datagram, SendFlags::DONTWAIT | SendFlags::NOSIGNAL, to).map(drop)
}

/// The control message with the size into which the kernel cuts a packet.
#[repr(C)]
struct SegmentSize {
    header: libc::cmsghdr,
    bytes: u16,
}

fn send_segmented(fd: &OwnedFd, to: &SocketAddr, packet: &[IoSlice<'_>]) -> rustix::io::Result<()> {
    let size = packet.first().map_or(0, |datagram| datagram.len());
    let to = SocketAddrAny::from(*to);
    // SAFETY: needed because the structures have private padding. Zeros are a value of both.
    let (mut control, mut header): (SegmentSize, libc::msghdr) =
        unsafe { MaybeUninit::zeroed().assume_init() };
    control.header.cmsg_level = libc::SOL_UDP;
    control.header.cmsg_type = libc::UDP_SEGMENT;
    control.header.cmsg_len = (offset_of!(SegmentSize, bytes) + size_of::<u16>()) as _;
    control.bytes = u16::try_from(size).map_err(|_| Errno::MSGSIZE)?;

    header.msg_name = to.as_ptr().cast_mut().cast();
    header.msg_namelen = to.addr_len();
    header.msg_iov = packet.as_ptr().cast_mut().cast();
    header.msg_iovlen = packet.len() as _;
    header.msg_control = (&raw mut control).cast();
    header.msg_controllen = size_of::<SegmentSize>() as _;

    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    // SAFETY: needed because no safe wrapper knows this control message. The descriptor is open; an
    // `IoSlice` has the layout of an `iovec`; the kernel only reads the live memory that is named.
    let sent = unsafe { libc::sendmsg(fd.as_raw_fd(), &raw const header, flags) };
    if sent < 0 { Err(last_error()) } else { Ok(()) }
}

/// Returns whether the error means that segmentation is not supported: single datagrams may still
/// pass.
fn refuses_segmentation(error: Errno) -> bool {
    let refusals = [Errno::INVAL, Errno::IO, Errno::MSGSIZE, Errno::NOPROTOOPT, Errno::OPNOTSUPP];
    refusals.contains(&error)
}

/// Returns how many datagrams fit into one packet: all have the same size, except for the last,
/// which may be shorter.
fn datagrams_in_next_packet(datagrams: &[IoSlice<'_>]) -> usize {
    let size = datagrams.first().map_or(0, |first| first.len());
    let most = DATAGRAMS_MAX.min(SENT_MAX / size.max(1)).clamp(1, datagrams.len().max(1));
    let same = datagrams.iter().take(most).take_while(|datagram| datagram.len() == size).count();
    let shorter = datagrams.get(same).is_some_and(|next| next.len() < size && !next.is_empty());
    if shorter && same < most { same + 1 } else { same }
}

/// The room for the control message with the segment size.
#[repr(C, align(8))]
#[derive(Clone, Copy, Default)]
struct Control([u8; 32]);

/// Receives at most `wanted` packets into a buffer of [`BUFFER_BYTES`], and calls `each` with every
/// datagram and its source. Returns whether more may be waiting.
pub(crate) fn receive(
    fd: &OwnedFd,
    buffer: &mut [u8],
    wanted: usize,
    mut each: impl FnMut(SocketAddr, &mut [u8]),
) -> io::Result<Pending> {
    let wanted = wanted.min(PACKETS_PER_CALL);

    // Each packet needs room for its source address, its control message and its bytes.
    let mut sources = [const { MaybeUninit::<SocketAddrStorage>::zeroed() }; PACKETS_PER_CALL];
    let mut controls = [Control::default(); PACKETS_PER_CALL];
    let mut rooms = buffer.chunks_mut(PACKET_MAX);
    let mut parts = [(); PACKETS_PER_CALL].map(|()| {
        let room = rooms.next().unwrap_or_default();
        libc::iovec { iov_base: room.as_mut_ptr().cast(), iov_len: room.len() }
    });
    // SAFETY: needed because the structure has private padding. Zeros are a value of it.
    let mut headers: [libc::mmsghdr; PACKETS_PER_CALL] =
        unsafe { MaybeUninit::zeroed().assume_init() };
    let targets = sources.iter_mut().zip(&mut controls).zip(&mut parts);
    for (header, ((source, control), part)) in headers.iter_mut().zip(targets) {
        let header = &mut header.msg_hdr;
        header.msg_name = source.as_mut_ptr().cast();
        header.msg_namelen = u32::try_from(size_of::<SocketAddrStorage>()).unwrap_or(0);
        header.msg_iov = part;
        header.msg_iovlen = 1;
        header.msg_control = control.0.as_mut_ptr().cast();
        header.msg_controllen = control.0.len() as _;
    }

    let list = headers.as_mut_ptr();
    let length = u32::try_from(wanted).unwrap_or(1);
    // SAFETY: needed because no safe wrapper returns this control message. The descriptor is open;
    // all pointers are to live memory of the given lengths, and nothing else refers to it during
    // the call.
    let count = unsafe {
        libc::recvmmsg(fd.as_raw_fd(), list, length, libc::MSG_DONTWAIT as _, null_mut())
    };
    let Ok(count) = usize::try_from(count) else {
        return match last_error() {
            Errno::AGAIN => Ok(Pending::Nothing),
            Errno::INTR => Ok(Pending::Perhaps),
            error => Err(error.into()),
        };
    };

    // A packet with a segment size consists of several datagrams.
    let results = headers.iter().zip(&sources).zip(&controls).take(count);
    for (((header, source), control), room) in results.zip(buffer.chunks_mut(PACKET_MAX)) {
        let Some(source) = source_of(header, source) else { continue };
        let packet = room.get_mut(..header.msg_len as usize).unwrap_or_default();
        match segment_size(&control.0).filter(|size| *size < packet.len()) {
            Some(size) => {
                for datagram in packet.chunks_mut(size) {
                    each(source, datagram);
                }
            }
            None => each(source, packet),
        }
    }
    Ok(if count < wanted { Pending::Nothing } else { Pending::Perhaps })
}

/// `None` for a datagram without a source address.
fn source_of(
    header: &libc::mmsghdr,
    source: &MaybeUninit<SocketAddrStorage>,
) -> Option<SocketAddr> {
    let length = Some(header.msg_hdr.msg_namelen).filter(|length| *length > 0)?;
    // SAFETY: needed to convert the address that the kernel wrote. All of the storage is
    // initialised, and the length comes from the kernel.
    SocketAddr::try_from(unsafe { SocketAddrAny::read(source.as_ptr(), length) }).ok()
}

/// Returns the segment size; `None` for a single datagram. No other control message is enabled, so
/// it comes first.
fn segment_size(control: &[u8]) -> Option<usize> {
    let int_at = |at: usize| {
        let bytes = control.get(at..at + size_of::<libc::c_int>())?.first_chunk()?;
        Some(libc::c_int::from_ne_bytes(*bytes))
    };
    let level = int_at(offset_of!(libc::cmsghdr, cmsg_level))?;
    let kind = int_at(offset_of!(libc::cmsghdr, cmsg_type))?;
    if (level, kind) != (libc::SOL_UDP, libc::UDP_GRO) {
        return None;
    }
    usize::try_from(int_at(size_of::<libc::cmsghdr>())?).ok().filter(|size| *size > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;

    /// Groups datagrams of these sizes into packets, and returns how many each packet has.
    fn lengths(sizes: &[usize]) -> Vec<usize> {
        let bytes = vec![0; 2000];
        let datagrams: Vec<_> = sizes.iter().map(|size| IoSlice::new(&bytes[..*size])).collect();
        let mut rest = &datagrams[..];
        let mut lengths = Vec::new();
        while !rest.is_empty() {
            lengths.push(datagrams_in_next_packet(rest));
            rest = &rest[datagrams_in_next_packet(rest)..];
        }
        lengths
    }

    #[test]
    fn a_packet_has_datagrams_of_one_size_and_a_shorter_one() {
        assert_eq!(lengths(&[9]), [1]);
        assert_eq!(lengths(&[9, 9, 5, 9, 9]), [3, 2]);
        assert_eq!(lengths(&[9, 10, 10]), [1, 2]);
        assert_eq!(lengths(&[9, 5, 5]), [2, 1]);
        assert_eq!(lengths(&[9, 0, 9]), [1, 1, 1]);
    }

    #[test]
    fn a_packet_is_bounded() {
        assert_eq!(lengths(&[1400; 100]), [45, 45, 10]);
        assert_eq!(lengths(&[10; 130]), [64, 64, 2]);
        let mut sizes = [10; 65];
        sizes[64] = 5;
        assert_eq!(lengths(&sizes), [64, 1]);
    }

    #[test]
    fn segment_size_is_that_of_the_kernel() {
        let mut control = Control::default().0;
        assert_eq!(segment_size(&control), None);
        let mut put = |at: usize, value: libc::c_int| {
            control[at..at + 4].copy_from_slice(&value.to_ne_bytes());
        };
        put(offset_of!(libc::cmsghdr, cmsg_level), libc::SOL_UDP);
        put(offset_of!(libc::cmsghdr, cmsg_type), libc::UDP_GRO);
        put(size_of::<libc::cmsghdr>(), 1400);
        assert_eq!(segment_size(&control), Some(1400));
        assert_eq!(segment_size(&control[..size_of::<libc::cmsghdr>()]), None);
    }

    /// The datagrams that arrive at a new socket when `send` sends to it.
    fn arriving(send: impl FnOnce(&SocketAddr)) -> Vec<Vec<u8>> {
        let receiver = UdpSocket::bind("127.0.0.1:0").unwrap();
        receiver.set_nonblocking(true).unwrap();
        send(&receiver.local_addr().unwrap());
        let mut buffer = [0; 64];
        std::iter::from_fn(|| receiver.recv(&mut buffer).ok().map(|length| buffer[..length].into()))
            .collect()
    }

    #[test]
    fn a_path_that_refuses_segmentation_loses_nothing() {
        let sender = OwnedFd::from(UdpSocket::bind("127.0.0.1:0").unwrap());
        let packets = Packets::of(&sender);
        let datagrams = [IoSlice::new(b"one"), IoSlice::new(b"two")];
        let send = |to: &SocketAddr, datagrams: &[IoSlice<'_>]| {
            packets.send(&sender, to, datagrams).unwrap();
        };
        assert_eq!(arriving(|to| send(to, &datagrams)), [b"one", b"two"]);
        assert!(
            packets.is_supported && packets.refusing.borrow().is_empty(),
            "the kernel segments"
        );

        // The kernel refuses segmentation without checksums, as it does with IPsec.
        set_option(&sender, libc::SOL_SOCKET, libc::SO_NO_CHECK, 1).unwrap();
        assert_eq!(arriving(|to| send(to, &datagrams[..1])), [b"one"], "a single datagram");
        assert_eq!(arriving(|to| send(to, &datagrams)), [b"one", b"two"]);
        set_option(&sender, libc::SOL_SOCKET, libc::SO_NO_CHECK, 0).unwrap();
        assert_eq!(arriving(|to| send(to, &datagrams)), [b"one", b"two"]);
        assert_eq!(packets.refusing.borrow().len(), 1, "the other paths still segment");
    }
}
