//! How programs affect the wait for silent members.

use cman_proto::ViewDemand;
use cman_replicated::{ClientRequest, FenceStep, GroupName};
use cman_types::Instant;
use std::sync::LazyLock;

use crate::node::Node;

/// The group of Pacemaker's controllers. Without quorum they stop their resources, but only after
/// they have elected a leader, for which they need a view.
static PACEMAKER: LazyLock<Option<GroupName>> = LazyLock::new(|| GroupName::new(b"crmd\0").ok());

impl Node {
    pub(crate) fn view_demand(&self) -> ViewDemand {
        let has_pacemaker = PACEMAKER.iter().any(|group| !self.group_members(group).is_empty());
        // The release of a lock is a message.
        let must_release = self.is_handing_over && self.held_locks().next().is_some();
        ViewDemand {
            device_votes: self.device.device().map_or(0, |device| device.votes),
            is_urgent: self.setup.config.needs_quick_views || has_pacemaker || must_release,
        }
    }

    /// A member that a program fences will not return, and the program waits for its answer.
    pub(crate) fn cancel_wait_for_victim(&mut self, now: Instant, request: &ClientRequest) {
        if let ClientRequest::Fence(request) = request
            && matches!(request.step, FenceStep::Start { .. } | FenceStep::Done { .. })
            && self.engine.awaited_members(now).contains(request.node)
        {
            self.engine.cancel_silence_wait(now);
        }
    }
}
