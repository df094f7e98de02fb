//! Decides when a node must not wait for members that have gone silent.
//!
//! Suppose that the network fails, and n1 hears nothing from n2 and n3. A view (list of members) of
//! n1 alone would have no quorum, so it is normally of no use. The engine, which runs the
//! membership protocol, therefore keeps the old view for a while, in case the network returns. But
//! some programs on n1 cannot make progress without a new view, and this module tells the engine
//! about them.

use cman_proto::ViewDemand;
use cman_replicated::{ClientRequest, FenceStep, GroupName};
use cman_types::Instant;
use std::sync::LazyLock;

use crate::node::Node;

/// The process group that Pacemaker's controllers join. They stop their resources when quorum is
/// lost, but only after they have elected a leader, and the election needs a new view.
static PACEMAKER_GROUP: LazyLock<Option<GroupName>> =
    LazyLock::new(|| GroupName::new(b"crmd\0").ok());

impl Node {
    /// Returns what the engine needs in order to decide whether to wait: how many votes the quorum
    /// device (a voter that is not a node) could add, and whether a new view is needed even without
    /// quorum.
    pub(crate) fn view_demand(&self) -> ViewDemand {
        let has_pacemaker =
            PACEMAKER_GROUP.iter().any(|group| !self.group_members(group).is_empty());
        // A node that is leaving must release its locks. That takes a message, and messages are
        // held back until the next view.
        let must_release = self.is_handing_over && self.held_locks().next().is_some();

        // `needs_quick_views` is set where the remaining node has to fence the silent ones.
        ViewDemand {
            device_votes: self.device.device().map_or(0, |device| device.votes),
            is_urgent: self.setup.config.needs_quick_views || has_pacemaker || must_release,
        }
    }

    /// Ends the wait if `request` says that a program is fencing one of the silent members, or has
    /// fenced it. That member will not return, and the program gets no answer before the next view.
    pub(crate) fn cancel_wait_for_victim(&mut self, now: Instant, request: &ClientRequest) {
        if let ClientRequest::Fence(request) = request
            && matches!(request.step, FenceStep::Start { .. } | FenceStep::Done { .. })
            && self.engine.awaited_members(now).contains(request.node)
        {
            self.engine.cancel_silence_wait(now);
        }
    }
}
