//! Machines that a hypervisor pauses together with their clocks, in a deployment with a copy of a
//! service's data on each of two hosts.
//!
//! Such a machine resumes with its *lease*, its permission to act, and so with all its locks. It
//! cannot tell that its partner has meanwhile written alone. An address may then be on two machines
//! for a moment, but no acknowledged write may be lost (LK-22). So the checkers of locks and leases
//! are suspended here, and those of the copies are not.

use cman_node::Command;
use cman_types::lock::MoveTarget;
use core::time::Duration;

use super::{
    Deployment, MAIN_SERVICE, assumptions::OVERLAP_MAX, copies::TAKEOVER_TIME, layout::one_of,
};
use crate::{
    clock::{Real, nanos, up_to},
    coverage::CoveragePoint,
    fencing::Timers,
    locks::restart,
    scenarios::helpers::{expect, split},
    violation::Check,
};

/// The limits for a pause: within the usual tolerance, about as long as a failover, and longer.
const PAUSE_SECONDS_MAX: [u64; 4] = [4, 15, 45, 45];
/// The largest number of further faults during a pause.
const EVENTS_MAX: u64 = 3;
/// For how long the machines run after the last one has resumed, before anything is repaired.
const AFTERMATH_MAX: Duration = Duration::from_secs(30);
/// The partner of a paused machine dies at most this long before that resumes.
const DEATH_LEAD_MAX: Duration = Duration::from_secs(20);
/// The limits for how long it lives beside the resumed machine instead.
const MEETING_TIMES_MAX: [Duration; 2] = [Duration::from_millis(30), Duration::from_secs(3)];

