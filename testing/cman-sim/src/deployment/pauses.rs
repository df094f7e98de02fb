//! Rounds in which a hypervisor pauses a machine together with its watchdog.
//!
//! With the default settings, that watchdog does not count as fencing, so no shared disk may get
//! two writers (FR-21). Other *work*, such as an address or a job, runs twice when the machine
//! resumes, which is called an *overlap*. So does all work if the operator has set
//! `risk_data_loss`. For an overlap, these rounds check what cman promises instead:
//!
//! - The operator is told of the overlap (OU-07, LK-18).
//! - The resumed node does not stop its services in an orderly way, because an unmount would write
//!   even more stale data to the shared disk (KP-47).

use cman_ipc::problems::{Problem, ProblemCode, Severity};
use cman_node::Command;
use cman_service::Work;
use core::time::Duration;

use super::{Deployment, assumptions::OVERLAP_MAX, half_broken::Fault, layout::one_of};
use crate::{
    clock::{Real, nanos},
    coverage::CoveragePoint,
    fencing::{Timers, Watchdog},
    locks::{
        Informant,
        system::{Part, RESOURCES, index_of},
    },
    scenarios::helpers::{expect, split},
    violation::{Check, Violation},
};

/// The name of the invariant.
const REPORTED: &str = "an overlap is reported";

/// Most of the drawn pauses are longer than a failover.
const PAUSE_SECONDS_MAX: u64 = 60;
/// For how long a resumed machine may stay cut off from the others.
const CUT_SECONDS_MAX: u64 = 30;
/// The members learn within this time that a guard promises nothing.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(2);
/// How often the overlaps are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// The nodes find an overlap by comparing their times when the resumed node rejoins, and raise no
/// alarm when in doubt. So they miss an overlap that is shorter than this time plus the drift of
/// their clocks.
const MERGE_TIME: Duration = Duration::from_millis(500);
/// That drift is taken to be the time since the takeover, divided by this number.
const DRIFT_DIVISOR: u64 = 25;
/// The keeper, which runs the services of a node, reacts within this time to the news that they
/// have been taken over. That holds even if it has to be restarted first.
const KEEPER_REACTION: Duration = Duration::from_millis(500);

/// One pause.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pause {
    pub(crate) length: Duration,
    /// Which clocks of the machine stop during the pause.
    pub(crate) timers: Timers,
    /// For how long the machine reaches no other node after it has resumed.
    pub(crate) cut_off_for: Duration,
    /// Whether the watchdog counts all the same, as with `risk_data_loss`.
    pub(crate) risks_data: bool,
}

/// An address, a unit or a job that was on another machine while the resumed one still had it.
#[derive(Clone, Copy, Debug)]
struct RealOverlap {
    part: Part,
    index: usize,
    /// When the other machine began the work.
    taken_over_at: Real,
    last_seen_at: Real,
}

/// What has happened after a machine has resumed.
#[derive(Debug, Default)]
struct Aftermath {
    overlaps: Vec<RealOverlap>,
    /// Whether the daemon that was paused has ended since, usually by a reset.
    has_daemon_ended: bool,
    /// When that daemon last learnt that the others had continued without it, and from whom.
    told: Option<(Real, Informant)>,
}

impl Aftermath {
    /// Whether cman had a chance to detect an overlap. Only the resumed machine can do so, and it
    /// loses all evidence if it is reset before it has learnt of the takeover. It learns that from
    /// the members, or from the *witness*, a tie-breaker on shared storage. In the second case it
    /// reports only services with fencing that it is still running (`docs/manual/alarms.md`,
    /// "service-overlap").
    fn could_be_known(&self, overlap: &RealOverlap, is_shared_data: bool) -> bool {
        match self.told {
            _ if !self.has_daemon_ended => true,
            Some((_, Informant::Members)) => true,
            Some((told_at, Informant::Witness)) => is_shared_data && overlap.last_seen_at > told_at,
            None => false,
        }
    }
}

