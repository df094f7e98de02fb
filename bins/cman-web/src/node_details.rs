//! What the page shows of each node beside the overview.

use cman_client::{
    Connection,
    ipc::{
        NodeStatus,
        classic::{FencingState, OpenFencing},
        diagnosis::Redundancy,
        fencing::{NodeFencing, Standing},
    },
};
use cman_overview::Overview;
use cman_types::NodeId;
use cman_verdict::losses::Loss;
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
        let words = |it: &NodeFencing| match it.standing {
            Standing::Member if it.is_fenced_member => Some("fenced, but runs"),
            // A node that is alone cannot tell whether others could fence it.
            Standing::Member if overview.diagnosis.redundancy.members.len() < 2 => None,
            Standing::Member => {
                overview.has_codes.then(|| readiness(&overview.diagnosis.redundancy, node.id))
            }
            _ => progress(
                it,
                open.iter().find(|open| open.node == node.id),
                overview.status.quorum.quorate,
            ),
        };
        let announced = overview.releases.iter().find(|known| known.node == node.id);
        let own = (node.id == overview.status.node).then_some(&overview.status.daemon.release);
        Details {
            addresses: node.addresses.clone(),
            votes: node.votes,
            release: announced.map(|known| &known.release).or(own).cloned(),
            fencing: fencing.and_then(words),
            guard_ms: fencing.and_then(|fencing| fencing.guard_ms),
        }
    };
    overview.nodes.iter().map(|node| (node.id.get(), details(node))).collect()
}

/// Whether the others would fence a member after its failure.
fn readiness(facts: &Redundancy, node: NodeId) -> &'static str {
    if !facts.need_fencing.contains(&node) {
        "not automatic"
    } else if Loss::of(facts, [node].into_iter().collect()).unfenced.is_empty() {
        "ready"
    } else {
        "would fail"
    }
}

/// The fencing of an absent node. Those that a part without quorum has lost are probably healthy.
fn progress(
    fencing: &NodeFencing,
    open: Option<&OpenFencing>,
    quorate: bool,
) -> Option<&'static str> {
    Some(match (fencing.standing, open) {
        // FR-14
        (_, None) if fencing.is_claimed => "waits for its watchdog",
        (Standing::Left, _) => "left cleanly",
        (Standing::Fenced, _) => "fenced",
        (_, Some(it)) if it.state == FencingState::Failed || !it.problem.is_empty() => "failed",
        _ if fencing.is_claimed => "running",
        _ if !quorate => return None,
        _ => "not fenced",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(progress(&lost, None, true), Some("not fenced"));
        assert_eq!(progress(&lost, None, false), None);
        let claimed = NodeFencing { is_claimed: true, ..lost };
        assert_eq!(progress(&claimed, None, true), Some("waits for its watchdog"));
        let (node, state, problem) = (lost.node, FencingState::Running, String::new());
        let mut open = OpenFencing { node, state, by: None, problem, guard_ms: None };
        assert_eq!(progress(&claimed, Some(&open), true), Some("running"));
        open.problem = "of the last attempt".to_owned();
        assert_eq!(progress(&claimed, Some(&open), true), Some("failed"));
    }
}
