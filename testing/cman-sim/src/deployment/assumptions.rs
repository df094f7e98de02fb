//! Rounds of a simulation in which the operator breaks an assumption on which the safety of locks
//! rests (INV-LOCK).
//!
//! For example, the operator declares with `cman node confirm-off` that the absent nodes are off,
//! although they are running. Two parts of the cluster then have quorum, and a lock can get two
//! holders, which are called *rivals*. The time in which that is possible is the *breach*.
//!
//! cman cannot prevent this, but must end it: soon after the network is repaired, only one holder
//! may be left, and rivals that have met in one view must have been reported (LK-11).

use cman_diagnosis::overlaps::OverlapLog;
use cman_verdict::failover::recovery::Purpose;
use core::time::Duration;

use super::{Deployment, MAIN_SERVICE};
use crate::{
    scenarios::helpers::{expect, split},
    violation::Check,
};

/// How long a service or job may still run twice after the network is repaired. This covers the
/// longest time that a lost node must wait before it may rejoin, and the slowest stop of a service.
pub(super) const OVERLAP_MAX: Duration = Duration::from_secs(100);
/// The longest that one phase of a breach lasts.
const BREACH_MAX: Duration = Duration::from_secs(30);
/// The largest number of writes by which a restored state directory is out of date.
const ROLLED_BACK_WRITES_MAX: usize = 8;

impl Deployment<'_> {
    /// Runs one such round, which centres on `host`.
    pub(super) fn break_assumption(&mut self, host: usize) -> Check {
        // An earlier round may have left a systemd unit that cannot be stopped. It would make the
        // overlap outlast any limit, so such faults have to end first.
        self.wait_until(OVERLAP_MAX * 2, |this| !this.keepers.has_faulty_units(this.world))?;

        self.begin_breach();
        match self.prng.below(3) {
            0 => self.declare_falsely(host)?,
            1 => self.return_behind_a_cut(host)?,
            _ => self.restore_backup(host)?,
        }
        self.end_breach()
    }

    /// Suspends the checkers that rely on the assumptions. For such a breach, the manual promises
    /// only an alarm (`docs/manual/alarms.md`, "service-overlap" and "lock-conflict").
    pub(super) fn begin_breach(&mut self) {
        // `keepers` simulates the programs that run services under locks, and their machines. It
        // now accepts two holders of a lock, and a running machine that the cluster counts as
        // fenced.
        self.keepers.expects_rivals = true;
        self.keepers.machines.may_be_wrong = true;
        self.keepers.machines.known_off.clear();
    }

    /// The host is cut off, and the operator declares there that the running nodes are off. Then
    /// the configuration is changed on both sides.
    fn declare_falsely(&mut self, host: usize) -> Check {
        self.world.log(host, || "will get a false declaration".to_owned());
        self.world.votes.may_split_brain = true;
        // With 0 no fence agent fails, and with 1 every agent does.
        self.keepers.machines.fails_once_in = self.prng.below(2);
        split(self.world, &[host]);
        self.wait_until(BREACH_MAX, |this| {
            this.world.hosts[host].view().is_some_and(|view| view.members.len() == 1)
        })?;

        self.confirm_absent_off(host, Purpose::Continue)?;
        self.run_for_up_to(BREACH_MAX / 2)?;

        // Each host may drain a node or rotate the key. Both commands change the configuration.
        for on in self.living_hosts() {
            let about = self.draw_host();
            match self.prng.below(4) {
                0 => {}
                1 => _ = self.drain(on, about)?,
                _ => _ = self.rotate_key(on)?,
            }
        }
        self.run_for_up_to(BREACH_MAX)
    }

    /// After a false declaration, a service starts a second time. That instance is stopped before
    /// the two parts of the cluster merge, so the rivals never meet.
    pub(crate) fn stop_rival_before_merge(&mut self) -> Check {
        let holder = self.keepers.holder(MAIN_SERVICE).unwrap_or_default();
        // Host 0, or host 1 if host 0 is the holder.
        let rival = usize::from(holder == 0);
        self.keepers.expects_rivals = true;
        self.keepers.machines.may_be_wrong = true;
        self.world.votes.may_split_brain = true;

        split(self.world, &[rival]);
        self.run_for(BREACH_MAX * 2)?;

        self.confirm_absent_off(rival, Purpose::Continue)?;
        let has_started =
            self.wait_until(OVERLAP_MAX, |this| this.keepers.copies(MAIN_SERVICE) == 2)?;
        expect(self.world, has_started, "the service runs twice")?;

        // The operator drains the rival, which stops the second instance.
        self.drain(rival, rival)?;
        self.run_for(BREACH_MAX)?;
        self.end_breach()
    }

    /// All other hosts die, and the operator declares them off if the host needs that to continue.
    /// Then they boot while the host is still cut off from them, which makes the declaration false.
    fn return_behind_a_cut(&mut self, host: usize) -> Check {
        let others: Vec<_> =
            self.living_hosts().into_iter().filter(|other| *other != host).collect();
        for &other in &others {
            self.kill_machine(other);
        }
        self.recover()?;

        self.world.votes.may_split_brain = true;
        // With 0 no fence agent fails, and with 1 every agent does.
        self.keepers.machines.fails_once_in = self.prng.below(2);
        split(self.world, &[host]);
        for &other in &others {
            self.revive(other);
        }
        self.run_for_up_to(BREACH_MAX)
    }

    /// The host boots with an old copy of its state directory, and so has forgotten recent votes
    /// and views.
    fn restore_backup(&mut self, host: usize) -> Check {
        self.world.log(host, || "gets an old state directory".to_owned());
        self.world.votes.may_split_brain = true;
        self.keepers.machines.reboot(self.world, host, Duration::from_secs(1));
        self.world.hosts[host].disk.roll_back(1 + self.prng.index(ROLLED_BACK_WRITES_MAX));

        let other = self.draw_host();
        self.inject_network_fault(other);
        self.run_for_up_to(BREACH_MAX)
    }

    /// Repairs the network, checks that cman resolves and reports the overlap, and resumes the
    /// suspended checkers.
    pub(super) fn end_breach(&mut self) -> Check {
        self.keepers.machines.fails_once_in = 0;
        self.heal();
        if !self.wait_until(OVERLAP_MAX, |this| !this.keepers.has_overlap())? {
            return self.fail("one writer again", format!("not within {OVERLAP_MAX:?}"));
        }
        self.recover()?;

        // Each holder of a lock gets a number, its *fencing token*. The remaining holder needs the
        // highest one, or a data store that has seen the rival's token would refuse it.
        if !self.wait_until(OVERLAP_MAX, |this| !this.keepers.has_outranked_holder(this.world))? {
            return self.fail("tokens grow", "the remaining holder keeps a lower token".to_owned());
        }

        let is_reported = core::mem::take(&mut self.world.lock_conflicts) > 0;
        if core::mem::take(&mut self.keepers.have_rivals_met) && !is_reported {
            return self.fail("an overlap is reported", "two holders were in one view".to_owned());
        }

        // The operator has checked the data, and clears the alarms.
        for host in 0..self.world.hosts.len() {
            *self.keepers.overlaps(host) = OverlapLog::default();
        }

        self.keepers.stop_expecting_rivals(self.world);
        self.keepers.machines.may_be_wrong = false;
        self.world.votes.may_split_brain = false;
        Ok(())
    }
}
