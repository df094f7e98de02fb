//! Services whose units require a unit of another service (KP-14).
//!
//! On a node without the other service, systemd would skip the blocked unit and count that as a
//! success, or start a second instance if the unit is not blocked there. So the service may only
//! run on the node that runs the other one.

use super::tracked::TrackedService;
use cman_service::{reports::MissingService, units::Requirement};
use std::collections::BTreeMap;

/// A requirement of one service that another one has to meet.
#[derive(Debug)]
pub(super) struct Dependency<'a> {
    /// The position of the service that has the requirement.
    pub(super) index: usize,
    pub(super) owner: &'a str,
    requirement: &'a Requirement,
    is_met: bool,
}

/// `configured` has the service of each unit in the configuration, including other nodes' services.
pub(super) fn dependencies<'a>(
    services: &'a [TrackedService],
    configured: &'a BTreeMap<String, String>,
) -> Vec<Dependency<'a>> {
    let mut found = Vec::new();
    for (index, service) in services.iter().enumerate() {
        for requirement in &service.composition.requirements {
            let local = services.iter().find(|other| other.has(&requirement.unit));
            // A wanted unit does no harm where it is blocked, because systemd just skips it.
            if requirement.is_optional && local.is_some() {
                continue;
            }
            let mut names = [&requirement.unit].into_iter().chain(&requirement.part_of);
            let owner = local.map(|other| &other.watch.service);
            let owner = owner.or_else(|| names.find_map(|name| configured.get(name)));
            if let Some(owner) = owner.filter(|owner| **owner != service.watch.service) {
                let is_met = local.is_some_and(TrackedService::is_started);
                found.push(Dependency { index, owner, requirement, is_met });
            }
        }
    }
    found
}

impl Dependency<'_> {
    const fn verb(&self) -> &'static str {
        if self.requirement.is_optional { "wants" } else { "requires" }
    }

    /// Why the service cannot start on this node now.
    pub(super) fn obstacle(&self) -> Option<String> {
        let Self { owner, requirement: Requirement { unit, required_by, .. }, .. } = self;
        let need = &format!("{required_by} {} {unit}", self.verb());
        (!self.is_met).then(|| MissingService { need, service: owner }.to_string())
    }

    /// What the operator is told who adds or shows either service.
    pub(super) fn remark(&self) -> String {
        let Self { owner, requirement: Requirement { unit, required_by, .. }, .. } = self;
        let verb = self.verb();
        format!(
            "{required_by} {verb} {unit} of the service {owner}, so it starts only on the node \
             of {owner}; consider making both units steps of one service"
        )
    }
}
