//! Rounds in which a service must return, or stay, although no ready standby can help (INV-SERVED,
//! INV-PROMPT, INV-NO-HARM).
//!
//! The *holder* is the host that runs the service, and the *standby* the one that would take it
//! over. A *guard* lets the watchdog reset its machine, and promises the others a time for that.

use cman_config::combinations::{Arbiter, FenceKind};
use cman_verdict::failover::recovery::Purpose;
use core::time::Duration;

use super::{
    Deployment,
    half_broken::{CHANGE_SETTLES, FAILED_CHECKS, FENCING, Fault, START, STOP, Target, seconds},
    layout::one_of,
    recurring_hang::BACK_OFF_MAX,
};
use crate::{
    coverage::CoveragePoint,
    locks::system::RESOURCES,
    scenarios::helpers::{expect, lose_frames, split},
    violation::{Check, Violation},
    witness::withhold_installs,
};

const SERVED: &str = "served by a healthy node";
/// After this many crashes, the node of the last one pauses for minutes.
const CRASHES: usize = 9;
/// A stall that the default tolerance covers, and the time from one to the next.
const STALL: Duration = Duration::from_millis(1500);
const STALL_INTERVAL: Duration = seconds(8);
/// Long enough for nodes that boot to get a later view than a survivor has skipped to (LK-14).
const SURVIVOR_ALONE: Duration = seconds(90);
/// A keeper has begun its work within this time after the grant of the lock.
const LATE_START: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Comeback {
    /// The program hangs while all other nodes are drained.
    HangOnLastNode,
    /// The guards change their promise while a node is off. The holder dies, and that node returns.
    ChangedPromise,
    /// The holder dies, and the daemon of the standby keeps stalling within the tolerance.
    StallingSurvivor,
    /// The service crashes again and again, and then works until its holder dies.
    PausingStandby,
    /// The holder is fenced, and later runs the service alone. The others then return together.
    OldFencing,
    /// Only the coordinator switches the configuration, and the others receive only its hellos.
    LoneSwitch,
}

