//! Resolves the names of the other nodes in the background.
//!
//! The daemon does not wait for this when it starts, because it also learns the address of a peer
//! from its datagrams.

use crate::engine::{EngineCommand, EngineHandle};
use cman_config::{Config, Family, NodeConfig};
use cman_io::resolve::addresses_of;
use cman_types::{NodeId, address::is_refused_loopback};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    thread,
    time::Duration,
};

/// The limit for one name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before failed names are tried again. It doubles up to the maximum.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The resolver of the C library needs a large stack.
const STACK_BYTES: usize = 512 << 10;

/// Starts the thread. It ends when all names are resolved. `own` is this node's address.
pub(crate) fn resolve(
    config: &Config,
    own_node: NodeId,
    own: IpAddr,
    engine: EngineHandle,
) -> io::Result<()> {
    let port = config.port;
    // If this machine has followed its name to a new address, the others may have too (CF-17).
    let written = config.node(own_node).and_then(NodeConfig::written_address);
    let has_moved = written.is_some_and(|written| written != own);
    let mut unresolved: Vec<(NodeId, String)> = config
        .nodes
        .iter()
        .filter(|node| node.id != own_node)
        .map(|node| (node.id, if has_moved { &node.name } else { node.host() }.to_owned()))
        .collect();

    thread::Builder::new().name("cman-peers".into()).stack_size(STACK_BYTES).spawn(move || {
        let mut pause = PAUSE_MIN;
        let mut is_first_round = true;
        loop {
            // Report the names that can be resolved now, and keep the others for the next round.
            unresolved.retain(|(node, name)| match address_of(name, own) {
                Ok(ip) => {
                    let address = SocketAddr::new(ip, port);
                    engine.send_blocking(EngineCommand::PeerResolved { node: *node, address });
                    false
                }
                Err(why) => {
                    if is_first_round {
                        tracing::warn!("{why}; its address will be taken from its datagrams");
                    }
                    true
                }
            });
            if unresolved.is_empty() {
                return;
            }

            is_first_round = false;
            thread::sleep(pause);
            pause = (pause * 2).min(PAUSE_MAX);
        }
    })?;
    Ok(())
}

/// The first address of the same family as our own address. Other families cannot be reached from
/// it.
fn address_of(name: &str, own: IpAddr) -> Result<IpAddr, String> {
    let all = addresses_of(name, RESOLVE_TIMEOUT).map_err(|error| error.to_string())?;
    reachable(&all, own).ok_or_else(|| match all.iter().find(|ip| !ip.is_loopback()) {
        Some(other) => format!(
            "the name {name} has no {} address, only {other}, but this node uses {own}; give all \
             nodes addresses of one family, the same on every node",
            Family::of(own)
        ),
        None => format!("the name {name} has no address that can be reached from {own}"),
    })
}

/// The first of the addresses of another node that can be reached from `own`. A loopback address
/// would lead to this machine, so it is skipped, unless it is in the range that cman reserves for a
/// cluster on one machine.
pub(crate) fn reachable(addresses: &[IpAddr], own: IpAddr) -> Option<IpAddr> {
    let mut usable = addresses.iter().copied().filter(|ip| !is_refused_loopback(*ip));
    usable.find(|ip| Family::of(*ip) == Family::of(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_must_be_of_the_own_family() {
        let own = "10.0.0.1".parse().unwrap();
        assert_eq!(address_of("10.0.0.2", own), Ok("10.0.0.2".parse().unwrap()));
        assert!(address_of("2001:db8::2", own).unwrap_err().contains("2001:db8::2"));
        assert!(address_of("127.0.0.1", own).is_err());
    }
}
