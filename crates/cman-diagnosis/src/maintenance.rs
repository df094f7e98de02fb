//! The status and the alarms of a maintenance (MT-04).
//!
//! An operator announces a *maintenance* in the configuration, with the time at which it ends. It
//! pauses the monitoring of services, and can make the cluster tolerate a long network outage. A
//! node is *prepared* for that outage once it has obtained a lease, its time-limited permission to
//! act, that outlasts the outage.

use crate::{NANOS_PER_SECOND, Observations, milliseconds};
use cman_config::{Config, Covered, Maintenance};
use cman_ipc::{
    diagnosis::{MaintenanceStatus, Outage},
    problems::{Problem, ProblemCode},
};
use cman_node::Status;
use cman_types::Span;
use std::time::Duration;

/// A maintenance that is still in the configuration this long after its end is overdue.
const OVERDUE_AFTER: Duration = Duration::from_secs(60);

const END_COMMAND: &str = "cman maintenance end";

pub(super) fn status(seen: &Observations<'_>) -> Option<MaintenanceStatus> {
    let Observations { config, status, .. } = *seen;
    let maintenance = config.maintenance.as_ref()?;
    let outage = tolerated_outage(maintenance, config);
    let services = config.services.iter().filter(|service| maintenance.covers(&service.name));

    let is_prepared = |node| {
        let announced = seen.announced.get(&node);
        announced.and_then(|announced| announced.prepared_for) == Some(config.config_version)
    };
    // If no outage is announced, there is nothing to prepare for.
    let members = status.view.iter().flat_map(|view| view.nodes());
    let unprepared = members.filter(|&node| outage.is_some() && !is_prepared(node));

    Some(MaintenanceStatus {
        until: maintenance.until.saturating_mul(NANOS_PER_SECOND),
        outage_ms: outage.map(milliseconds),
        services: services.map(|service| service.name.clone()).collect(),
        reason: maintenance.reason.clone(),
        unprepared: unprepared.collect(),
        needs_witness: status.patience.needs_witness,
    })
}

/// The longest network outage that the cluster tolerates; `None` if the maintenance announces none.
fn tolerated_outage(maintenance: &Maintenance, config: &Config) -> Option<Duration> {
    maintenance.outage().map(|_| cman_node_config::timing(config).tolerance)
}

/// Returns the version of the configuration if it announces an outage, and this node is prepared
/// for it. The node passes that version on to the other members (MT-02).
#[must_use]
pub fn prepared_for(status: &Status, config: &Config) -> Option<u64> {
    config.maintenance.as_ref()?.outage()?;
    // The status may have been taken before the node switched to this configuration.
    let has_switched = status.timing == cman_node_config::timing(config);
    (has_switched && status.patience.has_long_lease).then_some(config.config_version)
}

/// The last network outage that this node has observed.
pub(super) fn last_outage(seen: &Observations<'_>) -> Option<Outage> {
    let outage = seen.status.patience.last_outage.as_ref()?;
    Some(Outage { ended_at: seen.wall_ns(outage.ended_at), length_ms: milliseconds(outage.length) })
}

/// The alarms that each member derives by itself. `wall` counts from 1970.
pub(super) fn alarms(wall: Duration, status: &Status, config: &Config) -> Vec<Problem> {
    let reminder =
        config.maintenance.as_ref().map(|maintenance| maintenance_alarm(wall, maintenance, config));
    [waiting_view_change(status, config), reminder].into_iter().flatten().collect()
}

fn maintenance_alarm(wall: Duration, maintenance: &Maintenance, config: &Config) -> Problem {
    let until = Duration::from_secs(maintenance.until);
    let reason = &maintenance.reason;
    let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    let head = format!("maintenance{reason} until {}", maintenance.until_text());
    if wall >= until.saturating_add(OVERDUE_AFTER) {
        let text = format!("{head} should have ended {} ago", Span(wall.saturating_sub(until)));
        return Problem::new(ProblemCode::MaintenanceOverdue, text).advising("; run", END_COMMAND);
    }

    let outage = tolerated_outage(maintenance, config);
    let outage = outage
        .map(|length| format!("network outages of up to {} are tolerated, and ", Span(length)));
    let services = match &maintenance.services {
        Covered::All => "all services".to_owned(),
        Covered::Named(names) => names.join(", "),
    };
    let left = Span(until.saturating_sub(wall));
    let outage = outage.unwrap_or_default();
    let text = format!("{head}, {left} from now: {outage}monitoring is paused for {services}");
    Problem::new(ProblemCode::Maintenance, text).with_command(END_COMMAND)
}

/// With the long timeouts of a maintenance, a change of the members can wait minutes for a silent
/// node. Returns an alarm once it has taken twice the normal token timeout, which is how long a
/// member may be silent.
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

    /// A maintenance until second 600. Its token timeout of 75 s tolerates an outage of 30 s.
    fn config() -> Config {
        let text = "<cluster name='a' config_version='7'><clusternodes>\
                    <clusternode name='n1' nodeid='1'/></clusternodes><maintenance token='75000' \
                    until='1970-01-01T00:10:00Z' services='*' reason='new switch'/></cluster>";
        cman_config::parse("", text.as_bytes()).unwrap().config
    }

    fn first_alarm_at(second: u64, status: &Status) -> Problem {
        alarms(Duration::from_secs(second), status, &config()).remove(0)
    }

    /// At second 510, the maintenance has 90 s left (MT-04).
    #[test]
    fn the_alarm_tells_when_the_maintenance_ends_and_what_it_covers() {
        let text = "maintenance (new switch) until 1970-01-01T00:10:00Z, 90 s from now: network \
                    outages of up to 30 s are tolerated, and monitoring is paused for all \
                    services";
        assert_eq!(first_alarm_at(510, &new_status()).text, text);
    }

    /// The maintenance ends at second 600 (MT-04).
    #[test]
    fn a_maintenance_is_overdue_a_minute_after_its_end() {
        assert_eq!(first_alarm_at(659, &new_status()).code, ProblemCode::Maintenance);
        assert_eq!(first_alarm_at(660, &new_status()).code, ProblemCode::MaintenanceOverdue);
    }

    /// The limit is 3.6 s, twice the default token timeout. Below it, the first alarm is only the
    /// reminder of the maintenance (MT-04).
    #[test]
    fn only_a_view_change_that_takes_long_raises_an_alarm() {
        let mut status = new_status();
        status.patience.ballot_age = Some(Duration::from_secs(3));
        assert_eq!(first_alarm_at(659, &status).code, ProblemCode::Maintenance);

        status.patience.ballot_age = Some(Duration::from_secs(4));
        assert_eq!(first_alarm_at(0, &status).code, ProblemCode::ViewChangeWaits);
    }

    /// A prepared node returns the version of the configuration, which is 7 (MT-02).
    #[test]
    fn a_node_is_prepared_only_with_both_the_new_timeouts_and_a_long_lease() {
        let mut status = new_status();
        status.patience.has_long_lease = true;
        assert_eq!(prepared_for(&status, &config()), None);

        status.timing = cman_node_config::timing(&config());
        assert_eq!(prepared_for(&status, &config()), Some(7));

        status.patience.has_long_lease = false;
        assert_eq!(prepared_for(&status, &config()), None);
    }
}
