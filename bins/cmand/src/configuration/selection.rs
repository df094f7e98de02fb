//! Chooses the configuration with which a node starts (CF-07).
//!
//! A node may have two: the *operator's file*, which people edit, and the *agreed* configuration,
//! which the cluster last accepted. An edited file must not change how votes are counted, because
//! two partitions could then both have quorum. But it may be the only way to find the other nodes.
//! So votes come from the agreed configuration, and addresses from whichever version is newer.

use crate::configuration::difference_text::difference_text;
use cman_config::{Config, Parsed};

/// The configuration with which a node starts.
#[derive(Debug)]
pub(crate) struct Selection {
    /// The chosen configuration, with the addresses of the operator's file if that is newer.
    pub(crate) config: Parsed,
    /// The file of that version.
    pub(crate) content: Vec<u8>,
    /// Whether a cluster agreed on it.
    pub(crate) agreed: bool,
    /// The operator's file. The node proposes it when it has quorum, if it is newer.
    pub(crate) file: ReadFile,
    /// The agreed configuration with its original addresses, which other nodes may still use. It is
    /// set only if the operator's file is newer.
    pub(crate) earlier: Option<Config>,
    /// Whether the node belonged to another cluster before.
    pub(crate) is_other_cluster: bool,
}

impl Selection {
    /// The operator's file, if it is newer than the agreed configuration. The cluster may have
    /// switched to it while this node was off.
    pub(crate) fn newer(&self) -> Option<&Config> {
        self.earlier.as_ref().map(|_| &self.file.0.config)
    }
}

/// A configuration file: its parsed form, and its bytes.
pub(crate) type ReadFile = (Parsed, Vec<u8>);

/// Chooses between the operator's `file` and the `agreed` configuration. The latter is ignored if
/// it belongs to another cluster, or if `lists_this_node` is false for it.
pub(crate) fn select(
    file: ReadFile,
    agreed: Option<ReadFile>,
    lists_this_node: impl Fn(&Config) -> bool,
) -> Selection {
    let (from_file, file_content) = &file;
    let same_cluster =
        |(other, _): &ReadFile| other.config.cluster_name == from_file.config.cluster_name;
    let is_other_cluster = agreed.as_ref().is_some_and(|agreed| !same_cluster(agreed));
    let agreed = agreed.filter(same_cluster).filter(|(agreed, _)| lists_this_node(&agreed.config));
    let Some((agreed, agreed_content)) = agreed else {
        let (config, content) = file.clone();
        return Selection { config, content, agreed: false, file, earlier: None, is_other_cluster };
    };

    let version = from_file.config.config_version;
    let in_force = agreed.config.config_version;
    let mut config = agreed;
    let mut earlier = None;
    if version > in_force {
        tracing::info!(
            "this node proposes version {version} of the configuration when it has quorum; until \
             then it counts votes by version {in_force}"
        );
        earlier = Some(config.config.clone());
        use_addresses_of(&from_file.config, &mut config.config);
    } else if from_file.content_hash != config.content_hash {
        let differences = difference_text(&agreed_content, file_content);
        tracing::warn!("{}", unused_file(version, in_force, &differences));
    }
    Selection { config, content: agreed_content, agreed: true, file, earlier, is_other_cluster }
}

/// The warning that the operator's file is ignored. `differences` is empty if the file differs only
/// in its version, or in the order of its elements.
fn unused_file(version: u64, in_force: u64, differences: &str) -> String {
    let details = match differences {
        "" => "their settings are the same, so nothing has to be done".to_owned(),
        _ => format!(
            "the file differs: {differences}; to use it, raise its config_version above {in_force}"
        ),
    };
    format!(
        "the file has version {version} of the configuration, but the cluster has agreed on \
         version {in_force}, which this node uses; {details}"
    )
}

/// Copies the socket settings of the newer `file` into `config`. This is the fallback for a node
/// that cannot open the sockets of the agreed configuration.
pub(crate) fn use_network_of(file: &Config, config: &mut Config) {
    config.port = file.port;
    config.transport = file.transport;
    config.multicast = file.multicast;
    config.multicast_ttl = file.multicast_ttl;
    config.dscp = file.dscp;
}

/// Copies the names, addresses and links of the newer `file` into `config`.
fn use_addresses_of(file: &Config, config: &mut Config) {
    for node in &mut config.nodes {
        if let Some(newer) = file.node(node.id) {
            node.name.clone_from(&newer.name);
            node.address.clone_from(&newer.address);
            node.further_names.clone_from(&newer.further_names);
        } else {
            // Each node needs one entry for each further link of the file.
            node.further_names = vec![None; file.further_links.len()];
        }
    }
    config.further_links.clone_from(&file.further_links);
    config.link_mode = file.link_mode;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file of the cluster `name` with this many nodes, whose names begin with `prefix`.
    fn file(name: &str, version: u64, nodes: u32, prefix: &str) -> ReadFile {
        let nodes: String = (1..=nodes)
            .map(|id| format!("<clusternode name=\"{prefix}{id}\" nodeid=\"{id}\"/>"))
            .collect();
        let text = format!(
            "<cluster name=\"{name}\" config_version=\"{version}\">\
             <clusternodes>{nodes}</clusternodes></cluster>"
        );
        (cman_config::parse("cluster.conf", text.as_bytes()).unwrap(), text.into())
    }

    #[derive(PartialEq, Debug)]
    struct Selected {
        version: u64,
        nodes: usize,
        first_name: String,
        agreed: bool,
    }

    /// What node 3 starts with.
    fn selected(operator: ReadFile, agreed: Option<ReadFile>) -> Selected {
        let lists_node_3 = |config: &Config| config.nodes.len() >= 3;
        let selection = select(operator, agreed, lists_node_3);
        let config = selection.config.config;
        Selected {
            version: config.config_version,
            nodes: config.nodes.len(),
            first_name: config.nodes[0].name.clone(),
            agreed: selection.agreed,
        }
    }

    /// A file that adds nodes must not change the votes before the cluster has agreed (CF-07).
    #[test]
    fn votes_come_from_the_agreed_file_and_names_from_the_newest() {
        // Version 4 with three nodes is agreed. The operator's version 5 has five nodes and new
        // names.
        let agreed = || Some(file("a", 4, 3, "n"));
        let agreed_with_name =
            |name: &str| Selected { version: 4, nodes: 3, first_name: name.into(), agreed: true };
        assert_eq!(selected(file("a", 5, 5, "m"), agreed()), agreed_with_name("m1"));

        // A file that is not newer has no effect: the same one, an edit without a new version, and
        // an older version.
        for (version, nodes, prefix) in [(4, 3, "n"), (4, 5, "m"), (3, 5, "m")] {
            let file = file("a", version, nodes, prefix);
            assert_eq!(selected(file, agreed()), agreed_with_name("n1"));
        }
    }

    #[test]
    fn the_file_is_used_if_no_agreed_configuration_applies() {
        let new = || file("a", 5, 5, "m");
        let of_other_cluster = file("b", 4, 3, "n");
        let without_this_node = file("a", 4, 2, "n");
        for agreed in [None, Some(of_other_cluster), Some(without_this_node)] {
            let expected =
                Selected { version: 5, nodes: 5, first_name: "m1".into(), agreed: false };
            assert_eq!(selected(new(), agreed), expected);
        }
    }

    #[test]
    fn a_file_with_the_same_settings_needs_no_action() {
        assert!(unused_file(3, 4, "").ends_with("so nothing has to be done"));
        assert!(unused_file(3, 4, "/cluster/rm is added").contains("is added; to use it, raise"));
    }
}
