//! Rounds with a maintenance that announces an outage of the network.
//!
//! `cman maintenance begin --outage` changes the configuration, so that the cluster has *long
//! timeouts* and rides out the announced outage. The maintenance ends by a command or at a given
//! time. The long timeouts stay in effect after that until the *leases*, the nodes' permissions to
//! act, that were granted under them have expired. A parameter `on` is the host on which a command
//! is given.

use cman_config::{Covered, Maintenance, combinations::Arbiter};
use cman_node::Command;
use core::time::Duration;

use super::{
    Deployment, MAIN_SERVICE,
    interruptions::{Kind, REPAIR_TIME},
    layout::one_of,
};
use crate::{
    clock::up_to,
    coverage::CoveragePoint,
    scenarios::helpers::{expect, kept_quorum, status},
    violation::Check,
};

/// How often a daemon checks whether the maintenance is over.
pub(super) const END_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest and the longest outage that the command accepts.
const OUTAGE_MIN: Duration = Duration::from_secs(10);
const OUTAGE_MAX: Duration = Duration::from_secs(600);
/// An outage that must still be tolerated just after the end, while the long leases last.
const OUTAGE_AFTER_THE_END: Duration = Duration::from_secs(4);
/// Stalls and hanging programs of earlier rounds end within this time.
const SETTLING_TIME: Duration = Duration::from_secs(30);
/// The beginning or the end of a maintenance has reached all members within this time.
const SWITCH_MAX: Duration = Duration::from_secs(90);
/// The longest maintenance that is begun among random faults.
const SHORT_MAINTENANCE_SECONDS_MAX: u64 = 60;
/// The longest outage is slow to simulate, so only one in this many maintenances announces it.
const LONGEST_OUTAGE_ONCE_IN: u64 = 40;
/// Enough for the slowest fence agent and the start of a service.
const AGENT_AND_START_TIME: Duration = Duration::from_secs(40);
const DAY: Duration = Duration::from_secs(86_400);

