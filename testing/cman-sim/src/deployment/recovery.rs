//! The end of a *round*, which is one episode of faults in a simulated cluster. The faults are
//! repaired, and the living machines must run each service again.
//!
//! The cluster may rightly wait for an operator, for example to confirm that a dead machine is off.
//! The simulated operator then gives the command that the status asks for, but never states
//! anything false. So the run fails only in a dead end, from which no honest command leads out. A
//! parameter `on` is the host on which the operator gives commands and reads the status.

use cman_config::{
    Parsed, ServiceConfig,
    combinations::{Arbiter, FenceKind},
};
use cman_replicated::{
    fencing::Standing,
    locks::{Hindrance, ListedLock},
};
use cman_reports::{Content, ServiceReport};
use cman_service::{Plan, Work};
use cman_types::NodeId;
use cman_verdict::failover::recovery::Purpose;
use core::time::Duration;
use std::collections::BTreeSet;

use super::{Deployment, POLL_INTERVAL, operator::FencedMachine};
use crate::{
    clock::nanos,
    fencing::observe,
    host::Host,
    locks::system::{Part, index_of},
    scenarios::helpers::status,
    violation::Check,
};

/// For how long the living machines share a view before the operator gives a command.
const OPERATOR_DELAY: Duration = Duration::from_secs(20);
/// After this time, the cluster should have done everything that it can do by itself.
const LAST_RESORT_DELAY: Duration = Duration::from_secs(90);
/// Longer than all stops, rejoin delays, fencings and commands in a row.
const RECOVERY_MAX: Duration = Duration::from_secs(400);
/// For how long nothing may be missing before the cluster counts as recovered.
const STABLE_TIME: Duration = Duration::from_secs(1);
/// Longer than the leases and promises of any configuration that a round draws.
const OLD_RULES_LAST: Duration = Duration::from_secs(60);
const REBOOT_TIME: Duration = Duration::from_secs(1);

