//! Keeps the set of services on this node in line with the configuration.
//!
//! The *keeper* is the program that runs each service while this node holds its cluster-wide lock.
//! It gets the configuration and the grants of locks from the local daemon, but on different
//! connections, and so in any order. The reconciler makes sure that no service starts with an
//! outdated definition (KP-11). A definition has two parts: the [`Work`] says what runs, and the
//! [`Plan`] has the settings that can change while it runs.
//!
//! The reconciler also schedules the *sweep*. When a keeper dies, the daemon keeps the locks of its
//! units, because they may still be running. With a sweep, the next keeper lets the daemon release
//! all of those locks except the ones that it names (KP-09).

use super::{GuardWatch, Input, Plan, Service, Work};
use cman_config::{Parsed, Step};
use cman_reports::{PlannedStop, Reason};
use cman_types::{
    Instant, NodeId,
    lock::{LockKind, LockName, STOP_TIME},
    timeouts::Timeouts,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// The sweep is repeated, because the daemon may notice the death of a former keeper only later.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// A timer kills a keeper that stops resetting it (KP-13). It has to run this much longer than a
/// tolerated pause, because it was last reset a little before the pause, and is reset again a
/// little after it.
const PAUSE_MARGIN: Duration = Duration::from_secs(1);

/// Why this node takes no services after the program that feeds the watchdog has died (KP-42).
const GUARD_HAS_DIED: &str = "cman-guard has died, so the watchdog will reset the machine";
/// Why this node takes no services after one of them has outlived its fencing (KP-47).
const NODE_WAS_REPLACED: &str =
    "the node has been counted as fenced, so its watchdog will reset it";

/// What the keeper of one node needs from the configuration in force.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeeperConfig {
    /// The version of the configuration.
    pub version: u64,
    /// The timeouts for the detection of failures.
    pub timeouts: Timeouts,
    /// The services that are meant for this node.
    pub services: Vec<(Work, Plan)>,
    /// Maps each configured systemd unit to its service, including those of other nodes.
    pub units: BTreeMap<String, String>,
    /// Whether the node had quorum just before the configuration was read.
    pub had_quorum: bool,
}

impl KeeperConfig {
    /// Extracts what a configuration means for the node `own`.
    pub fn of(parsed: &Parsed, own: NodeId, had_quorum: bool) -> Self {
        let config = &parsed.config;
        let planned = |service| Some((Work::of(service), Plan::of(service, parsed, own)?));
        let mut units = BTreeMap::new();
        for service in &config.services {
            let names = service.steps.iter().filter_map(Step::unit);
            units.extend(names.map(|unit| (unit.to_owned(), service.name.clone())));
        }
        Self {
            version: config.config_version,
            timeouts: config.timeouts(),
            services: config.services.iter().filter_map(planned).collect(),
            units,
            had_quorum,
        }
    }
}

#[derive(Debug, Default)]
enum ConfigState {
    /// No configuration has been read from the current daemon. The services keep their plans.
    #[default]
    Unknown,
    Known(KeeperConfig),
    /// This node was removed from the cluster, so all its services end.
    NodeRemoved,
}

/// The state of a keeper that does not belong to any single service.
#[derive(Debug, Default)]
pub struct Reconciler {
    config: ConfigState,
    /// Whether the current daemon has ever had quorum. Until then its configuration may be a
    /// hand-made file, whose version cannot be compared with those of the cluster.
    has_had_quorum: bool,
    is_connected: bool,
    is_ending: bool,
    /// Why the watchdog is going to reset this machine, if it is.
    reset_cause: Option<&'static str>,
    is_quorum_ending: bool,
    /// The locks that the last sweep has named as still in use.
    unswept: Vec<LockName>,
    sweep_at: Instant,
}

impl Reconciler {
    /// Adopts a configuration. The caller passes them in the order in which it has read them.
    pub fn configure(&mut self, config: KeeperConfig) {
        self.has_had_quorum |= config.had_quorum;
        // Even a lower version replaces the current one: a node that starts with a hand-made file
        // adopts the configuration of the cluster when it joins (KP-11).
        self.config = ConfigState::Known(config);
    }

    /// Records that this node was removed from the cluster.
    pub fn remove_node(&mut self) {
        self.config = ConfigState::NodeRemoved;
    }

