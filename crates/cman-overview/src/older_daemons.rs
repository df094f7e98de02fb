//! Interprets the plain-text messages of daemons.
//!
//! Up to release 0.3.0, a daemon reports alarms only as sentences, without problem codes, and
//! refers to nodes by id. Such a daemon may still run during an upgrade, and its events stay in the
//! history afterwards. The *notes* in a status have no codes in any release, so they are recognised
//! here too.

use cman_client::ipc::{
    NodeStatus, StatusReply,
    diagnosis::{Diagnosis, Redundancy, ServicePlaces, VoteCount},
    nodes::NodeState,
    problems::{Problem, ProblemCode},
    services::{ServiceState, ServiceStatus},
    status::{FENCES_ON_REQUEST, Flag, GUARD_NOTE, RESET_ALARM},
};
use cman_types::text;

/// Replaces `node 3` by the name of that node.
#[must_use]
pub fn with_names(text: &str, nodes: &[NodeStatus]) -> String {
    text::with_names(text, |id| Some(&nodes.iter().find(|node| node.id == id)?.name))
}

/// Whether a note of the daemon says how its node fences, or is fenced.
#[must_use]
pub fn is_about_fencing(note: &str) -> bool {
    note == FENCES_ON_REQUEST || note.starts_with(GUARD_NOTE)
}

/// Derives the *diagnosis*, which an older daemon cannot send: the problems with their codes, and
/// the facts that show which failures the cluster would survive. It also replaces ids by names in
/// its status. The result says nothing about fencing, because the status has no facts about it.
pub(crate) fn adapt(
    status: &mut StatusReply,
    nodes: &[NodeStatus],
    services: &[ServiceStatus],
) -> Diagnosis {
    status.quorum.why = with_names(&status.quorum.why, nodes);
    let problem = |alarm: &String| Problem::new(code(alarm), with_names(alarm, nodes));
    let problems: Vec<_> = status.alarms.iter().map(problem).collect();

    let members = nodes.iter().filter(|node| node.state == NodeState::Member);
    let (members, votes): (Vec<_>, Vec<_>) = members.map(|node| (node.id, node.votes)).unzip();
    // The votes that the members must have among themselves. With `two_node`, one is enough.
    // Otherwise the votes of a witness or quorum device reduce that number, unless it has a
    // problem.
    let needed = if status.flags.contains(&Flag::TwoNode) {
        1
    } else if problems.iter().any(|problem| problem.code.concerns_arbiter()) {
        status.quorum.needed
    } else {
        // The votes that do not belong to a member are those of the device.
        let device_votes = votes.iter().copied().fold(status.quorum.votes, u32::saturating_sub);
        status.quorum.needed.saturating_sub(device_votes)
    };

    let places = |service: &ServiceStatus| ServicePlaces {
        name: service.name.clone(),
        holder: service.node,
        candidates: service.node.iter().chain(&service.standby).copied().collect(),
        needs_fencing: false,
        // Any other member that may run the service would be listed, either as a standby or with an
        // obstacle that keeps it from running the service. If there is none, the service is
        // restricted to one node.
        is_pinned: service.standby.is_empty() && service.obstacles.is_empty(),
    };
    let services = services
        .iter()
        .filter(|service| service.state != ServiceState::Stopped)
        .map(places)
        .collect();

    let counts = vec![VoteCount { votes, needed }];
    let redundancy = Redundancy { members, counts, services, ..Redundancy::default() };
    Diagnosis { problems, redundancy, ..Diagnosis::default() }
}

/// Guesses the code of an alarm. Only the codes that affect the verdict on the cluster matter.
fn code(alarm: &str) -> ProblemCode {
    match alarm {
        RESET_ALARM => ProblemCode::Resetting,
        _ if alarm.contains("witness") => ProblemCode::WitnessFailing,
        _ => ProblemCode::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::fake_daemon::member_node;
    use cman_types::NodeId;

    #[test]
    fn only_ids_of_known_nodes_are_replaced_by_names() {
        let node = |id, name| member_node(NodeId::new(id).unwrap(), name);
        let nodes = [node(1, "db-a"), node(11, "db-b")];
        for (text, expected) in [
            ("node 1 left: detected by node 11", "db-a left: detected by db-b"),
            // An unknown id, and texts that only resemble an id, stay as they are.
            ("node 12, node id 1, this node", "node 12, node id 1, this node"),
            ("node ", "node "),
            ("node 1.2.3.4, node 1-a, node 1::2", "node 1.2.3.4, node 1-a, node 1::2"),
            ("node 1: lost by node 11.", "db-a: lost by db-b."),
            ("lost contact with coordinator 11", "lost contact with coordinator db-b"),
        ] {
            assert_eq!(with_names(text, &nodes), expected);
        }
    }
}
