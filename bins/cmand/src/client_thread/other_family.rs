//! Reports nodes that use the other version of the Internet Protocol.
//!
//! If names resolve to IPv4 addresses on one node and to IPv6 addresses on another, their daemons
//! never meet. So while configured nodes are missing, this task listens on the cluster's port in
//! the other address family, and logs the nodes that send to it.

use crate::context::Context;
use cman_config::{Family, NodeConfig};
use cman_io::{clock, udp::listen_by_other_family};
use cman_types::{Instant, NodeId};
use cman_wire::{HEADER_SIZE, Header, name_hash};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::UdpSocket,
    time::{sleep, timeout},
};

/// How long the socket stays open before the task checks again whether nodes are missing.
const LISTEN_TIME: Duration = Duration::from_secs(5);
/// Pause after a datagram: a node that looks for others sends several in a second.
const PAUSE: Duration = Duration::from_millis(200);
/// A node that still uses the other family is logged again after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(600);

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    let startup = &context.startup;
    let own = startup.interface.address;
    let cluster = name_hash(&startup.config.cluster_name);
    let mut logged = BTreeMap::new();
    loop {
        // If the cluster has an additional network (a *further link*) of the other family, such
        // datagrams are expected.
        let further = context.health.further_links.get().links;
        let is_expected = uses_other_family(own, further.iter().map(|link| link.address));
        let listener = if !is_expected && is_node_missing(&context).await {
            // This fails if another program uses the port, or if the system has only one family.
            listen_by_other_family(own, startup.config.port).and_then(UdpSocket::from_std).ok()
        } else {
            None
        };
        let Some(listener) = listener else {
            sleep(LISTEN_TIME).await;
            continue;
        };

        let log_senders = async {
            loop {
                let Some((sender, source)) = receive(&listener, cluster).await else { continue };
                let sender = startup.config.node(sender);
                if let Some(node) = sender.filter(|node| node.id != startup.own_node.id) {
                    let text = describe(node, source.ip(), own);
                    if is_due(&mut logged, node.id, clock::now()) {
                        tracing::warn!("{text}");
                    }
                    context.health.other_family.set(clock::now(), text);
                }
                sleep(PAUSE).await;
            }
        };
        let _over: Result<(), _> = timeout(LISTEN_TIME, log_senders).await;
    }
}

/// Whether one of this node's addresses on further links is of the other family. A link whose name
/// does not resolve has the unspecified address, and is ignored.
fn uses_other_family(own: IpAddr, mut further: impl Iterator<Item = IpAddr>) -> bool {
    further.any(|address| !address.is_unspecified() && address.is_ipv4() != own.is_ipv4())
}

/// Whether a configured node is not a member.
async fn is_node_missing(context: &Context) -> bool {
    let status = context.engine.status().await.map(|snapshot| snapshot.status);
    status.is_ok_and(|status| status.nodes.iter().any(|node| node.member.is_none()))
}

/// Receives a datagram, and returns its sender if it belongs to this cluster. The header is not
/// authenticated, so the result is good only for a hint.
async fn receive(listener: &UdpSocket, cluster: u64) -> Option<(NodeId, SocketAddr)> {
    let mut start = [0; HEADER_SIZE];
    let Ok((length, source)) = listener.recv_from(&mut start).await else {
        sleep(PAUSE).await;
        return None;
    };
    let (header, _) = Header::parse(start.get(..length)?).ok()?;
    (header.cluster == cluster).then_some((header.sender.node, source))
}

/// Whether a node was not logged recently. Notes that it is logged now.
fn is_due(logged: &mut BTreeMap<NodeId, Instant>, node: NodeId, now: Instant) -> bool {
    let is_due = logged.get(&node).is_none_or(|last| now.since(*last) >= REPEAT_AFTER);
    if is_due {
        logged.insert(node, now);
    }
    is_due
}

fn describe(node: &NodeConfig, source: IpAddr, own: IpAddr) -> String {
    format!(
        "node {} uses {} ({source}), but this node uses {} ({own}), so they cannot reach each \
         other; give each node name the same addresses on all nodes, or write IP addresses as \
         node names in cluster.conf",
        node.name,
        Family::of(source),
        Family::of(own),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_is_logged_once_in_ten_minutes() {
        let mut logged = BTreeMap::new();
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let id = |id| NodeId::new(id).unwrap();
        assert!(is_due(&mut logged, id(1), at(1)));
        assert!(!is_due(&mut logged, id(1), at(600)));
        assert!(is_due(&mut logged, id(2), at(600)));
        assert!(is_due(&mut logged, id(1), at(601)));
    }

    #[test]
    fn links_may_have_different_families() {
        // The arguments are this node's address on the first link, and those on the further links.
        let uses = |own: &str, further: &[&str]| {
            uses_other_family(
                own.parse().unwrap(),
                further.iter().map(|text| text.parse().unwrap()),
            )
        };
        assert!(
            uses("10.0.0.1", &["10.0.1.1", "2001:db8::1"]) && uses("2001:db8::1", &["10.0.0.1"])
        );
        assert!(!uses("10.0.0.1", &[]) && !uses("2001:db8::1", &["2001:db8:1::1", "0.0.0.0"]));
    }
}
