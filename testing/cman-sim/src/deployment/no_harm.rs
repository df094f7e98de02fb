//! Rounds with a problem that no failover can cure, such as an overload or a full file system. cman
//! must not make it worse (INV-NO-HARM).
//!
//! A single server without cman would simply wait for such a problem to end. So these rounds count
//! the *cost* that cman adds: the starts and kills of the service, and the machines that are
//! fenced. The limits follow `docs/manual/partial-failures.md`, "When cman intervenes" and "Stops".
//! The *holder* is the host that runs the service, and an *array* is the shared storage of all
//! hosts.

use cman_config::combinations::FenceKind;
use cman_service::check_result::FailureKind;
use cman_types::{Instant, lock::MoveTarget};
use core::time::Duration;

use super::{
    Deployment, POLL_INTERVAL,
    half_broken::{CHANGE_SETTLES, Fault, Target, seconds},
    layout::one_of,
};
use crate::{
    coverage::CoveragePoint,
    locks::defects::{DiskPath, ProgramDefects},
    scenarios::helpers::split,
    violation::{Check, Violation},
};

const INVARIANT: &str = "no harm";
/// Long enough for a service that moves in circles to come around twice.
const LONG: Duration = seconds(450);
/// How often a node can take a service within [`LONG`]. After each failure it must wait before it
/// takes the service again. These *back-offs* of 10, 20, 40, 80 and 160 s fit into that time, but
/// the next one of 300 s does not.
const TURNS_WITHIN_LONG: u64 = 6;
/// How long a program needs to recover. That is longer than cman waits for a health check to pass,
/// so the recovery would never finish if cman kept moving the service.
const RECOVERY: Duration = seconds(200);
/// Longer than the failed checks, the stop and the start of one failover.
const FAILOVER: Duration = seconds(150);
/// Within this time, every node reports the problem.
const NOTICE: Duration = seconds(25);
/// How much longer than [`NOTICE`] a problem may last.
const EXTRA_SECONDS_MAX: u64 = 200;
/// How much longer than [`NOTICE`] an array may be slow. The total stays below the 70 s for which
/// cman waits when the checks of a service with a disk time out.
const SLOW_ARRAY_EXTRA_SECONDS_MAX: u64 = 25;
/// The latest moment after its start at which a program becomes overloaded.
const OVERLOAD_DELAY_SECONDS_MAX: u64 = 90;
/// How much later than for the other hosts an array may return for the holder.
const HOLDER_LAG_MAX: Duration = seconds(50);
/// For how long a holder is cut off, so that its watchdog has time to fire.
const QUORUM_LOSS: Duration = seconds(40);

/// A problem that a failover cannot cure. A [`FailureKind`] is the cause that the failed health
/// checks report.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SharedProblem {
    /// The program recovers from a crash, and each restart makes it begin again.
    LongRecovery(FailureKind),
    /// The clients overload the program, on each node a while after its start.
    Overload(FailureKind),
    /// The check fails on every node, with a status that names no cause or blames the node.
    WrongCheck(FailureKind),
    /// The file system is full, and the program refuses to exit without saving its data.
    FullFileSystem,
    /// A backup freezes the file system.
    Freeze,
    /// An operator moves the service while a backup has frozen its file system.
    MoveDuringFreeze,
    /// The array is so slow that the checks time out, but cman's own test reads of the disk still
    /// get through.
    SlowArray,
    /// The array hangs for longer than the storage timeout, and returns for the holder last.
    StaggeredArray,
    /// The program is broken on every node, so that it neither starts nor stops.
    WrongStop,
    /// The holder is so short of resources that it can start no process.
    Shortage,
    /// The holder loses quorum, and its program is too slow to stop before the watchdog fires.
    SlowStopWithoutQuorum,
    /// All machines are shut down.
    Shutdown,
}

/// Whether other nodes could take the service during a problem.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Standbys {
    Ready,
    Drained,
}

/// What a problem has cost a service, or may cost it.
#[derive(Clone, Copy, Debug)]
struct Cost {
    starts: u64,
    kills: u32,
    fencings: usize,
}

