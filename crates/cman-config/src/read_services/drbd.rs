//! Reads the element `drbd`, and checks that its service can use DRBD safely (DR-01).
//!
//! DRBD mirrors a local disk between two nodes, so each of them has a *copy* of the data. The DRBD
//! resource itself is configured outside `cluster.conf`, and is checked later, on those nodes.

use super::{Cluster, Placed, steps::is_name};
use crate::{
    code::Code,
    combinations::FenceKind,
    config::{NodeConfig, comparable},
    diagnostic::Findings,
    services::{ServiceConfig, settings::DISCARDED_COPY},
    steps::Step,
    text::shown,
    value::{attribute, required, tag_span},
};
use cman_types::NodeId;
use roxmltree::Node;
use std::collections::BTreeMap;

pub(super) fn resource(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let given = required(element, "resource", "resource=\"r0\"", findings)?;
    let name = given.value().trim();
    // `drbdadm` reads `all` as every resource of the machine.
    if is_name(name, "-_.") && name != "all" {
        return Some(name.to_owned());
    }
    let message = format!("\"{}\" is not the name of a DRBD resource", shown(name));
    let help = "write the name that follows `resource` in /etc/drbd.d, such as r0";
    findings.report(Code::BadService, given.range_value(), message, help);
    None
}

/// The *steps* of a service, such as its DRBD resource and its mounts, start in order. Reports a
/// second resource, and the mount of a DRBD device that no earlier step makes primary.
pub(super) fn check_order(steps: &[Placed<Step>], findings: &mut Findings<'_>) {
    let mut has_resource = false;
    for (step, span) in steps {
        match step {
            Step::Drbd(_) if has_resource => {
                let message = "the service has more than one DRBD resource";
                let help = "put all its data on one resource, or make two services";
                findings.report(Code::BadService, span.clone(), message, help);
            }
            Step::Drbd(_) => has_resource = true,
            Step::Mount(mount) if mount.device.starts_with("/dev/drbd") && !has_resource => {
                let message = format!("the device \"{}\" belongs to DRBD", shown(&mount.device));
                let help =
                    "name its resource before the mount, with `--drbd` or the element `drbd`";
                findings.report(Code::BadService, span.clone(), message, help);
            }
            _ => {}
        }
    }
}

/// Reports a service with two copies whose failover could lose writes, or could never happen,
/// because of its list of nodes, the cluster's votes, or the fencing.
pub(super) fn check_nodes(
    element: Node<'_, '_>,
    service: &ServiceConfig,
    cluster: &Cluster<'_>,
    findings: &mut Findings<'_>,
) {
    if !service.has_copies() {
        return;
    }
    let is_drbd = service.drbd().is_some();

    let is_fenced_at_storage = |node: &&NodeConfig| {
        let kind = FenceKind::of(cluster.fencing, node.id);
        is_drbd
            && service.nodes.contains(&node.id)
            && matches!(kind, FenceKind::Storage | FenceKind::Mixed)
    };
    let (problem, help) = if service.nodes.len() != 2 || service.admits_others {
        (
            "does not name exactly two nodes that can run services".to_owned(),
            "name the two nodes that have a copy, as in `--nodes n1,n2`; if one of them is gone \
             for good, use `cman node replace`",
        )
    } else if cluster.is_two_node {
        (
            "with `two_node` the survivor of a failure cannot prove that its copy is current"
                .to_owned(),
            "replace `two_node` with a witness or a third vote; see cman-two-nodes(7)",
        )
    } else if cluster.has_quorum_device && !is_drbd {
        (
            "a quorum device may vote for a paused node that has missed commits".to_owned(),
            "replace it with a witness or a third node; see cman-postgresql-pair(7)",
        )
    } else if let Some(node) = cluster.nodes.iter().find(is_fenced_at_storage) {
        (
            format!("fencing at the storage cannot keep {} from its local disk", node.name),
            "fence both nodes by power or by the watchdog",
        )
    } else {
        return;
    };
    let kind = if is_drbd { "uses DRBD" } else { "replicates PostgreSQL" };
    let message = format!("the service {} {kind}, but {problem}", service.name);
    findings.report(Code::BadService, tag_span(element), message, help);
}

/// Reads `discarded_copy`, the node whose data the operator has given up. A name that is not among
/// the service's `nodes` only gets a warning, because that node may have been removed since.
pub(super) fn discarded_copy(
    element: Node<'_, '_>,
    nodes: &[NodeId],
    by_name: &BTreeMap<String, &NodeConfig>,
    findings: &mut Findings<'_>,
) -> Option<NodeId> {
    let given = attribute(element, DISCARDED_COPY.name)?;
    let name = given.value().trim();
    let node = by_name.get(&comparable(name)).map(|node| node.id).filter(|id| nodes.contains(id));
    if node.is_none() {
        let message = format!(
            "`discarded_copy` has no effect, because \"{}\" is not in the service's `nodes`",
            shown(name)
        );
        let help = "name the node whose copy was given up; if that node is gone, remove this";
        findings.report(Code::ServiceOptionUnused, given.range_value(), message, help);
    }
    node
}
