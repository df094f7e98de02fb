//! Checks INV-NO-HARM: a trouble that no failover can cure costs a service next to nothing.
//!
//! A single server without cman would sit each of these troubles out. So the rounds count what cman
//! adds: the starts and kills of the service, and the machines that are fenced. The limits are
//! those of the table in `docs/manual/partial-failures.md`.

use cman_config::combinations::FenceKind;
use cman_service::check_result::FailureKind;
use cman_types::{Instant, lock::MoveTarget};
use core::time::Duration;

use super::{
    Deployment, GLANCE,
    half_broken::{Fault, Target, seconds},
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
/// How often a node can take a service in that time. Its pauses of 10, 20, 40, 80 and 160 s fit
/// into it, but the next one of 300 s does not.
const TURNS_WITHIN_LONG: u64 = 6;
/// Longer than a keeper waits for a check to pass, so that one which kept moving the service would
/// never let it finish.
const RECOVERY: Duration = seconds(200);
/// Longer than the failed checks, the stop and the start of one failover.
const FAILOVER: Duration = seconds(150);
/// In this time, every node shows a trouble.
const NOTICE: Duration = seconds(25);

/// A trouble for which another node is no cure. Some come with what the failed checks show.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SharedTrouble {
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
    /// The same, and an operator moves the service meanwhile.
    MoveDuringFreeze,
    /// The array is so slow that the checks time out, but the probes still get through.
    SlowArray,
    /// The array hangs for longer than the storage timeout, and returns for the holder last.
    StaggeredArray,
    /// The program is broken on every node, so that it neither starts nor stops.
    WrongStop,
    /// The holder can start no process.
    Shortage,
    /// The holder loses quorum, and its program is too slow to stop before the watchdog fires.
    SlowStopWithoutQuorum,
    /// All machines are shut down.
    Shutdown,
}

/// What a trouble has cost a service, or may cost it.
#[derive(Clone, Copy, Debug)]
struct Cost {
    starts: u64,
    kills: u32,
    fencings: usize,
}

impl SharedTrouble {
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

    const fn cost_max(self, nodes: u64) -> Cost {
        let nothing = Cost { starts: 0, kills: 0, fencings: 0 };
        match self {
            Self::LongRecovery(FailureKind::Busy) | Self::Overload(FailureKind::Busy) => nothing,
            // Each node gets its turn, and the one on which the service used to run a second one.
            Self::LongRecovery(_) | Self::WrongCheck(_) => Cost { starts: nodes, ..nothing },
            // Each restart helps for a while, as it does after a hang. The pauses limit how often.
            Self::Overload(_) => Cost { starts: nodes * TURNS_WITHIN_LONG, ..nothing },
            Self::MoveDuringFreeze => Cost { starts: 1, ..nothing },
            Self::FullFileSystem
            | Self::Freeze
            | Self::SlowArray
            | Self::StaggeredArray
            | Self::Shortage => nothing,
            Self::WrongStop => Cost { starts: 1, kills: u32::MAX, fencings: 1 },
            Self::SlowStopWithoutQuorum => Cost { starts: 1, kills: u32::MAX, fencings: 0 },
            Self::Shutdown => Cost { starts: nodes, ..nothing },
        }
    }

    /// The fault of one machine that needs the same kind of service.
    const fn like(self) -> Fault {
        match self {
            Self::LongRecovery(_) | Self::Overload(_) | Self::WrongCheck(_) => Fault::FailingCheck,
            _ => Fault::Array(DiskPath::Hangs),
        }
    }
}

