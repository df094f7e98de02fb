//! What the page shows of each node beside the overview.

use cman_client::{
    Connection,
    ipc::{
        NodeStatus,
        classic::FencingState,
        fencing::{NodeFencing, Standing},
    },
};
use cman_overview::Overview;
use serde::Serialize;
use std::{collections::BTreeMap, net::IpAddr};

/// The details of one node. `None` stands for something that the daemon does not know.
#[derive(Debug, Serialize)]
pub(crate) struct Details {
    addresses: Vec<IpAddr>,
    votes: u32,
    release: Option<String>,
    fencing: Option<&'static str>,
    /// The time within which its guard stops its programs.
    guard_ms: Option<u32>,
}

/// The details by node id.
pub(crate) fn read(daemon: &mut Connection, overview: &Overview) -> BTreeMap<u32, Details> {
    // An older daemon does not have these.
    let status = daemon.fencing_status().ok();
    let open = daemon.open_fencings().unwrap_or_default();
    let details = |node: &NodeStatus| {
        let fencing = status.as_ref().and_then(|status| status.of(node.id));
        let has_failed = open.iter().any(|open| {
            open.node == node.id && (open.state == FencingState::Failed || !open.problem.is_empty())
        });
        let announced = overview.releases.iter().find(|known| known.node == node.id);
        let own = (node.id == overview.status.node).then_some(&overview.status.daemon.release);
        Details {
            addresses: node.addresses.clone(),
            votes: node.votes,
            release: announced.map(|known| &known.release).or(own).cloned(),
            fencing: fencing.and_then(|it| words(it, has_failed, overview.status.quorum.quorate)),
            guard_ms: fencing.and_then(|fencing| fencing.guard_ms),
        }
    };
    overview.nodes.iter().map(|node| (node.id.get(), details(node))).collect()
}

/// The state of fencing. The nodes that a part without quorum has lost are probably healthy.
fn words(fencing: &NodeFencing, has_failed: bool, quorate: bool) -> Option<&'static str> {
    Some(match fencing.standing {
        Standing::Member if fencing.is_fenced_member => "fenced, but runs",
        Standing::Member | Standing::Left => "not needed",
        Standing::Fenced => "fenced",
        _ if has_failed => "failed",
        _ if fencing.is_claimed => "running",
        _ if !quorate => return None,
        Standing::Lost | Standing::Unknown => "not fenced",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::NodeId;

    #[test]
    fn a_node_without_quorum_does_not_call_the_others_unfenced() {
        let lost = NodeFencing {
            node: NodeId::new(1).unwrap(),
            standing: Standing::Lost,
            period: 1,
            incarnation: 1,
            is_claimed: false,
            is_fenced_member: false,
            is_restarting: false,
            is_awaited: true,
            guard_ms: None,
        };
        assert_eq!(words(&lost, false, true), Some("not fenced"));
        assert_eq!(words(&lost, false, false), None);
        let claimed = NodeFencing { is_claimed: true, ..lost };
        assert_eq!(words(&claimed, false, true), Some("running"));
        assert_eq!(words(&claimed, true, true), Some("failed"), "also during the next attempt");
    }
}
