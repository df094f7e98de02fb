//! Notices when a running service stops working, and whether that was planned.
//!
//! The daemon records each interruption as an event. The history of a service and the alerts about
//! failovers are derived from these events.

use crate::planned_stop;
use cman_config::Config;
use cman_ipc::services::{InterruptionEvent, ServiceState, ServiceStatus};
use cman_types::{Instant, NodeId};
use core::time::Duration;

/// A node whose service has crashed releases the lock first, and reports why a moment later.
const REASON_TIMEOUT: Duration = Duration::from_millis(500);

/// What has become of the node that was running a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Whereabouts {
    /// It is still a member.
    Member,
    /// It is leaving the cluster, or has left it cleanly.
    Left,
    /// It has been silent for this long.
    Silent(Duration),
    /// It was lost in another way, for example by a crash of its daemon.
    Lost,
}

/// Follows one service.
#[derive(Debug, Default)]
pub struct Detector {
    running_on: Option<NodeId>,
    /// When the observing node lost quorum, and with it the knowledge of the service.
    blind_since: Option<Instant>,
    /// When the service was found interrupted, while its node has not given a reason yet.
    unexplained_since: Option<Instant>,
}

impl Detector {
    /// Takes note that the observing node has no quorum.
    pub fn on_no_quorum(&mut self, now: Instant) {
        self.blind_since.get_or_insert(now);
    }

    /// Whether [`Self::update`] has to be called again soon, even if nothing changes.
    pub const fn is_pending(&self) -> bool {
        self.unexplained_since.is_some() && self.blind_since.is_none()
    }

    /// Compares the status, as seen with quorum, with the previous one.
    pub fn update(
        &mut self,
        now: Instant,
        service: &ServiceStatus,
        config: &Config,
        whereabouts: impl Fn(NodeId) -> Whereabouts,
    ) -> Option<InterruptionEvent> {
        let blind_since = self.blind_since.take();
        let noticed_at = self.unexplained_since.take().or(blind_since).unwrap_or(now);
        let running_on = service.node.filter(|_| service.state == ServiceState::Running);
        let node = core::mem::replace(&mut self.running_on, running_on)?;
        if running_on == Some(node) || service.state == ServiceState::Stopped {
            return None;
        }

        let former = config.node(node)?;
        let name = &former.name;
        let mut unnoticed = now.since(noticed_at);
        // These states cause no event of their own, which would overtake this one.
        let can_wait = matches!(service.state, ServiceState::Waiting | ServiceState::Starting);
        let (is_planned, cause) = match whereabouts(node) {
            Whereabouts::Left => (true, format!("cman was stopped on {name}")),
            Whereabouts::Lost => (false, format!("{name} dropped out of the cluster")),
            Whereabouts::Silent(silence) => {
                unnoticed = unnoticed.max(silence);
                (false, format!("{name} stopped responding"))
            }
            // This node was cut off. The others have moved the service, and recorded why.
            Whereabouts::Member if blind_since.is_some() && running_on.is_some() => return None,
            Whereabouts::Member if blind_since.is_some() => (false, "quorum was lost".to_owned()),
            Whereabouts::Member if former.drained => (true, format!("{name} was drained")),
            Whereabouts::Member => match reported_reason(service, node) {
                None if service.node == Some(node) => (false, "it was restarted".to_owned()),
                None if can_wait && unnoticed < REASON_TIMEOUT => {
                    self.running_on = Some(node);
                    self.unexplained_since = Some(noticed_at);
                    return None;
                }
                reason => {
                    let reason = reason.unwrap_or(planned_stop::HANDED_OVER);
                    let planned = planned_stop::cause(reason);
                    (planned.is_some(), planned.unwrap_or(reason).to_owned())
                }
            },
        };
        let unnoticed_ms = u64::try_from(unnoticed.as_millis()).unwrap_or(u64::MAX);
        let service = service.name.clone();
        Some(InterruptionEvent { service, node, unnoticed_ms, is_planned, cause })
    }
}

