//! Configurations that are on their way to coming into force (`docs/spec/configuration.md`).
//!
//! A configuration reaches a node in one of two ways. Its coordinator *proposes* it, and all
//! members switch together once each has stored it. Or the node has no quorum, and *adopts* the
//! configuration that other nodes already use. In both cases the engine first asks its caller to
//! check the configuration and to write it to disk. The module `reconfiguration` acts on this
//! state.

use bytes::Bytes;
use cman_quorum::ClusterConfig;
use cman_types::{ConfigId, Instant, MemberId, NodeId};
use cman_wire::frame::{Configuration, ConfigurationReply};
use std::collections::BTreeSet;

use super::{config_conflicts::ConfigRank, throttle::Throttle};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ConfigUpdates {
    /// The configuration that arrived last, until the caller has stored or refused it.
    pub received: Option<ReceivedConfig>,
    /// What the caller has been asked to store, until it answers. A later arrival replaces only
    /// `received`.
    pub requested: Option<StoreRequest>,
    /// The configuration that is on this node's disk, but not yet in force.
    pub stored: Option<StoredConfig>,
    /// This node keeps `stored` until this time, because it has told a coordinator that it can
    /// switch to that configuration (CF-03).
    pub stored_until: Instant,
    /// Configurations that this node has tried to adopt, and that the caller has refused.
    unusable: BTreeSet<ConfigId>,
    /// Until this time, this node expects to adopt a configuration, and helps no node to get quorum
    /// by the old one (CF-06).
    pub adopting_until: Instant,
    /// How many changes of the configuration this node has asked for. It numbers the attempts.
    pub requests: u64,
    /// What this node, as coordinator, is proposing to the members.
    pub proposal: Option<ConfigProposal>,
    /// How the last failed proposal of this node ended.
    pub refusal: Option<RefusedProposal>,
    /// When a quorum of other nodes last refused to switch to this node's configuration, and which
    /// configuration that was (CF-14).
    pub declined: Option<(ConfigId, Instant)>,
    /// Limits how often a configuration is sent to the same node.
    pub sent: Throttle<(NodeId, ConfigId)>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ReceivedConfig {
    pub configuration: Configuration,
    pub purpose: Purpose,
}

/// Why a node stores a configuration.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Purpose {
    /// The members will switch to it together, with a view change.
    Proposal,
    /// This node will switch to it alone, as soon as it is stored.
    Adoption,
}

/// Everything on which the caller's answer to [`Event::ConfigReceived`](crate::Event) depends. If
/// any of this has changed when the answer comes, the caller is asked again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct StoreRequest {
    pub id: ConfigId,
    pub purpose: Purpose,
    /// Whether a quorum may need this node's votes, even if the configuration omits the node.
    pub is_voter: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct StoredConfig {
    pub cluster: ClusterConfig,
    pub content: Bytes,
    /// Whether a cluster has already switched to it, or has had quorum with it.
    pub agreed: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ConfigProposal {
    pub configuration: Configuration,
    pub requester: MemberId,
    pub stored_by: BTreeSet<MemberId>,
    /// The proposal fails unless the switch has begun by this time.
    pub until: Instant,
}

/// The answer to a failed proposal, kept in case the requester misses it and asks again.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct RefusedProposal {
    pub requester: MemberId,
    pub reply: ConfigurationReply,
    /// After this time the request is proposed anew, as the obstacle may have gone (CF-12).
    pub until: Instant,
}

/// How many unusable configurations are remembered. Forgetting one only means that it is tried
/// again.
const UNUSABLE_MAX: usize = 16;

impl ConfigUpdates {
    pub(crate) fn note_unusable(&mut self, id: ConfigId) {
        if self.unusable.len() == UNUSABLE_MAX {
            self.unusable.clear();
        }
        self.unusable.insert(id);
    }

    /// Whether this node may begin to adopt a configuration. It adopts one at a time, and does not
    /// abandon that for one that ranks lower.
    pub(crate) fn may_adopt(&self, offered: ConfigRank) -> bool {
        let is_adopting_better = self.received.as_ref().is_some_and(|received| {
            received.purpose == Purpose::Adoption
                && ConfigRank::of(&received.configuration) > offered
        });
        !self.unusable.contains(&offered.id) && !is_adopting_better
    }

    /// Returns the stored configuration, if it has this id.
    pub(crate) fn stored(&self, id: ConfigId) -> Option<&ClusterConfig> {
        self.stored.as_ref().map(|stored| &stored.cluster).filter(|cluster| cluster.id == id)
    }
}
