//! Checks what `cman status` would show about each service against what the machines really run.
//!
//! The status always lags a little behind. So a difference is a violation only if it lasts for a
//! whole quiet period, in which the network works and no new fault occurs.

use cman_config::ServiceConfig;
use cman_ipc::services::{ServiceState, ServiceStatus};
use cman_service::Work;
use std::collections::BTreeSet;

use super::{Deployment, verdict::QUIET};
use crate::{scenarios::helpers::status, violation::Check};

impl Deployment<'_> {
    /// Lets a quiet period pass. Fails if a node shows the same wrong status throughout it.
    pub(super) fn pass_quiet_period(&mut self) -> Check {
        // Begin with the present differences, and drop each one as soon as it disappears.
        let mut lasting = self.wrong_statuses();
        self.run_observing(QUIET, |deployment| {
            if !lasting.is_empty() {
                let current = deployment.wrong_statuses();
                lasting.retain(|difference| current.contains(difference));
            }
        })?;
        match lasting.pop_first() {
            Some(difference) => self.fail("the status is true", difference),
            None => Ok(()),
        }
    }

    /// What the daemon of a host reports about the services: the status of each,
    /// in the order of the configuration.
    pub(super) fn shown_services(&self, on: usize) -> Vec<ServiceStatus> {
        self.observe(on, |seen| seen.services()).unwrap_or_default()
    }

    /// Describes each status that differs from reality at this moment.
    fn wrong_statuses(&self) -> BTreeSet<String> {
        let mut differences = BTreeSet::new();
        // No node can know the truth while the cluster is split, or while a systemd hangs or a unit
        // does not respond.
        if self.common_member().is_none() || self.keepers.has_faulty_units(self.world) {
            return differences;
        }

        for on in self.living_hosts() {
            let host = &self.world.hosts[on];
            let Some(parsed) = host.in_force().parsed() else { continue };
            if !status(self.world, on).is_some_and(|own| own.quorate) {
                continue;
            }
            let statuses = self.shown_services(on);
            for (service, shown) in parsed.config.services.iter().zip(&statuses) {
                if let Some(difference) = self.difference(service, shown) {
                    differences.insert(format!("{:?} shows {difference}", host.node));
                }
            }
        }
        differences
    }

    /// Describes the difference if the status names another node than the one that runs a service.
    fn difference(&self, service: &ServiceConfig, shown: &ServiceStatus) -> Option<String> {
        let ServiceStatus { name, state, node, .. } = shown;
        let real_host = self.running_host(service);
        let real_node = real_host.map(|host| self.world.hosts[host].node);
        // A program whose writes are frozen still runs, but for its clients it is down. So a status
        // "down" that names its node is correct too.
        let is_frozen =
            real_host.is_some_and(|host| !self.keepers.serves_clients(host, &Work::of(service)));
        let shows_it_on_node =
            *state == ServiceState::Running || (*state == ServiceState::Down && is_frozen);

        let shown_node = if shows_it_on_node { *node } else { None };
        if shown_node == real_node {
            return None;
        }
        Some(format!("{name} as {} on {node:?}, but it runs on {real_node:?}", state.name()))
    }
}
