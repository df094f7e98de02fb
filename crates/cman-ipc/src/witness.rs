//! What the daemon and `cman-witness` exchange.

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
        let (ring, newest, members) = (ring.into(), newest.into(), members.iter().collect());
        let ConfigId { version: config_version, hash: config_hash } = config;
        Self {
            ring,
            newest,
            members,
            suffices,
            is_declared,
            config_version,
            config_hash,
            poll,
            hold,
            wait,
        }
    }
}

impl From<WitnessQuestion> for Question {
    fn from(message: WitnessQuestion) -> Self {
        let WitnessQuestion {
            ring, newest, members, suffices, is_declared, poll, hold, wait, ..
        } = message;
        let (ring, newest, members) = (ring.into(), newest.into(), members.into_iter().collect());
        let config = ConfigId { version: message.config_version, hash: message.config_hash };
        Self { ring, newest, members, suffices, is_declared, config, poll, hold, wait }
    }
}
