//! The warnings for an operator whose command would stop a running service.
//!
//! Each function returns the text that the operator has to confirm, or `None` if there is nothing
//! to warn of. It also returns `None` if the daemon cannot be asked, because the command itself
//! then reports that.
//!
//! To *drain* a node is to move all services away from it. An *overlap* is a time in which a
//! service ran on two nodes at once, which raises an alarm until the operator has checked the data.

use crate::ui::Common;
use cman_client::ipc::{
    NodeStatus, diagnosis::Diagnosis, problems::ProblemCode, services::ServiceStatus,
};
use cman_overview::{history::name, services};
use cman_types::NodeId;
use cman_verdict::words::listed;
use std::collections::BTreeMap;

/// The warning before a drain, if a service on that node has no *standby*: another node that is
/// ready to take it over.
pub(crate) fn of_drain(common: &Common, node: &str) -> Option<String> {
    let (mut services, nodes) = read(common)?;
    let id = nodes.iter().find(|status| status.name == node)?.id;

    // A standby on which the last start has failed would get the service, but not bring it up. So
    // count only the candidates that the daemon's diagnosis relies on.
    let diagnosis = common.connect_admin().ok()?.diagnosis().ok();
    for places in diagnosis.iter().flat_map(|diagnosis| &diagnosis.redundancy.services) {
        if let Some(service) = services.iter_mut().find(|service| service.name == places.name) {
            service.standby.clone_from(&places.candidates);
            service.standby.retain(|candidate| *candidate != id);
        }
    }
    drain_warning(&services, id, node)
}

/// The warning before a service is removed, if it is running.
pub(crate) fn of_removal(common: &Common, service: &str) -> Option<String> {
    let (services, nodes) = read(common)?;
    let holder = name(services.iter().find(|status| status.name == service)?.node?, &nodes);
    Some(format!(
        "Service {service} is running on {holder}. This stops it, and deletes its settings."
    ))
}

/// The warning before a service is stopped or moved, if it has run on two nodes at once.
pub(crate) fn after_overlap(common: &Common, service: &str) -> Option<String> {
    let diagnosis = common.connect_admin().ok()?.diagnosis().ok()?;
    let alarm = overlap_alarms(&diagnosis).remove(service)?;
    Some(format!("{alarm}\nThis command stops {service}, and what it has in memory is then lost."))
}

/// The text of each alarm about an overlap, by the name of its service (OU-07).
pub(crate) fn overlap_alarms(diagnosis: &Diagnosis) -> BTreeMap<String, String> {
    let mut alarms = BTreeMap::new();
    for problem in &diagnosis.problems {
        if problem.code == ProblemCode::ServiceOverlap
            && let Some(service) = &problem.service
        {
            alarms.insert(service.clone(), format!("{}.", problem.text));
        }
    }
    alarms
}

fn read(common: &Common) -> Option<(Vec<ServiceStatus>, Vec<NodeStatus>)> {
    let mut daemon = common.connect_admin().ok()?;
    let (services, _forecast) = services::read(&mut daemon).ok()?;
    Some((services, daemon.nodes().ok()?.nodes))
}

fn drain_warning(services: &[ServiceStatus], id: NodeId, node: &str) -> Option<String> {
    let stranded: Vec<_> = services
        .iter()
        .filter(|service| service.node == Some(id) && service.standby.is_empty())
        .map(|service| service.name.clone())
        .collect();
    (!stranded.is_empty()).then(|| {
        format!(
            "This stops {}, which no other node is ready to take over. The outage lasts until \
             another node is ready, or until you run `cman node resume {node}`.",
            listed(&stranded)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::ipc::services::ServiceState;

    #[test]
    fn a_drain_warns_only_of_its_services_without_a_standby() {
        let [n1, n2] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let service = |name: &str, node, standby: &[NodeId]| ServiceStatus {
            name: name.to_owned(),
            resources: Vec::new(),
            state: ServiceState::Running,
            node: Some(node),
            reason: String::new(),
            standby: standby.to_vec(),
            obstacles: Vec::new(),
        };

        let services =
            [service("db", n1, &[]), service("ip", n1, &[n2]), service("web", n2, &[n1])];
        assert!(drain_warning(&services, n1, "n1").unwrap().starts_with("This stops db, which"));
        assert_eq!(drain_warning(&services, n2, "n2"), None);
    }
}
