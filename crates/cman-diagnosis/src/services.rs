//! The states of the configured services, as one node sees them.
//!
//! Each node that could run a service has a request for the lock of that service, and reports its
//! state in the request. This module passes those requests, and what the node knows about the
//! members, to `cman-service`, which derives the states.

use crate::{Observations, outlook};
use cman_ipc::{locks::ListedLock, services::ServiceStatus};
use cman_node::Status;
use cman_service::{
    reports::{self, Report, Reports},
    status::{ClusterFacts, of_removed_service},
};
use std::collections::BTreeSet;

impl Observations<'_> {
    /// What `cman status` shows about each service, in the order of the configuration. Services
    /// that have been removed come last, for as long as a node holds them.
    #[must_use]
    pub fn services(&self) -> Vec<ServiceStatus> {
        let Self { config, fencing, status, locks, .. } = *self;
        let waits = self.long_waits();
        let silent = &self.silent_members(&waits);
        let fencings = &self.pending_fencings(silent);
        // These nodes are absent, and a program has claimed their fencing without running a fence
        // device. The members only wait until each node's guard, the program that controls its
        // watchdog, has stopped the work there.
        let guarded = status
            .nodes
            .iter()
            .filter(|node| node.member.is_none() && node.fencing.is_none())
            .filter(|node| status.fencing.of(node.id).is_some_and(|fencing| fencing.is_claimed));
        let facts = ClusterFacts {
            config,
            fencing,
            locks: current_locks(status, locks),
            members: &status.view.iter().flat_map(|view| view.nodes()).collect(),
            is_quorate: status.quorate,
            leaving: &status.nodes.iter().filter(|node| node.leaving).map(|node| node.id).collect(),
            guarded: &guarded.map(|node| node.id).collect(),
            expected: &self.expected_requests,
            unresponsive: silent,
            fencings,
        };

        let assess = |service| {
            let takeover = |holder| {
                outlook::takeover(self, service, holder, silent, waits.removal_in(), fencings)
            };
            facts.assess(service, outlook::stop_wait(service, status), takeover)
        };
        let mut services: Vec<_> = config.services.iter().map(assess).collect();

        let held = reports::all(facts.locks).filter(|report| report.as_holder().is_some());
        let mut removed: BTreeSet<_> = held.map(Report::service).collect();
        removed.retain(|name| config.services.iter().all(|service| service.name != *name));
        let of_removed = |name| of_removed_service(name, &Reports::of(name, facts.locks));
        services.extend(removed.into_iter().map(of_removed));
        services
    }
}

/// Returns `locks`, or an empty list if they may be out of date.
#[must_use]
pub fn current_locks<'a>(status: &Status, locks: &'a [ListedLock]) -> &'a [ListedLock] {
    // While the members wait for a silent node, no messages are delivered. So the lock table may
    // still list a service as running that has stopped.
    if status.awaited.is_empty() { locks } else { &[] }
}
