//! Chooses the configuration with which a node starts (CF-07).

use crate::configuration::difference_text::difference_text;
use cman_config::{Config, Parsed};

/// The configuration with which a node starts.
#[derive(Debug)]
pub(crate) struct Selection {
    /// What the node runs with.
    pub(crate) config: Parsed,
    /// The file of that version.
    pub(crate) content: Vec<u8>,
    /// Whether a cluster agreed on it.
    pub(crate) agreed: bool,
    /// The operator's file. The node proposes it when it has quorum, if it is newer.
    pub(crate) file: ReadFile,
    /// What the cluster agreed on, if the file is newer. The others may still have its addresses.
    pub(crate) earlier: Option<Config>,
    /// Whether the node belonged to another cluster before.
    pub(crate) is_other_cluster: bool,
}

impl Selection {
    /// The operator's file, if the cluster may have agreed on it while this node was off.
    pub(crate) fn newer(&self) -> Option<&Config> {
        self.earlier.as_ref().map(|_| &self.file.0.config)
    }
}

/// A file, as it is and as it was read.
pub(crate) type ReadFile = (Parsed, Vec<u8>);

/// Chooses between the operator's file and what the cluster agreed on. Until it has agreed on the
/// file, the node counts votes as before. But it looks for the others where a newer file says.
pub(crate) fn select(
    file: ReadFile,
    agreed: Option<ReadFile>,
    is_named_in: impl Fn(&Config) -> bool,
) -> Selection {
    let (found, found_content) = &file;
    let same_cluster =
        |(other, _): &ReadFile| other.config.cluster_name == found.config.cluster_name;
    let is_other_cluster = agreed.as_ref().is_some_and(|agreed| !same_cluster(agreed));
    let agreed = agreed.filter(same_cluster).filter(|(agreed, _)| is_named_in(&agreed.config));
    let Some((agreed, agreed_content)) = agreed else {
        let (config, content) = file.clone();
        return Selection { config, content, agreed: false, file, earlier: None, is_other_cluster };
    };
    let (version, in_force) = (found.config.config_version, agreed.config.config_version);
    let (mut config, mut earlier) = (agreed, None);
    if version > in_force {
        tracing::info!(
            "this node proposes version {version} of the configuration when it has quorum; until \
             then it counts votes by version {in_force}"
        );
        earlier = Some(config.config.clone());
        use_addresses_of(&found.config, &mut config.config);
    } else if found.content_hash != config.content_hash {
        let differences = difference_text(&agreed_content, found_content);
        tracing::warn!("{}", unused_file(version, in_force, &differences));
    }
    Selection { config, content: agreed_content, agreed: true, file, earlier, is_other_cluster }
}

/// Why the file is not used. It may differ only in its version, or in the order of its elements.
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

/// The sockets, too, if this node cannot open those of the agreed configuration.
pub(crate) fn use_network_of(file: &Config, config: &mut Config) {
    config.port = file.port;
    config.transport = file.transport;
    config.multicast = file.multicast;
    config.multicast_ttl = file.multicast_ttl;
    config.dscp = file.dscp;
}

/// How nodes find each other comes from the newest file.
fn use_addresses_of(file: &Config, config: &mut Config) {
    for node in &mut config.nodes {
        if let Some(newer) = file.node(node.id) {
            node.name.clone_from(&newer.name);
            node.address.clone_from(&newer.address);
            node.further_names.clone_from(&newer.further_names);
        } else {
            node.further_names = vec![None; file.further_links.len()];
        }
    }
    config.further_links.clone_from(&file.further_links);
    config.link_mode = file.link_mode;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names of the nodes begin with `prefix`.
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

    /// Version, number of nodes, name of the first one, whether it is agreed.
    fn selected(operator: ReadFile, agreed: Option<ReadFile>) -> (u64, usize, String, bool) {
        let named = |config: &Config| config.nodes.len() >= 3;
        let selection = select(operator, agreed, named);
        let config = selection.config.config;
        let name = config.nodes[0].name.clone();
        (config.config_version, config.nodes.len(), name, selection.agreed)
    }

    /// CF-07
    #[test]
    fn votes_come_from_the_agreed_file_and_names_from_the_newest() {
        let agreed = || Some(file("a", 4, 3, "n"));
        assert_eq!(selected(file("a", 5, 5, "m"), agreed()), (4, 3, "m1".into(), true));
        for (version, nodes, prefix) in [(4, 3, "n"), (4, 5, "m"), (3, 5, "m")] {
            let file = file("a", version, nodes, prefix);
            assert_eq!(selected(file, agreed()), (4, 3, "n1".into(), true));
        }
    }

    #[test]
    fn another_cluster_begins_with_its_file() {
        let new = || file("a", 5, 5, "m");
        let others = [None, Some(file("b", 4, 3, "n")), Some(file("a", 4, 2, "n"))];
        for other in others {
            assert_eq!(selected(new(), other), (5, 5, "m1".into(), false));
        }
    }

    #[test]
    fn a_file_with_the_same_settings_needs_no_action() {
        assert!(unused_file(3, 4, "").ends_with("so nothing has to be done"));
        assert!(unused_file(3, 4, "/cluster/rm is added").contains("is added; to use it, raise"));
    }
}
