//! Maintenances that announce an outage. Each daemon ends them at their time, as `cmand`
//! does.

use cman_config::{Covered, Maintenance, combinations::Arbiter};
use cman_node::Command;
use core::time::Duration;

use super::{
    Deployment,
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
const OUTAGE_AFTER_THE_END: Duration = Duration::from_secs(4);
/// Stalls and hanging programs of earlier rounds end within this time.
const SETTLING_TIME: Duration = Duration::from_secs(30);
/// The slowest fence agent, and the start of a service.
const AGENT_AND_START_TIME: Duration = Duration::from_secs(40);
const DAY: Duration = Duration::from_secs(86_400);

impl Deployment<'_> {
    /// Proposes the end on each host whose daemon would do so now.
    pub(super) fn end_due_maintenance(&mut self) {
        for on in self.hosts() {
            let conf = self.conf(on).filter(|it| it.parsed.config.maintenance.is_some());
            let Some(conf) = conf.filter(|_| !self.world.is_stalled(on)) else { continue };
            let Some(status) = status(self.world, on) else { continue };
            let now = self.world.hosts[on].clock.local(self.world.now);
            let end = self.maintenance_ends.entry(status.me).or_default();
            if end.is_due(now, self.world.wall_ms(on) / 1000, &conf.parsed.config, &status)
                && let Some(next) = self.changed(on, cman_edit::end_maintenance)
            {
                self.world.coverage.count_one(CoveragePoint::MaintenancesExpired);
                let file = self.world.config_file(&next, self.world.hosts[on].keys[0]);
                _ = self.world.command(on, Command::ProposeConfig(file));
            }
        }
    }

    /// Whether a host has a long token, or waits for the leases of one.
    pub(super) fn has_slow_times(&self, host: usize) -> bool {
        let host = &self.world.hosts[host];
        let now = host.clock.local(self.world.now);
        host.in_force().timing().is_extended()
            || host.running.iter().any(|it| !it.node.patience(now).normal_in.is_zero())
    }

    fn maintenance(&self, on: usize, outage: Duration, length: Duration) -> Maintenance {
        let maintenance = Maintenance {
            token: None,
            tolerance: None,
            until: self.world.wall_ms(on) / 1000 + length.as_secs(),
            services: Covered::All,
            reason: String::new(),
        };
        maintenance.with_outage(outage, self.world.hosts[on].in_force().feature_level)
    }

    /// Begins or ends a short maintenance at any moment. The other nodes may miss that.
    pub(super) fn toggle_maintenance(&mut self, on: usize) -> Check {
        // A maintenance raises the level to 3. Most runs that start below it should stay there.
        if !self.has_level_3(on) && !self.once_in(6) {
            return Ok(());
        }
        let length = self.seconds_up_to(60);
        let maintenance = self.maintenance(on, OUTAGE_MIN, length);
        let toggle = |it: &mut Self| {
            if it.world.hosts[on].in_force().timing().is_extended() {
                it.edit(on, "maintenance end", cman_edit::end_maintenance)
            } else {
                it.edit(on, "maintenance begin", |file| {
                    cman_edit::begin_maintenance(file, &maintenance)
                })
            }
        };
        if self.once_in(2) { self.switch_alone(on, toggle) } else { toggle(self).map(drop) }
    }

    /// Faults and commands of all kinds follow the beginning of a maintenance, or its end.
    pub(super) fn disturb_maintenance(&mut self, victim: usize) -> Check {
        let on = self.draw_host();
        for _ in 0..=self.prng.below(2) {
            self.toggle_maintenance(on)?;
            self.pass_up_to(OUTAGE_MIN / 4)?;
        }
        let faults = [Self::disturb, Self::cut_off, Self::lose_for_good];
        one_of(&mut self.prng, &faults)(self, victim)?;
        self.pass_up_to(OUTAGE_MIN * 5)
    }

    /// A maintenance as planned: the announced outage, the end, and a short outage after it.
    pub(super) fn maintain(&mut self, on: usize) -> Check {
        // The command would have to raise the level, which fails while a node is absent (CF-11).
        if !self.has_level_3(on) {
            return Ok(());
        }
        if self.layout.arbiter == Arbiter::Device || !self.wait(SETTLING_TIME, Self::is_calm)? {
            return Ok(());
        }
        let outage = if self.once_in(40) { OUTAGE_MAX } else { OUTAGE_MIN };
        let expires = self.once_in(2);
        self.begin_maintenance(on, outage, if expires { outage } else { DAY })?;
        let length = if self.once_in(2) { outage } else { up_to(&mut self.prng, outage) };
        self.bear_outage(length)?;
        // A node whose service cannot stop may have dropped out meanwhile, to be fenced.
        let is_alive = |host: &usize| self.world.hosts[*host].is_alive();
        let on = [on].into_iter().chain(self.hosts()).find(is_alive).unwrap_or(on);
        if !expires {
            self.insist_on_edit(on, "maintenance end", cman_edit::end_maintenance)?;
        }
        let has_ended = |it: &Self| !it.world.hosts[on].in_force().timing().is_extended();
        if !self.wait(outage + SETTLING_TIME * 3, has_ended)? {
            return self.fail("a maintenance ends", format!("it goes on at host {on}"));
        }
        self.bear_outage(OUTAGE_AFTER_THE_END)?;
        self.wait(outage * 2, |it| !it.has_slow_times(on)).map(drop)
    }

    /// The holder of a service dies. Its work moves in time, and the rest ends the maintenance.
    pub(crate) fn die_in_maintenance(&mut self, fence_delay: Duration) -> Check {
        self.pass(SETTLING_TIME)?;
        let victim = self.keepers.holder(1).unwrap_or_default();
        self.begin_maintenance(victim, OUTAGE_MIN * 3, DAY)?;
        let cluster = self.world.hosts[victim].in_force();
        let view = match self.layout.arbiter {
            Arbiter::Witness => cluster.timing().view_by_witness(cluster.device_poll),
            _ => cluster.timing().token,
        };
        self.bury(victim);
        let is_in_time =
            self.wait(view + fence_delay, |it| it.keepers.machines.fencer().is_some())?;
        expect(self.world, is_in_time, "the fencing begins in the announced time")?;
        let has_moved = self.wait(AGENT_AND_START_TIME, |it| it.has_taken_over(victim))?;
        expect(self.world, has_moved, "the services wait for no further lease")?;
        self.world.lost_quorum.clear();
        let on = self.draw_host();
        let has_ended = self.edit(on, "maintenance end", cman_edit::end_maintenance)?;
        expect(self.world, has_ended, "the rest ends the maintenance")?;
        self.recover()?;
        self.maintain(on)?;
        kept_quorum(self.world, &self.hosts())
    }

    /// One of four machines is off during a maintenance, and another one reboots. The two that are
    /// left have quorum with the witness, and must keep delivering messages.
    pub(crate) fn reboot_beside_absent_node(&mut self) -> Check {
        self.shut_down(3)?;
        self.bury(3);
        self.recover()?;
        self.begin_maintenance(0, OUTAGE_MIN * 4, DAY)?;
        self.pass(OUTAGE_MIN * 10)?;
        self.shut_down(2)?;
        self.keepers.machines.reboot(self.world, 2, OUTAGE_MIN);
        let is_frozen = |this: &Self| {
            status(this.world, 0).is_some_and(|own| own.patience.ballot_age > Some(REPAIR_TIME))
        };
        let has_frozen = self.wait(OUTAGE_MIN * 12, is_frozen)?;
        expect(self.world, !has_frozen, "no ballot holds messages back")?;
        let has_joined = self.common_member().is_some();
        expect(self.world, has_joined, "the machine joins again")
    }

    /// Returns when the command would.
    pub(super) fn begin_maintenance(
        &mut self,
        on: usize,
        outage: Duration,
        length: Duration,
    ) -> Check {
        let maintenance = self.maintenance(on, outage, length);
        self.insist_on_edit(on, "maintenance begin", |it| {
            cman_edit::begin_maintenance(it, &maintenance)
        })?;
        let is_ready = self.wait(SETTLING_TIME * 3, Self::is_calm)?;
        expect(self.world, is_ready, "each member gets a long lease")
    }

    /// An outage of the network, if the long timeouts are still in force on all hosts.
    fn bear_outage(&mut self, length: Duration) -> Check {
        if self.hosts().iter().all(|&host| self.has_slow_times(host)) {
            let kind = if self.once_in(3) { Kind::Port(self.draw_host()) } else { Kind::Network };
            self.interrupt(kind, length, REPAIR_TIME)?;
        }
        Ok(())
    }
}
