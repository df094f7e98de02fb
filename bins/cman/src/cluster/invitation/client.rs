//! The new machine's side of an invitation. The invitation names a member and contains a one-time
//! secret. This module connects to that member, fetches the cluster key and the configuration, and
//! explains each possible failure.

use super::{ClusterFiles, KEY_BYTES_MAX, stream::TimedStream};
use crate::ui::Dialect;
use cman_invitation::{Channel, Invitation, channel::HANDSHAKE_TIMEOUT};
use cman_io::{clock, interface::interfaces};
use cman_overview::time;
use cman_tool_support::Failure;
use std::{
    collections::BTreeSet,
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr, TcpStream},
    sync::mpsc::sync_channel,
    thread,
};

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const ADDRESS_BYTES_MAX: usize = 64;

/// Fetches the files. This uses the invitation up, unless `check` refuses the address that the
/// configuration gives the node. `dialect` says whether advice names the commands of `cman` or of
/// `cman_tool`.
pub(crate) fn fetch(
    invitation: &Invitation,
    dialect: Dialect,
    check: impl FnOnce(IpAddr) -> Result<(), Failure>,
) -> Result<ClusterFiles, Failure> {
    let stream =
        connect(invitation.address).map_err(|error| not_connected(invitation, dialect, &error))?;
    let receive = |mut member: Channel<TimedStream>| {
        member.send(&[])?;
        let key = member.receive(KEY_BYTES_MAX)?;
        Ok(ClusterFiles { key, config: member.receive(cman_config::FILE_SIZE_MAX)? })
    };
    // The handshake proves to each side that the other one has the secret.
    let mut member = Channel::to_member(TimedStream::new(stream), invitation)
        .map_err(|_| refused(invitation, dialect))?;
    let failed = |error| interrupted(invitation, dialect, &error);

    let address = member.receive(ADDRESS_BYTES_MAX).map_err(failed)?;
    String::from_utf8_lossy(&address).parse().map_or(Ok(()), check)?;
    receive(member).map_err(failed)
}

/// Connects to the member. A link-local address needs an interface, which the invitation cannot
/// name, because interface names differ between machines. So all interfaces are tried at once.
fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let interfaces = interfaces()?;
    let up = interfaces.iter().filter(|interface| interface.up);
    // For an address that is not link-local, all interfaces yield the same target.
    let targets: BTreeSet<_> = up.map(|interface| interface.scope(address)).collect();
    let (sender, results) = sync_channel(targets.len());
    for target in targets {
        let sender = sender.clone();
        thread::spawn(move || {
            // Fails if another interface was faster.
            let _late = sender.send(TcpStream::connect_timeout(&target, HANDSHAKE_TIMEOUT));
        });
    }
    drop(sender);

    let mut last = Err(ErrorKind::NetworkDown.into());
    for result in results {
        last = result;
        // Like a success, a refused connection shows that the member was reached, so no other
        // interface will do better.
        let has_reached_member = match &last {
            Ok(_) => true,
            Err(error) => error.kind() == ErrorKind::ConnectionRefused,
        };
        if has_reached_member {
            break;
        }
    }
    last
}

/// What to do if an invitation does not work.
fn new_invitation_advice(invitation: &Invitation, dialect: Dialect) -> String {
    format!("Make a new one on a member: {} {}", dialect.invite_command(), invitation.node)
}

/// What to do if an invitation may be used up.
fn used_up_advice(invitation: &Invitation, dialect: Dialect) -> String {
    format!(
        "`journalctl -t cman` on {} shows who has used it, or why it has ended.\nIf this machine \
         has used it, run `cman start`. {}",
        invitation.address.ip(),
        new_invitation_advice(invitation, dialect)
    )
}

/// Returns an error if the invitation has expired.
fn expired(invitation: &Invitation, dialect: Dialect) -> Option<Failure> {
    let Invitation { node, expires, .. } = invitation;
    if *expires > clock::wall().as_secs() {
        return None;
    }
    let end = time::local(expires.saturating_mul(NANOS_PER_SECOND));
    Some(Failure::new(
        format!("The invitation of {node} expired at {end}."),
        new_invitation_advice(invitation, dialect),
    ))
}

fn not_connected(invitation: &Invitation, dialect: Dialect, error: &io::Error) -> Failure {
    let Invitation { address, node, .. } = invitation;
    if let Some(expired) = expired(invitation, dialect) {
        return expired;
    }

    let ip = address.ip();
    let port = address.port();
    if error.kind() == ErrorKind::ConnectionRefused {
        return Failure::new(
            format!(
                "The invitation of {node} has already been used or replaced, or {ip} has \
                 restarted since."
            ),
            format!(
                "{}\nIf that does not help, open the TCP port {port} in the firewall of {ip}.",
                used_up_advice(invitation, dialect)
            ),
        );
    }
    Failure::new(
        format!("Cannot connect to {ip}, port {port} (TCP): {error}."),
        format!(
            "Check the network, and open this port in the firewall of {ip}. The invitation can \
             still be used.\nIf {ip} is behind NAT, make a new one with --public-address."
        ),
    )
}

/// The error for a member that accepts the connection, but does not send the files.
fn refused(invitation: &Invitation, dialect: Dialect) -> Failure {
    // After this invitation has expired, the server of another one may be listening on its port.
    if let Some(expired) = expired(invitation, dialect) {
        return expired;
    }
    Failure::new(
        format!(
            "{} does not accept this invitation: it has already been used or replaced, or was \
             altered, or cman is stopped on that member.",
            invitation.address.ip()
        ),
        format!(
            "If cman is stopped there, start it, and repeat this command.\n{}",
            used_up_advice(invitation, dialect)
        ),
    )
}

fn interrupted(invitation: &Invitation, dialect: Dialect, error: &io::Error) -> Failure {
    // The member closes the connection if another machine has just used the invitation.
    if error.kind() == ErrorKind::UnexpectedEof {
        return refused(invitation, dialect);
    }
    Failure::new(
        format!("The connection to {} was interrupted: {error}.", invitation.address.ip()),
        new_invitation_advice(invitation, dialect),
    )
}
