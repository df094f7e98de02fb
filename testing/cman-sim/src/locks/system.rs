//! The kernel and the systemd of one simulated machine: the addresses, units and jobs that really
//! run there, whatever the cluster believes.
//!
//! The *keeper* is `cman-services`, which starts and stops the services. The files that it stores
//! on the machine are here too.

use cman_config::Step;
use cman_service::{
    Work,
    check_result::{CheckFailure, CheckResult, FailureKind},
};
use cman_types::{
    Instant,
    replacement::{FencedNotice, ServiceRun},
};
use core::{net::IpAddr, time::Duration};

use super::{
    Chance,
    defects::{Defects, DiskPath},
    steps::Chain,
};
use crate::clock::Real;

/// Each machine can have this many addresses, this many units and this many jobs. A *job* is a
/// command that runs under a lock. Each is known by its index.
pub(crate) const RESOURCES: usize = 4;
pub(crate) const UNITS: [&str; RESOURCES] = ["a.service", "b.service", "c.service", "d.service"];

/// The kernel removes an address within this time after its last renewal.
pub(super) const ADDRESS_LIFETIME: Duration = Duration::from_secs(3);

pub(crate) fn address(index: usize) -> IpAddr {
    [10, 0, 1, u8::try_from(index + 1).unwrap_or(u8::MAX)].into()
}

/// The index of the address and the unit of a service.
pub(crate) fn index_of(work: &Work) -> usize {
    let is_used = |index: &usize| {
        work.addresses.iter().any(|own| own.ip == address(*index))
            || matches!(work.steps.first(), Some(Step::Unit(unit)) if unit == UNITS[*index])
    };
    (0..RESOURCES).find(is_used).unwrap_or(0)
}

/// What must not exist on two machines at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Address,
    Unit,
    Job,
}

impl Part {
    pub(crate) const ALL: [Self; 3] = [Self::Address, Self::Unit, Self::Job];
}

/// One machine. The arrays are indexed by service or job, and the times are on the machine's clock.
#[derive(Debug, Default)]
pub(crate) struct System {
    /// When the kernel removes the addresses of each service.
    pub(super) addresses: [Option<Instant>; RESOURCES],
    /// When the processes of each job end.
    pub(super) jobs: [Option<Instant>; RESOURCES],
    /// The systemd units of each service.
    pub(crate) units: [Chain; RESOURCES],
    /// The services that the keeper has started and not yet stopped. It records them in the run
    /// directory, so that its successor can stop them (KP-09).
    pub(super) records: Vec<Work>,
    /// For each service with fencing, its present run and its last finished one. A *run* lasts from
    /// a start of the service here to its stop.
    pub(super) runs: Vec<ServiceRun>,
    /// The daemon's last notice that this node was counted as fenced (FR-22).
    pub(super) notice: Option<FencedNotice>,
    /// Before this time systemd does nothing, and does not answer.
    pub(crate) hangs_until: Instant,
    /// Since when its readiness checks fail, on the clock of the world. A boot does not end that.
    pub(crate) unready_since: Option<Real>,
    /// Whether the failing readiness checks blame this machine, instead of naming no cause.
    pub(crate) explains_unreadiness: bool,
    pub(crate) defects: Defects,
    /// Whether the keeper has stored that a service has got this machine fenced (KP-44).
    pub(super) stored_fencings: [bool; RESOURCES],
    /// Whether the keeper has stored that the last start of a service has failed (KP-17).
    pub(super) failed_starts: [bool; RESOURCES],
    /// How often the keeper has killed the processes of each service.
    pub(crate) kills: [u32; RESOURCES],
    /// The time of the last call of `advance`.
    now: Instant,
}

impl System {
    /// Forgets what a boot does not preserve.
    pub(super) fn cut_power(&mut self) {
        *self = Self {
            unready_since: self.unready_since,
            explains_unreadiness: self.explains_unreadiness,
            defects: self.defects,
            stored_fencings: self.stored_fencings,
            failed_starts: self.failed_starts,
            kills: self.kills,
            ..Self::default()
        };
    }

