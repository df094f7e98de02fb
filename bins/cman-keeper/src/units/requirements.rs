//! Finds the services whose units require a unit of another service (KP-14).
//!
//! Suppose that the unit of `web` requires the unit of `db`, and `db` is running on another node.
//! If `db` may run on this node too, cman has *blocked* its unit here: systemd then skips that
//! unit, and starts `web` without it. If it is not blocked, because `db` is not meant for this
//! node, systemd starts a second instance. So `web` may run only on the node that runs `db`.

use super::tracked::TrackedService;
use cman_reports::Reason;
use cman_service::units::Requirement;
use std::collections::BTreeMap;

/// A requirement of one service that another one has to meet.
#[derive(Debug)]
pub(super) struct Dependency<'a> {
    /// The position of the service that has the requirement.
    pub(super) index: usize,
    /// The name of the service to which the required unit belongs.
    pub(super) owner: &'a str,
    requirement: &'a Requirement,
    /// Whether that service has been started on this node.
    is_met: bool,
}

/// Lists the dependencies of all `services`, which are those that may run on this node.
/// `configured` maps each unit in the configuration to its service, including the services of other
/// nodes.
pub(super) fn dependencies<'a>(
    services: &'a [TrackedService],
    configured: &'a BTreeMap<String, String>,
) -> Vec<Dependency<'a>> {
    let mut found = Vec::new();
    for (index, service) in services.iter().enumerate() {
        for requirement in &service.composition.requirements {
            let local = services.iter().find(|other| other.has(&requirement.unit));
            // A unit that is only wanted does no harm if it belongs to a local service. It is then
            // blocked, and systemd just skips it.
            if requirement.is_optional && local.is_some() {
                continue;
            }

            // Find the service that owns the unit: a local one, or else the configured service of
            // the unit itself or of a unit that it is `PartOf=`.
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
    pub(super) fn obstacle(&self) -> Option<Reason> {
        let Self { owner, requirement: Requirement { unit, required_by, .. }, .. } = self;
        let need = format!("{required_by} {} {unit}", self.verb());
        (!self.is_met).then(|| Reason::MissingService { need, service: (*owner).to_owned() })
    }

    /// The explanation for an operator who adds or shows either of the two services.
    pub(super) fn remark(&self) -> String {
        let Self { owner, requirement: Requirement { unit, required_by, .. }, .. } = self;
        let verb = self.verb();
        format!(
            "{required_by} {verb} {unit} of the service {owner}, so it starts only on the node \
             of {owner}; consider making both units steps of one service"
        )
    }
}
