//! Lists of names, and a loss as a clause.

use crate::losses::Loss;
use cman_ipc::NodeStatus;
use cman_types::NodeId;

/// The most names in a list.
const NAMES_MAX: usize = 4;

/// The first names, and how many more there are.
#[must_use]
pub fn some(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, others @ [_, ..])) => format!("{} and {} more", first.join(" "), others.len()),
        _ => names.join(" "),
    }
}

/// The same as a part of a sentence: `n1, n2 and n3`.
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
    found.map_or_else(|| format!("node {node}"), |found| found.name.clone())
}

/// What a loss that is not survived does, as the predicate of a sentence: `stops web`.
pub fn effect(loss: &Loss, name: impl Fn(NodeId) -> String) -> String {
    let unfenced = listed(&loss.unfenced.iter().copied().map(name).collect::<Vec<_>>());
    let stopped = if loss.ends_quorum { "the cluster".to_owned() } else { listed(&loss.stopped) };
    match (stopped.as_str(), unfenced.as_str()) {
        (_, "") => format!("stops {stopped}"),
        ("", _) => format!("needs an operator, because {unfenced} cannot be fenced"),
        _ => format!("stops {stopped}, and {unfenced} cannot be fenced"),
    }
}
