//! Rounds in which one part of a machine breaks and stays broken, and no operator helps. If a
//! healthy node could run the services, they must come back in time (INV-SERVED).
//!
//! Most rounds repair their faults before they expect the services back. These rounds judge *while
//! the fault lasts*, and by what a client would get rather than by what the nodes report. The
//! *holder* is the host that runs a service, and the *standby* is the host that would take it over.
//! A service consists of addresses and *steps*, such as systemd units, and may have a health
//! *check*. The *witness* is a tie-breaker with a log on shared storage, its *store*.
//!
//! The time limits follow the table in `docs/manual/partial-failures.md`, "How long it takes".

use cman_config::ServiceConfig;
use cman_service::{Work, reports};
use cman_verdict::losses::Loss;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::{Deployment, POLL_INTERVAL, layout::one_of};
use crate::{
    clock::nanos,
    coverage::CoveragePoint,
    locks::{
        defects::{Defects, DiskPath},
        drbd::HANGING_PEER_TIME,
        restart,
        system::index_of,
    },
    violation::{Check, Violation},
    world::Cable,
};

pub(super) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The longest that the simulated units take to stop when nothing is wrong with them.
pub(super) const STOP: Duration = seconds(30);
/// The longest that their start takes, including the handover of the lock and the first check.
pub(super) const START: Duration = seconds(10);
/// From the loss of a node until its locks are granted to others: the longest token timeout, wait
/// for the witness, `post_fail_delay` and fence agent that the simulator draws.
pub(super) const FENCING: Duration = seconds(45);
/// Three runs of a check that each time out, with the pauses between them.
pub(super) const FAILED_CHECKS: Duration = seconds(22);
/// For how long DRBD holds writes back when replication is cut. It has to notice the cut, and the
/// cluster has to record that the standby's copy is out of date.
const FREEZE: Duration = seconds(5);
/// A service that fails again within this time is not restarted at once (KP-27).
const CRASH_REMEMBERED_FOR: Duration = seconds(300);
/// How long the round goes on after the services should be back, to see that they stay.
const AFTERMATH_MAX: Duration = seconds(100);

/// The interval at which each node probes its disks.
const DISK_PROBE_INTERVAL: Duration = seconds(2);
/// From the beginning of disk errors, or of a hang of the disk, until cman stops the service.
const DISK_ERRORS_TOLERATED: Duration = seconds(12);
const DISK_HANG_TOLERATED: Duration = seconds(62);
/// A service that has lost its disk is killed if it has not stopped after this time.
const KILL_WITHOUT_DISK: Duration = seconds(5);
/// Killed processes end within this time, unless they are waiting for a disk.
const EXIT_AFTER_KILL: Duration = seconds(2);
/// If they are still there after this time, their node leaves the cluster in order to be fenced.
const DROP_OUT_AFTER_KILL: Duration = seconds(10);
/// A node that cannot write its state blocks the others for this long, and then hands over its
/// services and leaves.
const UNWRITABLE_STATE_TOLERATED: Duration = seconds(11);
/// When cman kills a failed service that does not stop, and gives up on a start that does not end.
/// Both include a margin of 2 s.
const STOP_TIMEOUT: Duration = seconds(62);
const START_TIMEOUT: Duration = seconds(122);
/// After this time, a pending *failback*, the return of a service to its preferred node, has begun.
const FAILBACK_DELAY: Duration = seconds(65);
/// Each node may try the service once, but the service must then stay on a healthy one.
const STARTS_MAX: u64 = 3;
/// A change of the configuration has reached all nodes within this time.
pub(super) const CHANGE_SETTLES: Duration = seconds(3);

/// A lasting fault. It hits the holder of a service, unless its name or description says otherwise.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    Disk(DiskPath),
    DiskOfStandby(DiskPath),
    /// The array fails for all machines, and returns after some minutes.
    Array(DiskPath),
    /// The disk path returns after a few seconds, but the file system stays dead.
    Glitch,
    FailingCheck,
    /// The service fails, or loses its lock, and then does not exit.
    EndlessStop,
    /// The service crashes, and does not finish starting on the standby that comes next.
    EndlessStart,
    /// The service crashes while no other node may run it.
    CrashOnLastNode,
    /// One machine loses the network, but not the disk.
    Network(Cable),
    /// The service crashes while one machine cannot write to its state directory.
    StateDirectory,
    /// The store of the witness hangs for one machine or for all. The gateway, which the nodes ping
    /// to test their own network, may be down too.
    Store,
    /// The two copies of a DRBD resource lose their connection, but the cluster does not.
    Replication,
}

