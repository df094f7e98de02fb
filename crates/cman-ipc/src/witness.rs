//! The serializable forms of the types that the daemon and `cman-witness` exchange.
//!
//! The *witness* is a quorum device on shared storage. The daemon gives its program a [`Question`],
//! which says for which members the node needs the vote. The program reports a vote together with
//! the [`ViewName`] that identifies that list of members. The structs here mirror those two types
//! field by field, and add `serde` support.

use crate::ids;
use cman_types::{
    ConfigId, Epoch, NodeId,
    witness::{Question, ViewName},
};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A [`ViewName`] in a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WitnessRing {
    #[serde(with = "ids::epoch")]
    epoch: Epoch,
    #[serde(with = "ids::node")]
    coordinator: NodeId,
}

impl From<ViewName> for WitnessRing {
    fn from(ViewName { epoch, coordinator }: ViewName) -> Self {
        Self { epoch, coordinator }
    }
}

impl From<WitnessRing> for ViewName {
    fn from(WitnessRing { epoch, coordinator }: WitnessRing) -> Self {
        Self { epoch, coordinator }
    }
}

/// A [`Question`] in a message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WitnessQuestion {
    ring: WitnessRing,
    newest: WitnessRing,
    #[serde(with = "ids::nodes")]
    members: Vec<NodeId>,
    suffices: bool,
    is_declared: bool,
    config_version: u64,
    config_hash: u64,
    poll: Duration,
    hold: Duration,
    wait: Duration,
}

impl From<Question> for WitnessQuestion {
    fn from(question: Question) -> Self {
        let Question { ring, newest, members, suffices, is_declared, config, poll, hold, wait } =
            question;
        Self {
            ring: ring.into(),
            newest: newest.into(),
            members: members.iter().collect(),
            suffices,
            is_declared,
            config_version: config.version,
            config_hash: config.hash,
            poll,
            hold,
            wait,
        }
    }
}

impl From<WitnessQuestion> for Question {
    fn from(message: WitnessQuestion) -> Self {
        Self {
            ring: message.ring.into(),
            newest: message.newest.into(),
            members: message.members.into_iter().collect(),
            suffices: message.suffices,
            is_declared: message.is_declared,
            config: ConfigId { version: message.config_version, hash: message.config_hash },
            poll: message.poll,
            hold: message.hold,
            wait: message.wait,
        }
    }
}
