//! Rounds in which two things go wrong together, and stay that way.
//!
//! Each service has to return without an operator, unless [`super::outages`] finds that the healthy
//! nodes cannot run it. The checkers of safety run throughout, and no fault excuses a violation of
//! theirs.
//!
//! The *holder* is the host that runs a service, and the *standby* the one that would take it over.
//! The *guard* is the program that lets the watchdog reset a machine without quorum. The *witness*
//! is a tie-breaker with a log on shared storage, its *store*.

use cman_config::{
    ServiceConfig,
    combinations::{Arbiter, FenceKind},
};
use cman_service::Work;
use cman_types::{Instant, lock::MoveTarget};
use core::time::Duration;
use std::collections::BTreeMap;

use super::{
    Deployment, MAIN_SERVICE,
    half_broken::{Fault, Target, seconds},
    layout::one_of,
    outages::Situation,
};
use crate::{
    clock::nanos,
    coverage::CoveragePoint,
    fencing::{Watchdog, observe},
    locks::{defects::DiskPath, system::index_of},
    scenarios::helpers::{expect, split},
    violation::{Check, Violation},
    world::Cable,
};

/// Longer than the two slowest faults of one part, one after the other.
const OUTAGE_MAX: Duration = seconds(400);
/// The round ends when there has been no needless outage for this long.
const CALM: Duration = seconds(20);
/// Within this time a stop has failed, and its node has left to be fenced if it is going to.
const FAILED_STOP_TIME: Duration = seconds(130);
/// In this time every node knows that one of them can no longer run a service.
pub(crate) const NOTICE_TIME: Duration = seconds(20);
/// Longer than any planned move.
const MOVE_TIME: Duration = seconds(45);
/// The limits for the time between two independent events.
const GAP_SECONDS_MAX: [u64; 3] = [1, 10, 90];
/// The outage of the network that a maintenance announces.
const ANNOUNCED_OUTAGE: Duration = seconds(10);
/// How often the services are checked for an outage.
const SAMPLE_INTERVAL: Duration = seconds(1);
/// The index of the address and the units that a second service with fencing uses.
const SECOND_WORK: usize = 3;

/// A lasting fault or a planned operation on one machine. "It" is that machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mishap {
    Death,
    /// It is shut down in an orderly way.
    Absence,
    /// The operator moves all services away from it.
    Drain,
    /// It begins a maintenance with long timeouts, which covers all services.
    Maintenance,
    Network(Cable),
    /// It drops the cluster's datagrams. Clients, the witness and fence devices are not affected.
    Firewall,
    /// It drops only those of the cluster's datagrams that it receives.
    InboundFirewall,
    Disk(DiskPath),
    /// It cannot write to its state directory.
    StateDirectory,
    /// Its requests to the store of the witness hang.
    Store,
    /// Its services crash once.
    Crash,
    /// Its services fail, and nothing but a reboot or the end of the round can stop them.
    HungBackend,
    /// The service stops answering its health check there.
    FailingCheck,
    /// The service stops answering its health check, until it is restarted.
    Hang,
    /// The service never finishes starting there.
    EndlessStart,
    /// The service fails its health check there, if it has one, and never finishes stopping.
    EndlessStop,
    /// Its guard dies, and its watchdog resets it.
    DeadGuard,
    /// Its guard dies, and its watchdog does not fire.
    DeadWatchdog,
    /// The disk array forgets the SCSI reservation keys of all machines.
    LostKeys,
    /// Replication is cut, so that the standby's copy falls behind.
    StaleCopy,
}

