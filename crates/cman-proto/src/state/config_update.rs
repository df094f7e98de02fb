//! The configurations that a node knows beside the one in force (`docs/spec/configuration.md`).

use bytes::Bytes;
use cman_quorum::ClusterConfig;
use cman_types::{ConfigId, Instant, MemberId, NodeId};
use cman_wire::frame::{Configuration, ConfigurationReply};
use std::collections::BTreeSet;

use super::throttle::Throttle;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ConfigUpdates {
    /// The last one that arrived, until the caller has stored or refused it.
    pub received: Option<ReceivedConfig>,
    /// The request that the caller has not answered yet.
    pub requested: Option<StoreRequest>,
    /// On the disk of this node, and not in force.
    pub stored: Option<StoredConfig>,
    /// After that no coordinator relies on the answer that this node has stored it (CF-03).
    pub stored_until: Instant,
    /// Configurations of other nodes that this one cannot use.
    unusable: BTreeSet<ConfigId>,
    /// Until then this node is about to take over a configuration, and promises nothing (CF-06).
    pub adopting_until: Instant,
    /// How many configurations this node has requested.
    pub requests: u64,
    /// What this coordinator proposes to all members.
    pub proposal: Option<ConfigProposal>,
    /// The last refusal, and its receiver, which may repeat the request. It holds until the time,
    /// because its reason may pass (CF-12).
    pub refusal: Option<(MemberId, ConfigurationReply, Instant)>,
    /// The configuration in force that a quorum has refused to switch to, and when (CF-14).
    pub declined: Option<(ConfigId, Instant)>,
    /// Which configuration was sent to which node lately.
    pub sent: Throttle<(NodeId, ConfigId)>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ReceivedConfig {
    pub configuration: Configuration,
    /// Whether this node switches to it without a view change.
    pub adopts: bool,
}

/// All on which the caller's answer to [`Event::ConfigReceived`](crate::Event) depends.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct StoreRequest {
    pub id: ConfigId,
    pub adopts: bool,
    pub is_voter: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct StoredConfig {
    pub cluster: ClusterConfig,
    pub content: Bytes,
    pub agreed: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ConfigProposal {
    pub configuration: Configuration,
    /// The node that requested it.
    pub by: MemberId,
    pub stored_by: BTreeSet<MemberId>,
    pub until: Instant,
}

/// So many configurations that this node cannot use are remembered.
const UNUSABLE_MAX: usize = 16;

impl ConfigUpdates {
    pub(crate) fn note_unusable(&mut self, id: ConfigId) {
        if self.unusable.len() == UNUSABLE_MAX {
            self.unusable.clear();
        }
        self.unusable.insert(id);
    }

    /// Whether this node may take over a configuration. It stores one at a time, and while it does
    /// that no less preferred one takes its place.
    pub(crate) fn may_adopt(&self, agreed: bool, id: ConfigId) -> bool {
        let stored = self.received.as_ref().filter(|received| received.adopts);
        let stored = stored.map(|received| &received.configuration);
        !self.unusable.contains(&id)
            && stored.is_none_or(|stored| (stored.agreed, stored.file.id) <= (agreed, id))
    }

    /// The stored configuration, if it is this one.
    pub(crate) fn stored(&self, id: ConfigId) -> Option<&ClusterConfig> {
        self.stored.as_ref().map(|stored| &stored.cluster).filter(|cluster| cluster.id == id)
    }
}
