//! The barrier registrations of all nodes. They are the same at all synchronized members (BR-01).

use cman_types::{BarrierName, NodeId, NodeSet};
use cman_wire::{choice, field::Item, record};
use std::collections::BTreeMap;

/// Most barriers of one node, so that its snapshot stays small.
pub(crate) const BARRIERS_MAX: usize = 1024;

/// The registrations of one node.
pub(crate) type NodeRegistrations = BTreeMap<BarrierName, BarrierRegistration>;

/// One node's registration of a barrier.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct BarrierRegistration {
    /// The number of nodes that must arrive; 0 for all members.
    pub nodes: u32,
    /// Whether the node has arrived without waiting.
    pub enabled: bool,
    /// Whether a client of the node waits.
    pub waiting: bool,
}

record!(BarrierRegistration { nodes: u32, enabled: bool, waiting: bool });

impl Item<'_> for BarrierRegistration {
    const LIST: &'static str = "registrations";
    const COUNT_MAX: usize = BARRIERS_MAX;
}

impl BarrierRegistration {
    /// Whether the node has arrived (BR-01).
    #[must_use]
    pub const fn has_arrived(&self) -> bool {
        self.enabled || self.waiting
    }
}

/// A change of a node's own registration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RegistrationOp {
    /// Registers the barrier, possibly again.
    Register { nodes: u32, enable: bool },
    /// The node has arrived.
    Enable,
    /// A client waits.
    Wait,
    /// No client waits any more.
    StopWaiting,
    /// Removes the registration.
    Unregister,
    /// Changes the number of nodes that must arrive.
    SetNodes(u32),
}

choice!(RegistrationOp {
    1 = Register { nodes, enable },
    2 = Enable,
    3 = Wait,
    4 = StopWaiting,
    5 = Unregister,
    6 = SetNodes(nodes),
});

/// The registrations of all nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Registrations(pub(super) BTreeMap<NodeId, NodeRegistrations>);

impl Registrations {
    pub(super) fn of(&self, name: &BarrierName, node: NodeId) -> Option<BarrierRegistration> {
        self.0.get(&node)?.get(name).copied()
    }

    fn with_name(&self, name: &BarrierName) -> impl Iterator<Item = &BarrierRegistration> {
        self.0.values().filter_map(move |of_node| of_node.get(name))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&BarrierName, NodeId, BarrierRegistration)> {
        self.0.iter().flat_map(|(&node, all)| all.iter().map(move |(name, &it)| (name, node, it)))
    }

    /// Applies an operation (BR-06 to BR-09). Returns false, and changes nothing, if it is not
    /// possible.
    pub(super) fn apply(&mut self, node: NodeId, name: &BarrierName, op: RegistrationOp) -> bool {
        let Some(own) = self.0.get_mut(&node).and_then(|of_node| of_node.get_mut(name)) else {
            let RegistrationOp::Register { nodes, enable } = op else { return false };
            return self.add(
                node,
                name,
                BarrierRegistration { nodes, enabled: enable, waiting: false },
            );
        };
        match op {
            RegistrationOp::Register { nodes, .. } if nodes != own.nodes => return false,
            RegistrationOp::Register { enable, .. } => own.enabled |= enable,
            RegistrationOp::Enable => own.enabled = true,
            RegistrationOp::Wait => own.waiting = true,
            RegistrationOp::StopWaiting => own.waiting = false,
            RegistrationOp::Unregister => _ = self.0.entry(node).or_default().remove(name),
            RegistrationOp::SetNodes(_) if own.has_arrived() => return false,
            RegistrationOp::SetNodes(nodes) => own.nodes = nodes,
        }
        true
    }

    /// A new registration must have the same number of nodes as all others of its name (BR-06).
    fn add(&mut self, node: NodeId, name: &BarrierName, new: BarrierRegistration) -> bool {
        let is_full = self.0.get(&node).is_some_and(|of_node| of_node.len() >= BARRIERS_MAX);
        if is_full || self.with_name(name).any(|other| other.nodes != new.nodes) {
            return false;
        }
        self.0.entry(node).or_default().insert(name.clone(), new);
        true
    }

    /// Removes the registrations of lost nodes (G-10), and ends all waits at barriers for a number
    /// of nodes (BR-13).
    pub(super) fn on_nodes_lost(&mut self, kept: &NodeSet) {
        self.0.retain(|node, _| kept.contains(*node));
        for registration in self.0.values_mut().flat_map(BTreeMap::values_mut) {
            registration.waiting &= registration.nodes == 0;
        }
    }

    /// Removes the registrations of the complete barriers of this name, in a view of that many
    /// `members` (BR-10). Returns their nodes.
    pub(super) fn end_complete(&mut self, name: &BarrierName, members: usize) -> Vec<NodeId> {
        // Each number of nodes is a barrier of its own.
        let mut arrived: BTreeMap<u32, usize> = BTreeMap::new();
        for registration in self.with_name(name).filter(|it| it.has_arrived()) {
            *arrived.entry(registration.nodes).or_default() += 1;
        }
        let is_complete = |&BarrierRegistration { nodes, .. }: &_| {
            let needed = if nodes == 0 { members } else { nodes as usize };
            arrived.get(&nodes).is_some_and(|count| *count >= needed)
        };
        let ended =
            self.0.iter_mut().filter(|(_, of_node)| of_node.get(name).is_some_and(is_complete));
        ended.filter_map(|(node, of_node)| of_node.remove(name).map(|_| *node)).collect()
    }
}
