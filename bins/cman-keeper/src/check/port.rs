//! The part of a health check that tests whether a TCP port accepts connections.

use cman_config::ServiceAddress;
use cman_io::{clock, waker::Waker};
use cman_service::check_result::{CheckFailure, CheckResult, FailureKind};
use cman_types::Instant;
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
    net::{self, AddressFamily, SocketFlags, SocketType, netdevice, sockopt},
};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

/// Succeeds if the port accepts a connection on each of the addresses. Without addresses, it is
/// enough that it does so on the loopback address of either family.
pub(super) fn check(
    addresses: &[ServiceAddress],
    port: u16,
    deadline: Instant,
    cancel: &Waker,
) -> CheckResult {
    let try_address = |ip: IpAddr, interface: Option<&str>| {
        let address = SocketAddr::new(ip, port);
        connect(address, interface, deadline, cancel).map_err(|error| {
            let (kind, text) = match error.kind() {
                io::ErrorKind::ConnectionRefused => {
                    (FailureKind::Unexplained, format!("nothing listens on {address}"))
                }
                io::ErrorKind::TimedOut => (
                    FailureKind::TimedOut,
                    format!("{address} does not accept a connection in time"),
                ),
                _ => (FailureKind::Unexplained, format!("cannot connect to {address}: {error}")),
            };
            CheckFailure::new(kind, text)
        })
    };

    if addresses.is_empty() {
        return try_address(Ipv4Addr::LOCALHOST.into(), None)
            .or_else(|problem| try_address(Ipv6Addr::LOCALHOST.into(), None).or(Err(problem)));
    }
    for address in addresses {
        try_address(address.ip, address.interface.as_deref())?;
    }
    Ok(())
}

/// Begins a connection, and aborts it as soon as the kernel has answered.
///
/// The server never sees that connection. It would otherwise log a client that hangs up without a
/// login every few seconds, and MariaDB even blocks the address of such a client.
fn connect(
    mut address: SocketAddr,
    interface: Option<&str>,
    deadline: Instant,
    cancel: &Waker,
) -> io::Result<()> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = net::socket_with(family, SocketType::STREAM, flags, None)?;
    // These options delay the final ACK of the handshake, and make closing the socket send a reset
    // in its place.
    sockopt::set_tcp_quickack(&socket, false)?;
    sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;

    // A link-local address is meaningful only together with its interface.
    if let (SocketAddr::V6(address), Some(interface)) = (&mut address, interface)
        && address.ip().is_unicast_link_local()
    {
        address.set_scope_id(netdevice::name_to_index(&socket, interface)?);
    }

    match net::connect(&socket, &address) {
        Err(Errno::INPROGRESS) => {}
        result => return Ok(result?),
    }

    loop {
        let mut fds = [PollFd::new(&socket, PollFlags::OUT), PollFd::new(cancel, PollFlags::IN)];
        let time_left = deadline.since(clock::now()).try_into().map_err(io::Error::other)?;
        return match poll(&mut fds, Some(&time_left)) {
            Err(Errno::INTR) => continue,
            Err(error) => Err(error.into()),
            Ok(0) => Err(io::ErrorKind::TimedOut.into()),
            // The socket has no event, so the check was cancelled.
            Ok(_) if fds[0].revents().is_empty() => Err(io::ErrorKind::Interrupted.into()),
            Ok(_) => Ok(sockopt::socket_error(&socket)??),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    fn result(ips: &[&str], port: u16, limit: Duration, cancel: &Waker) -> Result<(), String> {
        let address =
            |ip: &&str| ServiceAddress { ip: ip.parse().unwrap(), prefix: None, interface: None };
        check(&Vec::from_iter(ips.iter().map(address)), port, clock::now() + limit, cancel)
            .map_err(|failure| failure.text)
    }

    #[test]
    fn each_address_must_accept_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let result = |ips| result(ips, port, Duration::from_secs(30), &Waker::new().unwrap());
        assert_eq!(result(&[]), Ok(()));
        assert_eq!(result(&["127.0.0.1"]), Ok(()));
        let refused = format!("nothing listens on 127.0.0.2:{port}");
        assert_eq!(result(&["127.0.0.1", "127.0.0.2"]), Err(refused));
    }

    /// A server would log each connection that ends without a login (KP-07).
    #[test]
    fn the_server_does_not_see_the_connections() {
        const RUNS: usize = 20;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        for _ in 0..RUNS {
            assert_eq!(result(&[], port, Duration::from_secs(30), &Waker::new().unwrap()), Ok(()));
        }

        // On a very busy machine, the delayed ACK can be sent before the reset. So a few
        // connections may have reached the server, but most must not.
        listener.set_nonblocking(true).unwrap();
        assert!(listener.incoming().take_while(Result::is_ok).count() < RUNS / 2);
    }

    #[test]
    fn the_wait_for_a_server_that_accepts_nothing_ends() {
        // The kernel ignores further requests while the queue of a listener is full.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        net::listen(&listener, 0).unwrap();
        let address = listener.local_addr().unwrap();
        let _queued = TcpStream::connect(address).unwrap();

        let cancel = Waker::new().unwrap();
        let result = |limit| result(&["127.0.0.1"], address.port(), limit, &cancel).unwrap_err();
        assert!(result(Duration::from_millis(100)).contains("in time"));
        cancel.wake();
        assert!(result(Duration::from_secs(600)).contains("interrupted"));
    }
}