impl Deployment<'_> {
    /// Does what `cmand` does periodically: each daemon that finds the maintenance expired proposes
    /// a configuration without it.
    pub(super) fn end_due_maintenance(&mut self) {
        for on in self.living_hosts() {
            let Some(conf) = self.conf(on) else { continue };
            if conf.parsed.config.maintenance.is_none() || self.world.is_stalled(on) {
                continue;
            }
            let Some(status) = status(self.world, on) else { continue };

            let now = self.world.hosts[on].clock.local(self.world.now);
            let end = self.maintenance_ends.entry(status.me).or_default();
            if end.is_due(now, self.world.wall_ms(on) / 1000, &conf.parsed.config, &status)
                && let Some(next) = self.changed(on, cman_edit::end_maintenance)
            {
                self.world.coverage.count_one(CoveragePoint::MaintenancesExpired);
                // The cluster key stays the one in use, which is the first in `keys`.
                let file = self.world.config_file(&next, self.world.hosts[on].keys[0]);
                _ = self.world.command(on, Command::ProposeConfig(file));
            }
        }
    }

    /// Whether a host has the long timeouts, or still waits for the long leases to expire.
    pub(super) fn has_long_timeouts(&self, host: usize) -> bool {
        let host = &self.world.hosts[host];
        let now = host.clock.local(self.world.now);
        host.in_force().timing().is_extended()
            || host.running.iter().any(|daemon| !daemon.node.patience(now).normal_in.is_zero())
    }

    /// A maintenance of all services that begins now, lasts for `length`, and announces `outage`.
    fn maintenance(&self, on: usize, outage: Duration, length: Duration) -> Maintenance {
        let maintenance = Maintenance {
            token: None,
            tolerance: None,
            until: self.world.wall_ms(on) / 1000 + length.as_secs(),
            services: Covered::All,
            reason: String::new(),
        };
        maintenance.with_outage(outage)
    }

    /// Begins a short maintenance, or ends the present one. The other nodes may miss that change.
    pub(super) fn toggle_maintenance(&mut self, on: usize) -> Check {
        let length = self.seconds_up_to(SHORT_MAINTENANCE_SECONDS_MAX);
        let maintenance = self.maintenance(on, OUTAGE_MIN, length);
        let toggle = |this: &mut Self| {
            if this.world.hosts[on].in_force().timing().is_extended() {
                this.edit(on, "maintenance end", cman_edit::end_maintenance)
            } else {
                this.edit(on, "maintenance begin", |file| {
                    cman_edit::begin_maintenance(file, &maintenance)
                })
            }
        };
        // `switch_alone` tries to keep the change from reaching the other nodes.
        if self.once_in(2) { self.switch_alone(on, toggle) } else { toggle(self).map(drop) }
    }

    /// A round in which random faults and commands follow the beginning or the end of a
    /// maintenance.
    pub(super) fn disturb_maintenance(&mut self, victim: usize) -> Check {
        const TOGGLES_MAX: u64 = 2;
        const TOGGLE_GAP_MAX: Duration = Duration::from_millis(2500);
        const AFTERMATH_MAX: Duration = Duration::from_secs(50);

        let on = self.draw_host();
        for _ in 0..=self.prng.below(TOGGLES_MAX) {
            self.toggle_maintenance(on)?;
            self.run_for_up_to(TOGGLE_GAP_MAX)?;
        }

        let faults = [Self::disturb, Self::cut_off, Self::lose_for_good];
        one_of(&mut self.prng, &faults)(self, victim)?;
        self.run_for_up_to(AFTERMATH_MAX)
    }

    /// A round with a maintenance that goes as planned. The announced outage must have no effect,
    /// the maintenance must end, and a short outage just after the end must have no effect either.
    pub(super) fn maintain(&mut self, on: usize) -> Check {
        // `--outage` is not available with a quorum device (`docs/manual/maintenance.md`,
        // "Limits").
        if self.layout.arbiter == Arbiter::Device
            || !self.wait_until(SETTLING_TIME, Self::is_calm)?
        {
            return Ok(());
        }

        let outage = if self.once_in(LONGEST_OUTAGE_ONCE_IN) { OUTAGE_MAX } else { OUTAGE_MIN };
        // The maintenance either expires by itself, or lasts so long that a command has to end it.
        let expires = self.once_in(2);
        self.begin_maintenance(on, outage, if expires { outage } else { DAY })?;
        let length = if self.once_in(2) { outage } else { up_to(&mut self.prng, outage) };
        self.tolerate_outage(length)?;

        // A node whose service cannot stop may have left meanwhile in order to be fenced. The
        // command is then given on another node.
        let is_alive = |host: &usize| self.world.hosts[*host].is_alive();
        let on = [on].into_iter().chain(self.living_hosts()).find(is_alive).unwrap_or(on);
        if !expires {
            self.retry_edit(on, "maintenance end", cman_edit::end_maintenance)?;
        }
        let has_ended = |this: &Self| !this.world.hosts[on].in_force().timing().is_extended();
        if !self.wait_until(outage + SWITCH_MAX, has_ended)? {
            return self.fail("a maintenance ends", format!("it goes on at host {on}"));
        }

        self.tolerate_outage(OUTAGE_AFTER_THE_END)?;
        self.wait_until(outage * 2, |this| !this.has_long_timeouts(on)).map(drop)
    }

    /// The node that runs a service dies during a maintenance. Its fencing must begin once the long
    /// timeout and `fence_delay` have passed, and its services must move without a further wait.
    /// The remaining nodes must be able to end the maintenance, and to go through another one.
    pub(crate) fn die_in_maintenance(&mut self, fence_delay: Duration) -> Check {
        const ANNOUNCED_OUTAGE: Duration = Duration::from_secs(30);

        self.run_for(SETTLING_TIME)?;
        let victim = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        self.begin_maintenance(victim, ANNOUNCED_OUTAGE, DAY)?;

        let cluster = self.world.hosts[victim].in_force();
        let detection_time = match self.layout.arbiter {
            Arbiter::Witness => cluster.timing().view_by_witness(cluster.device_poll),
            _ => cluster.timing().token,
        };

        self.kill_machine(victim);
        let is_in_time = self.wait_until(detection_time + fence_delay, |this| {
            this.keepers.machines.fencer().is_some()
        })?;
        expect(self.world, is_in_time, "the fencing begins in the announced time")?;
        let has_moved =
            self.wait_until(AGENT_AND_START_TIME, |this| this.has_taken_over(victim))?;
        expect(self.world, has_moved, "the services wait for no further lease")?;

        // From here on, no node may lose quorum. `kept_quorum` checks that at the end.
        self.world.lost_quorum.clear();
        let on = self.draw_host();
        let has_ended = self.edit(on, "maintenance end", cman_edit::end_maintenance)?;
        expect(self.world, has_ended, "the rest ends the maintenance")?;
        self.recover()?;
        self.maintain(on)?;
        kept_quorum(self.world, &self.living_hosts())
    }

    /// One of four machines is off during a maintenance, and another one reboots. The two that are
    /// left have quorum with the vote of the witness, a tie-breaker on shared storage, and must
    /// keep delivering messages.
    pub(crate) fn reboot_beside_absent_node(&mut self) -> Check {
        const OBSERVER: usize = 0;
        const REBOOTING: usize = 2;
        const ABSENT: usize = 3;
        const ANNOUNCED_OUTAGE: Duration = Duration::from_secs(40);
        const BEFORE_REBOOT: Duration = Duration::from_secs(100);
        const REBOOT_TIME: Duration = Duration::from_secs(10);
        const OBSERVED_FOR: Duration = Duration::from_secs(120);

        self.shut_down(ABSENT)?;
        self.kill_machine(ABSENT);
        self.recover()?;
        self.begin_maintenance(OBSERVER, ANNOUNCED_OUTAGE, DAY)?;
        self.run_for(BEFORE_REBOOT)?;

        self.shut_down(REBOOTING)?;
        self.keepers.machines.reboot(self.world, REBOOTING, REBOOT_TIME);

        // No message is delivered during a ballot, which is the vote on a new view. So a ballot
        // must not last longer than `REPAIR_TIME`, the delay that messages may have after an
        // interruption.
        let is_frozen = |this: &Self| {
            status(this.world, OBSERVER)
                .is_some_and(|own| own.patience.ballot_age > Some(REPAIR_TIME))
        };
        let has_frozen = self.wait_until(OBSERVED_FOR, is_frozen)?;
        expect(self.world, !has_frozen, "no ballot holds messages back")?;
        let has_joined = self.common_member().is_some();
        expect(self.world, has_joined, "the machine joins again")
    }

    /// `cman maintenance begin`. Like the real command, this returns when all members have long
    /// leases.
    pub(super) fn begin_maintenance(
        &mut self,
        on: usize,
        outage: Duration,
        length: Duration,
    ) -> Check {
        let maintenance = self.maintenance(on, outage, length);
        self.retry_edit(on, "maintenance begin", |file| {
            cman_edit::begin_maintenance(file, &maintenance)
        })?;
        let is_ready = self.wait_until(SWITCH_MAX, Self::is_calm)?;
        expect(self.world, is_ready, "each member gets a long lease")
    }

    /// Interrupts the network if all hosts still have the long timeouts, and fails if that has an
    /// effect.
    fn tolerate_outage(&mut self, length: Duration) -> Check {
        if self.living_hosts().iter().all(|&host| self.has_long_timeouts(host)) {
            let kind = if self.once_in(3) { Kind::Port(self.draw_host()) } else { Kind::Network };
            self.interrupt(kind, length, REPAIR_TIME)?;
        }
        Ok(())
    }
}