impl Deployment<'_> {
    /// Repairs all faults except dead machines, and lets time pass until the cluster works again.
    pub(super) fn recover(&mut self) -> Check {
        self.heal();
        // Fence agents no longer fail, and a quorum device waits for the nodes to agree before it
        // votes.
        self.keepers.machines.fails_once_in = 0;
        if let Some(device) = &mut self.world.quorum_device {
            device.is_patient = true;
        }

        let began = self.world.now;
        // The last time at which the living hosts did not share a view.
        let mut last_split_at = began;
        let mut last_command_at = began;
        let mut last_problem_at = began;
        while self.world.now < last_problem_at + nanos(STABLE_TIME) {
            self.run_for(POLL_INTERVAL)?;
            self.retire_removed();
            self.start_daemons();
            if self.world.now >= began + nanos(LAST_RESORT_DELAY) {
                self.reboot_dropouts();
            }

            let member = self.common_member();
            let missing = match member {
                Some(on) => self.what_is_missing(on),
                None => Some("one view".to_owned()),
            };
            let Some(missing) = missing else { continue };
            let now = self.world.now;
            last_problem_at = now;
            if now >= began + nanos(RECOVERY_MAX) {
                return self.fail("no dead end", format!("the cluster lacks {missing}"));
            }

            // The operator helps only when the hosts have shared a view for a while, and leaves the
            // same time between two attempts.
            match member {
                None => last_split_at = now,
                Some(on) if now >= last_split_at.max(last_command_at) + nanos(OPERATOR_DELAY) => {
                    last_command_at = now;
                    let is_overdue = now >= last_split_at + nanos(LAST_RESORT_DELAY);
                    self.help(on, is_overdue)?;
                }
                Some(_) => {}
            }
        }

        self.follow_arbiter();
        self.note_known_off();
        self.end_varying_rules();
        Ok(())
    }

    /// Resumes the checkers that know only one set of votes and times, once the machines that are
    /// nodes all have the same, and no lease or promise of earlier ones is left.
    fn end_varying_rules(&mut self) {
        let hosts = &self.world.hosts[..self.layout.nodes];
        let are_same = hosts.iter().all(|host| {
            host.in_force().has_same_rules(hosts[0].in_force())
                && host.in_force().position(host.node).is_some()
        });
        if are_same && self.world.now >= self.rules_varied_at + nanos(OLD_RULES_LAST) {
            self.world.rules_vary = false;
        }
    }

    /// A node whose service cannot be stopped leaves the cluster in order to be fenced. The
    /// operator reboots such a machine if its fencing has not done so.
    fn reboot_dropouts(&mut self) {
        for host in self.living_hosts() {
            if self.keepers.machines.has_dropped_out(host) {
                self.keepers.machines.reboot(self.world, host, REBOOT_TIME);
            }
        }
    }

    /// Whether a host is a node in the configurations of all living hosts.
    pub(super) fn is_configured(&self, host: usize) -> bool {
        let node = self.world.hosts[host].node;
        self.living_hosts()
            .iter()
            .all(|&other| self.world.hosts[other].in_force().position(node).is_some())
    }

    /// Once a node with quorum has a configuration without a machine, the operator switches that
    /// machine off after a random time: with a chance of 1 in 20 at each call.
    fn retire_removed(&mut self) {
        for host in self.living_hosts() {
            let node = self.world.hosts[host].node;
            let mut quorate =
                self.world.hosts.iter().filter(|other| other.claims_quorum(self.world.now));
            if quorate.any(|other| other.in_force().position(node).is_none()) && self.once_in(20) {
                self.kill_machine(host);
            }
        }
    }

    /// One of the living hosts that were not removed, if they all are in one view.
    pub(super) fn common_member(&self) -> Option<usize> {
        let mut hosts = self.living_hosts();
        hosts.retain(|host| self.is_configured(*host));
        let view = self.world.hosts[*hosts.first()?].view()?;
        let shares_view =
            |host: &usize| self.world.hosts[*host].view().is_some_and(|own| own.id == view.id);
        if view.members.len() == hosts.len() && hosts.iter().all(shares_view) {
            Some(hosts[0])
        } else {
            None
        }
    }

    /// Describes what a cluster still lacks when its living hosts share a view. `None` if it has
    /// recovered.
    fn what_is_missing(&self, on: usize) -> Option<String> {
        if !self
            .living_hosts()
            .iter()
            .all(|&host| self.world.hosts[host].claims_quorum(self.world.now))
        {
            return Some("quorum".to_owned());
        }
        if self.keepers.has_overlap() {
            return Some("a single writer".to_owned());
        }
        if self.living_hosts().into_iter().any(|host| self.has_long_timeouts(host)) {
            return Some("the end of its maintenance".to_owned());
        }

        let parsed = self.world.hosts[on].in_force().parsed()?;
        if self.lacks_second_copy(parsed) {
            return Some(format!("the second copy: {:?}", self.keepers.mirror));
        }
        if let Some(missing) = self.missing_standby(on) {
            return Some(missing);
        }

        let mut expected =
            parsed.config.services.iter().filter(|service| self.may_run(parsed, service));
        let name = &expected.find(|service| !self.runs(service))?.name;
        let requests = self.requests(on, &format!("service/{name}")).into_iter();
        let requests: Vec<_> = requests
            .map(|request| (request.node, ServiceReport::of(&request.terms), request.hindrance))
            .collect();
        Some(format!("the service {name}: {requests:?}"))
    }

    /// Whether the configuration lets a living host run a service. A drained host counts too,
    /// because the operator will resume it.
    fn may_run(&self, parsed: &Parsed, service: &ServiceConfig) -> bool {
        self.living_hosts().into_iter().any(|host| {
            let plan = Plan::of(service, parsed, self.world.hosts[host].node);
            plan.is_some_and(|plan| {
                plan.is_enabled && (plan.obstacle.is_none() || self.is_drained(host))
            }) && (service.drbd().is_none() || self.has_intact_copy(host))
        })
    }

    pub(super) fn is_drained(&self, host: usize) -> bool {
        let host = &self.world.hosts[host];
        let node = host.in_force().parsed().and_then(|parsed| parsed.config.node(host.node));
        node.is_some_and(|node| node.drained)
    }

    pub(super) fn runs(&self, service: &ServiceConfig) -> bool {
        self.running_host(service).is_some()
    }

    /// The host that holds the lock of a service, and is the only one to have all of its addresses
    /// and steps (units and mounts).
    pub(super) fn running_host(&self, service: &ServiceConfig) -> Option<usize> {
        let index = index_of(&Work::of(service));
        let mut parts = Vec::new();
        if !service.addresses.is_empty() {
            parts.push(Part::Address);
        }
        // PostgreSQL runs on both of its hosts, and is no step that the keeper starts as a unit.
        let database = service.postgresql().and(self.keepers.database.as_ref());
        let step_count = if database.is_some() { 0 } else { service.steps.len() };
        if step_count > 0 {
            parts.push(Part::Unit);
        }

        let mut holders = self
            .living_hosts()
            .into_iter()
            .filter(|host| self.keepers.holds(self.world, *host, index));
        holders.find(|&host| {
            parts.iter().all(|&part| self.keepers.hosts_with(part, index).eq([host]))
                && self.keepers.has_steps(host, index, step_count)
                && database.is_none_or(|database| database.is_primary(host))
        })
    }

    /// The requests for locks whose names begin with `prefix`, as a host sees them.
    pub(super) fn requests(&self, on: usize, prefix: &str) -> Vec<ListedLock> {
        let host = &self.world.hosts[on];
        let now = host.clock.local(self.world.now);
        host.running.as_ref().map(|daemon| daemon.node.locks(now, prefix)).unwrap_or_default()
    }

    /// The nodes that a host names as those that must be fenced first.
    pub(super) fn awaited_nodes(&self, on: usize) -> BTreeSet<NodeId> {
        let awaited = |request: ListedLock| match request.hindrance {
            Some(Hindrance::Fencing(nodes)) => nodes,
            _ => Vec::new(),
        };
        self.requests(on, "").into_iter().flat_map(awaited).collect()
    }

    /// Gives the commands that the state of the cluster calls for.
    fn help(&mut self, on: usize, is_overdue: bool) -> Check {
        if !self.world.hosts[on].claims_quorum(self.world.now) {
            return self.restore_quorum(on);
        }

        self.confirm_awaited_fencings(on, is_overdue)?;
        self.confirm_former_machines(on);
        if let Some(host) = self.living_hosts().into_iter().find(|&host| self.is_drained(host)) {
            self.undrain(on, host)?;
        }
        self.follow_copy_alarms(on)?;
        self.follow_database_alarms(on, is_overdue)?;
        self.reboot_fenced_members(on);
        Ok(())
    }

    fn restore_quorum(&mut self, on: usize) -> Check {
        // The operator is about to declare that all absent machines are off. That has to be true
        // of the removed ones too.
        let mut removed = self.living_hosts();
        removed.retain(|&host| !self.is_configured(host));
        for host in removed {
            self.kill_machine(host);
        }

        if !self.keepers.machines.dead.is_empty() {
            self.confirm_absent_off(on, Purpose::Continue)?;
        }
        Ok(())
    }

    /// Notes which daemons know the promise of the guard of a host that is about to die.
    pub(super) fn note_known_promise(&mut self, dying: usize) {
        let node = self.world.hosts[dying].node;
        let view = self.world.hosts[dying].view().map(|view| view.id);
        let knows_promise = |&host: &usize| {
            let status = observe(self.world, host);
            self.world.hosts[host].view().map(|view| view.id) == view
                && status.and_then(|status| status.of(node)?.guard_ms).is_some()
        };
        let knowing = self.living_hosts().into_iter().filter(knows_promise);
        let daemons = knowing.filter_map(|host| self.world.hosts[host].me()).collect();
        self.promise_known_to.insert(dying, daemons);
    }

    /// Whether the cluster has the means to fence a dead host. It lacks them if the host has no
    /// fence method, or if that is its watchdog and no running daemon has seen the promise of its
    /// guard (`docs/manual/failover-times.md`, "When the cluster starts without a node").
    fn can_fence_dead(&self, on: usize, dead: usize) -> bool {
        let Some(parsed) = self.world.hosts[on].in_force().parsed() else { return false };
        let knowing = self.promise_known_to.get(&dead).map_or(&[][..], Vec::as_slice);
        let is_promise_known =
            self.world.hosts.iter().filter_map(Host::me).any(|daemon| knowing.contains(&daemon));
        match FenceKind::of(&parsed.fencing, self.world.hosts[dead].node) {
            FenceKind::Power | FenceKind::Storage => true,
            // The fence device of a dead machine has no power either.
            FenceKind::Guard | FenceKind::PowerThenGuard => is_promise_known,
            FenceKind::Unfenced | FenceKind::Mixed => false,
        }
    }

    /// Confirms that the dead nodes for whose fencing a lock is waiting are off. If the cluster has
    /// already stored that a node is off, it must stop waiting before the recovery `is_overdue`. If
    /// it can fence the node, it gets no confirmation either.
    fn confirm_awaited_fencings(&mut self, on: usize, is_overdue: bool) -> Check {
        let awaited: BTreeSet<_> =
            self.living_hosts().into_iter().flat_map(|host| self.awaited_nodes(host)).collect();
        for node in awaited {
            let Some(host) = self.world.host_of(node) else { continue };
            if !self.keepers.machines.dead.contains(&host) {
                continue;
            }

            if self.keepers.machines.known_off.contains(&host) {
                if is_overdue {
                    let what = format!("{node:?} is awaited again");
                    return self.fail("a fencing is remembered", what);
                }
            } else if !self.can_fence_dead(on, host) {
                self.confirm_fenced(on, node, FencedMachine::Current);
            }
        }
        Ok(())
    }

    /// Confirms that the machines which are no longer in the configuration are off, where that is
    /// true. A machine that was replaced is off, but one that was removed may still be running.
    fn confirm_former_machines(&mut self, on: usize) {
        let Some(own) = status(self.world, on) else { return };
        for node in own.former_machines {
            let Some(host) = self.world.host_of(node) else { continue };
            // If the node is still configured, another machine has taken its place.
            let was_replaced = self.is_configured(host);
            if was_replaced || !self.living_hosts().contains(&host) {
                self.confirm_fenced(on, node, FencedMachine::Former);
            }
        }
    }

    /// A machine that was fenced at the storage keeps running. Its alarm asks for a reboot.
    fn reboot_fenced_members(&mut self, on: usize) {
        for host in self.living_hosts() {
            let node = self.world.hosts[host].node;
            let is_fenced = observe(self.world, on).is_some_and(|fencing| {
                fencing.of(node).is_some_and(|entry| entry.is_fenced_member)
            });
            if is_fenced || !self.keepers.machines.has_storage(host) {
                self.keepers.machines.reboot(self.world, host, REBOOT_TIME);
            }
        }
    }

    /// Whether the nodes still know after a restart that an absent node is off. They store that,
    /// and trust it if a majority or a witness shows that it is current
    /// (`docs/manual/failover-times.md`, "When the cluster starts without a node").
    pub(super) const fn remembers_absent_nodes(&self) -> bool {
        matches!(self.layout.arbiter, Arbiter::Majority | Arbiter::Witness)
    }

    /// Notes the hosts that the cluster has stored as off. It must not fence these again, nor ask
    /// for a confirmation.
    fn note_known_off(&mut self) {
        self.declared_off.retain(|host| self.keepers.machines.dead.contains(host));
        let Some(on) = self.common_member() else { return };
        // After a declaration that nodes are off, the remaining nodes may not have stored their
        // state.
        if !self.declared_off.is_empty() || !self.remembers_absent_nodes() {
            return;
        }

        let Some(status) = observe(self.world, on) else { return };
        let off = status.with(Standing::Fenced).chain(status.with(Standing::Left));
        self.keepers
            .machines
            .known_off
            .extend(off.filter_map(|entry| self.world.host_of(entry.node)));
    }

    /// A dead machine is repaired, and boots.
    pub(super) fn revive(&mut self, host: usize) {
        self.keepers.machines.known_off.remove(&host);
        self.keepers.machines.idle.remove(&host);
        self.keepers.machines.dead.remove(&host);
        self.keepers.machines.power_on(self.world, host);
    }

    /// Some dead machines return. They do so one by one, so that they cannot form a second cluster
    /// beside the nodes on which the operator has declared them off. In `comebacks`, they return
    /// together.
    pub(super) fn repair_machines(&mut self) -> Check {
        for host in self.keepers.machines.dead.clone() {
            if self.is_configured(host) && self.once_in(3) {
                self.revive(host);
                self.recover()?;
            }
        }
        Ok(())
    }
}
