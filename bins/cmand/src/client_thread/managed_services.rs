//! Turns changes of services into events, lines of the log and records of outages.

use crate::{context::Context, handlers::diagnosis::observe};
use cman_config::Config;
use cman_io::clock;
use cman_ipc::{
    Event,
    services::{ServiceEvent, ServiceState, ServiceStatus},
};
use cman_types::{Instant, NodeId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The steps of one move arrive within this time, and are read together.
const GATHER_TIME: Duration = Duration::from_millis(10);
/// A service is reported as down after this time, in which keepers that just start send requests.
const DOWN_AFTER: Duration = Duration::from_secs(1);
/// The services are looked at this often even if nothing changes, because each look is a sign of
/// health, and an exchange of records with the other nodes.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Publishes the events of services for as long as the daemon runs.
pub(crate) async fn run(context: Arc<Context>) {
    let mut reported = Reported::default();
    // A wait may end without a change of the locks.
    let mut is_waiting = false;
    loop {
        let changed = context.engine.control.services_changed.notified();
        let is_pending = is_waiting || reported.is_pending() || context.outages.log().is_pending();
        let _elapsed =
            timeout(if is_pending { DOWN_AFTER / 4 } else { LOOK_INTERVAL }, changed).await;
        sleep(GATHER_TIME).await;
        context.outages.merge_received();
        let config = context.configuration.config();
        if config.services.is_empty() && reported.0.is_empty() {
            continue;
        }
        let Ok(snapshot) = context.engine.status().await else { continue };
        // Why a node has gone is known only when the events of the view have arrived.
        if !context.events.membership_log().has_published(&snapshot.status) {
            is_waiting = true;
            continue;
        }
        let is_member =
            |node| snapshot.status.view.iter().any(|it| it.member_of_node(node).is_some());
        let (services, interruptions, shared) = observe(&context, &snapshot, |seen| {
            let services = seen.services_for_events();
            let mut log = context.outages.log();
            let interruptions = log.update(seen, &services, snapshot.service_holders.is_syncing);
            (services, interruptions, log.share(seen))
        });
        is_waiting = services.iter().any(|service| service.state == ServiceState::Waiting);
        for event in interruptions {
            reported.expect_news(&event.service);
            context.events.publish_now(Event::Interruption(event));
        }
        for event in reported.update(clock::now(), &services, &config, is_member) {
            if event.state == ServiceState::Down {
                tracing::warn!("{}", event.text);
            } else {
                tracing::info!("{}", event.text);
            }
            context.events.publish_now(Event::Service(event));
        }
        let own = context.startup.own_node.id;
        context.announcements.announce(own, &context.engine, |it| it.outages = Some(shared)).await;
    }
}

/// What was reported about each service.
#[derive(Debug, Default)]
struct Reported(BTreeMap<String, Last>);

#[derive(Debug, Default)]
struct Last {
    /// The state, the node and the reason of the last event.
    shown: Option<(ServiceState, Option<NodeId>, String)>,
    /// Where it ran last, and why it stopped there, if that was seen.
    ran_on: Option<NodeId>,
    stopped_because: String,
    /// Set while it is down, and that is not reported yet.
    down_since: Option<Instant>,
}

impl Reported {
    /// Makes sure that an event ends the interruption, even if the service returns to its node.
    fn expect_news(&mut self, service: &str) {
        if let Some(last) = self.0.get_mut(service) {
            last.shown = None;
        }
    }

    fn is_pending(&self) -> bool {
        self.0.values().any(|last| last.down_since.is_some())
    }

    fn update(
        &mut self,
        now: Instant,
        services: &[ServiceStatus],
        config: &Config,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Vec<ServiceEvent> {
        self.0.retain(|name, _| services.iter().any(|service| service.name == *name));
        let event = |service: &ServiceStatus| {
            let last = self.0.entry(service.name.clone()).or_default();
            last.is_news(now, service).then(|| last.report(service, config, &is_member))
        };
        services.iter().filter_map(event).collect()
    }
}

impl Last {
    fn is_news(&mut self, now: Instant, service: &ServiceStatus) -> bool {
        let down_since = self.down_since.take().unwrap_or(now);
        let is_shown = self.shown == Some((service.state, service.node, service.reason.clone()));
        match service.state {
            ServiceState::Down if !is_shown && now.since(down_since) < DOWN_AFTER => {
                self.down_since = Some(down_since);
                false
            }
            ServiceState::Running | ServiceState::Down | ServiceState::Stopped => !is_shown,
            ServiceState::Stopping => {
                (self.shown, self.stopped_because) = (None, service.reason.clone());
                false
            }
            ServiceState::Starting | ServiceState::Waiting => false,
            ServiceState::Unknown => {
                // The others know more about what happens meanwhile.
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
        let ServiceStatus { name: own, state, node, reason, .. } = service.clone();
        // An alarm about a holder, or its end, is no move.
        let stays = self.shown.as_ref().is_some_and(|shown| shown.1 == node) || !reason.is_empty();
        let previous = std::mem::replace(&mut self.ran_on, node);
        let previous = previous.filter(|_| !(stays && previous == node));
        let stopped_because = std::mem::take(&mut self.stopped_because);
        let mut text = match (state, node) {
            (ServiceState::Down | ServiceState::Stopped, Some(node)) => {
                format!("service {own} is {} on {}: {reason}", state.name(), config.node_name(node))
            }
            (_, Some(node)) if !reason.is_empty() => {
                format!("service {own} is unhealthy on {}: {reason}", config.node_name(node))
            }
            (_, Some(node)) => format!("service {own} runs on {}", config.node_name(node)),
            (ServiceState::Stopped, _) => format!("service {own} is stopped"),
            _ => format!("service {own} is down: {reason}"),
        };
        if let Some(previous) = previous.filter(|_| state != ServiceState::Stopped) {
            let obstacle = service.obstacles.iter().find(|it| it.node == previous);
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
        ServiceEvent { service: own, state, node, previous, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        let text = r#"<cluster name="a" config_version="1" feature_level="2"><clusternodes>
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
        let (mut reported, config) = (Reported::default(), config());
        let mut update = |ms, state, on: Option<u32>, reason: &str| {
            let service = ServiceStatus {
                name: "web".to_owned(),
                resources: Vec::new(),
                state,
                node: on.map(node),
                reason: reason.to_owned(),
                standby: Vec::new(),
                obstacles: Vec::new(),
            };
            let now = Instant::ZERO + Duration::from_millis(ms);
            let events = reported.update(now, &[service], &config, |id| id != node(1) || ms < 100);
            events.into_iter().map(|event| event.text).collect::<String>()
        };
        assert_eq!(update(0, ServiceState::Down, None, "no keeper"), "");
        assert_eq!(update(10, ServiceState::Starting, Some(1), ""), "");
        assert_eq!(update(20, ServiceState::Running, Some(1), ""), "service web runs on n1");
        assert_eq!(update(30, ServiceState::Running, Some(1), ""), "");
        assert_eq!(update(2000, ServiceState::Down, None, "fencing"), "");
        let down = "service web is down: fencing; it ran on n1, which is absent";
        assert_eq!(update(3000, ServiceState::Down, None, "fencing"), down);
        assert_eq!(update(4000, ServiceState::Down, None, "fencing"), "");
        assert_eq!(update(5000, ServiceState::Running, Some(2), ""), "service web runs on n2");
        let alarm = "service web is unhealthy on n2: no carrier";
        assert_eq!(update(6000, ServiceState::Running, Some(2), "no carrier"), alarm);
        assert_eq!(update(7000, ServiceState::Running, Some(2), ""), "service web runs on n2");
    }
}
