//! The rules for the names in the key map: which names are valid, and which keys are read-only for
//! clients. The rules are those of corosync's `cmap`.

use crate::KeyError;

/// The shortest name in bytes.
pub const SIZE_MIN: usize = 3;
/// The longest name in bytes.
pub const SIZE_MAX: usize = 255;

/// The prefix of the keys that are statistics. Clients see these keys as a separate map, as in
/// corosync.
pub const STATISTICS: &str = "stats.";

/// Only the daemon may change keys with these prefixes.
const READ_ONLY_PREFIXES: &[&str] = &[
    "internal_configuration.",
    "runtime.services.",
    "runtime.config.",
    "runtime.totem.",
    "uidgid.config.",
    STATISTICS,
    "system.",
    "nodelist.",
];

/// Further keys that only the daemon changes.
const READ_ONLY: &[&str] = &[
    "totem.crypto_cipher",
    "totem.crypto_hash",
    "totem.crypto_model",
    "totem.keyfile",
    "totem.key",
    "totem.secauth",
    "totem.ip_version",
    "totem.rrp_mode",
    "totem.transport",
    "totem.cluster_name",
    "totem.netmtu",
    "totem.threads",
    "totem.version",
    "totem.nodeid",
    "totem.clear_node_high_bit",
    "config.reload_in_progress",
    "config.totemconfig_reload_in_progress",
    "quorum.allow_downscale",
    "quorum.wait_for_all",
    "quorum.last_man_standing",
    "quorum.last_man_standing_window",
    "quorum.expected_votes_tracking",
    "quorum.auto_tie_breaker",
    "quorum.auto_tie_breaker_node",
];

/// Fails if clients may not change this key.
pub fn check_writable(key: &str) -> Result<(), KeyError> {
    let has_read_only_prefix = READ_ONLY_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    if has_read_only_prefix || READ_ONLY.contains(&key) { Err(KeyError::ReadOnly) } else { Ok(()) }
}

/// Whether `prefix` matches `key`. A statistics key is matched only by a prefix that itself begins
/// with [`STATISTICS`].
pub(crate) fn covers(prefix: &str, key: &str) -> bool {
    let in_same_map = key.starts_with(STATISTICS) == prefix.starts_with(STATISTICS);
    in_same_map && key.starts_with(prefix)
}

/// Checks the name of a new key.
pub(crate) fn check(key: &str) -> Result<(), KeyError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:".contains(&byte);
    let fits = (SIZE_MIN..=SIZE_MAX).contains(&key.len());
    if fits && key.bytes().all(is_allowed) { Ok(()) } else { Err(KeyError::BadName) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_a_restricted_alphabet_and_length() {
        for good in ["a.b", "uidgid.gid.107", "A-Z/0:9_", &"x".repeat(255)] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in ["", "ab", "a b c", "a=b", "größe", &"x".repeat(256)] {
            assert_eq!(check(bad), Err(KeyError::BadName), "{bad}");
        }
    }

    #[test]
    fn statistics_are_a_map_of_their_own() {
        assert!(covers("", "totem.token") && covers("stats.", "stats.a") && !covers("b", "a"));
        assert!(!covers("", "stats.a") && !covers("stat", "stats.a"));
    }

    #[test]
    fn clients_change_only_some_keys() {
        for fixed in ["nodelist.node.0.nodeid", "totem.cluster_name", "quorum.wait_for_all"] {
            assert_eq!(check_writable(fixed), Err(KeyError::ReadOnly), "{fixed}");
        }
        for free in ["uidgid.gid.107", "quorum.two_node", "totem.token", "runtime.members.1.ip"] {
            assert_eq!(check_writable(free), Ok(()), "{free}");
        }
    }
}
