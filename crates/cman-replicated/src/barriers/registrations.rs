//! The replicated part of barriers: which nodes have registered which barriers.
//!
//! A node's *registration* says how many nodes the barrier needs, and whether that node has
//! *arrived* at it. When enough nodes have arrived, the barrier is *complete*, and its
//! registrations are removed. Each node changes only its own registrations, by multicasting a
//! [`RegistrationOp`]. All members apply these in the same order, so they all have the same table
//! (BR-01).

use cman_types::{BarrierName, NodeId, NodeSet};
use cman_wire::{choice, field::Item, record};
use std::collections::BTreeMap;

/// The limit of barriers per node. After partitions have merged, a node sends all its registrations
/// to the other members in one message, which should stay small.
pub(crate) const BARRIERS_MAX: usize = 1024;

/// The number of nodes that stands for "all members of the view".
pub(super) const ALL_MEMBERS: u32 = 0;

/// The registrations of one node.
pub(crate) type NodeRegistrations = BTreeMap<BarrierName, BarrierRegistration>;

/// One node's registration of a barrier.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct BarrierRegistration {
    /// The number of nodes that must arrive, or 0 for all members of the view.
    pub nodes: u32,
    /// Whether a client has declared the node to have arrived, regardless of any wait.
    pub enabled: bool,
    /// Whether a client of the node is waiting at the barrier.
    pub waiting: bool,
}

record!(BarrierRegistration { nodes: u32, enabled: bool, waiting: bool });

impl Item<'_> for BarrierRegistration {
    const LIST: &'static str = "registrations";
    const COUNT_MAX: usize = BARRIERS_MAX;
}

impl BarrierRegistration {
    /// Whether the node counts towards the completion of the barrier (BR-01).
    #[must_use]
    pub const fn has_arrived(&self) -> bool {
        self.enabled || self.waiting
    }
}

/// A change of a node's own registration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RegistrationOp {
    /// Registers the barrier. A node may repeat this with the same number of nodes.
    Register {
        nodes: u32,
        enable: bool,
    },
    /// The node has arrived, even if no client waits.
    Enable,
    /// A client begins to wait.
    Wait,
    /// No client waits any more.
    StopWaiting,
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
pub(super) struct Registrations {
    pub(super) by_node: BTreeMap<NodeId, NodeRegistrations>,
}

impl Registrations {
    pub(super) fn of(&self, name: &BarrierName, node: NodeId) -> Option<BarrierRegistration> {
        self.by_node.get(&node)?.get(name).copied()
    }

    fn with_name(&self, name: &BarrierName) -> impl Iterator<Item = &BarrierRegistration> {
        self.by_node.values().filter_map(move |of_node| of_node.get(name))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&BarrierName, NodeId, BarrierRegistration)> {
        self.by_node.iter().flat_map(|(&node, of_node)| {
            of_node.iter().map(move |(name, &registration)| (name, node, registration))
        })
    }

    /// Applies an operation that `node` has sent (BR-06 to BR-09). Returns false, and changes
    /// nothing, if the operation is invalid in the present state.
    pub(super) fn apply(&mut self, node: NodeId, name: &BarrierName, op: RegistrationOp) -> bool {
        let Some(own) = self.by_node.get_mut(&node).and_then(|of_node| of_node.get_mut(name))
        else {
            // The node has no registration of this name, so all it can do is register.
            let RegistrationOp::Register { nodes, enable } = op else { return false };
            let new = BarrierRegistration { nodes, enabled: enable, waiting: false };
            return self.add(node, name, new);
        };

        match op {
            RegistrationOp::Register { nodes, .. } if nodes != own.nodes => return false,
            RegistrationOp::Register { enable, .. } => own.enabled |= enable,
            RegistrationOp::Enable => own.enabled = true,
            RegistrationOp::Wait => own.waiting = true,
            RegistrationOp::StopWaiting => own.waiting = false,
            RegistrationOp::Unregister => _ = self.by_node.entry(node).or_default().remove(name),
            RegistrationOp::SetNodes(_) if own.has_arrived() => return false,
            RegistrationOp::SetNodes(nodes) => own.nodes = nodes,
        }
        true
    }

    /// Adds a registration. Returns false if the node has reached its limit, or if another node has
    /// registered the name with a different number of nodes (BR-06).
    fn add(&mut self, node: NodeId, name: &BarrierName, new: BarrierRegistration) -> bool {
        let is_full = self.by_node.get(&node).is_some_and(|of_node| of_node.len() >= BARRIERS_MAX);
        if is_full || self.with_name(name).any(|other| other.nodes != new.nodes) {
            return false;
        }
        self.by_node.entry(node).or_default().insert(name.clone(), new);
        true
    }

    /// Removes the registrations of the nodes that are not `kept` (G-10). All waits at barriers for
    /// a fixed number of nodes end too, as that number may have included a lost node (BR-13).
    pub(super) fn on_nodes_lost(&mut self, kept: &NodeSet) {
        self.by_node.retain(|node, _| kept.contains(*node));
        for registration in self.by_node.values_mut().flat_map(BTreeMap::values_mut) {
            if registration.nodes != ALL_MEMBERS {
                registration.waiting = false;
            }
        }
    }

    /// If the barrier is complete, removes its registrations, including those of nodes that have
    /// not arrived (BR-10). Returns the nodes whose registrations were removed.
    pub(super) fn remove_completed(&mut self, name: &BarrierName, view_size: usize) -> Vec<NodeId> {
        // After a merge or a `SetNodes`, registrations of one name may ask for different numbers of
        // nodes. Each number is then a separate barrier.
        let mut arrivals_by_number: BTreeMap<u32, usize> = BTreeMap::new();
        for registration in self.with_name(name) {
            if registration.has_arrived() {
                *arrivals_by_number.entry(registration.nodes).or_default() += 1;
            }
        }
        let is_complete = |registration: &BarrierRegistration| {
            let needed = match registration.nodes {
                ALL_MEMBERS => view_size,
                nodes => nodes as usize,
            };
            arrivals_by_number.get(&registration.nodes).is_some_and(|arrivals| *arrivals >= needed)
        };

        let mut released_nodes = Vec::new();
        for (node, of_node) in &mut self.by_node {
            if of_node.get(name).is_some_and(is_complete) {
                of_node.remove(name);
                released_nodes.push(*node);
            }
        }
        released_nodes
    }
}