    pub(super) fn advance(&mut self, now: Instant, chance: &mut Chance) {
        self.now = now;
        for end in self.addresses.iter_mut().chain(&mut self.jobs) {
            end.take_if(|end| *end <= now);
        }
        for (chain, program) in self.units.iter_mut().zip(self.defects.programs) {
            let disk_path = chain.disk_path(self.defects.disk_path);
            chain.advance_kernel(now, disk_path);
            if now >= self.hangs_until && !chain.is_frozen {
                chain.advance(now, disk_path, program, chance);
            }
        }
    }

    /// The services that have been running here since before the node was counted as fenced.
    /// Another node may have taken them over.
    pub(super) fn replaced_services(&self) -> Vec<String> {
        let Some(notice) = self.notice else { return Vec::new() };
        let replaced = self.runs.iter().filter(|run| run.is_replaced(notice));
        replaced.map(|run| run.service.clone()).collect()
    }

    pub(super) fn begin_run(&mut self, work: &Work, token: u64) {
        if work.fencing {
            self.runs.push(ServiceRun { service: work.name.clone(), token, ended_at: None });
        }
    }

    /// Ends the present run of a service, and forgets its earlier one.
    pub(super) fn end_run(&mut self, work: &Work, now: Instant) {
        self.runs.retain(|run| run.service != work.name || run.ended_at.is_none());
        for run in self.runs.iter_mut().filter(|run| run.service == work.name) {
            run.ended_at = Some(now);
        }
    }

    /// Whether a service that runs here would answer a request.
    pub(super) fn answers(&self, work: &Work) -> bool {
        let index = index_of(work);
        let chain = &self.units[index];
        let program = &self.defects.programs[index];
        let has_disk = chain.disk_path(self.defects.disk_path) == DiskPath::Works
            && !chain.is_file_system_dead
            && !chain.is_frozen
            && !program.is_disk_full;
        let is_recovering =
            program.recovers_for.is_some_and(|time| self.now < chain.started_at + time);
        !program.is_unresponsive
            && chain.started_at >= program.hangs_if_started_before
            && !is_recovering
            && !self.is_overloaded(index)
            && (has_disk || !work.fencing)
    }

    fn is_overloaded(&self, index: usize) -> bool {
        let chain = &self.units[index];
        let after = self.defects.programs[index].overloaded_after;
        // A unit with a mount stays active after a crash of its processes, so it can hang too.
        let is_running = chain.has_processes() || chain.is_mounted();
        is_running && after.is_some_and(|time| self.now >= chain.started_at + time)
    }

    /// The result of a health check that begins now.
    pub(super) fn check_health(&self, work: &Work) -> CheckResult {
        let index = index_of(work);
        let chain = &self.units[index];
        let hangs = chain.is_frozen
            || (work.fencing && chain.disk_path(self.defects.disk_path) == DiskPath::Hangs);
        match self.defects.programs[index].failure_kind {
            _ if self.answers(work) => Ok(()),
            _ if hangs => failure(FailureKind::TimedOut),
            kind => failure(kind.unwrap_or(FailureKind::Unexplained)),
        }
    }

    /// The result of a readiness check that begins now. An overload makes it fail too, unless it is
    /// a required check. A required check tests a role, such as being the primary of a database,
    /// which load does not change.
    pub(super) fn check_readiness(&self, index: usize, is_required: bool) -> CheckResult {
        match self.unready_since {
            Some(_) if self.explains_unreadiness => failure(FailureKind::NodeFault),
            Some(_) => failure(FailureKind::Unexplained),
            None if self.is_overloaded(index) && !is_required => failure(
                self.defects.programs[index].failure_kind.unwrap_or(FailureKind::Unexplained),
            ),
            None => Ok(()),
        }
    }

    /// Whether this machine has a part in a way that could conflict with another machine. A mounted
    /// file system does no harm once the machine is cut off from the storage.
    pub(super) fn has(&self, part: Part, index: usize, has_storage: bool) -> bool {
        let chain = &self.units[index];
        match part {
            Part::Address => self.addresses[index].is_some(),
            Part::Job => self.jobs[index].is_some(),
            Part::Unit if chain.is_mounted() => has_storage,
            Part::Unit => chain.has_processes(),
        }
    }
}

fn failure(kind: FailureKind) -> CheckResult {
    Err(CheckFailure::new(kind, format!("{kind:?}")))
}
