//! The member's side of an invitation. It listens for the new machine, which proves that it has the
//! invitation's one-time secret, and sends it the cluster key and the configuration.

use super::{ClusterFiles, stream::TimedStream};
use crate::ui::{messages::log_as, output::CMAN};
use cman_config::OwnNode;
use cman_invitation::{Channel, Invitation};
use cman_io::interface::{Interface, interfaces};
use rustix::net::{Shutdown, shutdown};
use std::{
    io::{self, ErrorKind},
    net::{IpAddr, TcpListener, TcpStream},
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc::sync_channel,
    },
    thread,
    time::{Duration, Instant},
};

/// How many connections are served at the same time. Further ones wait. So clients without the
/// secret can delay the invited machine, but cannot exhaust the resources of this one.
const CONNECTIONS_MAX: usize = 16;
/// How many invitations can be open at the same time: each has a port of its own.
pub(crate) const PORTS_MAX: u16 = 16;
/// The pause after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often the server asks whether the invitation has ended before its time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Listens on the first free port from `first` on.
pub(crate) fn listen(address: IpAddr, first: u16) -> io::Result<TcpListener> {
    // Binding to a link-local address needs its interface, which `scope` adds. If no interface has
    // the address, a placeholder is used, and `bind` reports the error.
    let interfaces = interfaces()?;
    let interface = interfaces.into_iter().find(|interface| interface.address == address);
    let interface = interface.unwrap_or_else(|| Interface::absent(address));
    let mut result = Err(ErrorKind::AddrInUse.into());
    for port in first..=first.saturating_add(PORTS_MAX - 1) {
        result = TcpListener::bind(interface.scope((address, port).into()));
        if !result.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
            break;
        }
    }
    result
}

/// Sends the files to the first machine that has the invitation, and returns. Also returns after
/// `valid_for`, or when `has_ended` says that the invitation was withdrawn.
///
/// `read` is called only when a machine arrives, because the files may change until then. If it
/// returns `None`, the machine gets nothing, and the invitation stays unused.
pub(crate) fn serve(
    listener: &TcpListener,
    invitation: &Invitation,
    read: &(dyn Fn() -> Option<ClusterFiles> + Sync),
    has_ended: impl Fn() -> bool,
    valid_for: Duration,
) {
    let began = Instant::now();
    let used = &AtomicBool::new(false);
    let (served_sender, served_receiver) = sync_channel(1);
    thread::scope(|scope| {
        for _ in 0..CONNECTIONS_MAX {
            let served_sender = served_sender.clone();
            scope.spawn(move || {
                while let Some(stream) = accept(listener) {
                    if deliver(stream, invitation, read, used) {
                        // This fails only if the main thread has stopped waiting.
                        let _over = served_sender.try_send(());
                    }
                }
            });
        }

        while let Some(left) = valid_for.checked_sub(began.elapsed()) {
            if has_ended() || served_receiver.recv_timeout(left.min(CHECK_INTERVAL)).is_ok() {
                break;
            }
        }
        // Ends `accept` in all threads.
        let _closed = shutdown(listener, Shutdown::Both);
    });
}

/// The next connection, or `None` after the listener was shut down.
fn accept(listener: &TcpListener) -> Option<TcpStream> {
    loop {
        match listener.accept() {
            Ok((stream, _)) => return Some(stream),
            Err(error) if error.kind() == ErrorKind::InvalidInput => return None,
            Err(_) => thread::sleep(ACCEPT_PAUSE),
        }
    }
}

/// The IP address that a configuration gives a node.
fn address_of(node: &str, config: &[u8]) -> Option<String> {
    let config = cman_config::parse("", config).ok()?.config;
    let OwnNode::Is(node) = config.node_of_host(node) else { return None };
    Some(node.written_address()?.to_string())
}

/// Sends the files if the peer has the invitation, and nobody has used it yet. Returns whether this
/// connection has used it up.
fn deliver(
    stream: TcpStream,
    invitation: &Invitation,
    read: &dyn Fn() -> Option<ClusterFiles>,
    used: &AtomicBool,
) -> bool {
    let Ok(peer) = stream.peer_addr() else { return false };
    // The handshake fails unless the peer has the secret.
    let Ok(mut machine) = Channel::to_machine(TimedStream::new(stream), invitation) else {
        return false;
    };
    let Some(files) = read() else { return false };
    // A machine that lacks the address of its node hangs up, and leaves the invitation unused.
    let address = address_of(&invitation.node, &files.config).unwrap_or_default();
    if machine.send(address.as_bytes()).and_then(|()| machine.receive(0)).is_err() {
        return false;
    }
    if used.swap(true, Ordering::Relaxed) {
        return false;
    }

    let text = format!(
        "{} has used the invitation of {}, and receives the cluster key and the configuration",
        peer.ip(),
        invitation.node
    );
    log_as(CMAN, &text);

    // The invitation is used up even if sending fails. Otherwise a thief could fetch the key and
    // break the connection. The invitation would still work, and nobody would notice the theft.
    let _incomplete = machine.send(&files.key).and_then(|()| machine.send(&files.config));
    true
}