impl Fault {
    const ALL: &[Self] = &[
        Self::Disk(DiskPath::Fails),
        Self::Disk(DiskPath::Hangs),
        Self::DiskOfStandby(DiskPath::Fails),
        Self::DiskOfStandby(DiskPath::Hangs),
        Self::Array(DiskPath::Fails),
        Self::Array(DiskPath::Hangs),
        Self::Glitch,
        Self::FailingCheck,
        Self::EndlessStop,
        Self::EndlessStart,
        Self::CrashOnLastNode,
        Self::Network(Cable::Pulled),
        Self::Network(Cable::DeadPort),
        Self::StateDirectory,
        Self::Store,
    ];

    /// After this time, no node may show the cluster as healthy while the fault has an effect.
    const fn noticed_within(self) -> Duration {
        match self {
            Self::Disk(path) | Self::DiskOfStandby(path) | Self::Array(path) => {
                seconds(if matches!(path, DiskPath::Hangs) { 8 } else { 3 })
            }
            Self::FailingCheck | Self::EndlessStop => FAILED_CHECKS,
            Self::Network(_) => seconds(15),
            Self::Replication => FREEZE,
            Self::Glitch
            | Self::EndlessStart
            | Self::CrashOnLastNode
            | Self::StateDirectory
            | Self::Store => seconds(3),
        }
    }

    /// For how long a service may fail to serve its clients.
    fn outage_max(self) -> Duration {
        match self {
            Self::Disk(DiskPath::Hangs) => {
                DISK_HANG_TOLERATED + KILL_WITHOUT_DISK + DROP_OUT_AFTER_KILL + FENCING + START
            }
            Self::Disk(_) | Self::Glitch => {
                DISK_ERRORS_TOLERATED + KILL_WITHOUT_DISK + EXIT_AFTER_KILL + START
            }
            // This counts from the return of the array.
            Self::Array(_) => DISK_PROBE_INTERVAL + STOP + START,
            Self::FailingCheck => FAILED_CHECKS + STOP + START,
            Self::EndlessStop => FAILED_CHECKS + STOP_TIMEOUT + START,
            Self::EndlessStart => STOP + START_TIMEOUT + STOP + START * 2,
            Self::CrashOnLastNode => STOP + START,
            Self::Network(_) => FENCING + START,
            Self::StateDirectory => STOP + UNWRITABLE_STATE_TOLERATED + STOP + FENCING + START,
            Self::DiskOfStandby(_) | Self::Store => Duration::ZERO,
            Self::Replication => FREEZE,
        }
    }

    /// Whether it may be impossible to stop the service, or to learn that it has stopped.
    const fn may_need_fencing(self) -> bool {
        matches!(
            self,
            Self::Disk(DiskPath::Hangs)
                | Self::EndlessStop
                | Self::Network(_)
                | Self::StateDirectory
        )
    }

    const fn needs_disk(self) -> bool {
        matches!(self, Self::Disk(_) | Self::DiskOfStandby(_) | Self::Array(_) | Self::Glitch)
    }
}

/// What is expected of the services while a fault lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    /// They must be back within the time limit of the fault.
    Limited,
    /// No node could run them, so they may stay down.
    Unavoidable,
}

/// The service that a fault is aimed at.
pub(super) struct Target {
    pub(super) service: ServiceConfig,
    /// The index of its simulated address and units.
    pub(super) index: usize,
    pub(super) holder: usize,
    /// The host that would take it over.
    pub(super) standby: usize,
}

