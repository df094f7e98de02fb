//! The C structures of corosync's `cfg.h`.

use std::{
    ffi::{c_int, c_uint},
    mem::offset_of,
    net::IpAddr,
};

/// The callback that asks a program whether this node may leave the cluster.
pub(crate) type Shutdown = unsafe extern "C-unwind" fn(u64, c_int);

/// `corosync_cfg_callbacks_t`
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Callbacks {
    pub(super) shutdown: Option<Shutdown>,
}

/// `corosync_cfg_node_address_t`: a socket address without a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(C)]
pub(crate) struct NodeAddress {
    length: c_int,
    address: [u8; ADDRESS_SIZE],
}

/// `sizeof(struct sockaddr_in6)`
const ADDRESS_SIZE: usize = size_of::<libc::sockaddr_in6>();

impl NodeAddress {
    pub(super) fn new(ip: IpAddr) -> Self {
        // The IP address begins after family and port, in IPv6 also after the flow label.
        let (family, length, start, ip) = match ip {
            IpAddr::V4(ip) => {
                (libc::AF_INET, size_of::<libc::sockaddr_in>(), 4, ip.octets().to_vec())
            }
            IpAddr::V6(ip) => (libc::AF_INET6, ADDRESS_SIZE, 8, ip.octets().to_vec()),
        };
        let mut address = [0; ADDRESS_SIZE];
        let family = u16::try_from(family).unwrap_or_default().to_ne_bytes();
        for (place, byte) in address.iter_mut().zip(family) {
            *place = byte;
        }
        for (place, byte) in address.iter_mut().skip(start).zip(ip) {
            *place = byte;
        }
        Self { length: c_int::try_from(length).unwrap_or_default(), address }
    }
}

/// `CFG_MAX_HOST_LEN`
const HOST_SIZE: usize = 256;
/// `CFG_MAX_LINKS`
pub(super) const LINKS_MAX: usize = 8;

/// `struct corosync_knet_link_status_v1`
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct LinkStatusV1 {
    pub(super) enabled: u8,
    pub(super) connected: u8,
    pub(super) dynconnected: u8,
    pub(super) mtu: c_uint,
    pub(super) src_ipaddr: [u8; HOST_SIZE],
    pub(super) dst_ipaddr: [u8; HOST_SIZE],
}

impl LinkStatusV1 {
    pub(super) const UNUSED: Self = Self {
        enabled: 0,
        connected: 0,
        dynconnected: 0,
        mtu: 0,
        src_ipaddr: [0; HOST_SIZE],
        dst_ipaddr: [0; HOST_SIZE],
    };
}

/// `struct corosync_cfg_node_status_v1`
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct NodeStatusV1 {
    pub(super) version: c_int,
    pub(super) nodeid: c_uint,
    pub(super) reachable: u8,
    pub(super) remote: u8,
    pub(super) external: u8,
    pub(super) onwire_min: u8,
    pub(super) onwire_max: u8,
    pub(super) onwire_ver: u8,
    pub(super) link_status: [LinkStatusV1; LINKS_MAX],
}

const _: () = {
    assert!(size_of::<LinkStatusV1>() == 520 && offset_of!(LinkStatusV1, mtu) == 4);
    assert!(offset_of!(LinkStatusV1, dst_ipaddr) == 264);
    assert!(size_of::<NodeStatusV1>() == 4176 && offset_of!(NodeStatusV1, reachable) == 8);
    assert!(offset_of!(NodeStatusV1, link_status) == 16);
    assert!(size_of::<NodeAddress>() == 32 && offset_of!(NodeAddress, address) == 4);
    assert!(offset_of!(libc::sockaddr_in, sin_addr) == 4);
    assert!(offset_of!(libc::sockaddr_in6, sin6_addr) == 8);
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_family_and_length() {
        let v4 = NodeAddress::new("10.1.2.3".parse().unwrap());
        assert_eq!((v4.length, &v4.address[..9]), (16, &[2, 0, 0, 0, 10, 1, 2, 3, 0][..]));
        let v6 = NodeAddress::new("2001:db8::7".parse().unwrap());
        assert_eq!((v6.length, v6.address[0], v6.address[8], v6.address[23]), (28, 10, 0x20, 7));
    }
}
