//! The side of the new machine: fetches the files from the member.

use super::{ClusterFiles, KEY_BYTES_MAX, stream::TimedStream};
use crate::ui::Dialect;
use cman_invitation::{Channel, Invitation, channel::HANDSHAKE_TIMEOUT};
use cman_io::{clock, interface::interfaces};
use cman_overview::time;
use cman_tool_support::Failure;
use std::{
    collections::BTreeSet,
    io::{self, ErrorKind},
    net::{SocketAddr, TcpStream},
    sync::mpsc::sync_channel,
    thread,
};

/// Fetches the files. This uses the invitation up.
///
/// # Errors
/// The member cannot be reached, or does not accept the invitation.
pub(crate) fn fetch(invitation: &Invitation, dialect: Dialect) -> Result<ClusterFiles, Failure> {
    let stream =
        connect(invitation.address).map_err(|error| not_connected(invitation, dialect, &error))?;
    let receive = |mut member: Channel<TimedStream>| {
        let key = member.receive(KEY_BYTES_MAX)?;
        Ok(ClusterFiles { key, config: member.receive(cman_config::FILE_SIZE_MAX)? })
    };
    let member = Channel::to_member(TimedStream::new(stream), invitation)
        .map_err(|_| refused(invitation, dialect))?;
    receive(member).map_err(|error| interrupted(invitation, dialect, &error))
}

/// Connects with the member. An invitation does not name the interface that a link-local address
/// needs, because machines give it different names. So all are tried at the same time.
fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let interfaces = interfaces()?;
    let up = interfaces.iter().filter(|interface| interface.up);
    // For other addresses this is one.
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
        // The other interfaces lead to nobody.
        if last.as_ref().map_or_else(|e| e.kind() == ErrorKind::ConnectionRefused, |_| true) {
            break;
        }
    }
    last
}

/// What to do if an invitation does not work.
fn another(invitation: &Invitation, dialect: Dialect) -> String {
    format!("Make a new one on a member: {} {}", dialect.invite_command(), invitation.node)
}

/// What to do if an invitation may be used up.
fn join_or_another(invitation: &Invitation, dialect: Dialect) -> String {
    format!(
        "`journalctl -t cman` on {} shows who has used it, or why it has ended.\nIf this machine \
         has used it, run `cman start`. {}",
        invitation.address.ip(),
        another(invitation, dialect)
    )
}

/// The failure for an invitation whose time is over.
fn expired(invitation: &Invitation, dialect: Dialect) -> Option<Failure> {
    let Invitation { node, expires, .. } = invitation;
    let end = time::local(expires.saturating_mul(1_000_000_000));
    let failure = || {
        Failure::new(
            format!("The invitation of {node} expired at {end}."),
            another(invitation, dialect),
        )
    };
    (*expires <= clock::wall().as_secs()).then(failure)
}

fn not_connected(invitation: &Invitation, dialect: Dialect, error: &io::Error) -> Failure {
    let Invitation { address, node, .. } = invitation;
    if let Some(expired) = expired(invitation, dialect) {
        return expired;
    }
    let (ip, port) = (address.ip(), address.port());
    if error.kind() == ErrorKind::ConnectionRefused {
        return Failure::new(
            format!(
                "The invitation of {node} has already been used or replaced, or {ip} has \
                 restarted since."
            ),
            format!(
                "{}\nIf that does not help, open the TCP port {port} in the firewall of {ip}.",
                join_or_another(invitation, dialect)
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

fn refused(invitation: &Invitation, dialect: Dialect) -> Failure {
    // Another invitation may have the port now.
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
            join_or_another(invitation, dialect)
        ),
    )
}

fn interrupted(invitation: &Invitation, dialect: Dialect, error: &io::Error) -> Failure {
    // Another machine was faster by a moment, and the member closed this connection.
    if error.kind() == ErrorKind::UnexpectedEof {
        return refused(invitation, dialect);
    }
    Failure::new(
        format!("The connection to {} was interrupted: {error}.", invitation.address.ip()),
        another(invitation, dialect),
    )
}
