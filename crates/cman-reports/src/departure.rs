//! What a node tells the others, so that they can leave the cluster without harming each other
//! (LK-16, LK-17).

use crate::{Content, Topic};
use cman_wire::choice;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DepartureNotice {
    /// The node would like to leave, and is waiting for its turn.
    WantsToLeave,
    /// The node is handing its work over in order to leave.
    HasBegun,
    /// The others will lose quorum when the node has left, so they should stop their services.
    EndsQuorum,
    /// The node runs programs other than services that must not lose quorum, such as GFS2.
    HasProtectedWork,
}

// A notice is also an input of a node, and so appears in recordings.
choice!(DepartureNotice { 0 = WantsToLeave, 1 = HasBegun, 2 = EndsQuorum, 3 = HasProtectedWork });

impl Content for DepartureNotice {
    const TOPIC: Topic = Topic::Departure;
}
