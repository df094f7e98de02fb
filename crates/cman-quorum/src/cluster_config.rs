//! The settings that must be the same on all members of a cluster.
//!
//! Quorum prevents a split brain only if all nodes count votes in the same way, and use the same
//! timeouts. So nodes form a cluster only with nodes that have the same [`ClusterConfig`], and the
//! members *switch* to a new one together (`docs/spec/configuration.md`). A node that is absent
//! misses the switch, so this file also says which changes are safe without it.
//!
//! Two kinds of voters can break the tie when a cluster splits in half. A *quorum device* is a disk
//! or a server whose vote an outside program reports to each node. The *witness* is cman's own such
//! device: a log on shared storage, which records the half that has the vote.

use crate::{Timing, VoteRules};
use cman_types::{ConfigId, NodeId, NodeSet, VoteOptions, hash::fnv_1a};
use cman_wire::{Field, record};
use core::time::Duration;

/// The hash of a file that states a lower `feature_level` leaves out the tolerance. Different
/// tolerances still give different hashes, through the timeouts that follow from them.
const LEVEL_WITH_HASHED_TOLERANCE: u16 = 5;

/// The part of a configuration that is the same on all nodes. It is only ever replaced as a whole.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ClusterConfig {
    /// The version and the hash that identify the configuration.
    pub id: ConfigId,
    /// The configured nodes, their votes, and the options for counting votes.
    pub rules: VoteRules,
    /// The timeouts of the protocol, including the length of the lease by which a node has quorum.
    pub timing: Timing,
    /// How often the vote of a quorum device must be reported.
    pub device_poll: Duration,
    /// The id of the cluster's encryption key, or `None` if the traffic is not encrypted.
    pub key: Option<u8>,
    /// The other settings on which absent nodes rely.
    pub safeguards: Safeguards,
}

/// Hashes of the settings that prevent a split brain, other than the votes. They serve only to tell
/// whether a new configuration changes these settings (CF-13).
///
/// A node compares only hashes that it has computed itself, so they may differ between releases.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Safeguards {
    /// Covers what breaks a tie: the witness, a quorum device, or two nodes fencing each other.
    pub arbiter: u64,
    /// Covers what a node waits for before it takes over from another one, such as the stop times
    /// of the services and the fence methods.
    pub takeover: u64,
}

record!(Safeguards { arbiter: u64, takeover: u64 });

record!(ClusterConfig {
    id: ConfigId,
    rules: VoteRules,
    timing: Timing,
    device_poll: Duration,
    key: Option<u8>,
    safeguards: Safeguards,
});

impl ClusterConfig {
    /// A configuration for tests, in which the nodes 1 to `nodes` have one vote each. `token` is
    /// the time after which a silent node is declared dead.
    #[must_use]
    pub fn plain(nodes: u32, token: Duration) -> Self {
        let rules = VoteRules {
            votes: (1..=nodes).filter_map(NodeId::new).map(|node| (node, 1)).collect(),
            expected_votes: nodes,
            two_node: false,
            wait_for_all: false,
            options: VoteOptions::default(),
        };
        Self {
            id: ConfigId { version: 1, hash: 0 },
            rules,
            timing: Timing::new(token),
            device_poll: Duration::from_secs(10),
            key: None,
            safeguards: Safeguards::default(),
        }
    }

    /// Whether the configuration lists this node.
    #[must_use]
    pub fn is_configured(&self, node: NodeId) -> bool {
        self.rules.votes.contains_key(&node)
    }

    /// A hash of the votes and the timeouts, which goes into the `id`.
    ///
    /// Two releases with different defaults could derive different timeouts from the same file.
    /// This hash then gives them different ids, so they never form a cluster (CF-08).
    ///
    /// Nodes store ids, so the same file must always give the same hash. The encoding is therefore
    /// fixed by section 5 of `docs/spec/configuration.md`. It depends on `stated_level`, which is
    /// the file's attribute `feature_level`, although that attribute has no other effect.
    #[must_use]
    pub fn rules_digest(&self, stated_level: u16) -> u64 {
        // These patterns name every field, so that the compiler points out a new one.
        let Self { id: _, key: _, safeguards: _, rules, timing, device_poll } = self;
        let VoteRules { votes, expected_votes, two_node, wait_for_all, options } = rules;
        let VoteOptions { tie_breakers, last_man_standing } = options;
        // `base_token` needs no place in the hash, because `heartbeat_interval`, which is in the
        // hash, is derived from it. `usual_token` is in turn derived from `base_token` and
        // `tolerance`.
        let Timing {
            token,
            usual_token: _,
            base_token: _,
            tolerance,
            heartbeat_interval,
            lease,
            clock_error_ppm,
            stall_bound,
        } = *timing;

        let out = &mut Vec::new();
        stated_level.write(out);
        votes.write(out);
        (*expected_votes, *two_node, *wait_for_all).write(out);
        tie_breakers.write(out);
        last_man_standing.write(out);
        (token, heartbeat_interval, lease).write(out);
        (clock_error_ppm, stall_bound, *device_poll).write(out);
        if stated_level >= LEVEL_WITH_HASHED_TOLERANCE {
            tolerance.write(out);
        }
        fnv_1a(out)
    }

