//! Updates the quorum settings in the `<cman>` element of `cluster.conf` when a node is added,
//! removed or replaced.
//!
//! In these functions, `before` has the elements of all nodes before the change, and `votes` are
//! those of the added or removed node.

use crate::{draft::Draft, find};
use roxmltree::Node;

/// The attribute of `cman` that lists the ids of the nodes which win a tie.
pub(crate) const TIE_BREAKERS: &str = "auto_tie_breaker_node";

pub(crate) fn votes_of(node: Node<'_, '_>) -> u32 {
    find::number(node, "votes").unwrap_or(1)
}

/// Raises `expected_votes` for an added node. The mode `two_node`, in which either of two nodes has
/// quorum alone, ends when a third node is added.
pub(crate) fn follow_added(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    before: &[Node<'_, '_>],
    votes: u32,
) {
    let Some(cman) = find::child(root, "cman") else { return };
    if !is_two_node(cman) {
        adjust_expected_votes(draft, cman, before, |expected| expected.saturating_add(votes));
    } else if before.len() == 2 {
        draft.unset(cman, "two_node");
        draft.unset(cman, "expected_votes");
        draft.notes.push(
            "`two_node` was removed, because there are three nodes: from now on two of them are \
             needed"
                .to_owned(),
        );
    }
}

/// Lowers `expected_votes` for a removed node. Otherwise it could become so high that the remaining
/// nodes have no quorum.
pub(crate) fn follow_removed(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    before: &[Node<'_, '_>],
    votes: u32,
) {
    let Some(cman) = find::child(root, "cman") else { return };
    if !is_two_node(cman) {
        adjust_expected_votes(draft, cman, before, |expected| {
            expected.saturating_sub(votes).max(1)
        });
    }
}

/// Replaces `old_id` by `id` in the list of tie-breakers.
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

/// Applies `change` to `expected_votes`, if the file sets it to a number that counts all nodes. A
/// number below the sum of their votes is left alone, because cman then uses that sum anyway.
fn adjust_expected_votes(
    draft: &mut Draft<'_>,
    cman: Node<'_, '_>,
    before: &[Node<'_, '_>],
    change: impl FnOnce(u32) -> u32,
) {
    let sum = before.iter().map(|&node| votes_of(node)).fold(0, u32::saturating_add);
    let Some(expected) = find::number(cman, "expected_votes") else { return };
    if expected < sum {
        return;
    }

    let changed = change(expected);
    if changed != expected {
        draft.set(cman, "expected_votes", changed);
        draft.notes.push(format!("`expected_votes` is {changed}, was {expected}"));
    }
}
