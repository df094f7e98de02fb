//! The decisions about all services of a node: which ones exist, which grants may begin, and what
//! the sweep names.

use crate::{Input, Plan, Service, Work};
use cman_config::Parsed;
use cman_types::{
    FeatureLevel, Instant, NodeId,
    lock::{LockKind, LockName, STOP_TIME},
};
use core::time::Duration;

/// The daemon may notice the end of a former keeper after the first sweep.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// One reading of the configuration in force.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reading {
    /// Its version.
    pub version: u64,
    /// Its feature level.
    pub level: FeatureLevel,
    /// Its token, which a maintenance may lengthen.
    pub token: Duration,
    /// The services that are meant for this node.
    pub services: Vec<(Work, Plan)>,
    /// Whether the node had quorum just before the reading.
    pub had_quorum: bool,
}

impl Reading {
    /// What a configuration means for the node `own`.
    pub fn of(parsed: &Parsed, own: NodeId, had_quorum: bool) -> Self {
        let config = &parsed.config;
        let planned = |it| Some((Work::of(it), Plan::of(it, parsed, own)?));
        Self {
            version: config.config_version,
            level: config.feature_level,
            token: config.token_in_force(),
            services: config.services.iter().filter_map(planned).collect(),
            had_quorum,
        }
    }
}

/// What a keeper knows beyond its single services.
#[derive(Debug, Default)]
pub struct Agenda {
    reading: Option<Reading>,
    /// Whether the daemon has had quorum. Only from then on do its versions grow.
    is_agreed: bool,
    is_removed: bool,
    is_connected: bool,
    is_ending: bool,
    /// The locks that the last sweep has left.
    unswept: Vec<LockName>,
    sweep_at: Instant,
}

impl Agenda {
    /// KP-11: the last reading counts, whatever its version. Pass readings in their order.
    pub fn configure(&mut self, reading: Reading) {
        self.is_agreed |= reading.had_quorum;
        (self.reading, self.is_removed) = (Some(reading), false);
    }

    /// The cluster no longer has this node.
    pub fn remove_node(&mut self) {
        (self.reading, self.is_removed) = (None, true);
    }

    /// A daemon accepts requests.
    pub const fn connect(&mut self) {
        (self.is_connected, self.sweep_at) = (true, Instant::ZERO);
    }

    /// The connection has ended. The next daemon may have any other configuration.
    pub fn disconnect(&mut self) {
        (self.is_connected, self.is_agreed, self.reading) = (false, false, None);
    }

    /// The keeper is to end, so no service begins any more.
    pub const fn end(&mut self) {
        self.is_ending = true;
    }

    /// Whether the keeper is to end.
    pub const fn is_ending(&self) -> bool {
        self.is_ending
    }

    /// The version of the configuration that it follows, if that is one of the cluster.
    pub fn version(&self) -> Option<u64> {
        self.reading.as_ref().filter(|_| self.is_agreed).map(|it| it.version)
    }

    fn wanted(&self) -> &[(Work, Plan)] {
        self.reading.as_ref().map_or(&[], |it| &it.services)
    }

    /// The place of a service in the configuration.
    pub fn position(&self, work: &Work) -> Option<usize> {
        self.wanted().iter().position(|(wanted, _)| wanted == work)
    }

