//! The state of failure detection.

use cman_types::{Instant, MemberId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

use super::{
    hub::Hub,
    monitor::CoordinatorMonitor,
    relay_routes::RelayRoutes,
    silence_wait::{SilenceWait, ViewDemand},
    stall::StallDetector,
};

/// The state of failure detection.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct DetectionState {
    /// Of the last installed view. They go on during a view change, so that its lease does.
    pub heartbeats: Option<Heartbeats>,
    pub stall: StallDetector,
    pub relay_routes: RelayRoutes,
    /// Coordinators that fell silent: their proposals are refused until then.
    pub silent_hubs: BTreeMap<NodeId, Instant>,
    /// Members of the last view whose daemon has certainly ended.
    pub ended: BTreeSet<MemberId>,
    pub silence_wait: Option<SilenceWait>,
    pub view_demand: ViewDemand,
}

impl DetectionState {
    /// This node did not run. `shift` moves a time from which it measures silence.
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
