//! The end of a round. The living machines must run each service. If they wait for something, the
//! operator gives the command for it, and never a false one.

use cman_config::{Parsed, ServiceConfig, combinations::Arbiter};
use cman_failover_plan::recovery::Purpose;
use cman_replicated::{
    fencing::Standing,
    locks::{Hindrance, ListedLock},
};
use cman_service::{Plan, Work};
use cman_types::NodeId;
use core::time::Duration;
use std::collections::BTreeSet;

use super::{Deployment, GLANCE};
use crate::{
    clock::nanos,
    fencing::observe,
    locks::system::{Part, index_of},
    scenarios::helpers::status,
    violation::Check,
};

/// For how long the living machines are together before the operator gives a command.
const PATIENCE: Duration = Duration::from_secs(20);
/// The same for a command that the cluster should not need.
const LONG_PATIENCE: Duration = Duration::from_secs(90);
/// Longer than all stops, delays of rejoins, fencings and commands in a row.
const RECOVERY_MAX: Duration = Duration::from_secs(400);
/// For how long all must be well.
const CALM: Duration = Duration::from_secs(1);

impl Deployment<'_> {
    pub(super) fn recover(&mut self) -> Check {
        self.heal();
        self.keepers.machines.fails_once_in = 0;
        self.world.quorum_device.iter_mut().for_each(|device| device.is_patient = true);
        let began = self.world.now;
        let (mut apart_at, mut helped_at, mut troubled_at) = (began, began, began);
        while self.world.now < troubled_at + nanos(CALM) {
            self.pass(GLANCE)?;
            self.retire_removed();
            self.start_daemons();
            if self.world.now >= began + nanos(LONG_PATIENCE) {
                self.reboot_dropouts();
            }
            let (now, member) = (self.world.now, self.common_member());
            let Some(problem) = member.map_or(Some("one view".to_owned()), |it| self.lack(it))
            else {
                continue;
            };
            troubled_at = now;
            match member {
                _ if now >= began + nanos(RECOVERY_MAX) => {
                    return self.fail("no dead end", format!("the cluster lacks {problem}"));
                }
                None => apart_at = now,
                Some(on) if now >= apart_at.max(helped_at) + nanos(PATIENCE) => {
                    helped_at = now;
                    self.help(on, now >= apart_at + nanos(LONG_PATIENCE))?;
                }
                Some(_) => {}
            }
        }
        self.follow_arbiter();
        self.note_known_off();
        Ok(())
    }

    /// The operator reboots each machine that has dropped out, unless its fencing has done so.
    fn reboot_dropouts(&mut self) {
        for host in self.hosts() {
            if self.keepers.machines.has_dropped_out(host) {
                self.keepers.machines.reboot(self.world, host, CALM);
            }
        }
    }

    /// Whether all configurations of living hosts name this one.
    pub(super) fn is_wanted(&self, host: usize) -> bool {
        let (hosts, node) = (&self.world.hosts, self.world.hosts[host].node);
        self.hosts().iter().all(|it| hosts[*it].in_force().position(node).is_some())
    }

    /// The operator switches a removed machine off, once the others do without its votes.
    fn retire_removed(&mut self) {
        for host in self.hosts() {
            let node = self.world.hosts[host].node;
            let mut acting = self.world.hosts.iter().filter(|it| it.claims_quorum(self.world.now));
            if acting.any(|it| it.in_force().position(node).is_none()) && self.once_in(20) {
                self.bury(host);
            }
        }
    }

    /// One of the living hosts that were not removed, if they all are in one view.
    pub(super) fn common_member(&self) -> Option<usize> {
        let mut hosts = self.hosts();
        hosts.retain(|host| self.is_wanted(*host));
        let view = self.world.hosts[*hosts.first()?].view()?;
        let has_it =
            |host: &usize| self.world.hosts[*host].view().is_some_and(|it| it.id == view.id);
        (view.members.len() == hosts.len() && hosts.iter().all(has_it)).then(|| hosts[0])
    }

    /// What is missing in a cluster whose living hosts are together.
    fn lack(&self, on: usize) -> Option<String> {
        if !self.hosts().iter().all(|it| self.world.hosts[*it].claims_quorum(self.world.now)) {
            return Some("quorum".to_owned());
        }
        if self.keepers.has_overlap() {
            return Some("a single writer".to_owned());
        }
        if self.hosts().into_iter().any(|host| self.has_slow_times(host)) {
            return Some("the end of its maintenance".to_owned());
        }
        let parsed = self.world.hosts[on].in_force().parsed()?;
        if self.lacks_second_copy(parsed) {
            return Some(format!("the second copy: {:?}", self.keepers.mirror));
        }
        let mut due = parsed.config.services.iter().filter(|it| self.may_run(parsed, it));
        let name = &due.find(|service| !self.runs(service))?.name;
        let requests = self.requests(on, &format!("service/{name}")).into_iter();
        let requests: Vec<_> = requests.map(|it| (it.node, it.terms.note, it.hindrance)).collect();
        Some(format!("the service {name}: {requests:?}"))
    }

    /// Whether the configuration lets a living host run a service, perhaps after `node resume`.
    fn may_run(&self, parsed: &Parsed, service: &ServiceConfig) -> bool {
        self.hosts().into_iter().any(|host| {
            let plan = Plan::of(service, parsed, self.world.hosts[host].node);
            plan.is_some_and(|it| it.is_enabled && (it.obstacle.is_none() || self.is_drained(host)))
                && (service.drbd().is_none() || self.has_intact_copy(host))
        })
    }

    pub(super) fn is_drained(&self, host: usize) -> bool {
        let host = &self.world.hosts[host];
        let node = host.in_force().parsed().and_then(|it| it.config.node(host.node));
        node.is_some_and(|it| it.drained)
    }

    pub(super) fn runs(&self, service: &ServiceConfig) -> bool {
        self.running_host(service).is_some()
    }

    /// The host that holds the lock of a service, and is the only one to run all of its work.
    pub(super) fn running_host(&self, service: &ServiceConfig) -> Option<usize> {
        let index = index_of(&Work::of(service));
        let parts = [
            service.addresses.first().map(|_| Part::Address),
            service.steps.first().map(|_| Part::Unit),
        ];
        let mut holders =
            self.hosts().into_iter().filter(|it| self.keepers.holds(self.world, *it, index));
        holders.find(|&host| {
            parts.iter().flatten().all(|it| self.keepers.hosts_with(*it, index).eq([host]))
                && self.keepers.has_steps(host, index, service.steps.len())
        })
    }

    pub(super) fn requests(&self, on: usize, prefix: &str) -> Vec<ListedLock> {
        let host = &self.world.hosts[on];
        let now = host.clock.local(self.world.now);
        host.running.as_ref().map(|it| it.node.locks(now, prefix)).unwrap_or_default()
    }

    /// The nodes that a host names as those that must be fenced first.
    pub(super) fn awaited_nodes(&self, on: usize) -> BTreeSet<NodeId> {
        let awaited = |request: ListedLock| match request.hindrance {
            Some(Hindrance::Fencing(nodes)) => nodes,
            _ => Vec::new(),
        };
        self.requests(on, "").into_iter().flat_map(awaited).collect()
    }

    /// Gives the command that the state of the cluster calls for.
    fn help(&mut self, on: usize, is_overdue: bool) -> Check {
        if !self.world.hosts[on].claims_quorum(self.world.now) {
            // A declaration must be true of removed machines, too.
            let removed: Vec<_> =
                self.hosts().into_iter().filter(|it| !self.is_wanted(*it)).collect();
            removed.into_iter().for_each(|host| self.bury(host));
            if !self.keepers.machines.dead.is_empty() {
                self.confirm_absent_off(on, Purpose::Continue)?;
            }
            return Ok(());
        }
        for node in
            self.hosts().into_iter().flat_map(|it| self.awaited_nodes(it)).collect::<BTreeSet<_>>()
        {
            let dead =
                self.world.host_of(node).filter(|it| self.keepers.machines.dead.contains(it));
            match dead.map(|host| self.keepers.machines.known_off.contains(&host)) {
                Some(false) => self.confirm(on, node, false),
                Some(true) if is_overdue => {
                    return self
                        .fail("a fencing is remembered", format!("{node:?} is awaited again"));
                }
                _ => {}
            }
        }
        for node in status(self.world, on).into_iter().flat_map(|it| it.former_machines) {
            // A machine that was replaced is off. One that was removed may still run.
            if self
                .world
                .host_of(node)
                .is_some_and(|it| self.is_wanted(it) || !self.hosts().contains(&it))
            {
                self.confirm(on, node, true);
            }
        }
        if let Some(host) = self.hosts().into_iter().find(|it| self.is_drained(*it)) {
            self.drain(on, host, false)?;
        }
        self.follow_copy_alarms(on)?;
        // The alarm about a member that was fenced asks for its restart.
        for host in self.hosts() {
            let own =
                observe(self.world, on).and_then(|it| it.of(self.world.hosts[host].node).copied());
            if own.is_some_and(|it| it.is_fenced_member) || !self.keepers.machines.has_storage(host)
            {
                self.keepers.machines.reboot(self.world, host, CALM);
            }
        }
        Ok(())
    }

    /// Stored knowledge counts where a majority or the log of a witness shows that it is current.
    /// Below level 3 nothing is stored, so a restart may call for another fencing.
    pub(super) fn remembers_absent_nodes(&self, on: usize) -> bool {
        matches!(self.layout.arbiter, Arbiter::Majority | Arbiter::Witness) && self.has_level_3(on)
    }

    fn note_known_off(&mut self) {
        self.declared_off.retain(|host| self.keepers.machines.dead.contains(host));
        let on = self.common_member().filter(|_| self.declared_off.is_empty());
        let on = on.filter(|&host| self.remembers_absent_nodes(host));
        let Some(status) = on.and_then(|on| observe(self.world, on)) else { return };
        let off = status.with(Standing::Fenced).chain(status.with(Standing::Left));
        self.keepers.machines.known_off.extend(off.filter_map(|it| self.world.host_of(it.node)));
    }

    pub(super) fn revive(&mut self, host: usize) {
        self.keepers.machines.known_off.remove(&host);
        self.keepers.machines.idle.remove(&host);
        self.keepers.machines.dead.remove(&host);
        self.keepers.machines.power_on(self.world, host);
    }

    /// Some dead machines return, one by one, so that each declaration about them stays true.
    pub(super) fn repair_machines(&mut self) -> Check {
        for host in self.keepers.machines.dead.clone() {
            if self.is_wanted(host) && self.once_in(3) {
                self.revive(host);
                self.recover()?;
            }
        }
        Ok(())
    }
}