    /// Records that a daemon accepts requests.
    pub const fn connect(&mut self) {
        self.is_connected = true;
        self.sweep_at = Instant::ZERO;
    }

    /// Records that the connection has closed. The next daemon may have any other configuration.
    pub fn disconnect(&mut self) {
        self.is_connected = false;
        self.has_had_quorum = false;
        if matches!(self.config, ConfigState::Known(_)) {
            self.config = ConfigState::Unknown;
        }
    }

    /// Records that the keeper is shutting down, so that no further service is created.
    pub const fn end(&mut self) {
        self.is_ending = true;
    }

    /// Whether the keeper is shutting down.
    pub const fn is_ending(&self) -> bool {
        self.is_ending
    }

    /// Records whether the machine is about to be reset, so that it takes no further work. Returns
    /// whether this changes the plans, so that [`follow`](Self::follow) has to be called.
    pub fn note_coming_reset<'a>(
        &mut self,
        guard: &GuardWatch,
        mut services: impl Iterator<Item = &'a Service>,
    ) -> bool {
        let cause = if guard.awaits_reset() {
            Some(GUARD_HAS_DIED)
        } else if services.any(Service::is_left_to_watchdog) {
            Some(NODE_WAS_REPLACED)
        } else {
            None
        };
        core::mem::replace(&mut self.reset_cause, cause) != cause
    }

    /// Records whether a node is about to leave, after which the others will have no quorum
    /// (LK-17). Returns whether this changes the plans, so that [`follow`](Self::follow) has to be
    /// called.
    pub const fn set_quorum_ending(&mut self, is_ending: bool) -> bool {
        core::mem::replace(&mut self.is_quorum_ending, is_ending) != is_ending
    }

    /// Adds to a configured plan the reason, if any, why this machine must not run the service now.
    fn local_plan(&self, work: &Work, plan: &Plan) -> Plan {
        let mut obstacle = plan.obstacle.clone().or(self.reset_cause.map(Reason::from));
        // Units are stopped before quorum ends, while there is time for an orderly stop. An address
        // can be removed at once, so a service without units runs until the end.
        if obstacle.is_none() && self.is_quorum_ending && work.unit.is_some() {
            obstacle = Some(PlannedStop::QuorumEnds.into());
        }
        Plan { obstacle, ..plan.clone() }
    }

    const fn config(&self) -> Option<&KeeperConfig> {
        match &self.config {
            ConfigState::Known(config) => Some(config),
            ConfigState::Unknown | ConfigState::NodeRemoved => None,
        }
    }

    /// The version of the current configuration, if that is known to be one of the cluster.
    pub fn version(&self) -> Option<u64> {
        if self.has_had_quorum { Some(self.config()?.version) } else { None }
    }

    fn configured_services(&self) -> &[(Work, Plan)] {
        self.config().map_or(&[], |config| &config.services)
    }

    /// The service of each unit in the configuration.
    pub fn configured_units(&self) -> BTreeMap<String, String> {
        self.config().map(|config| config.units.clone()).unwrap_or_default()
    }

    /// The position of a service in the configuration.
    pub fn position(&self, work: &Work) -> Option<usize> {
        self.configured_services().iter().position(|(configured, _)| configured == work)
    }

    /// Gives the existing services their current plans, and returns the services to add. Returns
    /// `None` if there is no configuration to follow. Call it again whenever a service has ended.
    pub fn follow<'a>(
        &self,
        now: Instant,
        existing: impl Iterator<Item = &'a mut Service>,
    ) -> Option<Vec<Service>> {
        if self.is_ending || matches!(self.config, ConfigState::Unknown) {
            return None;
        }

        let configured = self.configured_services();
        // A configured service is added unless it exists already, or overlaps one that exists.
        let mut missing: Vec<_> = configured.iter().collect();
        for service in existing {
            // A service whose work has changed gets no plan, so it stops by its old definition.
            // Anything that shares its name, an address or a step waits until it has ended (KP-11).
            let unchanged = configured.iter().find(|(work, _)| work == service.work());
            let plan = unchanged.map(|(work, plan)| self.local_plan(work, plan));
            service.handle(now, Input::Planned(plan));

            // A service that an earlier keeper has left running gets no plan. If it uses DRBD, it
            // must still learn which node has the other copy, because its stop may need a lock on
            // that copy (DR-07).
            let same_name = configured.iter().find(|(work, _)| work.name == service.work().name);
            if let Some((work, plan)) = same_name
                && work.drbd() == service.work().drbd()
            {
                service.set_pair(plan);
            }

            missing.retain(|(work, _)| !work.overlaps(service.work()));
        }

        let mut added = Vec::new();
        for (work, plan) in missing {
            let mut service = Service::new(work.clone());
            if self.is_connected {
                service.handle(now, Input::Connected);
            }
            service.handle(now, Input::Planned(Some(self.local_plan(work, plan))));
            added.push(service);
        }
        Some(added)
    }

    /// Takes the lock events from `queue` that can be passed to their services now.
    ///
    /// A grant stays in the queue until this keeper has the configuration under which it was given,
    /// because the service might otherwise start work that now belongs to another one (KP-11).
    /// Later events of the same request stay behind it. `describe` returns the id of an event's
    /// request and, for a grant, the version of its configuration.
    pub fn due_events<E>(
        &self,
        queue: &mut Vec<E>,
        describe: impl Fn(&E) -> (u64, Option<u64>),
    ) -> Vec<E> {
        let known_version = self.version();
        let mut delayed_requests = Vec::new();
        let is_due = |event: &mut E| {
            let (request, needed_version) = describe(event);
            if let Some(needed) = needed_version
                && known_version.is_none_or(|known| known < needed)
            {
                delayed_requests.push(request);
            }
            !delayed_requests.contains(&request)
        };
        queue.extract_if(.., is_due).collect()
    }

    /// When the next sweep is due; `None` while none can be sent.
    pub fn next_sweep(&self) -> Option<Instant> {
        // Before a sweep releases any lock, the addresses of the earlier keeper must be gone. The
        // keeper needs the configuration to find them.
        (self.is_connected && self.config().is_some()).then_some(self.sweep_at)
    }

    /// If a sweep is to be sent now, returns the locks that it must not release, because their
    /// units have not stopped yet (KP-09).
    pub fn sweep<'a>(
        &mut self,
        now: Instant,
        services: impl Iterator<Item = &'a Service>,
    ) -> Option<&[LockName]> {
        let is_due = now >= self.next_sweep()?;
        let remaining: Vec<_> = services
            .filter(|service| service.is_left_over())
            .filter_map(|service| LockName::of_service(&service.work().name).ok())
            .collect();

        // A change is sent at once, since another node may be waiting for the lock.
        if !is_due && remaining == self.unswept {
            return None;
        }
        self.unswept = remaining;
        self.sweep_at = now + SWEEP_INTERVAL;
        Some(&self.unswept)
    }

    /// How long the keeper may be frozen before a timer kills it, so that it does not keep its
    /// locks for ever (KP-13). `lease_left` is how long this node's locks stay valid without a
    /// renewal, and is zero if it has no lease.
    pub fn longest_pause<'a>(
        &self,
        mut services: impl Iterator<Item = &'a Service>,
        lease_left: Duration,
    ) -> Duration {
        let has_unfenced_unit = services.any(|service| service.work().kind() == LockKind::Unit);
        let timeouts = self.config().map(|config| config.timeouts).unwrap_or_default();
        let longest = longest_keeper_pause(timeouts, has_unfenced_unit);

        // If this node loses the lock of a unit without fencing, the next holder waits only until
        // the lease has ended and `STOP_TIME` has passed. A frozen keeper must have been killed by
        // then.
        if has_unfenced_unit { longest.min(lease_left + STOP_TIME) } else { longest }
    }
}

