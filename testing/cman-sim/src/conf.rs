//! Clusters that follow from a real `cluster.conf`.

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
    /// Its meaning.
    pub parsed: Parsed,
}

impl Cluster {
    /// The cluster of a file whose nodes are named by the addresses of their hosts. The nodes get
    /// their settings from the file. The other fields repeat them for the checkers.
    ///
    /// # Errors
    /// The problems of the file.
    pub fn of_conf(text: String) -> Result<Self, Diagnostics> {
        let parsed = cman_config::parse(FILE_NAME, text.as_bytes())?;
        let config = parsed.config.clone();
        let of_witness = config.witness.is_some().into();
        Ok(Self {
            config_version: config.config_version,
            votes: config.nodes.iter().map(|node| (node.id, node.votes)).collect(),
            two_node: config.quorum_rule().1,
            wait_for_all: config.wait_for_all,
            device_votes: config.quorum_device.as_ref().map_or(of_witness, |it| it.votes),
            device_configured: config.witness.is_none(),
            device_poll: config.device_poll,
            vote_options: config.vote_options(),
            token: config.token,
            tolerance: config.tolerance.unwrap_or_default(),
            long_token: config.maintenance.as_ref().and_then(|it| it.token),
            multicast: config.transport == Transport::Multicast,
            feature_level: config.feature_level,
            conf: Some(Arc::new(Conf { text, parsed })),
            ..Self::plain(0)
        })
    }

    /// The meaning of its `cluster.conf`, if it has one.
    #[must_use]
    pub fn parsed(&self) -> Option<&Parsed> {
        self.conf.as_ref().map(|conf| &conf.parsed)
    }
}
