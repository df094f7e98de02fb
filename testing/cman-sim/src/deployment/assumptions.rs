//! Rounds that break an assumption of INV-LOCK. When that has ended, there must be one writer again
//! in time, and rivals that have met must have been reported (LK-11).

use cman_diagnosis::overlaps::OverlapLog;
use cman_failover_plan::recovery::Purpose;
use core::time::Duration;

use super::Deployment;
use crate::{
    scenarios::helpers::{expect, split},
    violation::Check,
};

/// From the repair of the network to one writer: the longest rejoin delay, and the slowest stop.
pub(super) const OVERLAP_MAX: Duration = Duration::from_secs(100);
const BREACH_MAX: Duration = Duration::from_secs(30);

impl Deployment<'_> {
    pub(super) fn break_assumption(&mut self, host: usize) -> Check {
        // Work that nothing can stop would outlast any bound.
        self.wait(OVERLAP_MAX * 2, |it| !it.keepers.has_stubborn_work(it.world))?;
        self.begin_breach();
        match self.prng.below(3) {
            0 => self.declare_falsely(host)?,
            1 => self.return_behind_a_cut(host)?,
            _ => self.restore_backup(host)?,
        }
        self.end_breach()
    }

    /// Suspends the checkers that rest on the assumptions.
    pub(super) fn begin_breach(&mut self) {
        self.keepers.expects_rivals = true;
        self.keepers.machines.may_be_wrong = true;
        self.keepers.machines.known_off.clear();
    }

    fn declare_falsely(&mut self, host: usize) -> Check {
        self.world.log(host, || "will get a false declaration".to_owned());
        self.world.votes.administrator_overrode = true;
        self.keepers.machines.fails_once_in = self.prng.below(2);
        split(self.world, &[host]);
        self.wait(BREACH_MAX, |it| {
            it.world.hosts[host].view().is_some_and(|it| it.members.len() == 1)
        })?;
        self.confirm_absent_off(host, Purpose::Continue)?;
        self.pass_up_to(BREACH_MAX / 2)?;
        for on in self.hosts() {
            let about = self.draw_host();
            match self.prng.below(4) {
                0 => {}
                1 => _ = self.drain(on, about, true)?,
                _ => _ = self.rotate_key(on)?,
            }
        }
        self.pass_up_to(BREACH_MAX)
    }

    /// A service starts a second time after a false declaration, and stops there before the merge.
    pub(crate) fn stop_rival_before_merge(&mut self) -> Check {
        let holder = self.keepers.holder(1).unwrap_or_default();
        let rival = usize::from(holder == 0);
        self.keepers.expects_rivals = true;
        self.keepers.machines.may_be_wrong = true;
        self.world.votes.administrator_overrode = true;
        split(self.world, &[rival]);
        self.pass(BREACH_MAX * 2)?;
        self.confirm_absent_off(rival, Purpose::Continue)?;
        let has_started = self.wait(OVERLAP_MAX, |this| this.keepers.copies(1) == 2)?;
        expect(self.world, has_started, "the service runs twice")?;
        self.drain(rival, rival, true)?;
        self.pass(BREACH_MAX)?;
        self.end_breach()
    }

    /// A true declaration becomes false: the others boot before their link returns.
    fn return_behind_a_cut(&mut self, host: usize) -> Check {
        let others: Vec<_> = self.hosts().into_iter().filter(|it| *it != host).collect();
        others.iter().for_each(|other| self.bury(*other));
        self.recover()?;
        self.world.votes.administrator_overrode = true;
        self.keepers.machines.fails_once_in = self.prng.below(2);
        split(self.world, &[host]);
        others.iter().for_each(|other| self.revive(*other));
        self.pass_up_to(BREACH_MAX)
    }

    fn restore_backup(&mut self, host: usize) -> Check {
        self.world.log(host, || "gets an old state directory".to_owned());
        self.world.votes.administrator_overrode = true;
        self.keepers.machines.reboot(self.world, host, Duration::from_secs(1));
        self.world.hosts[host].disk.roll_back(1 + self.prng.index(8));
        let other = self.draw_host();
        self.trouble_network(other);
        self.pass_up_to(BREACH_MAX)
    }

    pub(super) fn end_breach(&mut self) -> Check {
        self.keepers.machines.fails_once_in = 0;
        self.heal();
        if !self.wait(OVERLAP_MAX, |it| !it.keepers.has_overlap())? {
            return self.fail("one writer again", format!("not within {OVERLAP_MAX:?}"));
        }
        self.recover()?;
        if !self.wait(OVERLAP_MAX, |this| !this.keepers.has_outranked_holder(this.world))? {
            return self.fail("tokens grow", "the remaining holder keeps a lower token".to_owned());
        }
        let is_reported = core::mem::take(&mut self.world.lock_conflicts) > 0;
        if core::mem::take(&mut self.keepers.have_rivals_met) && !is_reported {
            return self.fail("an overlap is reported", "two holders were in one view".to_owned());
        }
        // The operator has checked the data.
        for host in 0..self.world.hosts.len() {
            *self.keepers.overlaps(host) = OverlapLog::default();
        }
        self.keepers.stop_expecting_rivals(self.world);
        self.keepers.machines.may_be_wrong = false;
        self.world.votes.administrator_overrode = false;
        Ok(())
    }
}