/// How long a keeper may be frozen before a timer kills it (KP-13).
#[must_use]
pub fn longest_keeper_pause(timeouts: Timeouts, has_unfenced_unit: bool) -> Duration {
    // A pause that the cluster tolerates should not restart any service.
    let usual = (timeouts.tolerance_of_services() + PAUSE_MARGIN).max(STOP_TIME);
    // The keeper may also be frozen for as long as the cluster waits for a silent node, which is
    // the *token timeout*. A maintenance can raise that to minutes. A unit without fencing must not
    // be left for so long, because only a working keeper can end it.
    if has_unfenced_unit {
        return usual;
    }
    let token = timeouts.token.max(timeouts.maintenance_token);
    usual.max(token).max(timeouts.maintenance_tolerance + PAUSE_MARGIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A configuration with one service, which was read while the node had no quorum.
    fn config(version: u64, service: &str) -> KeeperConfig {
        let text = format!(
            r#"<cluster name="a" config_version="{version}">
            <clusternodes><clusternode name="n1" nodeid="1"/></clusternodes>
            <services><service name="{service}" address="10.0.0.9"/></services></cluster>"#
        );
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        let had_quorum = false;
        KeeperConfig::of(&parsed, NodeId::new(1).unwrap(), had_quorum)
    }

    /// The limit is the tolerance plus a margin of 1 s, but at least the stop time (KP-13).
    #[test]
    fn a_keeper_outlasts_a_pause_that_the_cluster_tolerates() {
        let seconds = Duration::from_secs;
        // The limit for a keeper without, and with, a unit that has no fencing.
        let limits =
            |timeouts| [false, true].map(|unfenced| longest_keeper_pause(timeouts, unfenced));

        let plain = Timeouts { token: seconds(1), ..Timeouts::default() };
        assert_eq!(limits(plain), [STOP_TIME; 2]);

        let tolerant = Timeouts { tolerance: seconds(5), ..plain };
        assert_eq!(limits(tolerant), [seconds(6); 2]);

        let in_maintenance = Timeouts { maintenance_tolerance: seconds(60), ..tolerant };
        assert_eq!(limits(in_maintenance), [seconds(61), seconds(6)]);
    }

    /// The limit is 6 s because of the tolerance, but at most the rest of the lease plus the stop
    /// time of 2 s (KP-13).
    #[test]
    fn a_frozen_keeper_of_a_unit_without_fencing_ends_with_its_lease() {
        let text = r#"<cluster name="a" config_version="1" tolerance="5000">
            <clusternodes><clusternode name="n1" nodeid="1"/></clusternodes>
            <services><service name="web" unit="nginx" fencing="off"/></services></cluster>"#;
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        let mut reconciler = Reconciler::default();
        let had_quorum = true;
        reconciler.configure(KeeperConfig::of(&parsed, NodeId::new(1).unwrap(), had_quorum));
        let services = reconciler.follow(Instant::ZERO, [].iter_mut()).unwrap();

        let limit = |lease_left_ms| {
            let lease_left = Duration::from_millis(lease_left_ms);
            reconciler.longest_pause(services.iter(), lease_left).as_millis()
        };
        assert_eq!([5300, 800, 0].map(limit), [6000, 2800, 2000]);
    }

    /// A node adopts the configuration of the cluster when it joins, whatever its version (KP-11).
    #[test]
    fn a_lower_version_replaces_a_hand_made_file() {
        let mut reconciler = Reconciler::default();
        let now = Instant::ZERO;
        reconciler.configure(config(9, "own"));
        let mut services = reconciler.follow(now, [].iter_mut()).unwrap();

        // The new service has the same address as the old one, and has to wait for its end.
        reconciler.configure(config(2, "agreed"));
        assert!(reconciler.follow(now, services.iter_mut()).unwrap().is_empty());
        assert!(services[0].has_ended());

        assert_eq!(reconciler.follow(now, [].iter_mut()).unwrap()[0].work().name, "agreed");
    }

    /// An event here is the id of a request and, for a grant, the version that it needs (KP-11).
    #[test]
    fn a_grant_waits_for_a_configuration_of_the_cluster_with_its_version() {
        let mut reconciler = Reconciler::default();
        // Request 1 is granted under version 2, and has a later event. Request 2 has only an event
        // that is no grant. Request 3 is granted under version 3.
        let mut queue = vec![(1, Some(2)), (1, None), (2, None), (3, Some(3))];

        // Before the first quorum no version counts, so only the request without a grant proceeds.
        reconciler.configure(config(9, "own"));
        assert_eq!(reconciler.due_events(&mut queue, |event| *event), [(2, None)]);

        reconciler.configure(KeeperConfig { had_quorum: true, ..config(2, "agreed") });
        assert_eq!(reconciler.due_events(&mut queue, |event| *event), [(1, Some(2)), (1, None)]);

        // After the first quorum, every version counts.
        reconciler.configure(config(4, "agreed"));
        assert_eq!(reconciler.due_events(&mut queue, |event| *event), [(3, Some(3))]);
    }
}
