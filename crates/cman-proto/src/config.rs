//! What an engine needs before it starts.

use bytes::Bytes;
use cman_quorum::ClusterConfig;
use cman_types::{Epoch, Instant, Member, VoteState};
use core::ops::Deref;

/// Configuration of an engine. It gives access to the fields of [`ClusterConfig`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Config {
    /// The id of this run of the node's daemon, and its address.
    pub me: Member,
    /// The configuration in force.
    pub cluster: ClusterConfig,
    /// Whether a cluster has switched to that configuration, or has had quorum with it.
    pub agreed: bool,
    /// The file of that configuration, which is sent to nodes that lack it.
    pub content: Bytes,
    /// The version of the network protocol that this node speaks.
    pub wire_version: u8,
    /// The cluster id from the configuration, which this node states in its announcements.
    pub cluster_id: u16,
    /// The node numbers its views above this, so that the numbers keep growing across restarts.
    pub epoch_floor: Epoch,
    /// A lease is a node's permission to act, and rests on the promises of a majority. This is when
    /// the promises end that this node made before its restart. It must make no competing ones
    /// before then.
    pub promised_until: Instant,
    /// Whether multicast is used, so that this node also reaches nodes that it has not configured.
    pub multicast: bool,
    /// How votes were counted before the restart, as read from the state file.
    pub vote_state: VoteState,
    /// Whether the node may have lost a newer `vote_state`, for example with its disk, so that its
    /// vote must not count.
    pub abstains: bool,
    /// Largest payload of a data frame, in bytes.
    pub payload_max: usize,
    /// Seed of all random numbers.
    pub seed: u64,
}

impl Config {
    /// A node that never ran before, in a cluster that has agreed on `cluster`. For tests.
    #[must_use]
    pub fn plain(me: Member, cluster: ClusterConfig, seed: u64) -> Self {
        Self {
            me,
            cluster,
            agreed: true,
            content: Bytes::new(),
            wire_version: 1,
            cluster_id: 1,
            epoch_floor: Epoch(0),
            promised_until: Instant::ZERO,
            multicast: true,
            vote_state: VoteState::default(),
            abstains: false,
            payload_max: 1300,
            seed,
        }
    }
}

impl Deref for Config {
    type Target = ClusterConfig;

    fn deref(&self) -> &ClusterConfig {
        &self.cluster
    }
}
