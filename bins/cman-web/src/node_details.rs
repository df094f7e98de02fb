//! Collects the details that the status page shows for each node, in addition to the [`Overview`]
//! of the cluster: its addresses, votes and release, and a few words on its fencing.

use cman_client::ipc::{
    NodeStatus,
    classic::{FencingState, OpenFencing},
    diagnosis::Redundancy,
    fencing::{NodeFencing, Standing},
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
    /// If the node runs `cman-guard`: how soon after a loss of quorum its programs have stopped.
    guard_ms: Option<u32>,
}

/// The details by node id.
pub(crate) fn of(overview: &Overview) -> BTreeMap<u32, Details> {
    let details = |node: &NodeStatus| {
        let fencing = overview.fencing.iter().find(|fencing| fencing.node == node.id);
        let announced = overview.releases.iter().find(|known| known.node == node.id);
        let own = (node.id == overview.status.node).then_some(&overview.status.daemon.release);
        Details {
            addresses: node.addresses.clone(),
            votes: node.votes,
            release: announced.map(|known| &known.release).or(own).cloned(),
            fencing: fencing.and_then(|fencing| fencing_text(fencing, overview)),
            guard_ms: fencing.and_then(|fencing| fencing.guard_ms),
        }
    };
    overview.nodes.iter().map(|node| (node.id.get(), details(node))).collect()
}

/// Says whether a member could be fenced, or how far the fencing of an absent node has got.
fn fencing_text(fencing: &NodeFencing, overview: &Overview) -> Option<&'static str> {
    let redundancy = &overview.diagnosis.redundancy;
    match fencing.standing {
        Standing::Member if fencing.is_fenced_member => Some("fenced, but runs"),
        // A node that is alone cannot tell whether others could fence it.
        Standing::Member if redundancy.members.len() < 2 => None,
        Standing::Member => Some(readiness(redundancy, fencing.node)),
        _ => {
            let open = overview.open_fencings.iter().find(|open| open.node == fencing.node);
            progress(fencing, open, overview.status.quorum.quorate)
        }
    }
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

/// How far the fencing of an absent node has got. Without quorum, this node does not call others
/// "not fenced": it is probably the one that is cut off, and they are healthy.
fn progress(
    fencing: &NodeFencing,
    open: Option<&OpenFencing>,
    quorate: bool,
) -> Option<&'static str> {
    Some(match (fencing.standing, open) {
        // After this node has been without quorum, it waits once more for the watchdog of a fenced
        // node. The daemon shows that node as claimed, although no fencing is open (FR-14).
        (_, None) if fencing.is_claimed => "waits for its watchdog",
        (Standing::Left, _) => "left cleanly",
        (Standing::Fenced, _) => "fenced",
        (_, Some(open)) if open.state == FencingState::Failed || !open.problem.is_empty() => {
            "failed"
        }
        _ if fencing.is_claimed => "running",
        _ if !quorate => return None,
        _ => "not fenced",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUORATE: bool = true;

    fn lost_node() -> NodeFencing {
        NodeFencing {
            node: NodeId::new(1).unwrap(),
            standing: Standing::Lost,
            period: 1,
            incarnation: 1,
            is_claimed: false,
            is_fenced_member: false,
            is_restarting: false,
            is_awaited: true,
            guard_ms: None,
        }
    }

    #[test]
    fn a_node_without_quorum_does_not_call_the_others_unfenced() {
        assert_eq!(progress(&lost_node(), None, QUORATE), Some("not fenced"));
        assert_eq!(progress(&lost_node(), None, !QUORATE), None);
    }

    #[test]
    fn a_claimed_fencing_waits_runs_or_has_failed() {
        let claimed = NodeFencing { is_claimed: true, ..lost_node() };
        assert_eq!(progress(&claimed, None, QUORATE), Some("waits for its watchdog"));

        let mut open = OpenFencing {
            node: claimed.node,
            state: FencingState::Running,
            by: None,
            problem: String::new(),
            guard_ms: None,
        };
        assert_eq!(progress(&claimed, Some(&open), QUORATE), Some("running"));

        open.problem = "of the last attempt".to_owned();
        assert_eq!(progress(&claimed, Some(&open), QUORATE), Some("failed"));
    }
}