/// Why the service does not run on `node`, according to that node.
fn reported_reason(service: &ServiceStatus, node: NodeId) -> Option<&str> {
    if service.node == Some(node) && !service.reason.is_empty() {
        return Some(&service.reason);
    }
    // The stop was too quick to be seen. After a failure the node backs off, and reports why.
    let obstacle = service.obstacles.iter().find(|obstacle| obstacle.node == node)?;
    (!obstacle.is_intended).then_some(obstacle.text.as_str())
}

#[cfg(test)]
mod tests {
    use super::{ServiceState::*, Whereabouts::*, *};
    use cman_ipc::services::ServiceObstacle;
    use cman_types::lock::NOTE_LEAVING;

    fn status(state: ServiceState, node: u32, reason: &str) -> ServiceStatus {
        ServiceStatus {
            name: "db".to_owned(),
            resources: Vec::new(),
            state,
            node: NodeId::new(node),
            reason: reason.to_owned(),
            standby: Vec::new(),
            obstacles: Vec::new(),
        }
    }

    fn config() -> Config {
        let text = cman_config::template("alpha", &[(1, "n1"), (2, "n2"), (3, "n3")], None);
        cman_config::parse("", text.as_bytes()).unwrap().config
    }

    /// The service runs on n1. Ten seconds later it has the status `next`.
    fn interruption(was_blind: bool, next: &ServiceStatus, n1: Whereabouts) -> Option<String> {
        let config = config();
        let mut detector = Detector::default();
        detector.update(Instant::ZERO, &status(Running, 1, ""), &config, |_| Member);
        if was_blind {
            detector.on_no_quorum(Instant::ZERO);
        }
        let later = Instant::ZERO + Duration::from_secs(10);
        let event = detector.update(later, next, &config, |_| n1)?;
        assert_eq!(detector.update(later, next, &config, |_| n1), None, "it is reported once");
        let kind = if event.is_planned { "planned" } else { "failure" };
        Some(format!("{kind} {}: {}", event.unnoticed_ms, event.cause))
    }

    #[test]
    fn failures_are_told_from_planned_stops() {
        let moved = status(Running, 2, "");
        let moved_because = |text: &str| {
            let former =
                ServiceObstacle { node: NodeId::MIN, text: text.into(), is_intended: false };
            ServiceStatus { obstacles: vec![former], ..moved.clone() }
        };
        let restarting = status(Stopping, 1, planned_stop::RESTARTED);
        for (next, n1, expected) in [
            (&moved, Member, "planned 0: it was handed over"),
            (&moved, Left, "planned 0: cman was stopped on n1"),
            (&restarting, Member, "planned 0: an operator restarted it"),
            (&moved, Silent(Duration::from_secs(2)), "failure 2000: n1 stopped responding"),
            (&moved_because(NOTE_LEAVING), Member, "planned 0: its node was shutting down"),
            (&moved_because("crash"), Member, "failure 0: crash"),
            (&status(Down, 1, "the check failed"), Member, "failure 0: the check failed"),
        ] {
            assert_eq!(interruption(false, next, n1).as_deref(), Some(expected));
        }
    }

    #[test]
    fn the_reason_may_arrive_after_the_release() {
        let starting = status(Starting, 2, "");
        let crash = ServiceObstacle { node: NodeId::MIN, text: "crash".into(), is_intended: false };
        let explained = ServiceStatus { obstacles: vec![crash], ..starting.clone() };
        for (ms, last, is_planned) in [(20, &explained, false), (500, &starting, true)] {
            let mut detector = Detector::default();
            let mut update = |ms, service: &ServiceStatus| {
                let now = Instant::ZERO + Duration::from_millis(ms);
                detector.update(now, service, &config(), |_| Member)
            };
            update(0, &status(Running, 1, ""));
            assert_eq!(update(0, &starting), None);
            let event = update(ms, last).unwrap();
            assert_eq!((event.is_planned, event.unnoticed_ms), (is_planned, ms));
        }
    }

    #[test]
    fn a_time_without_quorum_is_an_outage_unless_others_ran_the_service() {
        assert_eq!(interruption(true, &status(Running, 2, ""), Member), None);
        let outage = interruption(true, &status(Waiting, 0, ""), Member);
        assert_eq!(outage.as_deref(), Some("failure 10000: quorum was lost"));
    }
}