impl Deployment<'_> {
    /// A round in which a machine is paused, and further faults hit the others meanwhile.
    pub(super) fn stop_clocks_among_faults(&mut self, victim: usize) -> Check {
        // An earlier round may have left a systemd unit that cannot be stopped. It would make the
        // overlap outlast any limit, so such faults have to end first.
        self.wait_until(OVERLAP_MAX * 2, |this| !this.keepers.has_faulty_units(this.world))?;
        if self.once_in(2) {
            self.make_third_coordinate()?;
        }
        if self.once_in(6) {
            self.toggle_maintenance(victim)?;
        }
        let mut paused = victim;
        if self.once_in(4) {
            self.provoke_tasks(victim);
            paused = self.await_some_task()?.unwrap_or(victim);
        }

        let resumes_at = self.stop_clock_for_a_while(paused);
        let mut all_run_at = resumes_at;
        for _ in 0..self.prng.below(EVENTS_MAX + 1) {
            self.run_for_up_to(self.time_until(resumes_at))?;
            let host = if self.once_in(3) { self.draw_host() } else { self.draw_copy_host() };
            if self.keepers.machines.runs(self.world, host) && self.once_in(4) {
                all_run_at = all_run_at.max(self.stop_clock_for_a_while(host));
            } else {
                self.inject_fault_beside_pause(host);
            }
        }

        // The most dangerous case is that the partner is gone before it has told what it has done.
        let lead = up_to(&mut self.prng, DEATH_LEAD_MAX);
        let dies_first = self.once_in(2);
        if dies_first {
            self.run_for(self.time_until(resumes_at).saturating_sub(lead))?;
            self.kill_partner(paused);
        }
        self.run_for(self.time_until(resumes_at))?;
        if self.lacks_write(paused) {
            self.world.coverage.count_one(CoveragePoint::MissedCommits);
        }

        // Or it dies, or the pause goes on, just when the two have met again.
        if !dies_first && self.once_in(2) {
            let meeting_time = one_of(&mut self.prng, &MEETING_TIMES_MAX);
            self.run_for_up_to(meeting_time)?;
            if self.once_in(2) {
                all_run_at = all_run_at.max(self.stop_clock_for_a_while(paused));
                self.run_for_up_to(self.time_until(all_run_at))?;
            }
            self.kill_partner(paused);
        }

        self.run_for(self.time_until(all_run_at))?;
        self.run_for_up_to(AFTERMATH_MAX)?;
        self.end_stopped_clocks()
    }

    fn kill_partner(&mut self, paused: usize) {
        for host in self.copy_hosts().unwrap_or_default() {
            if host != paused && self.keepers.machines.runs(self.world, host) {
                self.kill_machine(host);
            }
        }
    }

    /// Reboots each host with a copy that is the coordinator, so that a third node takes that role.
    /// A resumed machine has to wait for the lease of any other coordinator, and loses its own
    /// meanwhile, which would hide the danger.
    fn make_third_coordinate(&mut self) -> Check {
        const REBOOT_TIME: Duration = Duration::from_secs(15);
        if self.living_hosts().len() <= 2 {
            return Ok(());
        }
        let hosts = self.copy_hosts().unwrap_or_default();
        for _ in hosts {
            if let Some(host) = hosts.into_iter().find(|host| self.world.hosts[*host].coordinates())
            {
                self.keepers.machines.reboot(self.world, host, REBOOT_TIME);
                self.recover()?;
            }
        }
        Ok(())
    }

    /// A fault that leaves the paused machines and their clocks alone.
    fn inject_fault_beside_pause(&mut self, host: usize) {
        if !self.keepers.machines.runs(self.world, host) {
            split(self.world, &[host]);
            return;
        }
        let span = self.seconds_up_to(5);
        match self.prng.below(7) {
            0 | 1 => self.keepers.machines.reboot(self.world, host, span),
            2 => restart(&self.keepers, self.world, host),
            3 => self.keepers.kill(self.world, host, MAIN_SERVICE, span),
            4 => drop(split(self.world, &[host])),
            _ => self.inject_database_fault(host),
        }
    }

    /// The partner of a paused machine writes alone and dies. The paused one resumes, and gets
    /// quorum again before its lease ends. It must not go on with its stale copy.
    pub(crate) fn resume_after_missed_writes(&mut self, pauses_primary: bool) -> Check {
        self.make_third_coordinate()?;
        let paused = 0;
        let partner = 1;
        let primary = if pauses_primary { paused } else { partner };
        if let Some(service) = self.service_with_copies(primary) {
            self.move_service(
                primary,
                &service.name,
                MoveTarget::Node(self.world.hosts[primary].node),
            );
        }
        self.expect_holder(Some(primary))?;
        self.recover()?;

        let resumes_at = self.stop_clock(paused, TAKEOVER_TIME);
        self.run_for(TAKEOVER_TIME - DEATH_LEAD_MAX)?;
        let has_missed_write = self.lacks_write(paused);
        expect(self.world, has_missed_write, "the partner writes alone")?;
        self.kill_machine(partner);
        self.run_for(self.time_until(resumes_at))?;
        self.expect_holder(None)?;

        self.revive(partner);
        self.end_stopped_clocks()
    }

    /// Pauses a machine for a random time, and returns when it will resume.
    fn stop_clock_for_a_while(&mut self, host: usize) -> Real {
        let seconds_max = one_of(&mut self.prng, &PAUSE_SECONDS_MAX);
        let length = self.seconds_up_to(seconds_max);
        self.stop_clock(host, length)
    }

    /// Pauses a machine unless it is off, and returns when it will resume.
    fn stop_clock(&mut self, host: usize, length: Duration) -> Real {
        self.begin_breach();
        self.world.votes.may_split_brain = true;
        self.vary_rules();
        if self.keepers.machines.runs(self.world, host) {
            self.keepers.machines.pause(self.world, host, length, Timers::AllStandStill);
        }
        self.world.now + nanos(length)
    }

    /// A time server corrects the wall clocks. The cluster then has to recover, and the suspended
    /// checkers resume.
    fn end_stopped_clocks(&mut self) -> Check {
        self.vary_rules();
        for host in self.living_hosts() {
            let seconds = self.world.wall_ms(host) / 1000;
            let _no_daemon = self.world.command(host, Command::SetWallClock { seconds });
        }

        // Until its lease from before the pause has ended, a machine still shows its old view.
        self.heal();
        let hosts = self.world.hosts.iter();
        let lease = hosts.map(|host| host.in_force().timing().token).max().unwrap_or_default();
        self.run_for(lease)?;
        self.end_breach()
    }

    const fn time_until(&self, time: Real) -> Duration {
        Duration::from_nanos(time.saturating_sub(self.world.now))
    }
}
