//! The fence methods that a check has shown to be unreliable, so that no fencing counts on them
//! (FR-23).
//!
//! A device that reports a running node as off would confirm any fencing without switching anything
//! off. That shows only while the node is running, so each member looks for it regularly. Any
//! member may have to do the fencing, so each one keeps the findings of all.

use cman_types::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Identifies a method of one node. It changes with the options of the devices, so a doubt does not
/// outlast their correction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct MethodId(pub u64);

/// The methods that one node doubts, each with the reason.
pub type Findings = BTreeMap<MethodId, String>;

/// The findings of all nodes, by the id of the node that has made them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Doubts(BTreeMap<u32, Findings>);

impl Doubts {
    /// Why a method must not count, if any node doubts it.
    #[must_use]
    pub fn about(&self, method: MethodId) -> Option<&String> {
        self.0.values().find_map(|findings| findings.get(&method))
    }

    /// Records that the node `own` has found a method to be unreliable.
    pub fn raise(&mut self, own: NodeId, method: MethodId, reason: String) {
        self.0.entry(own.get()).or_default().insert(method, reason);
    }

    /// Drops the finding of the node `own`, which can no longer tell whether it is true.
    pub fn withdraw(&mut self, own: NodeId, method: MethodId) {
        let mut findings = self.of_node(own);
        findings.remove(&method);
        self.adopt(own, findings);
    }

    /// Records that a method has proved to be right. The doubt of another node returns if that node
    /// is a member, and still has it.
    pub fn dispel(&mut self, method: MethodId) {
        self.0.retain(|_, findings| {
            findings.remove(&method);
            !findings.is_empty()
        });
    }

    #[must_use]
    pub fn of_node(&self, node: NodeId) -> Findings {
        self.0.get(&node.get()).cloned().unwrap_or_default()
    }

    /// Replaces the findings of a node by those that it has published.
    pub fn adopt(&mut self, node: NodeId, findings: Findings) {
        if findings.is_empty() {
            self.0.remove(&node.get());
        } else {
            self.0.insert(node.get(), findings);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubt_of_any_node_counts_until_the_method_has_proved_right() {
        let [own, other] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let method = MethodId(7);
        let mut doubts = Doubts::default();
        doubts.raise(other, method, "it lies".to_owned());

        doubts.withdraw(own, method);
        assert_eq!(doubts.about(method).unwrap(), "it lies");

        doubts.dispel(method);
        assert_eq!(doubts, Doubts::default());
    }
}