impl SharedProblem {
    const ALL: &[Self] = &[
        Self::LongRecovery(FailureKind::Busy),
        Self::LongRecovery(FailureKind::Unexplained),
        Self::Overload(FailureKind::Busy),
        Self::Overload(FailureKind::Unexplained),
        Self::Overload(FailureKind::TimedOut),
        Self::WrongCheck(FailureKind::Unexplained),
        Self::WrongCheck(FailureKind::NodeFault),
        Self::FullFileSystem,
        Self::Freeze,
        Self::MoveDuringFreeze,
        Self::SlowArray,
        Self::StaggeredArray,
        Self::WrongStop,
        Self::Shortage,
        Self::SlowStopWithoutQuorum,
        Self::Shutdown,
    ];

    /// The highest cost that is allowed in a cluster of `nodes` nodes. `u32::MAX` means no limit.
    const fn cost_max(self, nodes: u64) -> Cost {
        let nothing = Cost { starts: 0, kills: 0, fencings: 0 };
        match self {
            Self::LongRecovery(FailureKind::Busy) | Self::Overload(FailureKind::Busy) => nothing,
            // The service may be tried once on each other node, and once more where it used to run.
            Self::LongRecovery(_) | Self::WrongCheck(_) => Cost { starts: nodes, ..nothing },
            // Each restart helps for a while, so cman repeats it as often as the back-offs allow.
            Self::Overload(_) => Cost { starts: nodes * TURNS_WITHIN_LONG, ..nothing },
            Self::MoveDuringFreeze => Cost { starts: 1, ..nothing },
            Self::FullFileSystem
            | Self::Freeze
            | Self::SlowArray
            | Self::StaggeredArray
            | Self::Shortage => nothing,
            // A service that cannot be stopped may get one node fenced, but not a second one.
            Self::WrongStop => Cost { starts: 1, kills: u32::MAX, fencings: 1 },
            // Killing the service must prevent the reset by the watchdog.
            Self::SlowStopWithoutQuorum => Cost { starts: 1, kills: u32::MAX, fencings: 0 },
            Self::Shutdown => Cost { starts: nodes, ..nothing },
        }
    }

    /// Whether the round moves the service, or ends its node.
    const fn needs_standby(self) -> bool {
        matches!(
            self,
            Self::MoveDuringFreeze | Self::WrongStop | Self::SlowStopWithoutQuorum | Self::Shutdown
        )
    }

    /// A fault that needs the same kind of service as this problem. It serves to select the
    /// service.
    const fn similar_fault(self) -> Fault {
        match self {
            Self::LongRecovery(_) | Self::Overload(_) | Self::WrongCheck(_) => Fault::FailingCheck,
            _ => Fault::Array(DiskPath::Hangs),
        }
    }
}

