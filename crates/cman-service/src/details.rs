//! What a node tells the cluster about a service besides its state: its warnings, and the details
//! of a failure (KP-29).
//!
//! These outlast the node's request for the service's lock, which is replaced whenever the node
//! gives the service up. So they travel in a message of their own, which exists only while there is
//! something to tell.

use crate::reports;
use cman_config::Config;
use cman_ipc::{
    locks::ListedLock,
    problems::{Problem, ProblemCode},
    services::{RetryPause, ServiceFailure},
};
use cman_reports::{Clause, Content, Topic};
use cman_types::{
    NodeId,
    lock::{INTERNAL_PREFIX, LockName, LockTerms},
};
use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How many lines of a unit's log are shown.
pub const LOG_LINES_MAX: usize = 5;

/// Why a service has stopped working on its node. The daemons keep a history of outages, which
/// needs this. The state of the service is not enough: it is "starting" both after a crash and
/// after a restart by hand.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Interruption {
    /// Something has failed.
    Failure {
        /// For how long the service had already been failing when its node reported that.
        unnoticed: Duration,
    },
    /// Somebody has restarted or stopped a unit, or has changed the health check.
    Requested,
}

/// The details of one service on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Details {
    service: String,
    /// Problems that do not keep the service from running, such as a file system that is due for a
    /// repair.
    warnings: Vec<Clause>,
    /// The last lines that a failed unit has logged, oldest first.
    log: Vec<Clause>,
    /// The time until the node tries the service again.
    pub pause: Option<RetryPause>,
    pub interruption: Option<Interruption>,
    /// Whether a node has asked to be fenced because it could not stop the service. If the cause
    /// lies in the service itself, a failover must not get the next node fenced too (KP-44).
    pub has_caused_fencing: bool,
}

impl Content for Details {
    const TOPIC: Topic = Topic::ServiceDetails;
}

impl Details {
    /// The details of a service about which there is nothing to tell.
    pub fn new(service: &str) -> Self {
        Self { service: service.to_owned(), ..Self::default() }
    }

    pub fn set_warnings(&mut self, warnings: Vec<String>) {
        self.warnings = warnings.into_iter().map(Clause).collect();
    }

    /// Keeps the last lines of a log.
    pub fn set_log(&mut self, log: &str) {
        let lines: Vec<_> = log.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let last = lines.iter().skip(lines.len().saturating_sub(LOG_LINES_MAX));
        self.log = last.map(|line| Clause((*line).to_owned())).collect();
    }

    /// The request that publishes the details; `None` if there is nothing to tell.
    pub fn to_request(&self) -> Option<LockTerms> {
        if *self == Self::new(&self.service) {
            return None;
        }
        Some(self.to_message(LockName::new(Self::lock_name(&self.service)).ok()?))
    }

    fn lock_name(service: &str) -> String {
        format!("{INTERNAL_PREFIX}details/{service}")
    }

    /// The details in a list of locks, by service and node. A node has two messages for a moment
    /// when it replaces one, and the newer one is listed last.
    fn latest(locks: &[ListedLock]) -> BTreeMap<(String, NodeId), Self> {
        Self::all(locks).map(|(node, details)| ((details.service.clone(), node), details)).collect()
    }

    /// What each node tells about one service.
    pub fn of_service(service: &str, locks: &[ListedLock]) -> BTreeMap<NodeId, Self> {
        Self::all(reports::named(locks, &Self::lock_name(service))).collect()
    }
}

/// The latest interruption of a service that `node` has published.
pub fn interruption(service: &str, node: NodeId, locks: &[ListedLock]) -> Option<Interruption> {
    Details::of_service(service, locks).get(&node)?.interruption
}

/// What the members have published about their failures of a service.
pub fn failures(service: &str, locks: &[ListedLock]) -> Vec<ServiceFailure> {
    let mut failures = Vec::new();
    for (node, Details { pause, log, .. }) in Details::of_service(service, locks) {
        if pause.is_some() || !log.is_empty() {
            let log = log.into_iter().map(|Clause(line)| line).collect();
            failures.push(ServiceFailure { node, pause, log });
        }
    }
    failures
}

/// The services whose failed stop has got a node fenced, each with a node that remembers it.
pub fn past_fencings(locks: &[ListedLock]) -> impl Iterator<Item = (String, NodeId)> {
    let all = Details::latest(locks).into_iter();
    all.filter(|(_, details)| details.has_caused_fencing).map(|(place, _)| place)
}

/// An alarm for each warning. Nodes that see the same disk have the same warning, which is listed
/// once.
pub fn warning_alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let mut listed = BTreeSet::new();
    let mut alarms = Vec::new();
    for ((service, node), details) in Details::latest(locks) {
        let Some(node) = config.node(node) else { continue };
        for Clause(warning) in details.warnings {
            let text = format!("service {service} is at risk on {}: {warning}", node.name);
            if listed.insert((service.clone(), warning)) {
                let alarm = Problem::new(ProblemCode::ServiceAtRisk, text);
                alarms.push(alarm.on(node.id).of_service(&service));
            }
        }
    }
    alarms
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::Reports;

    fn published(id: u32, details: &Details) -> ListedLock {
        let node = NodeId::new(id).unwrap();
        ListedLock { node, terms: details.to_request().unwrap(), token: None, hindrance: None }
    }

    #[test]
    fn a_service_without_details_needs_no_request() {
        assert_eq!(Details::new("db").to_request(), None);
    }

    #[test]
    fn a_failure_has_its_pause_and_the_last_five_lines_of_the_log() {
        let pause = Some(RetryPause { left: Duration::from_secs(20), had_run: false });
        let mut details = Details { pause, ..Details::new("db") };
        details.set_log("1\n2\n3\n\n4\n5\n6\n");

        let locks = [published(1, &details)];

        let log = ["2", "3", "4", "5", "6"].map(String::from).into();
        assert_eq!(failures("db", &locks), [ServiceFailure { node: NodeId::MIN, pause, log }]);
        assert_eq!(failures("d", &locks), []);
        assert!(Reports::of("db", &locks).is_empty());
    }

    /// KP-44
    #[test]
    fn the_newer_of_two_messages_of_a_node_counts() {
        let older = Details { has_caused_fencing: true, ..Details::new("db") };
        let newer = Details { interruption: Some(Interruption::Requested), ..Details::new("db") };

        let locks = [published(1, &older), published(2, &older), published(1, &newer)];

        let n2 = NodeId::new(2).unwrap();
        assert_eq!(Vec::from_iter(past_fencings(&locks)), [("db".to_owned(), n2)]);
        assert_eq!(interruption("db", NodeId::MIN, &locks), Some(Interruption::Requested));
    }

    /// KP-29
    #[test]
    fn the_same_warning_of_two_nodes_is_one_alarm() {
        let text = r#"<cluster name="a" config_version="1"><clusternodes>
            <clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/>
            </clusternodes></cluster>"#;
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let mut details = Details::new("db");
        details.set_warnings(vec!["its disk is worn".to_owned()]);

        let alarms = warning_alarms(&config, &[published(1, &details), published(2, &details)]);

        let texts: Vec<_> = alarms.into_iter().map(|alarm| alarm.text).collect();
        assert_eq!(texts, ["service db is at risk on n1: its disk is worn"]);
    }
}