    /// KP-11: a service keeps its definition until it has ended, and its successor waits for that.
    /// Gives the present services their plans, and returns the new ones; `None` if there is no
    /// configuration to follow.
    pub fn follow<'a>(
        &self,
        now: Instant,
        present: impl Iterator<Item = &'a mut Service>,
    ) -> Option<Vec<Service>> {
        if self.is_ending || self.reading.is_none() && !self.is_removed {
            return None;
        }
        let mut missing: Vec<_> = self.wanted().iter().collect();
        for service in present {
            let plan = self.wanted().iter().find(|(work, _)| work == service.work());
            service.handle(now, Input::Planned(plan.map(|(_, plan)| plan.clone())));
            missing.retain(|(work, _)| !work.overlaps(service.work()));
        }
        let begin = |(work, plan): &(Work, Plan)| {
            let mut service = Service::new(work.clone());
            if self.is_connected {
                service.handle(now, Input::Connected);
            }
            service.handle(now, Input::Planned(Some(plan.clone())));
            service
        };
        Some(missing.into_iter().map(begin).collect())
    }

    /// KP-11: a grant waits until this keeper has the configuration under which it was given, and
    /// the later events of its request wait behind it. Takes the other events from `queue`.
    /// `describe` returns the request of an event, and the version of a grant.
    pub fn due_events<E>(
        &self,
        queue: &mut Vec<E>,
        describe: impl Fn(&E) -> (u64, Option<u64>),
    ) -> Vec<E> {
        let known = self.version();
        let mut waiting = Vec::new();
        let is_due = |event: &mut E| {
            let (request, version) = describe(event);
            if version > known {
                waiting.push(request);
            }
            !waiting.contains(&request)
        };
        queue.extract_if(.., is_due).collect()
    }

    /// When the next sweep is due; `None` while the daemon would refuse it.
    pub fn next_sweep(&self) -> Option<Instant> {
        let has_locks = self.reading.as_ref()?.level >= FeatureLevel::SECOND;
        (self.is_connected && has_locks).then_some(self.sweep_at)
    }

    /// KP-09: with the configuration, the addresses of former keepers are gone. Returns the locks
    /// that a sweep must leave, if one is to be sent now.
    pub fn sweep<'a>(
        &mut self,
        now: Instant,
        services: impl Iterator<Item = &'a Service>,
    ) -> Option<&[LockName]> {
        let is_due = now >= self.next_sweep()?;
        let left_over = services.filter(|service| service.is_left_over());
        let remaining: Vec<_> =
            left_over.filter_map(|it| LockName::of_service(&it.work().name).ok()).collect();
        if !is_due && remaining == self.unswept {
            return None;
        }
        (self.unswept, self.sweep_at) = (remaining, now + SWEEP_INTERVAL);
        Some(&self.unswept)
    }

    /// KP-13: only the next keeper can end a unit without fencing in time.
    pub fn longest_pause<'a>(&self, mut services: impl Iterator<Item = &'a Service>) -> Duration {
        let is_urgent = services.any(|service| service.work().kind() == LockKind::Unit);
        let reading = self.reading.as_ref().filter(|_| !is_urgent);
        reading.map_or(STOP_TIME, |it| it.token.max(STOP_TIME))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(version: u64, service: &str, had_quorum: bool) -> Reading {
        let text = format!(
            r#"<cluster name="a" config_version="{version}" feature_level="2">
            <clusternodes><clusternode name="n1" nodeid="1"/></clusternodes>
            <services><service name="{service}" address="10.0.0.9"/></services></cluster>"#
        );
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        Reading::of(&parsed, NodeId::new(1).unwrap(), had_quorum)
    }

    /// KP-11
    #[test]
    fn a_lower_version_replaces_a_hand_made_file() {
        let (mut agenda, now) = (Agenda::default(), Instant::ZERO);
        agenda.configure(reading(9, "own", false));
        let mut services = agenda.follow(now, [].iter_mut()).unwrap();
        agenda.configure(reading(2, "agreed", false));
        assert!(agenda.follow(now, services.iter_mut()).unwrap().is_empty());
        assert!(services[0].has_ended());
        assert_eq!(agenda.follow(now, [].iter_mut()).unwrap()[0].work().name, "agreed");
    }

    /// KP-11
    #[test]
    fn a_grant_waits_for_a_configuration_of_the_cluster_with_its_version() {
        let mut agenda = Agenda::default();
        let mut queue = vec![(1, Some(2)), (1, None), (2, None), (3, Some(3))];
        agenda.configure(reading(9, "own", false));
        assert_eq!(agenda.due_events(&mut queue, |it| *it), [(2, None)]);
        agenda.configure(reading(2, "agreed", true));
        assert_eq!(agenda.due_events(&mut queue, |it| *it), [(1, Some(2)), (1, None)]);
        agenda.configure(reading(4, "agreed", false));
        assert_eq!(agenda.due_events(&mut queue, |it| *it), [(3, Some(3))]);
    }
}
