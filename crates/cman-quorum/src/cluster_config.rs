//! What all members have in common.

use crate::{Timing, VoteRules};
use cman_types::{ConfigId, FeatureLevel, NodeId, NodeSet, VoteOptions, hash::fnv_1a};
use cman_wire::{Field, record};
use core::time::Duration;

/// The part of a configuration that is the same on all nodes. Only the cluster replaces it, as a
/// whole (`docs/spec/configuration.md`).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ClusterConfig {
    /// The configuration.
    pub id: ConfigId,
    /// Votes, and which nodes are configured.
    pub rules: VoteRules,
    /// Timers.
    pub timing: Timing,
    /// How often a quorum device must be polled.
    pub device_poll: Duration,
    /// The id of the cluster's key; `None` without encryption.
    pub key: Option<u8>,
    /// Which features the members may use.
    pub feature_level: FeatureLevel,
    /// What else absent nodes rely on.
    pub safeguards: Safeguards,
}

/// Digests of the settings that keep two parts of a cluster apart, besides the votes (CF-13). A
/// node compares only its own, so releases may compute different ones.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Safeguards {
    /// What decides between two halves: the witness, a quorum device, or the fencing of a pair.
    pub arbiter: u64,
    /// What a node waits for before it takes over the work of another one.
    pub takeover: u64,
}

record!(Safeguards { arbiter: u64, takeover: u64 });

record!(ClusterConfig {
    id: ConfigId,
    rules: VoteRules,
    timing: Timing,
    device_poll: Duration,
    key: Option<u8>,
    feature_level: FeatureLevel,
    safeguards: Safeguards,
});

impl ClusterConfig {
    /// The nodes 1 to `nodes` with a vote each, and nothing special. For tests.
    #[must_use]
    pub fn plain(nodes: u32, token: Duration) -> Self {
        let rules = VoteRules {
            votes: (1..=nodes).filter_map(NodeId::new).map(|node| (node, 1)).collect(),
            expected_votes: nodes,
            two_node: false,
            wait_for_all: false,
            options: VoteOptions::default(),
        };
        let (id, timing) = (ConfigId { version: 1, hash: 0 }, Timing::new(token));
        let (device_poll, feature_level) = (Duration::from_secs(10), FeatureLevel::FIRST);
        let safeguards = Safeguards::default();
        Self { id, rules, timing, device_poll, key: None, feature_level, safeguards }
    }

    /// Whether a node id is configured.
    #[must_use]
    pub fn is_configured(&self, node: NodeId) -> bool {
        self.rules.votes.contains_key(&node)
    }

    /// A hash of the rules, which is part of the id. So nodes that derive other rules from the same
    /// text never share a view (CF-08).
    ///
    /// All releases must compute the same one: section 5 of `docs/spec/configuration.md` specifies
    /// the encoding. A new field is appended only from the feature level on that introduces it.
    #[must_use]
    pub fn rules_digest(&self) -> u64 {
        // Without `..`, so that a new field is not forgotten.
        let Self { id: _, key: _, safeguards: _, rules, timing, device_poll, feature_level } = self;
        let VoteRules { votes, expected_votes, two_node, wait_for_all, options } = rules;
        let VoteOptions { tie_breakers, last_man_standing } = options;
        // The heartbeat interval stands for the base token.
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
        feature_level.write(out);
        votes.write(out);
        (*expected_votes, *two_node, *wait_for_all).write(out);
        tie_breakers.write(out);
        last_man_standing.write(out);
        (token, heartbeat_interval, lease).write(out);
        (clock_error_ppm, stall_bound, *device_poll).write(out);
        if *feature_level >= FeatureLevel::FIFTH {
            tolerance.write(out);
        }
        fnv_1a(out)
    }

    /// Whether these nodes have more than half of the configured votes. Changed votes are left out
    /// on purpose: the answer for a ring must change only with the configuration (W-21).
    #[must_use]
    pub fn is_configured_majority(&self, nodes: &NodeSet) -> bool {
        let all = self.rules.sum(self.rules.votes.keys().copied());
        self.rules.sum(nodes.iter()) > all / 2
    }

    /// The times by which parts of the cluster compete for a quorum device.
    #[must_use]
    pub const fn device_times(&self) -> (Duration, Duration) {
        (self.timing.lease, self.device_poll)
    }

