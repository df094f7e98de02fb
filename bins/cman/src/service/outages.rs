//! The warnings and refusals for a command that would stop a running service.
//!
//! A warning is a text that the operator has to confirm. There is neither a warning nor a refusal
//! if the daemon cannot be asked, because the command itself then reports that.
//!
//! To *drain* a node is to move all services away from it. An *overlap* is a time in which a
//! service ran on two nodes at once, which raises an alarm until the operator has checked the data.

use crate::ui::Common;
use cman_client::ipc::{
    NodeStatus,
    diagnosis::Diagnosis,
    problems::{Problem, ProblemCode},
    services::ServiceStatus,
};
use cman_config::Step;
use cman_overview::history::name;
use cman_tool_support::Failure;
use cman_types::NodeId;
use cman_verdict::words::listed;
use std::{collections::BTreeMap, env, fs, os::unix::fs::MetadataExt, path::Path};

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

/// The alarms about the services whose only good data may be on their present node (OU-07, KP-49).
fn tying_alarms(common: &Common) -> Vec<Problem> {
    let diagnosis = common.connect_admin().and_then(|mut daemon| daemon.diagnosis());
    let mut alarms = diagnosis.map(|diagnosis| diagnosis.problems).unwrap_or_default();
    alarms.retain(|alarm| alarm.code.ties_service_to_its_node());
    alarms
}

/// Fails if this command was started on a file system of the service. The unmount would kill the
/// command, and the shell from which it came.
fn refuse_from_its_disk(common: &Common, service: &str) -> Result<(), Failure> {
    let find_mount = || {
        let text = common.connect_admin().ok()?.configuration().ok()?;
        let config = cman_config::parse("", &text).ok()?.config;
        super::find(&config, service).ok()?.steps.iter().find_map(|step| {
            let Step::Mount(mount) = step else { return None };
            let directory = fs::canonicalize(&mount.directory).ok()?;
            // The device also shows a bind mount or a deleted directory. The path also shows a
            // further mount below this one.
            let is_here = device_of(Path::new(".")) == device_of(&directory)
                || env::current_dir().is_ok_and(|here| here.starts_with(&directory));
            let is_mounted = device_of(&directory) != directory.parent().and_then(device_of);
            (is_here && is_mounted).then_some(directory)
        })
    };
    let Some(directory) = find_mount() else { return Ok(()) };
    Err(Failure::new(
        format!(
            "This would kill your shell, which is in {}, a disk of {service}.",
            directory.display()
        ),
        "Nothing was changed. Run `cd /`, and repeat the command.",
    ))
}

fn device_of(path: &Path) -> Option<u64> {
    Some(path.metadata().ok()?.dev())
}

/// Fails if one of the alarms concerns this service, and the service is running.
fn refuse(
    common: &Common,
    service: &str,
    is_relevant: impl Fn(&Problem) -> bool,
) -> Result<(), Failure> {
    refuse_from_its_disk(common, service)?;

    let mut alarms = tying_alarms(common).into_iter().filter(is_relevant);
    let Some(alarm) = alarms.find(|alarm| alarm.service.as_deref() == Some(service)) else {
        return Ok(());
    };
    if !holders(common).contains_key(service) {
        return Ok(());
    }
    let advice = if alarm.code == ProblemCode::ServiceOverlap {
        format!(
            "Copy the data out of the running service, and then run `cman service clear {service}`."
        )
    } else {
        "Correct that first: see wrong-instance in cman-alarms(7).".to_owned()
    };
    Err(Failure::new(
        format!("This would lose the latest data of {service}: {}.", alarm.text),
        format!("Nothing was changed. {advice}"),
    ))
}

/// Fails if the only good copy of a service's data may be in the memory of its program.
pub(crate) fn refuse_stop(common: &Common, service: &str) -> Result<(), Failure> {
    refuse(common, service, |alarm| alarm.code == ProblemCode::ServiceOverlap)
}

/// Fails if another node would not have the latest data of a service.
pub(crate) fn refuse_move(common: &Common, service: &str) -> Result<(), Failure> {
    refuse(common, service, |_| true)
}

/// Like [`refuse_move`], for all services on the node with this name.
pub(crate) fn refuse_drain(common: &Common, node: &str) -> Result<(), Failure> {
    let mut on_node = holders(common).into_iter().filter(|(_, holder)| holder == node);
    on_node.try_for_each(|(service, _)| refuse_move(common, &service))
}

/// The name of the node on which each service runs.
fn holders(common: &Common) -> BTreeMap<String, String> {
    let (services, nodes) = read(common).unwrap_or_default();
    let holder =
        |status: ServiceStatus| Some((status.name, name(status.node?, &nodes).to_string()));
    services.into_iter().filter_map(holder).collect()
}

/// The text of each alarm that ties a service to its node, by the name of that service.
pub(crate) fn tied_services(diagnosis: &Diagnosis) -> BTreeMap<String, String> {
    let mut alarms = BTreeMap::new();
    for problem in &diagnosis.problems {
        if problem.code.ties_service_to_its_node()
            && let Some(service) = &problem.service
        {
            alarms.insert(service.clone(), format!("{}.", problem.text));
        }
    }
    alarms
}

fn read(common: &Common) -> Option<(Vec<ServiceStatus>, Vec<NodeStatus>)> {
    let state = common.connect_admin().ok()?.cluster_state(false).ok()?;
    Some((state.services, state.nodes))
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
            node: Some(node),
            standby: standby.to_vec(),
            ..ServiceStatus::new(name, ServiceState::Running)
        };

        let services =
            [service("db", n1, &[]), service("ip", n1, &[n2]), service("web", n2, &[n1])];
        assert!(drain_warning(&services, n1, "n1").unwrap().starts_with("This stops db, which"));
        assert_eq!(drain_warning(&services, n2, "n2"), None);
    }
}
