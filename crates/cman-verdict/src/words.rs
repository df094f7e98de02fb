//! Formats lists of names, and the effect of losing nodes, for messages to the operator.

use crate::losses::Loss;
use cman_ipc::NodeStatus;
use cman_types::NodeId;

/// A list shows at most this many names, and only counts the rest.
const NAMES_MAX: usize = 4;

/// The names separated by spaces: `n1 n2 n3 n4 and 2 more`.
#[must_use]
pub fn some(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, others @ [_, ..])) => format!("{} and {} more", first.join(" "), others.len()),
        _ => names.join(" "),
    }
}

/// The names as a part of a sentence: `n1, n2 and n3`, or `n1, n2, n3, n4 and 2 more`.
#[must_use]
pub fn listed(names: &[String]) -> String {
    match (names.split_at_checked(NAMES_MAX), names) {
        (Some((first, others @ [_, ..])), _) => {
            format!("{} and {} more", first.join(", "), others.len())
        }
        (_, [first @ .., last]) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

/// The verb that follows such a list.
pub(crate) const fn is_or_are(names: &[String]) -> &'static str {
    if names.len() == 1 { "is" } else { "are" }
}

/// The name of a node, or its number if it is not configured any more.
#[must_use]
pub fn name(node: NodeId, nodes: &[NodeStatus]) -> String {
    let found = nodes.iter().find(|found| found.id == node);
    match found {
        Some(found) => found.name.clone(),
        None if nodes.is_empty() => format!("node {node}"),
        None => format!("former node {node}"),
    }
}

/// The effect of a loss of nodes that the cluster does not survive. It completes a sentence such as
/// "A failure of n1 ...", for example with `stops web`.
pub fn effect(loss: &Loss, name: impl Fn(NodeId) -> String) -> String {
    let unfenced = listed(&loss.unfenced.iter().copied().map(name).collect::<Vec<_>>());
    let stopped = if loss.ends_quorum { "the cluster".to_owned() } else { listed(&loss.stopped) };
    match (stopped.as_str(), unfenced.as_str()) {
        (_, "") => format!("stops {stopped}"),
        ("", _) => format!("needs an operator, because {unfenced} cannot be fenced"),
        _ => format!("stops {stopped}, and {unfenced} cannot be fenced"),
    }
}
