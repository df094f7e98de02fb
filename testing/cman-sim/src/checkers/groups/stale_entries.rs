//! Checks that process groups have no stale entries. When a node drops out of the view, its
//! processes must disappear from all groups (G-03).

use cman_node::{GroupName, Process};
use cman_types::{NodeId, View};

use crate::violation::{Check, Violation};

/// Checks that each process in the `groups` of `node` runs on a member of its last installed view.
pub(super) fn check<'a>(
    node: NodeId,
    view: Option<&View>,
    groups: impl Iterator<Item = (&'a GroupName, &'a [Process])>,
) -> Check {
    let is_member =
        |process: &Process| view.is_some_and(|view| view.member_of_node(process.node).is_some());
    for (group, members) in groups {
        if let Some(stale) = members.iter().find(|process| !is_member(process)) {
            let nodes: Vec<_> = view.iter().flat_map(|view| view.nodes()).collect();
            let what = format!("{group:?} lists {stale:?} in a view of {nodes:?}");
            return Err(Violation::new("groups list members of the view", &[node], what));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::view;

    #[test]
    fn a_process_of_a_node_outside_the_view_is_a_violation() {
        let view = view(5, &[1, 2]);
        let me = NodeId::new(1).unwrap();
        let group = GroupName::new(b"g").unwrap();
        let check_process_on = |node: u32, view: Option<&View>| {
            let process = Process { node: NodeId::new(node).unwrap(), pid: 7 };
            check(me, view, [(&group, &[process][..])].into_iter())
        };

        assert!(check_process_on(2, Some(&view)).is_ok());
        assert!(check_process_on(3, Some(&view)).is_err());
        assert!(check_process_on(1, None).is_err(), "without a view, no node is a member");
    }
}
