//! Collects the alarms that a daemon raises about its cluster. Each submodule covers one subject.
//!
//! Clients such as `cman status` show these alarms, and add those that follow from the daemon's
//! other replies.

pub mod fencing;
pub mod gfs2;
pub(crate) mod services;
pub mod votes;
pub mod witness;

use crate::{Observations, maintenance};
use cman_ipc::problems::{Problem, ProblemCode};
use cman_types::NodeId;

/// The problems that this node detects by itself. The order matters, because the one-line summary
/// of `cman check` shows only the first problem.
#[must_use]
pub fn of_node(seen: &Observations<'_>) -> Vec<Problem> {
    let Observations { at, wall, config, status, ref machine, .. } = *seen;
    let of_machine = machine.problems.iter().cloned();
    (machine.overlaps.iter().cloned())
        .chain(other_wire_versions(seen))
        .chain(votes::alarms(at, status, config))
        .chain(seen.long_waits().alarms(config))
        .chain(of_machine)
        .chain(witness::alarms(seen))
        .chain(fencing::all(seen))
        .chain(maintenance::alarms(wall, status, config))
        .chain(seen.withdrawals.iter().filter_map(|(&node, why)| withdrawal(seen, node, why)))
        .collect()
}

/// The alarm about a node that cman itself has taken out of the cluster, for example because it
/// cannot stop a service. Such a node leaves cleanly, so without an alarm it would seem that an
/// operator had stopped it.
fn withdrawal(seen: &Observations<'_>, node: NodeId, why: &str) -> Option<Problem> {
    let name = &seen.config.node(node)?.name;
    let is_member = seen.status.view.iter().any(|view| view.member_of_node(node).is_some());
    let verb = if is_member { "is leaving" } else { "has left" };
    let text = format!("{name} {verb} the cluster because {why}");
    Some(Problem::new(ProblemCode::NodeWithdrew, text).on(node))
}

/// An alarm for each node whose release cannot form a cluster with this one.
fn other_wire_versions(seen: &Observations<'_>) -> Vec<Problem> {
    let own = seen.status.wire_version;
    let problem = |&(node, version): &(NodeId, u8)| {
        let name = seen.config.node_name(node);
        let (age, remedy) = if version < own {
            ("an older", "on every node that still runs the older one")
        } else {
            ("a newer", "here, and on every other node that still runs the older one")
        };
        let text = format!(
            "{name} runs {age} release of cman, which cannot form a cluster with this one (wire \
             version {version} there, {own} here). Install the newer release and restart cman \
             {remedy}. The nodes then join by themselves"
        );
        Problem::new(ProblemCode::WireVersion, text).on(node)
    };
    seen.status.other_wire_versions.iter().map(problem).collect()
}
