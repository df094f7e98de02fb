//! What clients see of a maintenance and of its long times (MT-04).

use crate::{Observations, milliseconds};
use cman_config::{Config, Covered, Maintenance};
use cman_ipc::{
    diagnosis::{MaintenanceStatus, Outage},
    problems::{Problem, ProblemCode},
};
use cman_node::Status;
use cman_types::Span;
use std::time::Duration;

/// An element that is still in force so long after its end is an alarm.
const OVERDUE_AFTER: Duration = Duration::from_secs(60);

const END: &str = "cman maintenance end";

pub(super) fn status(seen: &Observations<'_>) -> Option<MaintenanceStatus> {
    let Observations { config, status, .. } = *seen;
    let maintenance = config.maintenance.as_ref()?;
    let outage = borne_outage(maintenance, config);
    let services = config.services.iter().filter(|service| maintenance.covers(&service.name));
    let members = status.view.iter().flat_map(|view| view.nodes()).filter(|_| outage.is_some());
    let is_prepared = |node| {
        seen.announced.get(&node).and_then(|it| it.prepared_for) == Some(config.config_version)
    };
    Some(MaintenanceStatus {
        until: maintenance.until.saturating_mul(1_000_000_000),
        outage_ms: outage.map(milliseconds),
        services: services.map(|service| service.name.clone()).collect(),
        reason: maintenance.reason.clone(),
        unprepared: members.filter(|&node| !is_prepared(node)).collect(),
        needs_witness: status.patience.needs_witness,
    })
}

fn borne_outage(maintenance: &Maintenance, config: &Config) -> Option<Duration> {
    maintenance.outage().map(|_| cman_node_config::timing(config).tolerance)
}

/// MT-02: the version in force, if this node bears the outage that it announces.
#[must_use]
pub fn prepared_for(status: &Status, config: &Config) -> Option<u64> {
    config.maintenance.as_ref()?.outage()?;
    // The status may be older than the switch.
    let has_switched = status.timing == cman_node_config::timing(config);
    (has_switched && status.patience.has_long_lease).then_some(config.config_version)
}

pub(super) fn last_outage(seen: &Observations<'_>) -> Option<Outage> {
    let outage = seen.status.patience.last_outage.as_ref()?;
    Some(Outage { ended_at: seen.wall_ns(outage.ended_at), length_ms: milliseconds(outage.length) })
}

/// The alarms that each member derives by itself. `wall` counts from 1970.
pub(super) fn alarms(wall: Duration, status: &Status, config: &Config) -> Vec<Problem> {
    let in_force = config.maintenance.as_ref().map(|it| in_force(wall, it, config));
    [waiting_view_change(status, config), in_force].into_iter().flatten().collect()
}

fn in_force(wall: Duration, maintenance: &Maintenance, config: &Config) -> Problem {
    let (until, reason) = (Duration::from_secs(maintenance.until), &maintenance.reason);
    let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    let head = format!("maintenance{reason} until {}", maintenance.until_text());
    if wall >= until.saturating_add(OVERDUE_AFTER) {
        let text = format!("{head} should have ended {} ago", Span(wall.saturating_sub(until)));
        return Problem::new(ProblemCode::MaintenanceOverdue, text).advising("; run", END);
    }
    let outage = borne_outage(maintenance, config);
    let outage =
        outage.map(|it| format!("network outages of up to {} are tolerated, and ", Span(it)));
    let services = match &maintenance.services {
        Covered::All => "all services".to_owned(),
        Covered::Named(names) => names.join(", "),
    };
    let (left, outage) = (Span(until.saturating_sub(wall)), outage.unwrap_or_default());
    let text = format!("{head}, {left} from now: {outage}monitoring is paused for {services}");
    Problem::new(ProblemCode::Maintenance, text).with_command(END)
}

fn waiting_view_change(status: &Status, config: &Config) -> Option<Problem> {
    let age = Span(status.patience.ballot_age.filter(|age| *age > config.token * 2)?);
    let text = format!("a membership change has been delaying all messages for {age}");
    Some(Problem::new(ProblemCode::ViewChangeWaits, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_node::{ClusterConfig, Node, NodeConfig, Setup};
    use cman_types::{Instant, NodeId};

    fn new_status() -> Status {
        let cluster = ClusterConfig::plain(3, Duration::from_secs(2));
        let setup = Setup::plain(NodeId::MIN, NodeConfig::plain(cluster));
        let cipher = Box::new(cman_crypto::Plain::new("alpha"));
        Node::new(Instant::ZERO, setup, cipher).status(Instant::ZERO)
    }

    /// A maintenance until second 600.
    fn config() -> Config {
        let text = "<cluster name='a' config_version='7' feature_level='3'><clusternodes>\
                    <clusternode name='n1' nodeid='1'/></clusternodes><maintenance token='75000' \
                    until='1970-01-01T00:10:00Z' services='*' reason='new switch'/></cluster>";
        cman_config::parse("", text.as_bytes()).unwrap().config
    }

    /// MT-04
    #[test]
    fn an_overdue_end_and_a_waiting_view_change_are_not_planned() {
        let mut status = new_status();
        let first =
            |second, status: &_| alarms(Duration::from_secs(second), status, &config()).remove(0);
        let text = "maintenance (new switch) until 1970-01-01T00:10:00Z, 90 s from now: network \
                    outages of up to 30 s are tolerated, and monitoring is paused for all \
                    services";
        assert_eq!(first(510, &status).text, text);
        status.patience.ballot_age = Some(Duration::from_secs(3));
        assert_eq!(first(659, &status).code, ProblemCode::Maintenance);
        assert_eq!(first(660, &status).code, ProblemCode::MaintenanceOverdue);
        status.patience.ballot_age = Some(Duration::from_secs(4));
        assert_eq!(first(0, &status).code, ProblemCode::ViewChangeWaits);
    }

    /// MT-02
    #[test]
    fn only_a_lease_by_the_new_token_is_announced() {
        let mut status = new_status();
        status.patience.has_long_lease = true;
        assert_eq!(prepared_for(&status, &config()), None);
        status.timing = cman_node_config::timing(&config());
        assert_eq!(prepared_for(&status, &config()), Some(7));
        status.patience.has_long_lease = false;
        assert_eq!(prepared_for(&status, &config()), None);
    }
}