impl Deployment<'_> {
    /// A round with a random lasting fault. If the cluster does not suit that fault, `victim` gets
    /// a series of ordinary faults instead.
    pub(super) fn break_some_part(&mut self, victim: usize) -> Check {
        let is_of_drbd = self.layout.has_drbd && self.once_in(8);
        let fault =
            if is_of_drbd { Fault::Replication } else { one_of(&mut self.prng, Fault::ALL) };
        if self.break_part(fault)? { Ok(()) } else { self.disturb(victim) }
    }

    /// Injects a fault into a healthy cluster, and checks the reaction. Returns false if the
    /// cluster does not suit the fault.
    pub(crate) fn break_part(&mut self, fault: Fault) -> Result<bool, Violation> {
        let Some(target) = self.prepare_target(fault)? else { return Ok(false) };
        self.world.coverage.count_one(CoveragePoint::LastingFaults);
        self.world.log(target.holder, || format!("holds {} at {fault:?}", target.service.name));
        let fencings_before = self.keepers.machines.fenced.len();
        let starts_before = self.keepers.starts[target.index];

        let broken = match fault {
            Fault::Network(_) | Fault::StateDirectory => {
                one_of(&mut self.prng, &[target.holder, target.standby])
            }
            _ => target.holder,
        };
        self.inject(fault, &target, broken)?;
        let aftermath = self.seconds_up_to(AFTERMATH_MAX.as_secs());
        if let Fault::Array(_) = fault {
            // No node can run the service while the array is down. The time limit begins with its
            // repair.
            let array_outage = seconds(20) + aftermath * 2;
            self.watch(fault, array_outage, Outage::Unavoidable)?;
            self.repair_parts();
            self.watch(fault, fault.outage_max() + POLL_INTERVAL * 2, Outage::Limited)?;
        } else {
            let margin = seconds(10);
            self.watch(fault, self.outage_max(fault) + margin + aftermath, Outage::Limited)?;
        }

        // After these faults, no other node is better off, so a failover would only add to the
        // damage.
        let must_stay = matches!(
            fault,
            Fault::Array(_) | Fault::DiskOfStandby(_) | Fault::Store | Fault::Replication
        );
        let may_be_fenced = |host: usize| host == broken && fault.may_need_fencing();
        let mut fenced = self.keepers.machines.fenced[fencings_before..].iter().copied();
        if let Some(host) = fenced.find(|host| !may_be_fenced(*host)) {
            self.fail("nothing is made worse", format!("{fault:?} got host {host} fenced"))?;
        }
        if must_stay && self.running_host(&target.service) != Some(target.holder) {
            self.fail("nothing is made worse", format!("{fault:?} moved the service"))?;
        }

        let restarts = self.keepers.starts[target.index] - starts_before;
        if restarts > STARTS_MAX {
            self.fail("nothing is made worse", format!("{fault:?} caused {restarts} starts"))?;
        }
        Ok(true)
    }

    /// The time limit of a fault in this cluster. DRBD changes the effects of disk faults.
    fn outage_max(&self, fault: Fault) -> Duration {
        match fault {
            _ if !self.layout.has_drbd => fault.outage_max(),
            // DRBD hides the errors of a local disk, by using the other copy.
            Fault::Disk(DiskPath::Fails) | Fault::Glitch => Duration::ZERO,
            // The standby disconnects at once, so writes wait only until the cluster has recorded
            // that.
            Fault::DiskOfStandby(DiskPath::Fails) => seconds(1),
            // DRBD waits for a standby whose disk hangs, before it goes on without it.
            Fault::DiskOfStandby(DiskPath::Hangs) => HANGING_PEER_TIME + FREEZE,
            _ => fault.outage_max(),
        }
    }

    /// Finds a service that suits a fault, and gives it a health check if the fault needs one.
    /// Returns `None` unless the cluster claims to be healthy and to survive the loss of any node.
    pub(super) fn prepare_target(&mut self, fault: Fault) -> Result<Option<Target>, Violation> {
        // Local disks have no array in common.
        if self.layout.has_drbd && matches!(fault, Fault::Array(_)) {
            return Ok(None);
        }

        // In the simulation, the services with fencing are those that use a disk.
        let suits: fn(&ServiceConfig) -> bool = if fault.needs_disk() || fault == Fault::Replication
        {
            |service| service.fencing
        } else {
            |service| !service.steps.is_empty()
        };
        let Some(service) = self.settled_service(suits)? else { return Ok(None) };

        let on = self.draw_host();
        if service.check.is_none() && (fault == Fault::FailingCheck || self.once_in(2)) {
            let name = format!("name=\"{}\"", service.name);
            self.replace(on, &name, &format!("{name} check=\"query\""))?;
        }

        // A failback that is still to come would be mistaken for an effect of the fault.
        let has_failback = self.services(on).iter().any(|service| service.failback);
        self.run_for(if has_failback { FAILBACK_DELAY + STOP + START } else { CHANGE_SETTLES })?;

        let mut services = self.services(on).into_iter();
        let Some(service) = services.find(|current| current.name == service.name) else {
            return Ok(None);
        };
        // The cluster has a reserve if it says that it would survive the loss of a node.
        let has_reserve =
            self.redundancy(on).is_some_and(|facts| Loss::smallest(&facts).reserve() > 0);
        let lacks_check = fault == Fault::FailingCheck && service.check.is_none();
        // Without an address to ping, the witness cannot tell which node has the dead port, so
        // either node may win (see the table in the manual).
        let lacks_ping = fault == Fault::Network(Cable::DeadPort)
            && self.conf(on).is_some_and(|conf| {
                conf.parsed.config.witness.as_ref().is_some_and(|witness| witness.ping.is_none())
            });
        let is_ready = has_reserve && !lacks_check && !lacks_ping && self.looks_healthy(on);

        // The standby is the first node that waits for the lock of the service. The empty prefix
        // selects the requests for all locks.
        let requests = self.requests(on, "");
        let next = reports::Reports::of(&service.name, &requests).waiting().next();
        let standby = next.and_then(|report| self.world.host_of(report.node()));
        let index = index_of(&Work::of(&service));
        Ok(match (self.running_host(&service), standby) {
            (Some(holder), Some(standby)) if is_ready => {
                Some(Target { service, index, holder, standby })
            }
            _ => None,
        })
    }

    /// Causes a fault. `broken` is its host if the fault may hit either the holder or the standby.
    fn inject(&mut self, fault: Fault, target: &Target, broken: usize) -> Check {
        let Target { index, holder, standby, .. } = *target;
        if fault.needs_disk() {
            // Like Redis, the program may refuse to exit when it cannot save its data.
            self.defects(holder).programs[index].never_stops = self.once_in(2);
        }

        match fault {
            Fault::Disk(path) => self.break_disk_path(holder, path, target),
            Fault::DiskOfStandby(path) => self.defects(standby).disk_path = path,
            Fault::Array(path) => {
                for host in self.living_hosts() {
                    self.defects(host).disk_path = path;
                }
                self.break_disk_path(holder, path, target);
            }
            Fault::Glitch => {
                self.defects(holder).disk_path = DiskPath::Fails;
                self.run_for(POLL_INTERVAL)?;
                self.run_for_up_to(seconds(5))?;
                self.defects(holder).disk_path = DiskPath::Works;
            }
            Fault::FailingCheck => self.defects(holder).programs[index].is_unresponsive = true,
            Fault::EndlessStop => {
                self.defects(holder).programs[index].never_stops = true;
                if target.service.check.is_some() {
                    self.defects(holder).programs[index].is_unresponsive = true;
                } else {
                    // Without a check, a restart of the daemon makes the service lose its lock.
                    restart(&self.keepers, self.world, holder);
                }
            }
            Fault::EndlessStart => {
                // After crashes in an earlier round, the holder would back off for minutes.
                self.run_for(CRASH_REMEMBERED_FOR)?;
                self.defects(standby).programs[index].never_starts = true;
                self.crash(target);
            }
            Fault::CrashOnLastNode => self.crash_on_last_node(target)?,
            Fault::Network(cable) => self.break_network(broken, cable),
            Fault::StateDirectory => {
                let is_unwritable = true;
                self.world.set_state_unwritable(broken, is_unwritable);
                self.crash(target);
            }
            Fault::Replication => self.cut_replication(),
            Fault::Store => {
                let hosts = if self.once_in(2) { self.living_hosts() } else { vec![holder] };
                let is_hanging = true;
                for host in hosts {
                    self.world.set_store_hanging(host, is_hanging);
                }
                let is_gateway_down = self.once_in(2);
                self.world.set_gateway_down(is_gateway_down);
            }
        }
        Ok(())
    }

    /// The service crashes while all other nodes are drained, and so may run no services. A
    /// *back-off*, in which a node leaves a failed service to the others, is pointless without
    /// another node, so the service must be restarted at once.
    fn crash_on_last_node(&mut self, target: &Target) -> Check {
        let others = self.other_hosts(target.holder);
        for &host in &others {
            self.drain(target.holder, host)?;
        }
        // A crash in an earlier round would make this one a repetition, which does get a back-off.
        self.run_for(CRASH_REMEMBERED_FOR)?;

        let starts = self.keepers.starts[target.index];
        let has_started = |this: &Self| this.keepers.starts[target.index] > starts;
        self.crash(target);
        // The limit for the restart counts from the moment at which the service has stopped.
        self.wait_until(STOP, |this| has_started(this) || this.keepers.copies(target.index) == 0)?;
        let restart_delay_max = seconds(2);
        if !self.wait_until(restart_delay_max, has_started)? {
            return self.fail("served despite a lasting fault", "the last node waits".to_owned());
        }

        for host in others {
            self.undrain(target.holder, host)?;
        }
        Ok(())
    }

    /// Cuts a host off from the other nodes, and also from the fence devices and the server of a
    /// quorum device, which are behind the same cable.
    pub(super) fn break_network(&mut self, host: usize, cable: Cable) {
        self.world.set_cable(host, cable);
        let is_plugged = false;
        self.keepers.machines.plug(self.world, host, is_plugged);
    }

    /// Breaks the disk path of a host. Like PostgreSQL, the program may crash at the first error,
    /// before cman has seen one.
    fn break_disk_path(&mut self, host: usize, path: DiskPath, target: &Target) {
        self.defects(host).disk_path = path;
        if path == DiskPath::Fails && !self.layout.has_drbd && self.once_in(2) {
            self.crash(target);
        }
    }

    pub(super) fn crash(&mut self, target: &Target) {
        let last_step = target.service.steps.len() - 1;
        self.keepers.system(target.holder).units[target.index].steps[last_step].fail();
    }

    pub(super) fn defects(&mut self, host: usize) -> &mut Defects {
        &mut self.keepers.system(host).defects
    }

    pub(super) fn repair_parts(&mut self) {
        for host in 0..self.layout.nodes {
            *self.defects(host) = Defects::default();
        }
    }

    /// Lets time pass. Fails if a service is down for longer than is allowed, or if the nodes keep
    /// showing the cluster as healthy although it is not.
    fn watch(&mut self, fault: Fault, span: Duration, outage: Outage) -> Check {
        let end = self.world.now + nanos(span);
        let outage_max = self.outage_max(fault);
        let mut down_since = BTreeMap::new();
        // Since when the cluster has looked healthy although the fault has an effect.
        let mut hidden_since = None;
        while self.world.now < end {
            self.run_for(POLL_INTERVAL)?;
            let now = self.world.now;
            let on = self.draw_host();

            let unserved = self.unserved(on);
            down_since.retain(|name, _| unserved.contains(name));
            for name in &unserved {
                let since = *down_since.entry(name.clone()).or_insert(now);
                if outage == Outage::Limited && now >= since + nanos(outage_max) {
                    let what = format!("{fault:?} has kept {name} out for {outage_max:?}");
                    return self.fail("served despite a lasting fault", what);
                }
            }

            let has_broken_disk = self
                .living_hosts()
                .into_iter()
                .any(|host| self.keepers.system(host).defects.disk_path != DiskPath::Works);
            if (has_broken_disk || !unserved.is_empty()) && self.looks_healthy(on) {
                if now >= *hidden_since.get_or_insert(now) + nanos(fault.noticed_within()) {
                    return self.fail("a fault is shown", format!("all looks well at {fault:?}"));
                }
            } else {
                hidden_since = None;
            }
        }
        Ok(())
    }

    /// The enabled services in the configuration of a host.
    pub(super) fn services(&self, on: usize) -> Vec<ServiceConfig> {
        let parsed = self.world.hosts[on].in_force().parsed();
        let all = parsed.into_iter().flat_map(|parsed| &parsed.config.services);
        all.filter(|service| service.enabled).cloned().collect()
    }

    /// The names of the services from which a client would get no answer.
    pub(super) fn unserved(&self, on: usize) -> BTreeSet<String> {
        let is_served = |service: &ServiceConfig| {
            let host = self.running_host(service);
            let host = host.filter(|host| self.world.hosts[*host].cable == Cable::Works);
            host.is_some_and(|host| self.keepers.serves_clients(host, &Work::of(service)))
        };
        let unserved = self.services(on).into_iter().filter(|service| !is_served(service));
        unserved.map(|service| service.name).collect()
    }
}
