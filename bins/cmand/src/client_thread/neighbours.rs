//! Makes the kernel ask for the hardware address of a late member more often.
//!
//! The kernel forgets those addresses when an interface loses its carrier, and then repeats its
//! ARP or neighbour request only once a second. So a cable that is back would stay useless for up
//! to a second, which is more than the tolerance has to spare. Resetting the unanswered request
//! makes the next datagram start a new one.

use crate::{blocking::in_thread, context::Context};
use cman_node::Status;
use netlink_packet_core::{NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_route::{
    AddressFamily, RouteNetlinkMessage,
    neighbour::{NeighbourAttribute, NeighbourMessage, NeighbourState},
};
use rustix::net::{self, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::{io, net::IpAddr, os::fd::OwnedFd, sync::Arc, time::Duration};
use tokio::time::sleep;

/// How often the requests are repeated while a member is late.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time between two checks whether one is.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The requests are broadcasts, so a coordinator that misses all members repeats only some.
const ADDRESSES_MAX: usize = 16;
const REPLY_BYTES_MAX: usize = 1024;

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    loop {
        let mut pause = CHECK_INTERVAL_MAX;
        // Without a tolerance, a member is removed before the kernel's second would matter.
        let timing = cman_node_config::timing(&context.configuration.config());
        if timing.follows_tolerance()
            && let Ok(snapshot) = context.engine.status().await
        {
            let late = late_addresses(&snapshot.status);
            if late.is_empty() {
                pause = pause.min(timing.tolerance / 4);
            } else {
                pause = RETRY_INTERVAL;
                let own = context.startup.interface.address;
                // This needs a privilege, and without it the kernel merely keeps its own pace.
                let _denied = in_thread(move || restart_requests(own, &late)).await;
            }
        }
        sleep(pause).await;
    }
}

fn late_addresses(status: &Status) -> Vec<IpAddr> {
    let late = status.nodes.iter().filter(|node| status.patience.late.contains(node.id));
    late.filter_map(|node| Some(node.address?.ip())).take(ADDRESSES_MAX).collect()
}

/// Resets the unanswered requests for these addresses on the interface with the address `own`.
/// Entries that are in use or were set by hand stay.
fn restart_requests(own: IpAddr, addresses: &[IpAddr]) -> io::Result<()> {
    let interfaces = cman_io::interface::interfaces()?;
    let Some(interface) = interfaces.iter().find(|interface| interface.address == own) else {
        return Ok(());
    };
    let socket =
        net::socket_with(net::AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
    for &address in addresses {
        let mut entry = NeighbourMessage::default();
        entry.header.ifindex = interface.index;
        entry.header.family =
            if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
        entry.attributes.push(NeighbourAttribute::Destination(address.into()));

        let reply = request(&socket, RouteNetlinkMessage::GetNeighbour(entry.clone()), 0)?;
        if let Some(RouteNetlinkMessage::NewNeighbour(found)) = reply
            && found.header.state == NeighbourState::Incomplete
        {
            // Deleting the entry would fail the packets that wait for it, so `connect` in other
            // programs would report "No route to host". In this state they stay queued.
            entry.header.state = NeighbourState::None;
            request(&socket, RouteNetlinkMessage::NewNeighbour(entry), NLM_F_REPLACE)?;
        }
    }
    Ok(())
}

/// Returns the kernel's reply; `None` if that is an error, or if there is none.
fn request(
    socket: &OwnedFd,
    message: RouteNetlinkMessage,
    flags: u16,
) -> io::Result<Option<RouteNetlinkMessage>> {
    let mut message = NetlinkMessage::from(message);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    net::send(socket, &bytes, SendFlags::empty())?;

    // The kernel has queued its reply by the time that `send` returns.
    let mut reply = [0; REPLY_BYTES_MAX];
    let Ok((length, _)) = net::recv(socket, &mut reply, RecvFlags::DONTWAIT) else {
        return Ok(None);
    };
    match NetlinkMessage::deserialize(&reply[..length]).map(|reply| reply.payload) {
        Ok(NetlinkPayload::InnerMessage(message)) => Ok(Some(message)),
        _ => Ok(None),
    }
}