impl Deployment<'_> {
    pub(super) fn expect_some_comeback(&mut self, victim: usize) -> Check {
        use Comeback::*;
        let all = [
            HangOnLastNode,
            ChangedPromise,
            StallingSurvivor,
            PausingStandby,
            OldFencing,
            LoneSwitch,
        ];
        let comeback = one_of(&mut self.prng, &all);
        if self.expect_comeback(comeback)? { Ok(()) } else { self.disturb(victim) }
    }

    /// Runs one round in a healthy cluster. Returns false if the cluster does not suit it.
    pub(crate) fn expect_comeback(&mut self, comeback: Comeback) -> Result<bool, Violation> {
        // This fault only selects a suitable service, and is not injected.
        let similar_fault = match comeback {
            Comeback::HangOnLastNode | Comeback::LoneSwitch => Fault::FailingCheck,
            _ => Fault::Glitch,
        };
        let Some(target) = self.prepare_target(similar_fault)? else { return Ok(false) };

        let timing = self.world.hosts[target.holder].in_force().timing();
        let has_three = self.living_hosts().len() == 3 && self.layout.nodes == 3;
        let is_majority_of_three = has_three && self.layout.arbiter == Arbiter::Majority;
        let has_only_guards = self.layout.fencing == FenceKind::Guard && !self.layout.has_drbd;
        let suits = match comeback {
            Comeback::HangOnLastNode | Comeback::PausingStandby => true,
            Comeback::ChangedPromise | Comeback::OldFencing => {
                is_majority_of_three && has_only_guards
            }
            Comeback::StallingSurvivor => has_only_guards && timing.tolerance >= STALL * 3,
            Comeback::LoneSwitch => is_majority_of_three,
        };
        if !suits {
            return Ok(false);
        }

        self.world.coverage.count_one(CoveragePoint::LastingFaults);
        self.world.log(target.holder, || format!("holds {} at {comeback:?}", target.service.name));
        match comeback {
            Comeback::HangOnLastNode => self.hang_on_last_node(&target),
            Comeback::ChangedPromise => self.change_promise_unseen(&target),
            Comeback::StallingSurvivor => self.stall_survivor(&target),
            Comeback::PausingStandby => self.lose_holder_during_pause(&target),
            Comeback::OldFencing => self.return_with_old_fencing(&target),
            Comeback::LoneSwitch => self.switch_behind_hellos(),
        }?;
        Ok(true)
    }

    fn is_served(&self, target: &Target) -> bool {
        let holder = self.running_host(&target.service);
        holder.is_some_and(|holder| !self.unserved(holder).contains(&target.service.name))
    }

    fn expect_served(&mut self, target: &Target, within: Duration) -> Check {
        if self.wait_until(within, |this| this.is_served(target))? {
            return Ok(());
        }
        self.fail(SERVED, format!("{} is not back after {within:?}", target.service.name))
    }

    pub(super) fn other_hosts(&self, host: usize) -> Vec<usize> {
        self.living_hosts().into_iter().filter(|other| *other != host).collect()
    }

    fn hang_on_last_node(&mut self, target: &Target) -> Check {
        let Target { holder, index, .. } = *target;
        for host in self.other_hosts(holder) {
            self.drain(holder, host)?;
        }
        // A failure in an earlier round would delay the restart.
        self.run_for(BACK_OFF_MAX)?;

        let now = self.world.hosts[holder].clock.local(self.world.now);
        self.defects(holder).programs[index].hangs_if_started_before = now;
        self.expect_served(target, FAILED_CHECKS + STOP + START)?;

        for host in self.other_hosts(holder) {
            self.undrain(holder, host)?;
        }
        Ok(())
    }

    fn change_promise_unseen(&mut self, target: &Target) -> Check {
        let Target { holder, standby, .. } = *target;
        let third = self.other_hosts(holder).into_iter().find(|host| *host != standby);
        let third = third.unwrap_or(standby);
        self.shut_down(third)?;
        self.kill_machine(third);

        let guard = self.conf(holder).and_then(|conf| conf.parsed.config.guard.clone());
        let seconds = guard.map_or(0, |guard| guard.stop_time.as_secs());
        let element = |seconds| format!("<guard stop_time=\"{seconds}\"");
        self.replace(holder, &element(seconds), &element(if seconds == 2 { 6 } else { 2 }))?;
        self.run_for(CHANGE_SETTLES)?;

        self.kill_machine(holder);
        self.run_for_up_to(FENCING)?;
        self.revive(third);
        self.expect_served(target, FENCING + START)
    }

    fn stall_survivor(&mut self, target: &Target) -> Check {
        self.kill_machine(target.holder);
        let has_quorum = |this: &Self| {
            this.common_member().is_some()
                && this.world.hosts[target.standby].claims_quorum(this.world.now)
        };
        self.wait_until(FENCING, has_quorum)?;

        for _ in 0..FENCING.as_secs() / STALL_INTERVAL.as_secs() {
            self.run_for(STALL_INTERVAL / 2)?;
            for host in self.living_hosts() {
                self.world.stall(host, STALL);
            }
            self.run_for(STALL_INTERVAL / 2)?;
        }
        self.expect_served(target, Duration::ZERO)
    }

    fn lose_holder_during_pause(&mut self, target: &Target) -> Check {
        let last_step = target.service.steps.len() - 1;
        for _ in 0..CRASHES {
            let holder = self.running_host(&target.service).unwrap_or(target.holder);
            self.keepers.system(holder).units[target.index].steps[last_step].fail();
            self.run_for(seconds(1))?;
            self.expect_served(target, STOP + BACK_OFF_MAX + START)?;
            self.run_for(START)?;
        }

        let holder = self.running_host(&target.service).unwrap_or(target.holder);
        self.kill_machine(holder);
        // With DRBD, the other copy may not have caught up yet.
        if self.layout.has_drbd { Ok(()) } else { self.expect_served(target, FENCING + START) }
    }

    fn return_with_old_fencing(&mut self, target: &Target) -> Check {
        let survivor = target.holder;
        let others = self.other_hosts(survivor);
        split(self.world, &[survivor]);
        self.wait_until(FENCING + START, |this| {
            this.running_host(&target.service).is_some_and(|host| host != survivor)
        })?;
        for &host in &others {
            self.kill_machine(host);
        }
        self.run_for(FENCING)?;
        self.confirm_absent_off(survivor, Purpose::Continue)?;
        self.expect_served(target, FENCING + START)?;
        self.run_for(SURVIVOR_ALONE)?;

        // For a moment there are two clusters, against the operator's word (A7). That is too short
        // for a second start of the service.
        let starts = self.keepers.starts[target.index];
        let fencings = self.keepers.machines.fenced.len();
        let revived_at = self.world.now;
        self.begin_breach();
        self.world.votes.may_split_brain = true;
        for &host in &others {
            self.revive(host);
        }
        self.wait_until(FENCING, |this| {
            others.iter().all(|&host| this.world.hosts[host].claims_quorum(this.world.now))
        })?;
        self.heal();
        self.wait_until(FENCING, |this| this.common_member().is_some())?;
        // If the others have begun a job meanwhile, its higher token ends all locks of the
        // survivor, which then stops its service in order (LK-11).
        let has_begun_work = others.iter().any(|&host| {
            (0..RESOURCES).any(|index| self.keepers.began_at(host, index) > revived_at)
        });
        // So does a lock that was granted to them just before the merge, and is used after it.
        let merged = self.world.hosts[survivor].view().map(|view| view.id.epoch);
        self.run_for(LATE_START)?;
        let has_late_work = others.iter().any(|&host| {
            (0..RESOURCES).any(|index| {
                self.keepers.began_at(host, index) > revived_at
                    && Some(self.keepers.epoch_of_grant(host, index)) < merged
            })
        });
        let has_rival = has_begun_work || has_late_work;
        self.run_for(FENCING - LATE_START)?;

        let may_move = has_rival || target.service.failback;
        let has_moved = self.keepers.starts[target.index] > starts;
        if self.keepers.machines.fenced.len() > fencings || (has_moved && !may_move) {
            return self.fail("no harm", "an old fencing has ended the rightful holder".to_owned());
        }
        self.end_breach()
    }

    /// The checker of INV-MAJORITY fails the run if the other two nodes lose quorum.
    fn switch_behind_hellos(&mut self) -> Check {
        self.run_for(FENCING)?;
        let mut hosts = self.living_hosts().into_iter();
        let coordinator = hosts.find(|&host| self.world.hosts[host].coordinates());
        expect(self.world, coordinator.is_some(), "the cluster has a coordinator")?;
        let coordinator = coordinator.unwrap_or_default();

        withhold_installs(self.world);
        self.edit(coordinator, "config edit", cman_edit::raise_version)?;
        self.world.script = None;
        for other in self.other_hosts(coordinator) {
            self.world.cut(&[(other, coordinator)]);
            for kind in ["Install", "Heartbeat", "Propose"] {
                lose_frames(self.world, kind, Some((coordinator, other)));
            }
        }
        self.run_for(FENCING)?;
        self.world.script = None;
        Ok(())
    }
}