impl Deployment<'_> {
    /// A round with a random pause.
    pub(super) fn suffer_some_pause(&mut self, host: usize) -> Check {
        // An earlier round may have left a systemd unit that cannot be stopped. It would make the
        // overlap outlast any limit, so such faults have to end first.
        self.wait_until(OVERLAP_MAX * 2, |this| !this.keepers.has_faulty_units(this.world))?;

        // A value that is repeated is drawn more often.
        let timers = [Timers::AllStandStill, Timers::AllStandStill, Timers::WatchdogStandsStill];
        let is_cut_off = self.once_in(3);
        let pause = Pause {
            length: self.seconds_up_to(PAUSE_SECONDS_MAX),
            timers: one_of(&mut self.prng, &timers),
            cut_off_for: self.seconds_up_to(if is_cut_off { CUT_SECONDS_MAX } else { 0 }),
            risks_data: self.once_in(2),
        };

        self.begin_pause(host, pause)?;
        let aftermath = self.resume(host, pause)?;
        self.judge_overlaps(pause, &aftermath)?;
        self.end_breach()
    }

    /// The holder of a service with fencing is paused. If its watchdog counts, another node takes
    /// the service over. Then the old holder must end, the successor must keep running, and the
    /// operator must be told.
    ///
    /// Returns false if the cluster has no such service with a standby.
    pub(crate) fn pause_holder(&mut self, pause: Pause) -> Result<bool, Violation> {
        // `Fault::Glitch` only selects a service with fencing, and is not injected.
        let Some(target) = self.prepare_target(Fault::Glitch)? else { return Ok(false) };
        self.begin_pause(target.holder, pause)?;
        if !pause.risks_data {
            let aftermath = self.resume(target.holder, pause)?;
            self.judge_overlaps(pause, &aftermath)?;
            return self.end_breach().map(|()| true);
        }
        let has_started = self.keepers.holder(target.index) == Some(target.standby);
        expect(self.world, has_started, "the standby takes over during the pause")?;
        let starts = self.keepers.starts[target.index];

        let aftermath = self.resume(target.holder, pause)?;
        let has_run_twice = aftermath.overlaps.iter().any(|overlap| overlap.index == target.index);
        expect(self.world, has_run_twice, "the service runs twice")?;
        expect(self.world, aftermath.told.is_some(), "the old holder learns what has happened")?;
        let was_undisturbed = self.keepers.starts[target.index] == starts
            && self.running_host(&target.service) == Some(target.standby);
        expect(self.world, was_undisturbed, "the successor keeps running")?;
        self.judge_overlaps(pause, &aftermath)?;
        self.end_breach().map(|()| true)
    }

    /// Pauses a host, and returns when the pause is over.
    fn begin_pause(&mut self, host: usize, pause: Pause) -> Check {
        // Suspend the checkers that forbid two holders of a lock, until `end_breach`.
        self.begin_breach();
        if !pause.risks_data {
            self.keepers.machines.set_watchdog(host, Watchdog::Virtual);
            self.run_for(WITHDRAWAL_TIME)?;
        }

        // A *lease* is a node's permission to act until a certain time. If a stopped clock measures
        // it, it lasts beyond its real end, while the other nodes already have new leases. The
        // checkers of votes and leases must therefore be suspended.
        let stops_clock = pause.timers == Timers::AllStandStill;
        self.world.votes.may_split_brain = stops_clock;
        if stops_clock {
            self.vary_rules();
        }

        self.keepers.machines.pause(self.world, host, pause.length, pause.timers);
        if !pause.cut_off_for.is_zero() {
            split(self.world, &[host]);
        }
        self.run_for(pause.length)
    }

    /// Lets the machine run until it is a member again and no work runs twice. Records the overlaps
    /// meanwhile.
    fn resume(&mut self, host: usize, pause: Pause) -> Result<Aftermath, Violation> {
        let resumed_at = self.world.now;
        let daemon = self.world.hosts[host].me();
        let mut aftermath = Aftermath::default();
        let mut is_cut_off = !pause.cut_off_for.is_zero();
        // Until the lease from before the pause has ended, the machine still shows its old view.
        let old_lease_end = resumed_at + nanos(self.world.hosts[host].cluster.silence_limit());

        while self.world.now < resumed_at + nanos(OVERLAP_MAX) {
            self.note_overlaps(host, &mut aftermath.overlaps);
            if is_cut_off && self.world.now >= resumed_at + nanos(pause.cut_off_for) {
                is_cut_off = false;
                // Only the network returns. A repair of the watchdog would cancel a due reset.
                self.world.heal();
            }
            self.run_for(SAMPLE_INTERVAL)?;
            self.check_no_orderly_stop(host)?;

            aftermath.has_daemon_ended |= daemon.is_none() || self.world.hosts[host].me() != daemon;
            if !aftermath.has_daemon_ended {
                aftermath.told = self.keepers.last_told(host).filter(|(at, _)| *at >= resumed_at);
            }
            let is_back = self.world.now >= old_lease_end
                && self.common_member().is_some()
                && !self.is_syncing(host);
            if is_back && !is_cut_off && !self.keepers.has_overlap() {
                break;
            }
        }

        if !pause.risks_data {
            self.keepers.machines.set_watchdog(host, Watchdog::Works);
        }
        // A time server corrects the wall clock. The fencing tokens, numbers that must grow with
        // each new holder of a lock, rely on that clock (LK-14).
        let seconds = self.world.wall_ms(host) / 1000;
        let _no_daemon = self.world.command(host, Command::SetWallClock { seconds });
        Ok(aftermath)
    }

    /// Records all work that is now both on the resumed host and on another one.
    fn note_overlaps(&self, resumed: usize, overlaps: &mut Vec<RealOverlap>) {
        let now = self.world.now;
        for index in 0..RESOURCES {
            for part in Part::ALL {
                let hosts: Vec<_> = self.keepers.hosts_with(part, index).collect();
                let Some(&successor) = hosts.iter().find(|host| **host != resumed) else {
                    continue;
                };
                if !hosts.contains(&resumed) {
                    continue;
                }

                match overlaps.iter_mut().find(|known| (known.part, known.index) == (part, index)) {
                    Some(known) => known.last_seen_at = now,
                    None => {
                        let taken_over_at = self.keepers.began_at(successor, index);
                        overlaps.push(RealOverlap {
                            part,
                            index,
                            taken_over_at,
                            last_seen_at: now,
                        });
                    }
                }
            }
        }
    }

    /// A node that knows that its service has been taken over must keep systemd from stopping it,
    /// and wait for its watchdog. Without a watchdog, it does unmount the disk
    /// (`docs/manual/watchdog.md`, "If a paused machine has resumed").
    fn check_no_orderly_stop(&mut self, host: usize) -> Check {
        let has_had_time = self
            .keepers
            .last_told(host)
            .is_some_and(|(told_at, _)| self.world.now >= told_at + nanos(KEEPER_REACTION));
        if has_had_time && self.layout.has_guard() && self.keepers.may_unmount_replaced_work(host) {
            let what = format!("host {host} may still unmount its disk");
            return self.fail("a replaced node does not stop in order", what);
        }
        Ok(())
    }

    /// Fails if an overlap has not been reported. Two writers on a shared disk need the critical
    /// alarm on every node. For any other work, a warning about the lock is enough.
    fn judge_overlaps(&mut self, pause: Pause, aftermath: &Aftermath) -> Check {
        let merged_at = self.world.now;
        self.recover()?;
        let Some(member) = self.common_member() else { return Ok(()) };
        let services = self.services(member);

        for overlap in &aftermath.overlaps {
            let service = services.iter().find(|service| {
                overlap.part == Part::Unit && index_of(&Work::of(service)) == overlap.index
            });
            let with_fencing = service.filter(|service| service.fencing);

            // With DRBD, each machine writes to its own copy. The simulated DRBD checks that no
            // write is lost (INV-COPY).
            if with_fencing.is_some_and(|service| service.drbd().is_some()) {
                continue;
            }
            if with_fencing.is_some() && !pause.risks_data {
                return self
                    .fail("a pause gives no second writer", format!("{pause:?}: {overlap:?}"));
            }
            // If the clock kept running, work without fencing finds its lease expired and ends at
            // once. It leaves no record from which the overlap could be found.
            if with_fencing.is_none() && pause.timers != Timers::AllStandStill {
                continue;
            }

            // No alarm is required for an overlap that is too short to detect, or that left no
            // evidence.
            let length = overlap.last_seen_at.saturating_sub(overlap.taken_over_at);
            let drift = merged_at.saturating_sub(overlap.taken_over_at) / DRIFT_DIVISOR;
            if length < nanos(MERGE_TIME) + drift
                || !aftermath.could_be_known(overlap, with_fencing.is_some())
            {
                continue;
            }

            self.world.coverage.count_one(CoveragePoint::Overlaps);
            let is_reported = match with_fencing {
                Some(service) => self.has_critical_alarm_everywhere(&service.name),
                None => self.world.lock_conflicts > 0,
            };
            if !is_reported {
                return self.fail(REPORTED, format!("no alarm after {pause:?} and {overlap:?}"));
            }
        }
        Ok(())
    }

    fn has_critical_alarm_everywhere(&self, service: &str) -> bool {
        let is_overlap_alarm = |problem: &Problem| {
            problem.code == ProblemCode::ServiceOverlap
                && problem.severity == Severity::Critical
                && problem.service.as_deref() == Some(service)
        };
        let mut members = self.living_hosts().into_iter().filter(|host| self.is_configured(*host));
        members.all(|host| {
            let diagnosis = self.observe(host, |seen| cman_diagnosis::diagnosis(&seen));
            diagnosis.is_some_and(|diagnosis| diagnosis.problems.iter().any(is_overlap_alarm))
        })
    }
}
