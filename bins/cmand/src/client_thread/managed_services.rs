//! Turns changes of services into events for clients, lines of the log and records of outages.
//!
//! A *service* runs on one node at a time. On each node a program, the *keeper*, requests the
//! service's cluster-wide lock, and runs the service while it holds the lock. So the state of all
//! services can be derived from the locks. This task does that whenever the locks change, and
//! reports only the states that last: a move gives one event, not one for each of its stages.

use crate::{context::Context, handlers::diagnosis::observe, ticks::tick};
use cman_config::Config;
use cman_io::clock;
use cman_ipc::{
    Event,
    services::{ServiceEvent, ServiceState, ServiceStatus},
};
use cman_types::{Instant, NodeId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

/// The lock changes of one move arrive within this time, and are read together.
const GATHER_TIME: Duration = Duration::from_millis(10);
/// A service is reported as down only after this time, because keepers that have just started need
/// a moment to request its lock.
const DOWN_AFTER: Duration = Duration::from_secs(1);
/// The services are checked this often even if nothing changes. Each check records that they were
/// still up at that time, and exchanges outage records with the other nodes.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while something may change with time alone, without any change of the locks.
const PENDING_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Publishes the events of services for as long as the daemon runs.
pub(crate) async fn run(context: Arc<Context>) {
    let mut reported = Reported::default();
    // Set while a service waits to start, or this task waits for the events of a new view (list of
    // members).
    let mut is_waiting = false;
    let mut last_services = Vec::new();
    loop {
        let changed = context.engine.control.services_changed.notified();
        let is_pending = is_waiting || reported.is_pending() || context.outages.log().is_pending();
        let interval = if is_pending { PENDING_CHECK_INTERVAL } else { IDLE_CHECK_INTERVAL };
        tokio::select! {
            () = changed => sleep(GATHER_TIME).await,
            () = tick(interval) => {}
        }

        context.outages.merge_received();
        let config = context.configuration.config();
        if config.services.is_empty() && reported.0.is_empty() {
            continue;
        }
        let Ok(snapshot) = context.engine.status().await else { continue };
        // Why a node has gone is known only once the events of the new view have arrived.
        if !context.events.membership_log().has_published(&snapshot.status) {
            is_waiting = true;
            continue;
        }

        // Derive the states of the services, and update the log of their outages. That gives the
        // interruptions to report, and the part of the log that is shared with the other members.
        let (services, interruptions, shared_outages) =
            observe(&context, &snapshot, |observations| {
                let services = observations.services_for_events();
                let mut log = context.outages.log();
                let is_syncing = snapshot.service_holders.is_syncing;
                let interruptions = log.update(observations, &services, is_syncing);
                (services, interruptions, log.share(observations))
            });
        is_waiting = services.iter().any(|service| service.state == ServiceState::Waiting);

        // A state can change with time alone, for example when a node has failed to report in time.
        // Commands that wait for a service must learn of that too (LK-20).
        if services != last_services {
            last_services.clone_from(&services);
            context.engine.control.lock_changes.of_services.announce();
        }

        for event in interruptions {
            reported.force_next_event(&event.service);
            context.events.publish_now(Event::Interruption(event));
        }
        let is_member =
            |node| snapshot.status.view.iter().any(|view| view.member_of_node(node).is_some());
        for event in reported.update(clock::now(), &services, &config, is_member) {
            if event.state == ServiceState::Down {
                tracing::warn!("{}", event.text);
            } else {
                tracing::info!("{}", event.text);
            }
            context.events.publish_now(Event::Service(event));
        }

        // Pass the outage records on to the other members.
        let own = context.startup.own_node.id;
        context
            .announcements
            .announce(own, &context.engine, |announcement| {
                announcement.outages = Some(shared_outages)
            })
            .await;
    }
}

/// What was last reported about each service, by its name.
#[derive(Debug, Default)]
struct Reported(BTreeMap<String, LastReport>);

#[derive(Debug, Default)]
struct LastReport {
    /// The state, the node and the reason of the last event.
    shown: Option<(ServiceState, Option<NodeId>, String)>,
    /// The node of the last event.
    ran_on: Option<NodeId>,
    /// Why the service stopped there, if it was observed while it was stopping.
    stopped_because: String,
    /// Set while it is down, and that is not reported yet.
    down_since: Option<Instant>,
}

impl Reported {
    /// Called when an interruption of the service is reported. An event must then report that the
    /// interruption is over, even if the service returns to the same state on the same node.
    fn force_next_event(&mut self, service: &str) {
        if let Some(last) = self.0.get_mut(service) {
            last.shown = None;
        }
    }

    fn is_pending(&self) -> bool {
        self.0.values().any(|last| last.down_since.is_some())
    }

    /// Returns the events that are due for these states of the services.
    fn update(
        &mut self,
        now: Instant,
        services: &[ServiceStatus],
        config: &Config,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Vec<ServiceEvent> {
        self.0.retain(|name, _| services.iter().any(|service| service.name == *name));

        let mut events = Vec::new();
        for service in services {
            let last = self.0.entry(service.name.clone()).or_default();
            if last.needs_event(now, service) {
                events.push(last.report(service, config, &is_member));
            }
        }
        events
    }
}

impl LastReport {
    /// Notes the current state, and returns whether it has to be reported.
    fn needs_event(&mut self, now: Instant, service: &ServiceStatus) -> bool {
        let down_since = self.down_since.take().unwrap_or(now);
        let is_shown = self.shown == Some((service.state, service.node, service.reason.clone()));
        match service.state {
            ServiceState::Down if !is_shown && now.since(down_since) < DOWN_AFTER => {
                self.down_since = Some(down_since);
                false
            }
            ServiceState::Running | ServiceState::Down | ServiceState::Stopped => !is_shown,
            // This is not reported, but the next lasting state will be, even if it is the same as
            // before.
            ServiceState::Stopping => {
                self.shown = None;
                self.stopped_because.clone_from(&service.reason);
                false
            }
            ServiceState::Starting | ServiceState::Waiting | ServiceState::Interrupted => false,
            ServiceState::Unknown => {
                // This node cannot follow the service for now, so what it remembers may become
                // outdated.
                *self = Self::default();
                false
            }
        }
    }

    fn report(
        &mut self,
        service: &ServiceStatus,
        config: &Config,
        is_member: impl Fn(NodeId) -> bool,
    ) -> ServiceEvent {
        let ServiceStatus { name, state, node, reason, .. } = service.clone();

        // If only a problem of the service has appeared or ended, it has neither moved nor
        // restarted, so the event names no previous node. `reason` describes such a problem. A
        // restart in place is different: it has cleared `shown`, and its event says "again".
        let is_health_change =
            self.shown.as_ref().is_some_and(|(_, shown_node, _)| *shown_node == node)
                || !reason.is_empty();
        let mut previous = std::mem::replace(&mut self.ran_on, node);
        if is_health_change && previous == node {
            previous = None;
        }
        let stopped_because = std::mem::take(&mut self.stopped_because);

        let mut text = match (state, node) {
            (ServiceState::Down | ServiceState::Stopped, Some(node)) => {
                format!(
                    "service {name} is {} on {}: {reason}",
                    state.name(),
                    config.node_name(node)
                )
            }
            (_, Some(node)) if !reason.is_empty() => {
                format!("service {name} is unhealthy on {}: {reason}", config.node_name(node))
            }
            (_, Some(node)) => format!("service {name} runs on {}", config.node_name(node)),
            (ServiceState::Stopped, _) => format!("service {name} is stopped"),
            _ => format!("service {name} is down: {reason}"),
        };
        if let Some(previous) = previous
            && state != ServiceState::Stopped
        {
            // An obstacle is the reason why a node would not run the service.
            let obstacle = service.obstacles.iter().find(|obstacle| obstacle.node == previous);
            let why = match obstacle {
                _ if !is_member(previous) => ", which is absent".to_owned(),
                Some(obstacle) => format!(" ({})", obstacle.text),
                None if stopped_because.is_empty() => String::new(),
                None => format!(" ({stopped_because})"),
            };
            if Some(previous) == node {
                text.push_str(&format!(" again{why}"));
            } else {
                text.push_str(&format!("; it ran on {}{why}", config.node_name(previous)));
            }
        }

        self.shown = Some((state, node, reason));
        ServiceEvent { service: name, state, node, previous, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        let text = r#"<cluster name="a" config_version="1"><clusternodes>
            <clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/>
            <clusternode name="n3" nodeid="3"/></clusternodes>
            <services><service name="web" address="10.0.0.9"/></services></cluster>"#;
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    #[test]
    fn only_lasting_changes_are_events() {
        let mut reported = Reported::default();
        let config = config();
        let mut update = |ms, state, on: Option<u32>, reason: &str| {
            let service = ServiceStatus {
                node: on.map(node),
                reason: reason.to_owned(),
                ..ServiceStatus::new("web", state)
            };
            let now = Instant::ZERO + Duration::from_millis(ms);
            let events = reported.update(now, &[service], &config, |id| id != node(1) || ms < 100);
            events.into_iter().map(|event| event.text).collect::<String>()
        };

        // The arguments are the time in milliseconds, the state, the node and the reason.
        // The service starts on n1.
        assert_eq!(update(0, ServiceState::Down, None, "no keeper"), "");
        assert_eq!(update(10, ServiceState::Starting, Some(1), ""), "");
        assert_eq!(update(20, ServiceState::Running, Some(1), ""), "service web runs on n1");
        assert_eq!(update(30, ServiceState::Running, Some(1), ""), "");

        // n1 is a member only for the first 100 ms. The service is reported as down after
        // `DOWN_AFTER`, and fails over to n2.
        assert_eq!(update(2000, ServiceState::Down, None, "fencing"), "");
        let down = "service web is down: fencing; it ran on n1, which is absent";
        assert_eq!(update(3000, ServiceState::Down, None, "fencing"), down);
        assert_eq!(update(4000, ServiceState::Down, None, "fencing"), "");
        assert_eq!(update(5000, ServiceState::Running, Some(2), ""), "service web runs on n2");

        // A problem comes and goes, which is not reported as a move.
        let alarm = "service web is unhealthy on n2: no carrier";
        assert_eq!(update(6000, ServiceState::Running, Some(2), "no carrier"), alarm);
        assert_eq!(update(7000, ServiceState::Running, Some(2), ""), "service web runs on n2");
    }
}
