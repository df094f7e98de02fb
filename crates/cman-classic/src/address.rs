//! Encodes IP addresses as Linux's `struct sockaddr_in` and `struct sockaddr_in6`, for C programs.

use crate::c_struct::StructWriter;
use core::net::IpAddr;

/// The size of the longer kind of address, `struct sockaddr_in6`, in bytes.
pub const ADDRESS_ROOM: usize = 28;
/// The size of `struct sockaddr_storage`, which holds any address, in bytes.
pub(crate) const STORAGE: usize = 128;

/// The size of `struct sockaddr_in`, in bytes.
const SOCKADDR_IN_SIZE: usize = 16;

const AF_INET: u16 = 2;
const AF_INET6: u16 = 10;

/// A socket address without a port. Its length depends on its family.
#[must_use]
pub fn sockaddr_bytes(ip: IpAddr) -> Vec<u8> {
    // The family comes first. The address is at offset 4 for IPv4, and at offset 8 for IPv6.
    match ip {
        IpAddr::V4(ip) => {
            StructWriter::new(SOCKADDR_IN_SIZE).put(0, &AF_INET.to_ne_bytes()).put(4, &ip.octets())
        }
        IpAddr::V6(ip) => {
            StructWriter::new(ADDRESS_ROOM).put(0, &AF_INET6.to_ne_bytes()).put(8, &ip.octets())
        }
    }
    .into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_the_layout_of_the_system() {
        let v4 = sockaddr_bytes("10.77.0.1".parse().unwrap());
        assert_eq!(v4[..2], 2_u16.to_ne_bytes());
        assert_eq!(v4[2..], [0, 0, 10, 77, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]);

        let v6 = sockaddr_bytes("fe80::1".parse().unwrap());
        assert_eq!(v6.len(), 28);
        assert_eq!(v6[..2], 10_u16.to_ne_bytes());
        assert_eq!(v6[2..10], [0, 0, 0, 0, 0, 0, 0xfe, 0x80]);
        assert_eq!((v6[23], &v6[24..]), (1, &[0; 4][..]));
    }
}
