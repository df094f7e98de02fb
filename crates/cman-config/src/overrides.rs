//! Values of the command line or the environment that replace those of the file on one node.

use crate::{
    config::{CLUSTER_NAME_MAX, Config, NodeConfig, cluster_id_of, comparable},
    value::reaches_other_machines,
};
use cman_types::NodeId;
use core::net::IpAddr;

/// Values that replace those of the file on this node.
///
/// Votes cannot be overridden, because two groups of nodes that count differently could both have
/// quorum. They have to be changed in the running cluster instead.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Overrides {
    /// The name of the cluster, 1 to 16 bytes without control characters.
    pub cluster_name: Option<String>,
    /// The control port. It must be at least 2, because data uses the port below it.
    pub port: Option<u16>,
    /// The address to which datagrams for all nodes are sent.
    pub multicast: Option<IpAddr>,
    /// Lets one of two nodes continue alone. `false` leaves the setting of the file as it is.
    pub two_node: bool,
    /// Replaces the id that the file gives to this node.
    pub node_id: Option<NodeId>,
    /// The name of this node. Its address is resolved from this name.
    pub node_name: Option<String>,
}

/// Why an override is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OverrideError {
    /// The name of the cluster is empty, too long, or has control characters.
    #[error(
        "the cluster name \"{}\" cannot be used; give one of 1 to {CLUSTER_NAME_MAX} bytes without \
         control characters", .0.escape_debug()
    )]
    ClusterName(String),
    /// Port 0 does not exist, and port 1 leaves none below it for data.
    #[error("the port {0} cannot be used, because data needs the port below it; use 2 or higher")]
    Port(u16),
    /// The address is not a multicast address that reaches other machines.
    #[error("{0} is not a multicast address; use one in 224.0.0.0/4 or ff00::/8")]
    Multicast(IpAddr),
    /// `two_node` is for exactly two nodes with one vote each.
    #[error(
        "two-node mode is for two nodes with one vote each, and the configuration has {nodes} \
         nodes with {votes} votes; correct the configuration, or leave the option out"
    )]
    TwoNode {
        /// How many nodes there are.
        nodes: usize,
        /// The sum of their votes.
        votes: u64,
    },
    /// With `auto_tie_breaker`, only one of two nodes continues alone.
    #[error(
        "two-node mode cannot be combined with `auto_tie_breaker`; remove that from the \
         configuration, or leave the option out"
    )]
    TieBreaker,
    /// Another node has that id.
    #[error("the node id {id} belongs to {name} in the configuration; choose an unused one")]
    NodeId {
        id: NodeId,
        /// The node that has this id.
        name: String,
    },
    /// Another node has that name.
    #[error("the name \"{name}\" belongs to node {id} in the configuration; choose an unused one")]
    NodeName {
        name: String,
        /// The node that has this name.
        id: NodeId,
    },
}

impl Config {
    /// Applies the overrides of the node `me`. Returns the configuration and that node.
    ///
    /// # Errors
    /// The first override that makes no valid configuration; see [`OverrideError`].
    pub fn overridden(
        mut self,
        me: NodeConfig,
        overrides: &Overrides,
    ) -> Result<(Self, NodeConfig), OverrideError> {
        if let Some(name) = &overrides.cluster_name {
            self.rename(name)?;
        }
        if let Some(port) = overrides.port {
            if port < 2 {
                return Err(OverrideError::Port(port));
            }
            self.port = port;
        }
        if let Some(address) = overrides.multicast {
            if !reaches_other_machines(address) {
                return Err(OverrideError::Multicast(address));
            }
            self.multicast = Some(address);
        }
        if overrides.two_node && !self.two_node {
            self.become_two_node()?;
        }
        let me = self.rename_node(me, overrides)?;
        Ok((self, me))
    }

    /// Renames the cluster. A cluster id that was derived from the old name is derived again.
    fn rename(&mut self, name: &str) -> Result<(), OverrideError> {
        let is_printable = !name.contains(char::is_control);
        if name.trim().is_empty() || name.len() > CLUSTER_NAME_MAX || !is_printable {
            return Err(OverrideError::ClusterName(name.to_owned()));
        }
        if self.cluster_id == cluster_id_of(&self.cluster_name) {
            self.cluster_id = cluster_id_of(name);
        }
        name.clone_into(&mut self.cluster_name);
        Ok(())
    }

    fn become_two_node(&mut self) -> Result<(), OverrideError> {
        let votes = self.nodes.iter().map(|node| u64::from(node.votes)).sum();
        if self.nodes.len() != 2 || self.nodes.iter().any(|node| node.votes != 1) {
            return Err(OverrideError::TwoNode { nodes: self.nodes.len(), votes });
        }
        if self.auto_tie_breaker.is_some() {
            return Err(OverrideError::TieBreaker);
        }
        // These are the settings that `two_node` implies in a file.
        self.two_node = true;
        self.wait_for_all = true;
        self.expected_votes = 1;
        Ok(())
    }