impl Mishap {
    const ALL: &[Self] = &[
        Self::Death,
        Self::Absence,
        Self::Drain,
        Self::Maintenance,
        Self::Network(Cable::Pulled),
        Self::Network(Cable::DeadPort),
        Self::Firewall,
        Self::InboundFirewall,
        Self::Disk(DiskPath::Fails),
        Self::Disk(DiskPath::Hangs),
        Self::StateDirectory,
        Self::Store,
        Self::Crash,
        Self::HungBackend,
        Self::FailingCheck,
        Self::Hang,
        Self::EndlessStart,
        Self::EndlessStop,
        Self::DeadGuard,
        Self::DeadWatchdog,
        Self::LostKeys,
        Self::StaleCopy,
    ];
    /// The faults after which a node reports that it cannot run a service.
    pub(super) const OBSTACLES: &[Self] =
        &[Self::Drain, Self::Disk(DiskPath::Fails), Self::StaleCopy];
    pub(super) const FIREWALLS: &[Self] = &[Self::Firewall, Self::InboundFirewall];
    /// The faults that keep a service from stopping.
    pub(super) const HANGS: &[Self] = &[Self::HungBackend, Self::Disk(DiskPath::Hangs)];

    /// Whether this can only be the first event. An operator plans work only on a healthy cluster.
    /// And fencing by the watchdog assumes that the watchdog does not fail while its node is cut
    /// off (INV-FENCED).
    const fn must_come_first(self) -> bool {
        matches!(self, Self::Absence | Self::Drain | Self::Maintenance | Self::DeadWatchdog)
    }
}

/// Which host is hit, by its role at the beginning of the round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Victim {
    Holder,
    Standby,
    /// The standby, which is first given a service with fencing of its own.
    BusyStandby,
    Any,
}

/// What happens in a round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Coincidence {
    pub(crate) first: (Mishap, Victim),
    /// The time between the two events.
    pub(crate) gap: Duration,
    pub(crate) second: (Mishap, Victim),
}

