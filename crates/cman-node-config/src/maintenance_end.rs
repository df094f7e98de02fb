//! Decides when a node proposes to end a maintenance that has expired (MT-03).
//!
//! A *maintenance* is an element of the configuration that lengthens timeouts or leaves services
//! alone, up to a given time. It must not be forgotten, because it slows down failovers. So after
//! that time the *coordinator*, the node that leads the current membership, proposes the
//! configuration without it.

use cman_config::Config;
use cman_node::Status;
use cman_service::times::WallDeadline;
use cman_types::Instant;
use core::time::Duration;

/// The time after which a proposal that has had no effect is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The state for this decision. Each node has one, and calls [`Self::is_due`] about once a second.
#[derive(Clone, Debug, Default)]
pub struct MaintenanceEnd {
    /// When this node last proposed the end, and which version of the configuration was in force
    /// then.
    proposed: Option<(Instant, u64)>,
    /// The end of the present maintenance, which a jump of the wall clock must not bring forward.
    deadline: Option<WallDeadline>,
}

impl MaintenanceEnd {
    /// Whether this node should now propose `config` without its maintenance. If so, the proposal
    /// is recorded as made. `wall_seconds` is the time in seconds since 1970.
    pub fn is_due(
        &mut self,
        now: Instant,
        wall_seconds: u64,
        config: &Config,
        status: &Status,
    ) -> bool {
        let until = config.maintenance.as_ref().map(|maintenance| maintenance.until);
        if self.deadline.map(WallDeadline::until) != until {
            self.deadline = until.map(|until| WallDeadline::new(until, now, wall_seconds));
        }
        let is_over = self.deadline.is_some_and(|deadline| deadline.has_passed(now, wall_seconds));

        let is_coordinator =
            status.view.as_ref().is_some_and(|view| view.id.coordinator == status.me);
        // While heartbeats are late, the announced outage may still be going on. `working` means
        // that no change of the membership is in progress.
        let is_stable = status.working && status.quorate && status.patience.late.is_empty();
        let has_just_tried = self.proposed.is_some_and(|(at, version)| {
            version == config.config_version && now.since(at) < RETRY_INTERVAL
        });

        let is_due = is_over && is_coordinator && is_stable && !has_just_tried;
        if is_due {
            self.proposed = Some((now, config.config_version));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_node::{ClusterConfig, Node, NodeConfig, Setup};
    use cman_types::{Epoch, MemberId, NodeId, View, ViewId};

    const NO_PROPOSALS: [u64; 0] = [];

    /// The status of a coordinator whose cluster is stable.
    fn coordinator() -> Status {
        let config = NodeConfig::plain(ClusterConfig::plain(2, Duration::from_secs(2)));
        let cipher = Box::new(cman_crypto::Plain::new("a"));
        let node = Node::new(Instant::ZERO, Setup::plain(NodeId::MIN, config), cipher);
        let status = node.status(Instant::ZERO);
        let id = ViewId { epoch: Epoch(1), coordinator: status.me };
        let view = Some(View { id, members: Default::default() });
        Status { view, working: true, quorate: true, ..status }
    }

    /// The seconds at which a node proposes the end of a maintenance that lasts until second 10.
    fn proposals(status: &Status) -> Vec<u64> {
        proposals_with_clock(status, |second| second)
    }

    /// Like [`proposals`], where `wall` maps the elapsed seconds to the time on the wall clock.
    fn proposals_with_clock(status: &Status, wall: fn(u64) -> u64) -> Vec<u64> {
        let text = "<cluster name='a' config_version='1'><clusternodes>\
                    <clusternode name='n1' nodeid='1'/></clusternodes>\
                    <maintenance until='1970-01-01T00:00:10Z' services='*'/></cluster>";
        let config = cman_config::parse("", text.as_bytes()).unwrap().config;
        let mut end = MaintenanceEnd::default();
        let at = |second| Instant::ZERO + Duration::from_secs(second);
        (0..150).filter(|&second| end.is_due(at(second), wall(second), &config, status)).collect()
    }

    /// After two seconds, the wall clock jumps ahead by an hour (MT-03).
    #[test]
    fn a_jump_of_the_wall_clock_does_not_end_it_early() {
        let jumping = |second| if second < 2 { second } else { second + 3600 };
        // The monotonic clock still has to reach the end at second 10. One second is deducted from
        // that, because the wall clock is read in whole seconds.
        assert_eq!(proposals_with_clock(&coordinator(), jumping)[0], 9);
    }

    /// No proposal has any effect here, so the coordinator keeps repeating it (MT-03).
    #[test]
    fn only_the_coordinator_of_a_stable_cluster_proposes_the_end_once_a_minute() {
        assert_eq!(proposals(&coordinator()), [10, 70, 130]);

        let node = NodeId::new(2).unwrap();
        let mut with_late_member = coordinator();
        with_late_member.patience.late.insert(node);
        for status in [
            // A member that is not the coordinator.
            Status { me: MemberId { node, ..coordinator().me }, ..coordinator() },
            with_late_member,
            Status { quorate: false, ..coordinator() },
            Status { working: false, ..coordinator() },
        ] {
            assert_eq!(proposals(&status), NO_PROPOSALS);
        }
    }
}
