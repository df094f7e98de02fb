//! The state of failure detection, which the module `detector` maintains.
//!
//! A *hub* is a node that sends heartbeats: the coordinator of the view, or a *deputy*, a member
//! that acts for a silent coordinator.

use cman_types::{Instant, MemberId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

use super::{
    hub::Hub,
    monitor::CoordinatorMonitor,
    relay_routes::RelayRoutes,
    silence_wait::{SilenceWait, ViewDemand},
    stall::StallDetector,
};

/// What this node knows about which members are alive, and how to reach them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct DetectionState {
    /// The heartbeats of the last installed view. They continue during a view change, because the
    /// members keep their quorum only as long as heartbeats renew it. `None` before the
    /// first view, and after they have been given up.
    pub heartbeats: Option<Heartbeats>,
    /// Notices when this node itself was kept from running, which is called a *stall*.
    pub stall: StallDetector,
    pub relay_routes: RelayRoutes,
    /// Former coordinators that fell silent, and until when their proposals are refused.
    pub silent_hubs: BTreeMap<NodeId, Instant>,
    /// Members of the last view whose daemon has certainly ended.
    pub ended: BTreeSet<MemberId>,
    /// Set if this node has postponed a view without quorum, hoping that silent members return.
    pub silence_wait: Option<SilenceWait>,
    /// Reasons not to postpone such a view.
    pub view_demand: ViewDemand,
}

impl DetectionState {
    /// This node was kept from running for a while, and must not blame the others for the silence
    /// . `shift` moves a time forward by the length of the stall.
    pub(crate) fn after_stall(&mut self, now: Instant, shift: impl Fn(&mut Instant)) {
        self.silent_hubs.clear();
        if let Some(wait) = &mut self.silence_wait {
            shift(&mut wait.since);
            shift(&mut wait.held_at);
        }

        let Some(Heartbeats { hub, monitor }) = &mut self.heartbeats else { return };
        shift(&mut monitor.last_received);
        shift(&mut monitor.contact);
        shift(&mut monitor.last_direct);

        let Some(hub) = hub else { return };
        for member in hub.members.values_mut() {
            shift(&mut member.last_received);
            shift(&mut member.last_direct);
            // If the member's messages got no sequence numbers meanwhile, that was this node's
            // fault.
            member.unordered_since = None;
        }
        shift(&mut hub.last_received);
        shift(&mut hub.receives_since);
        hub.check_at = now;
    }
}

/// The heartbeats of one view. Each node monitors the coordinator. The coordinator is a hub, and so
/// is a deputy that acts for it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Heartbeats {
    /// Set at the coordinator, and at a deputy that acts for it.
    pub hub: Option<Hub>,
    /// Unused at the coordinator itself.
    pub monitor: CoordinatorMonitor,
}
