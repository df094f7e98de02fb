//! The two copies of a service's data as users see them, and the alarms about them (DR-09).
//!
//! Each of the two nodes reports the state of its own copy. A copy is *current* if it provably has
//! every acknowledged write. It is *unconfirmed* if it looks in sync, but the partner has not
//! confirmed that yet. The *holder* is the node that runs the service.

use super::Report;
use crate::reports::Reports;
use cman_config::{Config, ServiceConfig};
use cman_ipc::{
    copies::{CopyLink, CopyState, DataCopy},
    diagnosis::ServicePlaces,
    locks::ListedLock,
    problems::Problem,
};
use cman_types::NodeId;

/// The copies of a service, in the order of its nodes. Most services have none.
pub fn of(service: &ServiceConfig, locks: &[ListedLock]) -> Vec<DataCopy> {
    if !service.has_copies() {
        return Vec::new();
    }
    let reports = Report::all(&service.name, locks);
    let copy = |&node: &NodeId| match reports.get(&node) {
        Some(report) => DataCopy { node, ..report.copy },
        None => DataCopy::unknown(node),
    };
    let mut copies: Vec<_> = service.nodes.iter().map(copy).collect();

    // A standby can take seconds to notice that its partner has gone on without it, and reports an
    // unconfirmed copy until then. The partner's report shows that this copy is really out of date.
    let is_alone =
        |copy: &DataCopy| copy.state == CopyState::Current && copy.link != CopyLink::Connected;
    if copies.iter().any(is_alone) {
        for copy in copies.iter_mut().filter(|copy| copy.state == CopyState::Unconfirmed) {
            copy.state = CopyState::OutOfDate;
        }
    }
    copies
}

/// Removes from `places.candidates`, the nodes that could run the service, those that depend on
/// their partner's copy. Examples are a standby that is not confirmed yet, and a holder whose own
/// disk has failed.
pub fn narrow_places(places: &mut ServicePlaces, service: &ServiceConfig, locks: &[ListedLock]) {
    for copy in of(service, locks) {
        if copy.state != CopyState::Current {
            places.candidates.retain(|node| *node != copy.node);
        }
    }
}

/// The command that starts a service with the copy on `node`, even if that copy lacks writes.
pub fn override_command(service: &str, node: &str) -> String {
    format!("cman service start {service} --accept-data-loss {node}")
}

/// The alarms for all copies that do not protect their service at present.
pub fn alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let mut alarms = Vec::new();
    for service in &config.services {
        let [first, second] = of(service, locks)[..] else { continue };
        let holder = Reports::of(&service.name, locks).holder().map(|holder| holder.node);
        let reports = Report::all(&service.name, locks);
        for (copy, other) in [(first, second), (second, first)] {
            let is_idle =
                !service.enabled || config.node(other.node).is_some_and(|node| node.drained);
            let has_mark = reports.get(&other.node).is_some_and(|report| report.has_mark);
            let subject = Subject {
                service,
                copy,
                other,
                node: config.node_name(copy.node),
                partner: config.node_name(other.node),
                holder,
                is_other_idle_with_mark: is_idle && has_mark,
            };
            let alarm = match service.drbd() {
                Some(resource) => subject.drbd_alarm(resource),
                None => subject.postgresql_alarm(),
            };
            alarms.extend(alarm.map(|alarm| alarm.on(copy.node).of_service(&service.name)));
        }
    }
    alarms
}

/// One copy, with everything that an alarm about it mentions.
pub(crate) struct Subject<'a> {
    pub(crate) service: &'a ServiceConfig,
    pub(crate) copy: DataCopy,
    pub(crate) other: DataCopy,
    /// The names of the nodes that have `copy` and `other`.
    pub(crate) node: String,
    pub(crate) partner: String,
    pub(crate) holder: Option<NodeId>,
    /// Whether `other` was written alone, and the operator keeps the service from running there.
    pub(crate) is_other_idle_with_mark: bool,
}