    /// Whether `nodes` have more than half of the configured votes.
    ///
    /// This deliberately ignores votes that an administrator has changed at run time. The answer
    /// decides how long a lease from the witness lasts, so for the same nodes it must not change
    /// unless the configuration does (W-21).
    #[must_use]
    pub fn is_configured_majority(&self, nodes: &NodeSet) -> bool {
        let all_votes = self.rules.sum(self.rules.votes.keys().copied());
        self.rules.sum(nodes.iter()) > all_votes / 2
    }

    /// The times that determine how long a node waits before it counts a new vote of a quorum
    /// device. The wait is safe only if the side that lost the vote uses the same times.
    #[must_use]
    pub const fn device_times(&self) -> (Duration, Duration) {
        (self.timing.lease, self.device_poll)
    }

    /// The times whose change ends a *sole vote* (W-11).
    ///
    /// If the witness's log names only n1, no other node may take the vote, so n1 keeps it without
    /// reading the log again. The log also records how long a successor has to wait for n1, and
    /// that wait is only known to be long enough for these times. When they change, n1 must use the
    /// log again. `base_token` is the timeout as configured, so these times stay the same when the
    /// lease is lengthened to tolerate outages or maintenance.
    #[must_use]
    pub const fn witness_times(&self) -> (Duration, Duration) {
        (self.timing.base_token, self.device_poll)
    }

    /// Whether a split brain is still impossible if some nodes use this configuration while others
    /// use `next`. If so, the members may switch without a majority of the nodes (CF-13).
    ///
    /// `has_foreign_device` says whether the cluster has a quorum device other than the witness.
    #[must_use]
    pub fn may_coexist_with(&self, next: &Self, has_foreign_device: bool) -> bool {
        // Both sides must count votes in the same way, and have a tie broken by the same arbiter.
        if self.rules != next.rules || self.safeguards.arbiter != next.safeguards.arbiter {
            return false;
        }
        // The witness never votes for nodes that have missed the switch.
        if !has_foreign_device {
            return true;
        }

        // Another device may vote for them at any time. They then take over by the old settings.
        self.safeguards.takeover == next.safeguards.takeover
            && self.device_times() == next.device_times()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::n;
    use std::collections::BTreeSet;

    const TOKEN: Duration = Duration::from_millis(1800);

    fn three_nodes() -> ClusterConfig {
        ClusterConfig::plain(3, TOKEN)
    }

    /// If these values changed, the ids that nodes have stored would be wrong (CF-08).
    #[test]
    fn the_digest_of_the_rules_never_changes() {
        let mut config = three_nodes();
        assert_eq!(config.rules_digest(1), 0x3184_03b5_d722_0924);

        config.rules.wait_for_all = true;
        config.rules.options.tie_breakers = vec![n(3), n(1)];
        config.rules.options.last_man_standing = Some(Duration::from_secs(7));
        assert_eq!(config.rules_digest(1), 0xae65_0c27_096d_41db);
    }

    /// Nodes that differ in any one of these settings must not form a cluster (CF-08).
    #[test]
    fn each_rule_changes_the_digest() {
        let changes: [fn(&mut ClusterConfig); 13] = [
            |_unchanged| {},
            |config| config.rules.votes.extend([(n(2), 2)]),
            |config| config.rules.expected_votes += 1,
            |config| config.rules.two_node = true,
            |config| config.rules.wait_for_all = true,
            |config| config.rules.options.tie_breakers.push(n(1)),
            |config| config.rules.options.last_man_standing = Some(Duration::ZERO),
            |config| config.timing.token *= 2,
            |config| config.timing.heartbeat_interval *= 2,
            |config| config.timing.lease *= 2,
            |config| config.timing.clock_error_ppm *= 2,
            |config| config.timing.stall_bound *= 2,
            |config| config.device_poll *= 2,
        ];

        let digests = changes.map(|change| {
            let mut config = three_nodes();
            change(&mut config);
            config.rules_digest(1)
        });
        assert_eq!(BTreeSet::from(digests).len(), changes.len());
    }
}