impl Deployment<'_> {
    pub(super) fn break_some_two(&mut self, victim: usize) -> Check {
        let coincidence = self.draw_coincidence();
        if self.break_two(coincidence)? { Ok(()) } else { self.disturb(victim) }
    }

    fn draw_coincidence(&mut self) -> Coincidence {
        // A value that is repeated is drawn more often.
        let victims =
            [Victim::Holder, Victim::Holder, Victim::Standby, Victim::Standby, Victim::Any];
        let first_victim = one_of(&mut self.prng, &victims);
        let second_victim = one_of(&mut self.prng, &victims);
        let may_come_second: Vec<_> =
            Mishap::ALL.iter().copied().filter(|mishap| !mishap.must_come_first()).collect();

        // Two interesting cases would be rare with independent draws, so they are drawn on purpose:
        // one cause that hits two nodes, and a split after which only one side can run the service.
        match self.prng.below(4) {
            0 => {
                let choice = if self.once_in(2) { Mishap::HANGS } else { &may_come_second };
                let cause = self.draw_mishap(choice);
                Coincidence {
                    first: (cause, Victim::Holder),
                    gap: Duration::ZERO,
                    second: (cause, Victim::BusyStandby),
                }
            }
            1 if matches!(self.layout.arbiter, Arbiter::Witness | Arbiter::TwoNode) => {
                Coincidence {
                    first: (self.draw_mishap(Mishap::OBSTACLES), first_victim),
                    gap: NOTICE_TIME + self.seconds_up_to(30),
                    second: (self.draw_mishap(Mishap::FIREWALLS), second_victim),
                }
            }
            _ => {
                let gap_max = one_of(&mut self.prng, &GAP_SECONDS_MAX);
                Coincidence {
                    first: (self.draw_mishap(Mishap::ALL), first_victim),
                    gap: self.seconds_up_to(gap_max),
                    second: (self.draw_mishap(&may_come_second), second_victim),
                }
            }
        }
    }

    /// Draws one of the faults that apply to this cluster. Some that apply to few clusters get a
    /// higher weight.
    fn draw_mishap(&mut self, choice: &[Mishap]) -> Mishap {
        let layout = self.layout;
        let may_maintain = layout.arbiter != Arbiter::Device;
        let weight = |mishap| match mishap {
            Mishap::Maintenance => usize::from(may_maintain),
            Mishap::Store => usize::from(layout.arbiter == Arbiter::Witness),
            Mishap::DeadGuard => usize::from(layout.has_guard()),
            Mishap::DeadWatchdog => 3 * usize::from(layout.has_guard()),
            Mishap::LostKeys => 3 * usize::from(layout.fencing == FenceKind::Storage),
            Mishap::StaleCopy => 3 * usize::from(layout.has_drbd),
            _ => 1,
        };
        let weighted =
            choice.iter().flat_map(|&mishap| core::iter::repeat_n(mishap, weight(mishap)));
        one_of(&mut self.prng, &weighted.collect::<Vec<_>>())
    }

    /// Causes two faults in a healthy cluster, and checks the outages. Returns false if the cluster
    /// has no suitable service.
    pub(crate) fn break_two(&mut self, coincidence: Coincidence) -> Result<bool, Violation> {
        let is_unfenced = self.layout.fencing == FenceKind::Unfenced;
        let needs_check = coincidence.first.0 == Mishap::FailingCheck
            || [coincidence.first.0, coincidence.second.0].contains(&Mishap::Hang);
        // This fault only selects a suitable service, and is not injected.
        let similar_fault =
            if is_unfenced || needs_check { Fault::FailingCheck } else { Fault::Glitch };
        let Some(target) = self.prepare_target(similar_fault)? else { return Ok(false) };

        let Coincidence { first, gap, second } = coincidence;
        let first = (first.0, self.prepare_victim(first.1, &target)?);
        let second = (second.0, self.prepare_victim(second.1, &target)?);
        let tenures = (0..self.layout.nodes)
            .map(|host| self.keepers.keeper_tenure(self.world, host))
            .collect();
        let starts = self.world.hosts.iter().map(|host| host.starts).collect();
        let situation = Situation { mishaps: [first, second], gap, tenures, starts };
        self.world.coverage.count_one(CoveragePoint::TwoFaults);

        self.inject_mishap(first, &target)?;
        self.run_for(gap)?;
        self.inject_mishap(second, &target)?;
        self.watch_services(&situation, target.holder)?;
        if let (Mishap::DeadWatchdog, host) = first {
            self.check_distrusted(host)?;
        }

        self.end_mishaps(&situation)?;
        // Remove the busy standby's service again, because the time limits of the other rounds
        // assume that only one service has fencing.
        if coincidence.second.1 == Victim::BusyStandby && target.index != SECOND_WORK {
            self.recover()?;
            self.remove_second_service(target.holder)?;
        }
        Ok(true)
    }

    /// The host that has a role. For a busy standby, this starts the second service.
    fn prepare_victim(&mut self, victim: Victim, target: &Target) -> Result<usize, Violation> {
        if victim == Victim::BusyStandby && target.service.fencing && target.index != SECOND_WORK {
            self.start_second_service(target.standby)?;
        }
        Ok(match victim {
            Victim::Holder => target.holder,
            Victim::Standby | Victim::BusyStandby => target.standby,
            Victim::Any => self.draw_host(),
        })
    }

    fn second_service(&self, on: usize) -> Option<ServiceConfig> {
        self.services(on).into_iter().find(|service| index_of(&Work::of(service)) == SECOND_WORK)
    }

    fn remove_second_service(&mut self, on: usize) -> Check {
        let Some(ServiceConfig { name, .. }) = &self.second_service(on) else { return Ok(()) };
        let is_enabled = false;
        self.retry_edit(on, "service stop", |file| {
            cman_edit::enable_service(file, name, is_enabled)
        })?;
        self.wait_until(OUTAGE_MAX, |this| this.keepers.copies(SECOND_WORK) == 0)?;
        self.run_for(seconds(1))?;
        self.retry_edit(on, "service remove", |file| cman_edit::remove_service(file, name))
    }

    fn start_second_service(&mut self, on: usize) -> Check {
        self.remove_second_service(on)?;
        let fencing = Some(true);
        self.add_service(on, SECOND_WORK, fencing)?;
        self.recover()?;
        self.second_service(on).map_or(Ok(()), |service| self.bring_service(&service, on))
    }

    /// Moves a service to a host, and waits until it runs there.
    fn bring_service(&mut self, service: &ServiceConfig, to: usize) -> Check {
        self.move_service(to, &service.name, MoveTarget::Node(self.world.hosts[to].node));
        self.wait_until(MOVE_TIME, |this| this.running_host(service) == Some(to))?;
        // cman counts a service as running only once it has stayed up for a moment.
        self.run_for(seconds(3))
    }

    fn inject_mishap(&mut self, (mishap, host): (Mishap, usize), target: &Target) -> Check {
        self.world.log(host, || format!("suffers {mishap:?}"));
        let now = self.world.hosts[host].clock.local(self.world.now);
        let program = &mut self.keepers.system(host).defects.programs[target.index];
        match mishap {
            // Without a health check, cman could not notice this fault, so it is left out.
            Mishap::FailingCheck => program.is_unresponsive = target.service.check.is_some(),
            Mishap::Hang => program.hangs_if_started_before = now,
            Mishap::EndlessStart => program.never_starts = true,
            // The failing health check makes cman try to stop the service.
            Mishap::EndlessStop => {
                program.never_stops = true;
                program.is_unresponsive |= target.service.check.is_some();
            }
            Mishap::Death => self.kill_machine(host),
            Mishap::Absence => {
                self.shut_down(host)?;
                self.kill_machine(host);
            }
            Mishap::Drain => _ = self.drain(host, host)?,
            Mishap::Maintenance => {
                let longer_than_round = OUTAGE_MAX * 10;
                self.begin_maintenance(host, ANNOUNCED_OUTAGE, longer_than_round)?;
            }
            Mishap::Network(cable) => self.break_network(host, cable),
            Mishap::Firewall => drop(split(self.world, &[host])),
            Mishap::InboundFirewall => {
                let outbound = false;
                let inbound = true;
                self.world.cut(&self.world.paths_of(host, outbound, inbound));
            }
            Mishap::Disk(path) => self.defects(host).disk_path = path,
            Mishap::StateDirectory => self.world.set_state_unwritable(host, true),
            Mishap::Store => self.world.set_store_hanging(host, true),
            Mishap::Crash => self.crash_services(host),
            Mishap::HungBackend => {
                self.set_stubborn_until(host, Instant::FAR);
                self.crash_services(host);
            }
            Mishap::DeadGuard => self.keepers.machines.kill_guard(self.world, host),
            Mishap::DeadWatchdog => {
                self.keepers.machines.set_watchdog(host, Watchdog::Broken);
                self.keepers.machines.kill_guard(self.world, host);
                // The node hands its services over, because it expects a reset. Bring one back, so
                // that the second fault finds it on the node with the broken watchdog.
                self.run_for(MOVE_TIME)?;
                self.bring_service(&target.service, host)?;
            }
            Mishap::LostKeys => self.keepers.machines.forget_keys(),
            Mishap::StaleCopy => self.cut_replication(),
        }
        Ok(())
    }

    fn crash_services(&mut self, host: usize) {
        for service in self.services(host) {
            if let Some(last_step) = service.steps.len().checked_sub(1)
                && self.running_host(&service) == Some(host)
            {
                self.keepers.system(host).units[index_of(&Work::of(&service))].steps[last_step]
                    .fail();
            }
        }
    }

    /// Makes all units of a host impossible to stop until a given time.
    pub(super) fn set_stubborn_until(&mut self, host: usize, until: Instant) {
        for chain in &mut self.keepers.system(host).units {
            for unit in &mut chain.steps {
                unit.stubborn_until = until;
            }
        }
    }

    /// Lets time pass until the cluster has settled. Fails if an outage lasts without a reason.
    fn watch_services(&mut self, situation: &Situation, on: usize) -> Check {
        let hangs = situation.mishaps.iter().any(|(mishap, _)| Mishap::HANGS.contains(mishap));
        let mut end = self.world.now + nanos(if hangs { FAILED_STOP_TIME } else { CALM * 2 });
        // The outages are added up, so that a service cannot hide behind short recoveries.
        let mut outages = BTreeMap::<String, Duration>::new();
        while self.world.now < end {
            self.run_for(SAMPLE_INTERVAL)?;
            for name in self.needless_outages(situation, on) {
                end = end.max(self.world.now + nanos(CALM));
                let outage = outages.entry(name.clone()).or_default();
                *outage += SAMPLE_INTERVAL;
                if *outage > OUTAGE_MAX {
                    let Situation { mishaps, gap, .. } = situation;
                    let what = format!("{mishaps:?}, {gap:?} apart, keep {name} out");
                    return self.fail("served despite two faults", what);
                }
            }
        }
        Ok(())
    }

    /// The watchdog of a host has failed to reset it. Fails if any node still relies on that
    /// watchdog for fencing (KP-42).
    fn check_distrusted(&mut self, host: usize) -> Check {
        let node = self.world.hosts[host].node;
        let mut statuses = self.living_hosts().into_iter().filter_map(|on| observe(self.world, on));
        // `guard_ms` is the time within which the node's guard has promised to stop the machine.
        if statuses.any(|status| status.of(node).is_some_and(|state| state.guard_ms.is_some())) {
            return self.fail(
                "machines are reset in time",
                format!("{node:?} was not, and is still trusted"),
            );
        }
        Ok(())
    }

    /// Repairs what the ordinary recovery after a round does not.
    fn end_mishaps(&mut self, situation: &Situation) -> Check {
        self.heal();
        for (_, host) in situation.mishaps {
            self.set_stubborn_until(host, Instant::ZERO);
            if self.keepers.machines.dead.contains(&host) {
                self.revive(host);
            }
        }
        if let (Mishap::Maintenance, on) = situation.mishaps[0] {
            self.wait_until(OUTAGE_MAX, |this| this.world.hosts[on].claims_quorum(this.world.now))?;
            self.retry_edit(on, "maintenance end", cman_edit::end_maintenance)?;
        }
        Ok(())
    }

    /// A node of a pair has stored that its partner left cleanly, and then becomes unable to write
    /// its state. The partner returns and starts the service. When the first node reboots in a
    /// split, it must not trust its outdated record, but has to fence the partner before it starts
    /// the service.
    pub(crate) fn outdate_stored_departure(&mut self) -> Check {
        let stale = 0;
        let partner = 1;

        // With a longer polling period, the partner's last vote from the witness lasts until it has
        // got the lock of the service.
        self.replace(stale, r#"poll="1000""#, r#"poll="3000""#)?;
        self.run_for(NOTICE_TIME)?;

        // Both boot while the witness is unreachable. The partner leaves, and the other node stores
        // that.
        for host in [stale, partner] {
            self.world.set_store_hanging(host, true);
            self.keepers.machines.reboot(self.world, host, Duration::ZERO);
        }
        self.run_for(NOTICE_TIME)?;
        self.keepers.end_keeper(partner);
        self.run_for(MOVE_TIME)?;
        self.shut_down(partner)?;
        self.kill_machine(partner);
        self.run_for(MOVE_TIME)?;

        // The partner returns, which the other node can no longer store.
        self.keepers.end_keeper(stale);
        self.run_for(MOVE_TIME)?;
        self.world.set_state_unwritable(stale, true);
        self.revive(partner);
        self.world.set_store_hanging(stale, false);
        self.world.set_store_hanging(partner, false);
        self.run_for(seconds(11))?;

        // The partner takes the service, and will be unable to stop it.
        self.set_stubborn_until(partner, Instant::FAR);
        self.world.set_store_hanging(partner, true);
        self.shut_down(stale)?;
        self.run_for(NOTICE_TIME)?;
        let is_writing = self.keepers.holder(MAIN_SERVICE) == Some(partner);
        expect(self.world, is_writing, "the partner has started the service")?;

        // The first node boots with its outdated record, and cannot reach its partner. The checkers
        // of safety fail the run if it starts the service without a fencing.
        split(self.world, &[stale]);
        self.world.set_state_unwritable(stale, false);
        self.keepers.machines.reboot(self.world, stale, Duration::ZERO);
        let has_started =
            self.wait_until(OUTAGE_MAX, |this| this.keepers.holder(MAIN_SERVICE) == Some(stale))?;
        expect(self.world, has_started, "the service starts after a fencing")
    }
}
