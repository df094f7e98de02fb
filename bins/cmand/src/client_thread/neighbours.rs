//! Makes the kernel ask for the hardware address of a late member more often. A member is
//! *late* if its datagrams are overdue. The *tolerance* is the longest network outage that the
//! cluster is configured to survive without any effect.
//!
//! The kernel forgets hardware addresses when an interface loses its carrier, and then repeats its
//! ARP or neighbour request only once a second. So a cable that is back would stay useless for up
//! to a second, which is more than the tolerance has to spare. Resetting the unanswered request
//! makes the next datagram start a new one.
//!
//! A switch with ARP inspection shuts down a port that sends too many requests: Cisco's default is
//! 15 a second. So the resets have a fixed rate, however many members are late.

use crate::ticks::tick;
use crate::{blocking::in_thread, context::Context};
use cman_io::netlink::NetlinkClient;
use cman_node::Status;
use netlink_packet_core::{NLM_F_ACK, NLM_F_REPLACE, Parseable};
use netlink_packet_route::{
    AddressFamily, RouteNetlinkMessage,
    neighbour::{NeighbourAttribute, NeighbourMessage, NeighbourState},
};
use std::{io, net::IpAddr, sync::Arc, time::Duration};

/// The pause for each request that was reset.
const PAUSE_PER_REQUEST: Duration = Duration::from_millis(250);
/// How often the daemon checks for requests to reset while a member is late. While the interface
/// has no carrier, nothing is reset. So when the carrier returns, the task is in this short pause,
/// and not in `PAUSE_PER_REQUEST`.
const LATE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time between two checks whether a member is late.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// With more late members than this, nothing is reset: at the fixed rate, each would be asked less
/// often than the kernel asks anyway. Only the *coordinator*, the one member that monitors all
/// others, can have that many late members. It also learns their addresses when they ask for its
/// own.
const ADDRESSES_MAX: usize = 4;

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    loop {
        let mut pause = CHECK_INTERVAL_MAX;
        // Without a tolerance, a silent member is removed so soon that the resets would not help.
        let timing = cman_node_config::timing(&context.configuration.config());
        if timing.follows_tolerance()
            && let Ok(snapshot) = context.engine.status().await
        {
            let late = late_addresses(&snapshot.status);
            if late.is_empty() {
                // Check often enough to notice a late member early within the tolerance.
                pause = pause.min(timing.tolerance / 4);
            } else if late.len() > ADDRESSES_MAX {
                pause = PAUSE_PER_REQUEST;
            } else {
                let own = context.startup.interface.address;
                // A reset needs `CAP_NET_ADMIN`. Errors are ignored, because the kernel then merely
                // keeps its own pace.
                let restarted = in_thread(move || restart_requests(own, &late)).await;
                pause = LATE_CHECK_INTERVAL.max(PAUSE_PER_REQUEST * restarted.unwrap_or(0));
            }
        }
        if pause == CHECK_INTERVAL_MAX {
            tick(pause).await
        } else {
            tokio::time::sleep(pause).await
        }
    }
}

fn late_addresses(status: &Status) -> Vec<IpAddr> {
    let late = status.nodes.iter().filter(|node| status.patience.late.contains(node.id));
    late.filter_map(|node| Some(node.address?.ip())).collect()
}

/// Resets the unanswered requests for these addresses on the interface with the address `own`.
/// Entries that are in use or were set by hand stay. Returns how many requests were reset.
fn restart_requests(own: IpAddr, addresses: &[IpAddr]) -> io::Result<u32> {
    let interfaces = cman_io::interface::interfaces()?;
    let interface = interfaces.iter().find(|interface| interface.address == own);
    let Some(interface) = interface.filter(|interface| interface.running) else { return Ok(0) };

    let mut restarted = 0;
    let mut netlink = NetlinkClient::route()?;
    for &address in addresses {
        let mut entry = NeighbourMessage::default();
        entry.header.ifindex = interface.index;
        entry.header.family =
            if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
        entry.attributes.push(NeighbourAttribute::Destination(address.into()));

        if state_of(&mut netlink, &entry) == Some(NeighbourState::Incomplete) {
            // Deleting the entry would fail the packets that wait for it, so `connect` in other
            // programs would report "No route to host". With the state `None` they stay queued.
            entry.header.state = NeighbourState::None;
            let reset = RouteNetlinkMessage::NewNeighbour(entry);
            let _refused = netlink.request(reset, NLM_F_ACK | NLM_F_REPLACE, |_| {});
            restarted += 1;
        }
    }
    Ok(restarted)
}

/// The state of an entry in the kernel's table of neighbours, or `None` if there is no such entry.
fn state_of(netlink: &mut NetlinkClient, entry: &NeighbourMessage) -> Option<NeighbourState> {
    let mut found = None;
    let request = RouteNetlinkMessage::GetNeighbour(entry.clone());
    netlink
        .request(request, NLM_F_ACK, |reply| found = NeighbourMessage::parse(reply).ok())
        .ok()?;
    Some(found?.header.state)
}
