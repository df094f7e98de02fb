//! Computes the id of a configuration, which is its version and a hash (CF-08). Nodes form a
//! cluster only if they compute the same id, so the computation must stay the same in all releases.

use crate::for_node::cluster_config;
use cman_config::Parsed;
use cman_types::{ConfigId, hash::fnv_1a};

/// The hash covers the text of the file, the encryption key, and the rules for quorum and timing.
/// The rules are included because defaults and the command line can make them differ for the same
/// text.
///
/// `key_check` is the public fingerprint of the key, or `None` without encryption.
#[must_use]
pub fn identity(parsed: &Parsed, key_check: Option<&str>) -> ConfigId {
    let version = parsed.config.config_version;
    // The id is what is being computed, and the digest of the rules does not depend on it.
    let placeholder_id = ConfigId { version, hash: 0 };
    let rules = cluster_config(parsed, placeholder_id, None).rules_digest(parsed.stated_level);

    let key = key_check.unwrap_or("");
    let bytes = [&parsed.content_hash.to_be_bytes(), &rules.to_be_bytes(), key.as_bytes()].concat();
    ConfigId { version, hash: fnv_1a(&bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_crypto::ClusterKey;
    use std::time::Duration;

    fn parse(text: &str) -> Parsed {
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap()
    }

    /// A file that leaves everything to the defaults.
    fn plain() -> Parsed {
        parse(
            "<cluster name=\"alpha\" config_version=\"4\"><clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
             <clusternode name=\"n3\" nodeid=\"3\"/></clusternodes></cluster>",
        )
    }

    /// If these values changed, the ids that nodes have stored would be wrong (CF-08).
    #[test]
    fn the_id_of_a_configuration_never_changes() {
        assert_eq!(identity(&plain(), None), ConfigId { version: 4, hash: 0xda7b_badb_65f7_b8f1 });
        let key = ClusterKey::from_random([7; 32]).check_text();
        assert_eq!(identity(&plain(), Some(&key)).hash, 0x0fe4_ebfe_0953_60a5);
    }

    /// Each stored line has a hash that an earlier release computed, and the configuration for it.
    /// These configurations rely on defaults, so this test also fails if a default changes (CF-08).
    #[test]
    fn the_configurations_of_releases_keep_their_ids() {
        let stored = concat!(
            include_str!("../../../testing/releases/0.2.0/configuration-ids.txt"),
            include_str!("../../../testing/releases/0.6.0/configuration-ids.txt"),
        );
        let (invalid, lines): (Vec<_>, Vec<_>) = stored
            .lines()
            .filter(|line| !line.starts_with('#'))
            .partition(|line| line.contains("<witness votes="));
        let (hashes, texts): (Vec<_>, Vec<_>) =
            lines.iter().map(|line| line.split_once(' ').unwrap()).unzip();
        let hash = |text: &&str| format!("{:016x}", identity(&parse(text), None).hash);
        assert_eq!(texts.iter().map(hash).collect::<Vec<_>>(), hashes);

        // One file has a witness without a URL. Release 0.2.0 ignored that element, but every
        // setting has an effect, so the file is refused.
        let [invalid] = invalid[..] else { panic!("{invalid:?}") };
        let (_hash, text) = invalid.split_once(' ').unwrap();
        let refusal = cman_config::parse("cluster.conf", text.as_bytes()).unwrap_err().to_string();
        assert!(refusal.contains("witness") && refusal.contains("url"), "{refusal}");
    }

    /// Two releases with different default timeouts must not form a cluster (CF-08).
    #[test]
    fn the_same_text_with_another_default_has_another_id() {
        let mut later = plain();
        later.config.token += Duration::from_millis(200);
        assert_ne!(identity(&later, None), identity(&plain(), None));
    }
}