impl Deployment<'_> {
    pub(super) fn suffer_some_shared_trouble(&mut self, victim: usize) -> Check {
        let trouble = one_of(&mut self.prng, SharedTrouble::ALL);
        if self.suffer_shared(trouble)? { Ok(()) } else { self.disturb(victim) }
    }

    /// Lets a calm cluster suffer a trouble. Returns false if the cluster does not suit that.
    pub(crate) fn suffer_shared(&mut self, trouble: SharedTrouble) -> Result<bool, Violation> {
        // A fence device does not wait for a node that is out of reach.
        if trouble == SharedTrouble::SlowStopWithoutQuorum
            && self.layout.fencing != FenceKind::Guard
        {
            return Ok(false);
        }
        let Some(target) = self.prepare_target(trouble.like())? else { return Ok(false) };
        self.give_check(&target)?;
        self.world.coverage.count_one(CoveragePoint::SharedTroubles);
        self.world.log(target.holder, || format!("holds {} at {trouble:?}", target.service.name));

        let before = self.cost_so_far(&target);
        self.play_trouble(trouble, &target)?;
        let after = self.cost_so_far(&target);
        // A machine that its watchdog resets may be switched off as well, for the same loss.
        let mut fenced = self.keepers.machines.fenced[before.fencings..].to_vec();
        fenced.dedup();
        let cost = Cost {
            starts: after.starts - before.starts,
            kills: after.kills - before.kills,
            fencings: fenced.len(),
        };
        let mut most = trouble.cost_max(self.layout.nodes as u64);
        // An operator who asks for a failback accepts one more move.
        most.starts += u64::from(target.service.failback && most.starts > 0);
        if cost.starts > most.starts || cost.kills > most.kills || cost.fencings > most.fencings {
            self.fail(INVARIANT, format!("{trouble:?} has cost {cost:?}"))?;
        }
        Ok(true)
    }

    /// A check is what tempts a keeper to act.
    fn give_check(&mut self, target: &Target) -> Check {
        if target.service.check.is_none() {
            let name = format!("name=\"{}\"", target.service.name);
            self.replace(target.holder, &name, &format!("{name} check=\"query\""))?;
            self.pass(seconds(3))?;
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

    fn play_trouble(&mut self, trouble: SharedTrouble, target: &Target) -> Check {
        let Target { index, holder, .. } = *target;
        let now = self.world.hosts[holder].clock.local(self.world.now);
        self.keepers.system(holder).units[index].started_at = now;
        let length = NOTICE + self.seconds_up_to(200);
        match trouble {
            SharedTrouble::LongRecovery(kind) => {
                self.afflict(index, kind, |program| program.recovers_for = Some(RECOVERY));
                self.expect_alarm(trouble, NOTICE)?;
                let nodes = u32::try_from(self.layout.nodes).unwrap_or(u32::MAX);
                self.expect_service(trouble, target, FAILOVER * nodes + RECOVERY)
            }
            SharedTrouble::Overload(kind) => {
                let after = self.seconds_up_to(90);
                self.afflict(index, kind, |program| program.overloaded_after = Some(after));
                if kind == FailureKind::Busy {
                    self.expect_alarm(trouble, LONG)?;
                } else {
                    // All may be well at the end, if the service has just been restarted.
                    self.pass(LONG)?;
                }
                self.end_trouble(trouble, target)
            }
            SharedTrouble::WrongCheck(kind) => {
                self.afflict(index, kind, |program| program.is_useless = true);
                self.expect_alarm(trouble, LONG)?;
                self.end_trouble(trouble, target)
            }
            SharedTrouble::FullFileSystem => {
                self.afflict(index, FailureKind::Unexplained, |program| {
                    program.is_disk_full = true;
                    program.never_stops = true;
                });
                self.expect_alarm(trouble, length)?;
                self.end_trouble(trouble, target)
            }
            SharedTrouble::Freeze | SharedTrouble::MoveDuringFreeze => {
                self.keepers.system(holder).units[index].is_frozen = true;
                if trouble == SharedTrouble::MoveDuringFreeze {
                    self.move_service(holder, &target.service.name, MoveTarget::Elsewhere);
                }
                self.expect_alarm(trouble, length)?;
                let chain = &mut self.keepers.system(holder).units[index];
                if !core::mem::take(&mut chain.is_frozen) || chain.is_stopping() {
                    return self
                        .fail(INVARIANT, "a frozen file system was not left alone".to_owned());
                }
                self.end_trouble(trouble, target)
            }
            SharedTrouble::SlowArray => {
                self.afflict(index, FailureKind::TimedOut, |program| program.is_useless = true);
                let length = NOTICE + self.seconds_up_to(25);
                self.expect_alarm(trouble, length)?;
                self.end_trouble(trouble, target)
            }
            SharedTrouble::StaggeredArray => {
                let hosts = self.hosts();
                hosts.iter().for_each(|host| self.defects(*host).disk_path = DiskPath::Hangs);
                self.expect_alarm(trouble, length)?;
                for host in hosts.into_iter().filter(|host| *host != holder) {
                    self.defects(host).disk_path = DiskPath::Works;
                }
                self.pass_up_to(seconds(50))?;
                self.end_trouble(trouble, target)
            }
            SharedTrouble::WrongStop => self.break_program_everywhere(target),
            SharedTrouble::Shortage => {
                self.defects(holder).has_shortage = true;
                self.expect_alarm(trouble, length)?;
                self.end_trouble(trouble, target)
            }
            SharedTrouble::SlowStopWithoutQuorum => {
                self.defects(holder).programs[index].never_stops = true;
                split(self.world, &[holder]);
                self.pass(seconds(40))
            }
            SharedTrouble::Shutdown => self.shut_all_down(),
        }
    }

    /// Gives a program the same defect on all machines.
    pub(super) fn afflict(
        &mut self,
        index: usize,
        kind: FailureKind,
        defect: impl Fn(&mut ProgramDefects),
    ) {
        for host in self.hosts() {
            let program = &mut self.defects(host).programs[index];
            program.failure_kind = Some(kind);
            defect(program);
        }
    }

    fn break_program_everywhere(&mut self, target: &Target) -> Check {
        let last_step = target.service.steps.len() - 1;
        let set_broken_until = |this: &mut Self, until| {
            for host in this.hosts() {
                let unit = &mut this.keepers.system(host).units[target.index].steps[last_step];
                unit.broken_until = until;
                unit.stubborn_until = until;
            }
        };
        set_broken_until(self, Instant::FAR);
        self.crash(target);
        // A boot forgets the state of the units, but does not repair the program.
        for _ in 0..LONG.as_millis() / GLANCE.as_millis() {
            self.pass(GLANCE)?;
            set_broken_until(self, Instant::FAR);
        }
        set_broken_until(self, Instant::ZERO);
        Ok(())
    }

    /// Lets time pass. Leaving a service alone is only right if the operator hears of its trouble.
    fn expect_alarm(&mut self, trouble: SharedTrouble, after: Duration) -> Check {
        self.pass(after)?;
        let on = self.draw_host();
        if self.looks_healthy(on) {
            return self.fail("a fault is shown", format!("all looks well at {trouble:?}"));
        }
        Ok(())
    }

    /// The service must then return by itself, and stay where it is.
    fn end_trouble(&mut self, trouble: SharedTrouble, target: &Target) -> Check {
        self.repair_parts();
        self.expect_service(trouble, target, FAILOVER)?;
        self.pass(NOTICE)
    }

    fn expect_service(
        &mut self,
        trouble: SharedTrouble,
        target: &Target,
        within: Duration,
    ) -> Check {
        let name = &target.service.name;
        if self.wait(within, |this| !this.unserved(target.holder).contains(name))? {
            return Ok(());
        }
        self.fail(INVARIANT, format!("{name} does not come back after {trouble:?}"))
    }
}