impl Deployment<'_> {
    /// A round with a random problem. If the cluster does not suit that problem, `victim` gets a
    /// series of ordinary faults instead.
    pub(super) fn suffer_some_shared_problem(&mut self, victim: usize) -> Check {
        let problem = one_of(&mut self.prng, SharedProblem::ALL);
        let standbys =
            one_of(&mut self.prng, &[Standbys::Ready, Standbys::Ready, Standbys::Drained]);
        let standbys = if problem.needs_standby() { Standbys::Ready } else { standbys };
        if self.suffer_shared(problem, standbys)? { Ok(()) } else { self.disturb(victim) }
    }

    /// Causes a problem in a healthy cluster, and checks its cost. Returns false if the cluster
    /// does not suit the problem.
    pub(crate) fn suffer_shared(
        &mut self,
        problem: SharedProblem,
        standbys: Standbys,
    ) -> Result<bool, Violation> {
        // Only with watchdog fencing can a node avoid its reset by stopping in time. A fence device
        // switches an unreachable node off in any case.
        if problem == SharedProblem::SlowStopWithoutQuorum
            && self.layout.fencing != FenceKind::Guard
        {
            return Ok(false);
        }

        let Some(target) = self.prepare_target(problem.similar_fault())? else { return Ok(false) };
        self.give_check(&target)?;
        self.world.coverage.count_one(CoveragePoint::SharedProblems);
        self.world.log(target.holder, || format!("holds {} at {problem:?}", target.service.name));

        let drained = match standbys {
            Standbys::Ready => Vec::new(),
            Standbys::Drained => self.other_hosts(target.holder),
        };
        for &host in &drained {
            self.drain(target.holder, host)?;
        }

        let before = self.cost_so_far(&target);
        self.run_problem(problem, &target)?;
        let after = self.cost_so_far(&target);
        for &host in &drained {
            self.undrain(target.holder, host)?;
        }

        // A machine that its watchdog resets may be switched off as well, for the same loss. That
        // counts as one fencing.
        let mut fenced = self.keepers.machines.fenced[before.fencings..].to_vec();
        fenced.dedup();
        let cost = Cost {
            starts: after.starts - before.starts,
            kills: after.kills - before.kills,
            fencings: fenced.len(),
        };

        let mut allowed = problem.cost_max(self.layout.nodes as u64);
        // With `failback`, a service that has moved returns to its preferred node. That is one more
        // start, which the operator has asked for.
        allowed.starts += u64::from(target.service.failback && allowed.starts > 0);
        if cost.starts > allowed.starts
            || cost.kills > allowed.kills
            || cost.fencings > allowed.fencings
        {
            self.fail(INVARIANT, format!("{problem:?} has cost {cost:?}"))?;
        }
        Ok(true)
    }

    /// Gives the service a health check, because failing checks are what could make cman intervene.
    fn give_check(&mut self, target: &Target) -> Check {
        if target.service.check.is_none() {
            let name = format!("name=\"{}\"", target.service.name);
            self.replace(target.holder, &name, &format!("{name} check=\"query\""))?;
            self.run_for(CHANGE_SETTLES)?;
        }
        Ok(())
    }

    fn cost_so_far(&mut self, target: &Target) -> Cost {
        let kills =
            (0..self.layout.nodes).map(|host| self.keepers.system(host).kills[target.index]);
        Cost {
            kills: kills.sum(),
            starts: self.keepers.starts[target.index],
            fencings: self.keepers.machines.fenced.len(),
        }
    }

    /// Causes the problem, lets it last for a while, and checks that it is reported and that the
    /// service returns.
    fn run_problem(&mut self, problem: SharedProblem, target: &Target) -> Check {
        let Target { index, holder, .. } = *target;
        // A recovery or an overload counts from the start of the program, so pretend that it starts
        // now.
        let now = self.world.hosts[holder].clock.local(self.world.now);
        self.keepers.system(holder).units[index].started_at = now;
        let length = NOTICE + self.seconds_up_to(EXTRA_SECONDS_MAX);

        match problem {
            SharedProblem::LongRecovery(kind) => {
                self.break_on_all_hosts(index, kind, |program| {
                    program.recovers_for = Some(RECOVERY)
                });
                self.expect_alarm(problem, NOTICE)?;
                let nodes = u32::try_from(self.layout.nodes).unwrap_or(u32::MAX);
                self.expect_service(problem, target, FAILOVER * nodes + RECOVERY)
            }
            SharedProblem::Overload(kind) => {
                let after = self.seconds_up_to(OVERLOAD_DELAY_SECONDS_MAX);
                self.break_on_all_hosts(index, kind, |program| {
                    program.overloaded_after = Some(after)
                });
                // cman leaves a busy program running, so its alarm lasts.
                if kind == FailureKind::Busy {
                    self.expect_alarm(problem, LONG)?;
                } else {
                    // All may be well at the end, if the service has just been restarted.
                    self.run_for(LONG)?;
                }
                self.end_problem(problem, target)
            }
            SharedProblem::WrongCheck(kind) => {
                self.break_on_all_hosts(index, kind, |program| program.is_unresponsive = true);
                self.expect_alarm(problem, LONG)?;
                self.end_problem(problem, target)
            }
            SharedProblem::FullFileSystem => {
                self.break_on_all_hosts(index, FailureKind::Unexplained, |program| {
                    program.is_disk_full = true;
                    program.never_stops = true;
                });
                self.expect_alarm(problem, length)?;
                self.end_problem(problem, target)
            }
            SharedProblem::Freeze | SharedProblem::MoveDuringFreeze => {
                self.keepers.system(holder).units[index].is_frozen = true;
                if problem == SharedProblem::MoveDuringFreeze {
                    self.move_service(holder, &target.service.name, MoveTarget::Elsewhere);
                }
                self.expect_alarm(problem, length)?;

                // The backup ends. Until now, cman must neither have thawed the file system nor
                // have begun to stop the service.
                let units = &mut self.keepers.system(holder).units[index];
                let was_thawed_by_cman = !units.is_frozen;
                units.is_frozen = false;
                if was_thawed_by_cman || units.is_stopping() {
                    return self
                        .fail(INVARIANT, "a frozen file system was not left alone".to_owned());
                }
                self.end_problem(problem, target)
            }
            SharedProblem::SlowArray => {
                self.break_on_all_hosts(index, FailureKind::TimedOut, |program| {
                    program.is_unresponsive = true
                });
                let length = NOTICE + self.seconds_up_to(SLOW_ARRAY_EXTRA_SECONDS_MAX);
                self.expect_alarm(problem, length)?;
                self.end_problem(problem, target)
            }
            SharedProblem::StaggeredArray => {
                let hosts = self.living_hosts();
                for &host in &hosts {
                    self.defects(host).disk_path = DiskPath::Hangs;
                }
                self.expect_alarm(problem, length)?;
                for host in hosts.into_iter().filter(|host| *host != holder) {
                    self.defects(host).disk_path = DiskPath::Works;
                }
                self.run_for_up_to(HOLDER_LAG_MAX)?;
                self.end_problem(problem, target)
            }
            SharedProblem::WrongStop => self.break_program_everywhere(target),
            SharedProblem::Shortage => {
                self.defects(holder).has_shortage = true;
                self.expect_alarm(problem, length)?;
                self.end_problem(problem, target)
            }
            SharedProblem::SlowStopWithoutQuorum => {
                self.defects(holder).programs[index].never_stops = true;
                split(self.world, &[holder]);
                self.run_for(QUORUM_LOSS)
            }
            SharedProblem::Shutdown => self.shut_all_down(),
        }
    }

    /// Gives a program the same defect on all machines.
    pub(super) fn break_on_all_hosts(
        &mut self,
        index: usize,
        kind: FailureKind,
        defect: impl Fn(&mut ProgramDefects),
    ) {
        for host in self.living_hosts() {
            let program = &mut self.defects(host).programs[index];
            program.failure_kind = Some(kind);
            defect(program);
        }
    }

    /// For the time [`LONG`], the last unit of the service can neither start nor stop on any host.
    fn break_program_everywhere(&mut self, target: &Target) -> Check {
        let last_step = target.service.steps.len() - 1;
        let set_broken_until = |this: &mut Self, until| {
            for host in this.living_hosts() {
                let unit = &mut this.keepers.system(host).units[target.index].steps[last_step];
                unit.broken_until = until;
                unit.stubborn_until = until;
            }
        };

        set_broken_until(self, Instant::FAR);
        self.crash(target);
        // A reboot resets the simulated units, so the defect has to be applied again and again.
        for _ in 0..LONG.as_millis() / POLL_INTERVAL.as_millis() {
            self.run_for(POLL_INTERVAL)?;
            set_broken_until(self, Instant::FAR);
        }
        set_broken_until(self, Instant::ZERO);
        Ok(())
    }

    /// Lets time pass, and fails if the cluster then looks healthy. Leaving a service alone is
    /// right only if the operator is told of its problem.
    fn expect_alarm(&mut self, problem: SharedProblem, after: Duration) -> Check {
        self.run_for(after)?;
        let on = self.draw_host();
        if self.looks_healthy(on) {
            return self.fail("a fault is shown", format!("all looks well at {problem:?}"));
        }
        Ok(())
    }

    /// Ends the problem. The service must return by itself. Some more time then passes, so that a
    /// late move counts towards the cost.
    fn end_problem(&mut self, problem: SharedProblem, target: &Target) -> Check {
        self.repair_parts();
        self.expect_service(problem, target, FAILOVER)?;
        self.run_for(NOTICE)
    }

    fn expect_service(
        &mut self,
        problem: SharedProblem,
        target: &Target,
        within: Duration,
    ) -> Check {
        let name = &target.service.name;
        if self.wait_until(within, |this| !this.unserved(target.holder).contains(name))? {
            return Ok(());
        }
        self.fail(INVARIANT, format!("{name} does not come back after {problem:?}"))
    }
}