    /// Applies the overrides of the id and the name to the node `me`.
    fn rename_node(
        &mut self,
        me: NodeConfig,
        overrides: &Overrides,
    ) -> Result<NodeConfig, OverrideError> {
        // With a new name, the address is resolved from that name.
        let address = if overrides.node_name.is_some() { None } else { me.address };
        let renamed = NodeConfig {
            id: overrides.node_id.unwrap_or(me.id),
            name: overrides.node_name.clone().unwrap_or(me.name),
            address,
            ..me
        };

        for other in self.nodes.iter().filter(|node| node.id != me.id) {
            if other.id == renamed.id {
                return Err(OverrideError::NodeId { id: other.id, name: other.name.clone() });
            }
            if comparable(&other.name) == comparable(&renamed.name) {
                return Err(OverrideError::NodeName { name: renamed.name, id: other.id });
            }
        }

        self.nodes.retain(|node| node.id != me.id);
        self.nodes.push(renamed.clone());
        self.nodes.sort_unstable_by_key(|node| node.id);
        Ok(renamed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    /// Applies the overrides to n1 in the cluster "alpha", which has this many nodes.
    fn overridden(
        nodes: u32,
        overrides: &Overrides,
    ) -> Result<(Config, NodeConfig), OverrideError> {
        let names: Vec<_> = (1..=nodes).map(|id| (id, format!("n{id}"))).collect();
        let names: Vec<_> = names.iter().map(|(id, name)| (*id, name.as_str())).collect();
        let text = crate::template("alpha", &names, None);
        let config = crate::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let me = config.node(id(1)).unwrap().clone();
        config.overridden(me, overrides)
    }

    #[test]
    fn empty_overrides_change_nothing() {
        let (config, me) = overridden(3, &Overrides::default()).unwrap();
        assert_eq!((config.cluster_name.as_str(), config.port, me.id), ("alpha", 5405, id(1)));
    }

    #[test]
    fn the_cluster_takes_another_name_number_port_and_address() {
        let (config, _) = overridden(
            3,
            &Overrides {
                cluster_name: Some("a".into()),
                port: Some(6809),
                multicast: Some("239.1.2.3".parse().unwrap()),
                ..Overrides::default()
            },
        )
        .unwrap();
        // The id is derived from the new name. For a single letter, it is the letter's code.
        assert_eq!((config.cluster_name.as_str(), config.cluster_id), ("a", u16::from(b'a')));
        assert_eq!((config.port, config.data_port()), (6809, 6808));
        assert_eq!(config.multicast, Some("239.1.2.3".parse().unwrap()));
    }

    #[test]
    fn two_nodes_become_a_two_node_cluster() {
        let two_node = Overrides { two_node: true, ..Overrides::default() };
        let (config, _) = overridden(2, &two_node).unwrap();
        assert_eq!((config.two_node, config.wait_for_all, config.expected_votes), (true, true, 1));
        let refused = overridden(3, &two_node).unwrap_err();
        assert_eq!(refused, OverrideError::TwoNode { nodes: 3, votes: 3 });
    }

    #[test]
    fn a_node_takes_a_free_id_and_name() {
        let other = Overrides {
            node_id: Some(id(9)),
            node_name: Some("n1-heart".into()),
            ..Overrides::default()
        };
        let (config, me) = overridden(3, &other).unwrap();
        assert_eq!((me.id, me.name.as_str()), (id(9), "n1-heart"));
        assert_eq!(config.node(me.id), Some(&me));
        assert_eq!(config.nodes.iter().map(|node| node.id.get()).collect::<Vec<_>>(), [2, 3, 9]);
    }

    #[test]
    fn conflicting_and_invalid_overrides_are_refused() {
        let refused = |overrides: Overrides| overridden(3, &overrides).unwrap_err();
        let none = Overrides::default;
        let taken = refused(Overrides { node_id: Some(id(2)), ..none() });
        assert_eq!(taken, OverrideError::NodeId { id: id(2), name: "n2".into() });
        let taken = refused(Overrides { node_name: Some("N3".into()), ..none() });
        assert_eq!(taken, OverrideError::NodeName { name: "N3".into(), id: id(3) });
        assert_eq!(refused(Overrides { port: Some(1), ..none() }), OverrideError::Port(1));
        // The names are empty, have a control character, and are one byte too long.
        for name in ["", "a\nb", "0123456789abcdefg"] {
            let name = Some(name.to_owned());
            let refused = refused(Overrides { cluster_name: name, ..none() });
            assert!(matches!(refused, OverrideError::ClusterName(_)));
        }
        let address = "10.0.0.1".parse().unwrap();
        let refused = refused(Overrides { multicast: Some(address), ..none() });
        assert_eq!(refused, OverrideError::Multicast(address));
    }
}
