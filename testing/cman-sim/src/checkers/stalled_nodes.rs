//! Checks that a node does not blame others for its own stall.
//!
//! A node is *stalled* while its daemon does not get to run. It then hears nothing, so all other
//! members seem silent when it resumes. It must wait for two heartbeats before it evicts any of
//! them for their silence.

use cman_node::ViewEvent;
use cman_types::MemberId;
use cman_wire::frame::MembershipReason;

use crate::{
    clock::Real,
    violation::{Check, Violation},
};

/// A node notices a stall because a timer fires late. A stall of up to this many heartbeat
/// intervals may go unnoticed, because the next timer can be that far away.
const NOTICED_INTERVALS: u64 = 4;

/// The stall of one host.
#[derive(Clone, Copy, Debug, Default)]
struct Stall {
    /// When the current stall began.
    began_at: Option<Real>,
    /// When the last stall ended. This is `None` if the node need not wait after that stall.
    resumed_at: Option<Real>,
}

/// The stalls of all hosts.
#[derive(Debug, Default)]
pub struct StalledNodes(Vec<Stall>);

impl StalledNodes {
    fn stall_of(&mut self, host: usize) -> &mut Stall {
        if self.0.len() <= host {
            self.0.resize(host + 1, Stall::default());
        }
        &mut self.0[host]
    }

    /// Records that a new node starts on a host.
    pub fn begin(&mut self, host: usize) {
        *self.stall_of(host) = Stall::default();
    }

    /// Records that a host stalls, unless it is already stalled.
    pub fn begin_stall(&mut self, now: Real, host: usize) {
        self.stall_of(host).began_at.get_or_insert(now);
    }

    /// Records that a host resumes. The node has to wait only if the stall was long enough to
    /// notice, and if it was in a working view.
    pub fn end_stall(
        &mut self,
        now: Real,
        heartbeat_interval: Real,
        host: usize,
        has_working_view: bool,
    ) {
        let stall = self.stall_of(host);
        let noticed = stall
            .began_at
            .take()
            .is_some_and(|began_at| now - began_at > heartbeat_interval * NOTICED_INTERVALS);
        stall.resumed_at = if noticed && has_working_view { Some(now) } else { None };
    }

    /// The member `me` on `host` is about to install a view. If it has proposed that view just
    /// after a stall, checks that the view evicts no node for its silence.
    pub fn check(
        &mut self,
        now: Real,
        heartbeat_interval: Real,
        host: usize,
        me: &MemberId,
        event: &ViewEvent,
    ) -> Check {
        let Some(resumed) = self.stall_of(host).resumed_at else { return Ok(()) };
        // The node's clock may run fast, so the checker demands only one and a half of the two
        // heartbeats.
        let has_waited = now - resumed >= heartbeat_interval * 3 / 2;
        if has_waited || event.view.id.coordinator != *me {
            return Ok(());
        }

        let mut reasons = event.reasons.iter();
        let Some(evicted) = reasons.find(|change| change.reason == MembershipReason::Silent) else {
            return Ok(());
        };
        let ms = (now - resumed) / 1_000_000;
        Err(Violation::new(
            "no eviction after a stall",
            &[me.node, evicted.node],
            format!("evicts {:?} for its silence, {ms} ms after it resumed", evicted.node),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{member, node, view};
    use cman_node::MemberChange;

    const HEARTBEAT: Real = 100;
    const STALLED_HOST: usize = 1;
    const OTHER_HOST: usize = 0;

    /// Whether the node on `host` may now propose a view that evicts another node for its silence.
    fn may_evict(stalled_nodes: &mut StalledNodes, now: Real, host: usize) -> bool {
        let silent = MemberChange {
            node: node(3),
            reason: MembershipReason::Silent,
            evidence: String::new(),
        };
        let event = ViewEvent {
            view: view(5, &[2]),
            ring: view(5, &[2]).id,
            transitional: vec![node(2)],
            joined: Vec::new(),
            left: vec![node(3)],
            reasons: vec![silent],
            vote_change: None,
            configuration: None,
            text: String::new(),
        };
        stalled_nodes.check(now, HEARTBEAT, host, &member(2), &event).is_ok()
    }

    #[test]
    fn a_node_must_wait_only_after_a_long_stall_in_a_working_view() {
        let mut stalls = StalledNodes::default();
        let mut has_working_view = true;

        // A second stall extends the first, so together they last five heartbeats.
        stalls.begin_stall(100, STALLED_HOST);
        stalls.begin_stall(400, STALLED_HOST);
        stalls.end_stall(600, HEARTBEAT, STALLED_HOST, has_working_view);
        assert!(!may_evict(&mut stalls, 700, STALLED_HOST));
        assert!(may_evict(&mut stalls, 700, OTHER_HOST));
        assert!(may_evict(&mut stalls, 760, STALLED_HOST), "late enough");

        stalls.begin_stall(1000, STALLED_HOST);
        stalls.end_stall(1300, HEARTBEAT, STALLED_HOST, has_working_view);
        assert!(may_evict(&mut stalls, 1310, STALLED_HOST), "too short to notice");

        has_working_view = false;
        stalls.begin_stall(2000, STALLED_HOST);
        stalls.end_stall(3000, HEARTBEAT, STALLED_HOST, has_working_view);
        assert!(may_evict(&mut stalls, 3010, STALLED_HOST), "it had no working view");
    }
}
