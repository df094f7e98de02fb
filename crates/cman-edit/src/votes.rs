//! Keeps the expected votes and the tie-breakers in line with the nodes.

use crate::{draft::Draft, find};
use roxmltree::Node;

/// The attribute of `cman` that lists the ids of the nodes which win a tie.
pub(crate) const TIE_BREAKERS: &str = "auto_tie_breaker_node";

/// The votes of a node.
pub(crate) fn votes_of(node: Node<'_, '_>) -> u32 {
    find::number(node, "votes").unwrap_or(1)
}

/// Adapts the file to a node that is added.
///
/// A number of expected votes that counts every node counts the new one as well: otherwise it would
/// be too low, or, once nodes are removed, so high that the remaining ones have no quorum. Two
/// nodes that may act alone are two no longer.
pub(crate) fn follow_added(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    before: &[Node<'_, '_>],
    votes: u32,
) {
    let Some(cman) = find::child(root, "cman") else { return };
    if !is_two_node(cman) {
        return follow(draft, cman, before, |expected| expected.saturating_add(votes));
    }
    if before.len() == 2 {
        draft.unset(cman, "two_node");
        draft.unset(cman, "expected_votes");
        draft.notes.push(
            "`two_node` was removed, because there are three nodes: from now on two of them are \
             needed"
                .to_owned(),
        );
    }
}

/// Adapts the file to a node that is removed.
pub(crate) fn follow_removed(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    before: &[Node<'_, '_>],
    votes: u32,
) {
    let Some(cman) = find::child(root, "cman") else { return };
    if !is_two_node(cman) {
        follow(draft, cman, before, |expected| expected.saturating_sub(votes).max(1));
    }
}

/// Adapts a list of tie-breakers to a node that gets a new id.
pub(crate) fn follow_replaced(draft: &mut Draft<'_>, root: Node<'_, '_>, old_id: u32, id: u32) {
    let Some(cman) = find::child(root, "cman") else { return };
    let Some(list) = find::value(cman, TIE_BREAKERS) else { return };
    let id = id.to_string();
    let words = list.split_ascii_whitespace();
    let words = words.map(|word| if word.parse() == Ok(old_id) { &id } else { word });
    draft.set(cman, TIE_BREAKERS, words.collect::<Vec<_>>().join(" "));
}

pub(crate) fn is_two_node(cman: Node<'_, '_>) -> bool {
    find::number(cman, "two_node").is_some_and(|number| number != 0)
}

fn follow(
    draft: &mut Draft<'_>,
    cman: Node<'_, '_>,
    before: &[Node<'_, '_>],
    change: impl FnOnce(u32) -> u32,
) {
    let sum = before.iter().map(|&node| votes_of(node)).fold(0, u32::saturating_add);
    let expected = find::number(cman, "expected_votes").filter(|&given| given >= sum);
    let Some(expected) = expected else { return };
    let changed = change(expected);
    if changed != expected {
        draft.set(cman, "expected_votes", changed);
        draft.notes.push(format!("`expected_votes` is {changed}, was {expected}"));
    }
}