    /// The times with which a sole vote of the witness ends (W-11). A maintenance keeps them.
    #[must_use]
    pub const fn witness_times(&self) -> (Duration, Duration) {
        (self.timing.base_token, self.device_poll)
    }

    /// Whether nodes with this configuration and nodes with `next` exclude each other as if they
    /// had the same, so that no majority has to know of the switch (CF-13).
    #[must_use]
    pub fn may_coexist_with(&self, next: &Self, has_foreign_device: bool) -> bool {
        let takeover = |config: &Self| (config.safeguards.takeover, config.device_times());
        self.rules == next.rules
            && self.safeguards.arbiter == next.safeguards.arbiter
            && (!has_foreign_device || takeover(self) == takeover(next))
    }

    /// Checks whether `members` may switch to the feature level of `next` (CF-11). Each member
    /// checks its own support when it stores the configuration.
    ///
    /// # Errors
    /// The node that prevents it, if a single one does, and the reason as a clause.
    pub fn check_level(
        &self,
        next: &Self,
        members: &NodeSet,
    ) -> Result<(), (Option<NodeId>, String)> {
        let (present, wanted) = (self.feature_level, next.feature_level);
        if wanted < present {
            let reason = format!(
                "the feature level cannot fall from {present} to {wanted}: write \
                 feature_level=\"{present}\" in <cluster>"
            );
            return Err((None, reason));
        }
        let absent = self.rules.votes.keys().copied().find(|&node| !members.contains(node));
        if wanted > present && absent.is_some() {
            let reason = format!(
                "it is absent, so it cannot confirm that it supports feature level {wanted}: \
                 start it, or remove it from the configuration first"
            );
            return Err((absent, reason));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{n, set};
    use std::collections::BTreeSet;

    fn config(nodes: u32, level: u16) -> ClusterConfig {
        let plain = ClusterConfig::plain(nodes, Duration::from_millis(1800));
        ClusterConfig { feature_level: FeatureLevel(level), ..plain }
    }

    /// CF-08: with other values, this release forms no cluster with release 0.2.0.
    #[test]
    fn the_digest_of_the_rules_never_changes() {
        let mut config = config(3, 1);
        assert_eq!(config.rules_digest(), 0x3184_03b5_d722_0924);
        config.rules.wait_for_all = true;
        config.rules.options.tie_breakers = vec![n(3), n(1)];
        config.rules.options.last_man_standing = Some(Duration::from_secs(7));
        assert_eq!(config.rules_digest(), 0xae65_0c27_096d_41db);
    }

    /// CF-08
    #[test]
    fn each_rule_changes_the_digest() {
        let changes: [fn(&mut ClusterConfig); 14] = [
            |_| {},
            |it| it.feature_level.0 += 1,
            |it| it.rules.votes.extend([(n(2), 2)]),
            |it| it.rules.expected_votes += 1,
            |it| it.rules.two_node = true,
            |it| it.rules.wait_for_all = true,
            |it| it.rules.options.tie_breakers.push(n(1)),
            |it| it.rules.options.last_man_standing = Some(Duration::ZERO),
            |it| it.timing.token *= 2,
            |it| it.timing.heartbeat_interval *= 2,
            |it| it.timing.lease *= 2,
            |it| it.timing.clock_error_ppm *= 2,
            |it| it.timing.stall_bound *= 2,
            |it| it.device_poll *= 2,
        ];
        let digests = changes.map(|change| {
            let mut config = config(3, 1);
            change(&mut config);
            config.rules_digest()
        });
        assert_eq!(BTreeSet::from(digests).len(), changes.len());
    }

    /// CF-11
    #[test]
    fn the_level_rises_only_with_all_nodes_and_never_falls() {
        let check = |next: ClusterConfig, members: &[u32]| {
            config(3, 2).check_level(&next, &set(members)).map_err(|(node, _)| node)
        };
        assert_eq!(check(config(3, 2), &[1, 2]), Ok(()));
        assert_eq!(check(config(3, 3), &[1, 2, 3]), Ok(()));
        assert_eq!(check(config(4, 3), &[1, 2, 3]), Ok(()), "a new node checks at its start");
        assert_eq!(check(config(3, 3), &[1, 3]), Err(Some(n(2))));
        assert_eq!(check(config(2, 3), &[1, 2]), Err(Some(n(3))), "a quorum may still need it");
        assert_eq!(check(config(3, 1), &[1, 2, 3]), Err(None));
    }
}
