//! Builds a simulated [`Cluster`] from the text of a real `cluster.conf`.

use cman_config::{Diagnostics, Parsed, Transport};
use std::sync::Arc;

use crate::cluster::Cluster;

/// The name of the file in messages.
pub const FILE_NAME: &str = "cluster.conf";

/// A usable `cluster.conf`.
#[derive(PartialEq, Eq, Debug)]
pub struct Conf {
    /// Its text.
    pub text: String,
    /// The result of parsing the text.
    pub parsed: Parsed,
}

impl Cluster {
    /// Parses a `cluster.conf` whose node names are the addresses of the simulated hosts. The nodes
    /// get their settings from the file itself. The other fields of the result repeat these
    /// settings for the checkers.
    pub fn of_conf(text: String) -> Result<Self, Diagnostics> {
        let parsed = cman_config::parse(FILE_NAME, text.as_bytes())?;
        let config = parsed.config.clone();
        let (_, two_node) = config.quorum_rule();
        // A witness is a tie-breaker on shared storage. It has one vote, which is not a part of
        // the expected votes, so `device_configured` is false with a witness.
        let witness_votes = config.witness.is_some().into();
        Ok(Self {
            config_version: config.config_version,
            votes: config.nodes.iter().map(|node| (node.id, node.votes)).collect(),
            two_node,
            wait_for_all: config.wait_for_all,
            device_votes: config
                .quorum_device
                .as_ref()
                .map_or(witness_votes, |device| device.votes),
            device_configured: config.witness.is_none(),
            device_poll: config.device_poll,
            vote_options: config.vote_options(),
            token: config.token,
            tolerance: config.tolerance.unwrap_or_default(),
            long_token: config.maintenance.as_ref().and_then(|maintenance| maintenance.token),
            multicast: config.transport == Transport::Multicast,
            conf: Some(Arc::new(Conf { text, parsed })),
            // All other fields get their defaults. The number of nodes only affects `votes`.
            ..Self::plain(0)
        })
    }

    /// The parsed `cluster.conf`, if the cluster was built from one.
    #[must_use]
    pub fn parsed(&self) -> Option<&Parsed> {
        self.conf.as_ref().map(|conf| &conf.parsed)
    }
}
